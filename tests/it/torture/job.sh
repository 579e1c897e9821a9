#!/bin/sh
# The command of each run. It locks a file of its slot, so the kernel says whether the last command
# or one of its descendants still lives. The file contains the latest fencing token and the number of
# the run that wrote it. "$file.holder" contains the number of the run that last locked the file.
file="$DIR/slot-$TASKLOCK_NAME-${TASKLOCK_SLOT:-0}"
breach() {
    # The time has to come from the clock that tasklock uses.
    if [ -e /proc/uptime ]; then
        read -r now _ < /proc/uptime
    else
        now=$(perl -MTime::HiRes=clock_gettime,CLOCK_MONOTONIC_RAW -e 'print clock_gettime(CLOCK_MONOTONIC_RAW)')
    fi
    echo "$now $RUN ${other:-0} $1" >> "$DIR/breaches"
}
exec 9>> "$file"
# Lock the file and record the holder in a subshell, which keeps running if the test freezes this shell.
# If a job were frozen between the two steps, an overlap with that job would be blamed on the previous run.
if ! (flock -n 9 && echo "$RUN" > "$file.holder"); then
    read -r other < "$file.holder"
    breach overlap
fi
read -r fence other < "$file"
[ "$TASKLOCK_FENCE" -gt "${fence:-0}" ] || breach fence
echo "$TASKLOCK_FENCE $RUN" > "$file"
echo started >> "$DIR/run-$RUN"
[ "$KIND" = plain ] || trap '' TERM INT HUP
case $KIND in
plain) sleep "$LASTS" 9>&- ;;
stubborn) sleep "$LASTS" ;;
forking) setsid sleep "$LASTS" & wait ;;
# The shell waits until the daemon has ended, and closes its copy of the output. sleep(1) closes descriptor 1
# earlier, while it still has the locked file.
daemon) _=$( (env -i setsid sleep "$LASTS" 8>&1 >/dev/null &) ) ;;
# As Python's subprocess does.
closing) sh -c 'exec 3>&- 4>&- 5>&- 6>&- 7>&- 8>&-; exec sleep "$LASTS"' & wait ;;
esac
echo ended >> "$DIR/run-$RUN"
exit "$CODE"
