//! Kills what is left of a job after tasklock itself has been killed.

use std::thread;
use std::time::Duration;

use crate::process::helpers::keepers::LockKeepers;
use crate::process::kill::{KillRound, RelaySignals};
use crate::sys::orphans::OrphanTracker;
use crate::sys::{Pid, Signal, process_table, wait};

/// The pause between rounds of SIGKILL starts at `FIRST_PAUSE` and doubles after each round, up to
/// `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A process that forks or exits just before it is stopped hides a child from one pass over the tree.
const PASSES: usize = 2;

/// Kills all of the guard's descendants, and blocks until they are gone.
///
/// Except under sudo or doas, they are all stopped before any of them is killed. In `dump | load`, `load`
/// could otherwise see the end of its input, and commit half of a dump.
///
/// The lease isn't renewed during this loop, so a Redis lease can expire while an unkillable
/// process is still running.
pub(super) fn kill_all_descendants(
    command: Pid,
    orphans: &mut OrphanTracker,
    mut relay_signals: RelaySignals,
) {
    // If we can't list our descendants, we can still reach the command, and its process group if it
    // has one. Skip a command that has been reaped, because its PID may have been reused.
    if !process_table::can_list_children(command) && wait::is_running_child(command) {
        Signal::STOP.send_to_group(command);
        Signal::KILL.send_to_group(command);
        Signal::KILL.send(command);
    }

    let mut pause = FIRST_PAUSE;
    let mut keepers = LockKeepers::of_job(command);

    // `reap_all` returns whether any children remain. One round of SIGKILL isn't enough, because a
    // process may fork after we list the descendants. A process that survives many rounds either
    // belongs to another user or is stuck in the kernel.
    while wait::reap_all() || !orphans.search().is_empty() {
        let mut round = KillRound::stopping_first();
        for _ in 0..PASSES {
            keepers.kill_others(&mut round, process_table::children(Pid::current()));
            keepers.kill_others(&mut round, orphans.search());
        }
        round.kill_stopped();

        relay_signals.send_final(&keepers.unguarded_relays(&round), Signal::send);
        keepers.finish_round(&round);

        thread::sleep(pause);
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}
