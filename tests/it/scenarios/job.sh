#!/bin/sh
# The job of a run in a scenario: job.sh NAME [stubborn]
# It notes its start in the journal, and then carries out the driver's orders from a FIFO.
name=$1
is_signalled=
[ "${2-}" != stubborn ] || trap 'is_signalled=1' TERM

exec 3<"$name.orders"
echo "start $name $$ $PPID ${TASKLOCK_SLOT-0} ${TASKLOCK_FENCE-}" >>journal

while :; do
    if read -r order <&3; then
        eval "$order"
    elif [ "$is_signalled" ]; then
        is_signalled=
    else
        exit 99 # the driver is gone
    fi
done
