#!/bin/sh
# The command of each run. It locks a file of its slot, so the kernel says whether the last command
# or one of its descendants still lives. The file contains the latest fence and its run, and a second
# file names the run that has locked it.
file="$DIR/slot-$TASKLOCK_NAME-${TASKLOCK_SLOT:-0}"
breach() {
    # The time has to come from the clock that tasklock uses.
    if [ -e /proc/uptime ]; then
        read -r now _ < /proc/uptime
    else
        now=$(perl -MTime::HiRes=clock_gettime,CLOCK_MONOTONIC -e 'print clock_gettime(CLOCK_MONOTONIC)')
    fi
    echo "$now $RUN ${other:-0} $1" >> "$DIR/breaches"
}
exec 9>> "$file"
# The test may freeze this shell at any point, but not its subshell. Otherwise a job could stay frozen
# between these two steps, and an overlap with it would be blamed on the previous run.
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
