//! Reads a lock's status for a caller that believes it holds the lock.
//!
//! If the store has just lost data, the caller's record is missing or out of date until the enclosing run
//! or the background holder restores it. That must not abort a healthy job, whereas a real loss of the
//! lock should be reported at once.

use std::time::Duration;
use std::{env, thread};

use super::Client;
use super::held_lock::{HeldLock, is_enclosing_run, is_holder_for_script};
use crate::model::{
    Fence, History, Holder, LockName, PastRun, Slot, SlotState, Status, StoreTime, Token,
};
use crate::process::holder_process;
use crate::store;
use crate::sys::Tick;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the status. If the caller's record may yet be restored, this wakes the holder, and polls for
/// up to the store timeout.
pub fn read(lock: &HeldLock<'_>, client: &mut Client) -> store::Result<Status> {
    let name = lock.name();
    let status = client.status(name)?;
    let first_read_at = status.now;
    if !may_be_restored(lock, &status, status.last_run.as_slice(), first_read_at) {
        return Ok(status);
    }

    let give_up_at = Tick::now() + client.timeout();
    // If this fails, the holder's next regular renewal may still come in time.
    let _ = client.send(|store, timeout| store.wake_holders(name, timeout));

    loop {
        let History { lock: status, runs } =
            client.retry(|store, timeout| store.admin().history(name, History::WHOLE, timeout))?;
        if Tick::now() >= give_up_at || !may_be_restored(lock, &status, &runs, first_read_at) {
            return Ok(status);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Whether the caller may seem to have lost the lock only because the store has lost data.
/// `runs` are the finished runs that were read, and `first_read_at` is the store's time at our first
/// request.
fn may_be_restored(
    lock: &HeldLock<'_>,
    status: &Status,
    runs: &[PastRun],
    first_read_at: StoreTime,
) -> bool {
    let name = lock.name();
    let token = lock.token();

    if lock.find_slot(status).is_some() || has_own_run_ended(status, runs) {
        return false;
    }

    // A snapshot can show an earlier holder as if it had taken over. We don't know a background
    // holder's fencing token, but a real successor renews its lease when we wake it. An enclosing
    // run renews too, but is no successor.
    if holder_process::find(name.as_str()).is_some() {
        return has_room(status, |slot| {
            slot.renewed_at() <= first_read_at || is_enclosing_run(&slot.holder)
        });
    }

    // Only a run can restore the record, so there is nothing else to wait for.
    if !lock.may_be_held_by_run() {
        return false;
    }

    let Some((number, fence)) = token.and_then(|token| inherited_grant(name, token)) else {
        return has_room(status, |_| false);
    };
    let is_superseded = status
        .slots
        .iter()
        .any(|slot| slot.slot == number && slot.fence > fence);
    !is_superseded && has_room(status, |slot| slot.fence < fence)
}

/// Whether the store knows that the caller's run is over, for example because the lock was freed by
/// force.
fn has_own_run_ended(status: &Status, runs: &[PastRun]) -> bool {
    // The history includes a run whose lease has merely expired. Unless that has been reported, the
    // lease may come from a snapshot that lacks the later renewals.
    let may_be_renewed = |run: &Holder| {
        status.slots.iter().any(|slot| {
            let has_expired = slot.ttl.is_some() && slot.state(status.now) == SlotState::Crashed;
            slot.holder.id == run.id && has_expired && !slot.is_reported
        })
    };

    let mut runs = runs.iter().map(|run| &run.holder);
    runs.any(|run| (is_enclosing_run(run) || is_holder_for_script(run)) && !may_be_renewed(run))
}

/// Whether the lock has room for the caller, if we disregard each lease that `is_no_rival`.
fn has_room(status: &Status, is_no_rival: impl Fn(&Slot) -> bool) -> bool {
    // A lock file without a record is still locked, but nobody knows by whom.
    let known = status.held().filter(|slot| slot.is_known());
    let certain = known.filter(|slot| slot.ttl.is_none() || !is_no_rival(slot));
    certain.count() < status.capacity() as usize
}

/// The caller's slot number and fencing token, if the environment describes this lock and token.
fn inherited_grant(name: &LockName, token: &Token) -> Option<(u32, Fence)> {
    if env::var("TASKLOCK_NAME").ok()? != name.as_str()
        || env::var("TASKLOCK_TOKEN").ok()? != token.as_str()
    {
        return None;
    }

    let number = match env::var("TASKLOCK_SLOT") {
        Ok(number) => number.parse().ok()?,
        Err(_) => 0,
    };
    let fence = env::var("TASKLOCK_FENCE").ok()?.parse().ok()?;
    Some((number, Fence(fence)))
}
