//! Implements `--replace`, which lets a run *displace* older runs: the waiters give up, and with
//! `--replace running` the holders are stopped too.
//!
//! Displacing destroys work, so it follows these rules on both stores:
//!
//! - A run displaces others only after the store has queued it or granted it the lock, and only
//!   while it sees nothing that will keep it from starting.
//! - It displaces only runs that certainly began before it.
//! - It never displaces a run that it is nested in, or a step of its own pipeline.

use std::time::Duration;

use crate::model::duration::millis;
use crate::model::{Acquire, Claim, Detail, Replace, Replacement, Slot, SlotState, Status};
use crate::store::{LockAdmin, Result};

/// The state of a run with `--replace`.
#[derive(Clone)]
pub struct Replacer {
    /// The earliest time at which the run can have started, on the store's clock.
    ///
    /// The store dates every other run by the arrival of its request, which gives the latest time
    /// at which that run can have started. However long a request or a reply is delayed, comparing
    /// the two therefore never makes this run look newer than it is.
    started_at: u64,
    has_replaced_waiters: bool,
    has_been_queued: bool,
}

impl Replacer {
    /// Reads the store's clock. `age` returns how long ago the run started.
    pub fn new(
        store: &mut dyn LockAdmin,
        claim: &Claim,
        age: &dyn Fn() -> Duration,
        timeout: Duration,
    ) -> Result<Replacer> {
        let now = store.status(&claim.name, Detail::Summary, timeout)?.now;
        Ok(Replacer {
            started_at: now.saturating_sub(millis(age())),
            has_replaced_waiters: false,
            has_been_queued: false,
        })
    }

    /// Displaces the runs that the rules allow, now that the store has sent `reply`.
    pub fn act_on(
        &mut self,
        reply: &Acquire,
        store: &mut dyn LockAdmin,
        claim: &Claim,
        age: &dyn Fn() -> Duration,
        timeout: Duration,
    ) -> Result<()> {
        let queued = match reply {
            Acquire::Queued(queued) => queued,
            Acquire::Granted(_) => {
                // The request of an older run may still be on its way. Ignore errors, because the
                // run has the lock and should use it.
                let _ = self.displace(store, claim, &[], timeout);
                return Ok(());
            }
            Acquire::Skipped(_) | Acquire::Refused => return Ok(()),
        };

        // Take a second reading of the clock, in case the reply with the first was delayed.
        if !self.has_been_queued {
            let started_at = queued.now.saturating_sub(millis(age()));
            self.started_at = self.started_at.max(started_at);
            self.has_been_queued = true;
        }
        if self.has_replaced_waiters && claim.replace == Some(Replace::Waiting) {
            return Ok(());
        }

        let status = store.status(&claim.name, Detail::Summary, timeout)?;
        if !can_expect_to_start(claim, &status, age()) {
            return Ok(());
        }
        let slots = slots_to_stop(claim, &status, self.started_at);
        self.displace(store, claim, &slots, timeout)
    }

    /// Makes the older waiters give up, and asks the holders of `slots` to stop.
    fn displace(
        &mut self,
        store: &mut dyn LockAdmin,
        claim: &Claim,
        slots: &[Slot],
        timeout: Duration,
    ) -> Result<()> {
        if self.has_replaced_waiters && slots.is_empty() {
            return Ok(());
        }

        let replacement = Replacement {
            started_at: self.started_at,
            holder: claim.holder.clone(),
            sequence: claim.sequence.clone(),
            ..Replacement::default()
        };
        store.replace(&claim.name, &replacement, slots, timeout)?;
        self.has_replaced_waiters = true;
        Ok(())
    }
}

/// Whether a queued run will start once the older runs are out of its way, as far as `status`
/// shows. The run asks again after each attempt, so it displaces others as soon as the answer
/// changes.
fn can_expect_to_start(claim: &Claim, status: &Status, age: Duration) -> bool {
    // A build with a higher `--sequence` number may have acquired the lock since our request.
    if let Some(sequence) = &claim.sequence
        && status.has_granted_after(sequence)
    {
        return false;
    }

    if let Some(pause) = status.paused()
        && let Some(limit) = claim.wait_limit
        && pause.left(status.now) > limit.saturating_sub(age)
    {
        return false;
    }

    // No run waits for a minimum hold, so the run gives up if the holders finish during theirs.
    let in_min_hold: Vec<&Slot> = relevant_slots(claim, status)
        .filter(|slot| has_min_hold(slot, status.now))
        .collect();
    if claim.slots == 1 || in_min_hold.iter().any(|slot| slot.is_exclusive()) {
        in_min_hold
            .iter()
            .all(|slot| claim.is_nested_in(&slot.holder))
    } else {
        in_min_hold.len() < claim.slots as usize
    }
}

/// Returns just enough slots for the run to start once their holders have stopped. A slot that is
/// reserved for another pipeline's next step counts too, and stopping it cancels the reservation.
fn slots_to_stop(claim: &Claim, status: &Status, started_at: u64) -> Vec<Slot> {
    // During a pause the holders may as well finish, because the run couldn't start anyway.
    if claim.replace != Some(Replace::Running) || status.paused().is_some() {
        return Vec::new();
    }

    let now = status.now;
    let taken: Vec<&Slot> = relevant_slots(claim, status)
        .filter(|slot| slot.is_taken(now))
        .collect();
    let stoppable = |slot: &&&Slot| may_stop(claim, slot, started_at, now);

    // A run without `--slots` excludes all other runs.
    if claim.slots == 1 {
        return taken.iter().filter(stoppable).copied().cloned().collect();
    }

    // An exclusive holder blocks every slot, so stopping anybody else wouldn't help.
    let blocks_all = |slot: &&&Slot| slot.is_exclusive() && !claim.is_nested_in(&slot.holder);
    if let Some(exclusive) = taken.iter().find(blocks_all) {
        let exclusive = Some(exclusive).filter(stoppable);
        return exclusive.into_iter().copied().cloned().collect();
    }

    // Otherwise the run needs only one slot, so it stops at most the oldest holder.
    let is_being_freed = |slot: &&Slot| slot.is_occupied(now) && slot.stop_requested_by.is_some();
    if taken.len() < claim.slots as usize || taken.iter().any(is_being_freed) {
        return Vec::new();
    }
    let oldest = taken.iter().filter(stoppable).min_by_key(|slot| slot.since);
    oldest.into_iter().copied().cloned().collect()
}

/// The slots that can be in the run's way.
fn relevant_slots<'a>(claim: &Claim, status: &'a Status) -> impl Iterator<Item = &'a Slot> {
    let count = claim.slots;
    let slots = status.slots.iter();
    slots.filter(move |slot| count == 1 || slot.slot < count)
}

/// Whether `slot` would stay unavailable even if its holder stopped. Lock files store a reservation
/// as a minimum hold too, but cancelling the reservation ends both.
fn has_min_hold(slot: &Slot, now: u64) -> bool {
    slot.is_in_min_hold(now) && slot.state(now) != SlotState::Reserved
}

/// Whether a run that began at `started_at` may stop the holder of `slot`, and would gain by it.
fn may_stop(claim: &Claim, slot: &Slot, started_at: u64, now: u64) -> bool {
    // Another program, such as flock(1), would never see the request.
    let would_stop = slot.is_occupied(now) && slot.is_known() && slot.stop_requested_by.is_none();
    if !would_stop || has_min_hold(slot, now) {
        return false;
    }

    // If this run is nested in the holder, stopping the holder would stop this run too.
    let is_own_pipeline =
        slot.pipeline().is_some() && slot.pipeline() == claim.holder.step_of.as_deref();
    if is_own_pipeline || claim.is_nested_in(&slot.holder) {
        return false;
    }

    // A start time in the future says nothing about the order, because the clock was set back.
    slot.started_at() < started_at || slot.started_at() > now
}
