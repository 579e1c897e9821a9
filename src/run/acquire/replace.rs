//! Implements `--replace`, which lets a run *displace* older runs: the waiters give up, and with
//! `--replace running` the holders are stopped too.
//!
//! Displacing destroys work, so it follows these rules on both stores:
//!
//! - A run displaces others only after the store has queued it or granted it the lock, and only
//!   while it sees nothing that will keep it from starting.
//! - During a pause, it stops no holder. It still displaces the waiters, unless it would time out
//!   before the pause is over and one of them can wait for longer.
//! - It displaces only runs that certainly began before it, or whose pipeline did.
//! - It never displaces itself, a run that it is nested in, or a step of its own pipeline.
//! - If it belongs to a holder, it displaces no waiter, because the waiters are newer than that holder.
//!
//! In doubt, the other run is spared. Two runs that start within a round trip of each other may both
//! run, and a pipeline counts as newer if one of its steps begins between this run's start and its
//! first request.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::model::{
    Acquire, Claim, Detail, Displaced, Replace, Replacement, Slot, SlotState, Status, StoreTime,
    Waiter,
};
use crate::store::{LockAdmin, Result};

/// The state of a run with `--replace`.
#[derive(Clone)]
pub struct Replacer {
    /// The earliest time at which the run can have started, on the store's clock.
    ///
    /// The store dates every other run by the arrival of its request, which gives the latest time
    /// at which that run can have started. However long a request or a reply is delayed, comparing
    /// the two therefore never makes this run look newer than it is.
    started_at: StoreTime,
    /// The slots that were held or reserved when the run began.
    held_at_start: Vec<Slot>,
    /// The pipelines that we have seen holding the lock with a step that began before this run.
    older_pipelines: BTreeSet<String>,
    has_replaced_waiters: bool,
    /// Whether the store has replied that the run is in the queue.
    was_queued: bool,
}

/// Whom a run displaces besides the older waiters.
#[derive(Default)]
struct Targets {
    /// The slots whose holders the run stops now.
    slots: Vec<Slot>,
    /// The pipeline that the run stops, now or after a pause. Its waiting steps give up right away,
    /// because they would otherwise start only to be stopped.
    pipeline: Option<String>,
}

impl Replacer {
    /// `status` is the store's reply to a request that precedes the run's first attempt, and `age` is
    /// how long ago the run had started when that reply arrived.
    pub fn new(status: &Status, age: Duration) -> Replacer {
        Replacer {
            started_at: status.now - age,
            held_at_start: status.held().cloned().collect(),
            older_pipelines: BTreeSet::new(),
            has_replaced_waiters: false,
            was_queued: false,
        }
    }

    /// Displaces the runs that the rules allow, now that the store has sent `reply`. If the run has to
    /// hold back, this may bring its next attempt forward.
    pub fn act_on(
        &mut self,
        reply: &mut Acquire,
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
                let _ = self.displace(store, claim, Targets::default(), timeout);
                return Ok(());
            }
            Acquire::Skipped(_) | Acquire::Refused => return Ok(()),
        };

        // Take a second reading of the clock, in case the reply with the first was delayed.
        if !self.was_queued {
            let started_at = queued.now - age();
            self.started_at = self.started_at.max(started_at);
            self.was_queued = true;
        }
        if self.has_replaced_waiters && claim.replace == Some(Replace::Waiting) {
            return Ok(());
        }

        let status = store.status(&claim.name, Detail::Summary, timeout)?;
        self.remember_older_pipelines(&status);
        if let Some(targets) = self.choose(store, claim, &status, age()) {
            return self.displace(store, claim, targets, timeout);
        }

        // Nothing wakes the run when a minimum hold expires, and an older waiter could then start.
        for slot in &status.slots {
            if has_min_hold(claim, slot, status.now) {
                let left = slot.min_hold_until.since(status.now);
                queued.retry_in = queued.retry_in.min(left);
            }
        }
        Ok(())
    }

    /// Returns the targets of a queued run, or `None` if it may not displace anybody yet. The run
    /// chooses again after each attempt.
    fn choose(
        &self,
        store: &mut dyn LockAdmin,
        claim: &Claim,
        status: &Status,
        age: Duration,
    ) -> Option<Targets> {
        if !can_expect_to_start(claim, status, age) {
            return None;
        }
        if claim.replace != Some(Replace::Running) {
            return Some(Targets::default());
        }

        let Clearance {
            mut slots,
            is_complete,
        } = find_clearance(claim, status, &|slot| self.is_newer_than(slot, status.now));

        // Stopping holders gains nothing while another holder keeps the run out.
        if !slots.is_empty() && !is_complete {
            return None;
        }

        let pipeline = slots.iter().find_map(Slot::pipeline).map(str::to_owned);

        // During a pause, only the waiters make way, provided that the run may stop the holders later.
        if status.paused().is_some() {
            store.check_permission_to_stop(&claim.name, &slots).ok()?;
            slots.clear();
        }
        Some(Targets { slots, pipeline })
    }

    /// The store only dates the current step of a pipeline, so each later step would look newer than
    /// this run.
    fn remember_older_pipelines(&mut self, status: &Status) {
        for slot in self.held_at_start.iter().chain(status.held()) {
            if self.is_newer_than(slot, status.now) {
                self.older_pipelines
                    .extend(slot.pipeline().map(str::to_owned));
            }
        }
    }

    /// Whether this run began after the holder of `slot`, or after that holder's pipeline.
    fn is_newer_than(&self, slot: &Slot, now: StoreTime) -> bool {
        if slot
            .pipeline()
            .is_some_and(|pipeline| self.older_pipelines.contains(pipeline))
        {
            return true;
        }

        // A start time in the future says nothing about the order, because the clock was set back.
        slot.started_at() < self.started_at || slot.started_at() > now
    }

    /// Says whom a queued run would displace right now.
    pub fn preview(&self, store: &mut dyn LockAdmin, claim: &Claim, status: &Status) -> Displaced {
        match self.choose(store, claim, status, Duration::ZERO) {
            Some(Targets { slots, .. }) => Displaced {
                slots,
                has_waiters: !status.waiters.is_empty() && !self.belongs_to_holder(claim),
            },
            None => Displaced::default(),
        }
    }

    /// Whether the run continues the work of somebody who already had the lock.
    fn belongs_to_holder(&self, claim: &Claim) -> bool {
        self.held_at_start.iter().any(|slot| is_own(claim, slot))
    }

    /// Makes the older waiters give up, and asks the targeted holders to stop.
    fn displace(
        &mut self,
        store: &mut dyn LockAdmin,
        claim: &Claim,
        targets: Targets,
        timeout: Duration,
    ) -> Result<()> {
        let slots = &targets.slots;
        let belongs_to_holder = self.belongs_to_holder(claim);
        if slots.is_empty() && (self.has_replaced_waiters || belongs_to_holder) {
            return Ok(());
        }
        if belongs_to_holder {
            return store.request_stop(&claim.name, slots, &claim.holder, timeout);
        }

        let replacement = Replacement {
            started_at: self.started_at,
            holder: claim.holder.clone(),
            sequence: claim.sequence.clone(),
            stops: targets.pipeline,
            ..Replacement::default()
        };
        store.replace(&claim.name, &replacement, slots, timeout)?;
        self.has_replaced_waiters = true;
        Ok(())
    }
}

/// Whether a queued run will start once the older runs are out of its way, as far as `status` shows.
fn can_expect_to_start(claim: &Claim, status: &Status, age: Duration) -> bool {
    let waiters = status.waiters.iter();
    let ahead = Vec::from_iter(waiters.take_while(|waiter| waiter.holder.id != claim.holder.id));

    // A build with a higher `--sequence` number makes this run outdated if it has acquired the lock
    // since our request, or if it is ahead in the queue.
    if let Some(sequence) = &claim.sequence {
        let mut builds_ahead = ahead.iter().filter_map(|waiter| waiter.sequence.as_ref());
        if status.has_granted_after(sequence) || builds_ahead.any(|build| build.is_after(sequence))
        {
            return false;
        }
    }

    // People often lift a pause early, so this run may start even if the pause outlasts its `--wait`.
    // It holds back only for the sake of a waiter that wouldn't time out first.
    if let Some(pause) = status.paused()
        && let Some(limit) = claim.wait_limit
    {
        let deadline = status.now + limit.saturating_sub(age);
        if pause.until > deadline && ahead.iter().any(|waiter| outlasts(waiter, limit, deadline)) {
            return false;
        }
    }

    // No run waits for a minimum hold, so the run gives up if the holders finish during theirs.
    let in_min_hold: Vec<&Slot> = relevant_slots(claim, status)
        .filter(|slot| has_min_hold(claim, slot, status.now))
        .collect();
    if claim.slots == 1 || in_min_hold.iter().any(|slot| slot.is_exclusive()) {
        in_min_hold
            .iter()
            .all(|slot| claim.is_nested_in(&slot.holder))
    } else {
        in_min_hold.len() < claim.slots as usize
    }
}

/// Whether `waiter` would still be waiting when a newer run with this `--wait` `limit` times out at
/// `deadline`. Both times are estimates, so equal limits are compared directly.
fn outlasts(waiter: &Waiter, limit: Duration, deadline: StoreTime) -> bool {
    let own_limit = waiter.wait_limit.map(Duration::from_millis);
    own_limit.is_none_or(|own| own > limit && waiter.since + own > deadline)
}

/// The holders that a run with `--replace running` can clear out of its way.
struct Clearance {
    /// A slot that is reserved for another pipeline's next step counts too, and stopping it cancels
    /// the reservation.
    slots: Vec<Slot>,
    /// Whether stopping those holders is enough for the run to start.
    is_complete: bool,
}

/// Finds just enough slots for the run to start once their holders have stopped.
fn find_clearance(claim: &Claim, status: &Status, is_older: &dyn Fn(&Slot) -> bool) -> Clearance {
    let now = status.now;
    let is_stoppable = |slot: &Slot| may_stop(claim, slot, now) && is_older(slot);
    let is_being_freed = |slot: &Slot| slot.is_occupied(now) && slot.stop_requested_by.is_some();

    let mut in_the_way: Vec<&Slot> = relevant_slots(claim, status)
        .filter(|slot| claim.is_kept_out_of(slot, now))
        .collect();

    // A run without `--slots` needs every slot. Any other run needs only one, unless an exclusive
    // holder blocks them all.
    if claim.slots > 1 {
        let blocks_all = |slot: &Slot| slot.is_exclusive() && !claim.is_nested_in(&slot.holder);
        if in_the_way.iter().any(|slot| blocks_all(slot)) {
            in_the_way.retain(|slot| blocks_all(slot));
        } else if in_the_way.len() < claim.slots as usize
            || in_the_way.iter().any(|slot| is_being_freed(slot))
        {
            in_the_way.clear();
        } else {
            let stoppable = in_the_way.into_iter().filter(|slot| is_stoppable(slot));
            in_the_way = Vec::from_iter(stoppable.min_by_key(|slot| slot.since));
        }
    }

    in_the_way.retain(|slot| !is_being_freed(slot));
    let is_complete = in_the_way.iter().all(|slot| is_stoppable(slot));
    in_the_way.retain(|slot| is_stoppable(slot));
    Clearance {
        slots: in_the_way.into_iter().cloned().collect(),
        is_complete,
    }
}

/// The slots that can be in the run's way.
fn relevant_slots<'a>(claim: &Claim, status: &'a Status) -> impl Iterator<Item = &'a Slot> {
    let count = claim.slots;
    let slots = status.slots.iter();
    slots.filter(move |slot| count == 1 || slot.slot < count)
}

/// Whether `slot` would stay unavailable even if its holder stopped. Lock files store a reservation
/// as a minimum hold too, but cancelling the reservation ends both.
fn has_min_hold(claim: &Claim, slot: &Slot, now: StoreTime) -> bool {
    claim.is_under_min_hold_of(slot, now) && slot.state(now) != SlotState::Reserved
}

/// Whether the run may stop an older holder of `slot`, and would gain by it.
fn may_stop(claim: &Claim, slot: &Slot, now: StoreTime) -> bool {
    // Another program, such as flock(1), would never see the request.
    let would_stop = slot.is_occupied(now) && slot.is_known() && slot.stop_requested_by.is_none();
    would_stop && !has_min_hold(claim, slot, now) && !is_own(claim, slot)
}

/// Whether `slot` is used by the run's own token or pipeline, or by a run that it is nested in.
fn is_own(claim: &Claim, slot: &Slot) -> bool {
    let is_own_pipeline =
        slot.pipeline().is_some() && slot.pipeline() == claim.holder.step_of.as_deref();
    is_own_pipeline || claim.is_nested_in(&slot.holder) || slot.token == claim.token.as_str()
}
