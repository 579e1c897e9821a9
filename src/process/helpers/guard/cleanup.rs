//! Kills what is left of a job after tasklock itself has been killed.
//!
//! The job may contain nested runs, whose locks have to be freed too. Only a nested run's own guard
//! (or the holder of an `acquire --while`) knows how to do that. We therefore spare those *lock
//! keepers* and kill every other process, including the nested tasklock. A lock keeper then notices
//! the death, cleans up and exits by itself. Nested locks are thus freed from the inside out, and
//! the next run to acquire the outer lock finds the inner locks free.

use std::collections::HashSet;
use std::time::Duration;
use std::{iter, thread};

use crate::process::helpers::{holder_process, nesting};
use crate::process::kill::{KillRound, RelaySignals};
use crate::process::table::scan;
use crate::sys::host::LOOKUP_PROCESS_NAME;
use crate::sys::orphans::OrphanTracker;
use crate::sys::process_table::{self, State};
use crate::sys::{Pid, Signal, Tick, wait};

/// The pause between rounds of SIGKILL starts at `FIRST_PAUSE` and doubles after each round, up to
/// `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// How long nested runs get to free their locks once all other processes are dead. Without a limit,
/// the outer lock would stay held for as long as a nested run's store was down.
const TIME_TO_FREE_LOCKS: Duration = Duration::from_secs(5);

/// Kills all of the guard's descendants, and blocks until they are gone.
///
/// The lease isn't renewed during this loop, so a Redis lease can expire while an unkillable
/// process is still running.
pub(super) fn kill_all_descendants(
    command: Pid,
    orphans: &mut OrphanTracker,
    mut relay_signals: RelaySignals,
) {
    // Without /proc, we can't list our descendants. We can still reach the command, and its process
    // group if it has one. Skip a command that has been reaped, because its PID may have been reused.
    if !process_table::is_available() && wait::is_running_child(command) {
        Signal::KILL.send_to_group(command);
        Signal::KILL.send(command);
    }

    let mut pause = FIRST_PAUSE;
    let mut survivor_seen_at = Tick::now();

    // `reap_all` returns whether any children remain. One round of SIGKILL isn't enough, because a
    // process may fork after we list the descendants. A process that survives many rounds either
    // belongs to another user or is stuck in the kernel.
    while wait::reap_all() || !orphans.search().is_empty() {
        let mut round = KillRound::default();
        let mut keepers = HashSet::new();
        let mut has_survivors = false;
        let mut kill = |pid| {
            // Until its exec, the command still has our name.
            if pid != command && is_lock_keeper(pid) {
                keepers.insert(pid);
            } else {
                has_survivors |= !process_table::state(pid).has_exited();
                round.kill(pid);
            }
        };
        scan::walk(process_table::children(Pid::current()), &mut kill);
        scan::walk(orphans.search(), &mut kill);

        for &relay in round.relays() {
            if !has_nested_guard(relay.pid) {
                relay_signals.send_if_due(relay);
            }
        }

        // Keep resetting the timer while any of the job's own processes is alive. A nested run's
        // lock must stay held until then, and its guard may be the only process with the lock file
        // open.
        if has_survivors {
            survivor_seen_at = Tick::now();
        }
        let is_overdue = Tick::now() >= survivor_seen_at + TIME_TO_FREE_LOCKS;
        for keeper in keepers {
            if is_overdue {
                Signal::KILL.send(keeper);
            } else if process_table::state(keeper) == State::Stopped {
                Signal::CONT.send(keeper);
            }
        }

        thread::sleep(pause);
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

/// Whether there is another guard between us and `relay`. That guard sends the relay's final signal.
fn has_nested_guard(relay: Pid) -> bool {
    let lineage = iter::successors(Some(relay), |&pid| process_table::parent(pid));
    let mut below_us = lineage.take_while(|&pid| pid != Pid::current());
    below_us.any(nesting::is_guard)
}

/// Whether `pid` is responsible for freeing a nested run's lock, or is looking up the address of
/// the Redis server for such a process.
pub fn is_lock_keeper(pid: Pid) -> bool {
    nesting::is_guard(pid)
        || holder_process::is_holder_process(pid)
        || scan::program_name(pid) == LOOKUP_PROCESS_NAME
}
