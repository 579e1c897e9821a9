//! Finds out whether a run is nested in a holder of its own lock. Such a holder is an *ancestor*:
//! it can't finish before the run does.
//!
//! [`Claim::ancestors`] is the only answer to that question, for the stores' queues, for
//! `--replace` and for the deadlock check. It starts as the list in `TASKLOCK_CHAIN`. That list is
//! incomplete if sudo(8) has removed the environment variable, or if a script holds the lock
//! through `tasklock acquire --while`, so a blocked run completes it from the processes on its host.

use std::time::Duration;

use crate::model::{Claim, Holder, Slot};
use crate::process::holder_process::is_for_ancestor;
use crate::process::nesting::is_below_run;
use crate::store::{self, LockAdmin};
use crate::sys::Pid;

/// Whether `run` started this process, or holds the lock for the script that started this process.
pub fn is_waiting_for_us(run: &Holder) -> bool {
    Pid::new(run.pid).is_some_and(|pid| is_for_ancestor(&run.id, pid) || is_below_run(&run.id, pid))
}

/// Whether every slot that this run could get is held by an ancestor, so that waiting would
/// deadlock. `obstacle` is the occupied slot that the store has reported.
pub fn is_blocked_by_ancestors(
    store: &mut dyn LockAdmin,
    claim: &Claim,
    obstacle: &Slot,
    timeout: Duration,
) -> store::Result<bool> {
    if !claim.is_nested_in(&obstacle.holder) {
        return Ok(false);
    }

    // A run without `--slots` needs exclusive access, so one ancestor is enough to block it.
    if claim.slots == 1 {
        return Ok(true);
    }

    let holders = store.holders(&claim.name, timeout)?;
    let held_by_ancestors = holders
        .range(..claim.slots)
        .filter(|(_, run)| claim.is_nested_in(run));
    Ok(held_by_ancestors.count() == claim.slots as usize)
}
