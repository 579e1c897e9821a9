//! Decides whether a run gets a slot. [`State::judge`] makes the checks and changes nothing. The
//! functions after those checks update the state.

use std::mem;
use std::time::Duration;

use super::State;
use crate::model::limits::FENCE_MAX;
use crate::model::{
    Blocker, Claim, Fence, Holder, Participant, RunOutcome, Skip, Slot, SlotState, StoreTime,
};
use crate::text::duration::millis;

/// How much a run's start time can differ between its requests, which each calculate it anew. A crash that
/// preceded a run is dated this much earlier, so that no request finds it to be after the run's start.
const START_TOLERANCE: Duration = Duration::from_millis(100);

/// What the lock's rules say about one attempt.
pub enum Ruling {
    Start,
    /// The run can't start now, but may wait until this obstacle is gone.
    Blocked(Skip),
    /// The run is skipped, even if it is willing to wait.
    GiveUp(Skip),
}

/// Whether a run has found an available slot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Vacancy {
    Found,
    NotFound,
}

/// One attempt to acquire the lock.
pub struct Candidate<'a> {
    pub claim: &'a Claim,
    /// Whether the run waits if the lock is not free.
    pub waits: bool,
    /// Whether this is the run's first attempt.
    pub is_first: bool,
    /// When the run started, calculated as the current time minus the time spent waiting. The value
    /// therefore shifts between attempts if the clock is adjusted.
    pub started_at: StoreTime,
    /// The value of `started_at` at the run's first attempt. `--replace` orders runs by this time,
    /// because it doesn't change between attempts.
    pub first_started_at: StoreTime,
}

impl Candidate<'_> {
    /// Builds this run's entry for the list of participants (the users and hosts that have
    /// requested the lock).
    pub fn participant(&self) -> Participant {
        Participant::new(&self.claim.holder, self.first_started_at)
    }

    /// The start time that decides the run's period. A stalled request makes `started_at` too late, and a
    /// clock that was set back makes `first_started_at` too late.
    pub fn earliest_start(&self) -> StoreTime {
        self.started_at.min(self.first_started_at)
    }

    /// Returns an upper bound on when a newly discovered crash happened.
    ///
    /// The exact time of a crash is never recorded. If this is the run's first attempt, the crash
    /// must have happened before the run started. Otherwise, it happened while the run was waiting.
    fn crashed_by(&self, now: StoreTime) -> StoreTime {
        if self.is_first {
            self.started_at - START_TOLERANCE
        } else {
            now
        }
    }
}

impl State {
    /// Decides whether a run may start. A real attempt, a waiter's poll and a dry run all ask here,
    /// and differ only in how they find the `vacancy` and in what they do with the answer.
    /// `waiter_ahead` is a live waiter that has to start before the run.
    pub fn judge(
        &self,
        candidate: &Candidate<'_>,
        vacancy: Vacancy,
        waiter_ahead: Option<Holder>,
        now: StoreTime,
    ) -> Ruling {
        if let Some(reason) = self.reason_to_give_up(candidate, vacancy, now) {
            return Ruling::GiveUp(reason);
        }
        match self.find_obstacle(candidate.claim, vacancy, waiter_ahead, now) {
            Some(obstacle) => Ruling::Blocked(obstacle),
            None => Ruling::Start,
        }
    }

    /// Whether slot 0 is held exclusively, which blocks this run from every slot. Other programs,
    /// such as flock(1), count as exclusive holders. So does a run without `--slots`, unless this
    /// run is nested inside it.
    pub fn is_taken_alone(&self, claim: &Claim) -> bool {
        let Some(slot_zero) = self.slots.get(&0) else {
            return false;
        };
        let Some(holder) = slot_zero.run() else {
            return true;
        };

        // Version 0.1 didn't record the holder's `--slots`, so the field reads as 0. Fall back to
        // the lock's limit.
        let slots = match slot_zero.slots {
            0 => self.limit,
            slots => slots,
        };
        slots <= 1 && !claim.is_nested_in(holder)
    }

    /// Checks whether the run must be skipped even if it is willing to wait. Returns the reason, or
    /// `None` if the run can proceed.
    pub(super) fn reason_to_give_up(
        &self,
        candidate: &Candidate<'_>,
        vacancy: Vacancy,
        now: StoreTime,
    ) -> Option<Skip> {
        let claim = candidate.claim;
        let started_at = candidate.earliest_start();

        if let Some(sequence) = &claim.sequence
            && let Some(later_build) = self.outdated_by(sequence)
        {
            return Some(Skip::Outdated(later_build.clone()));
        }

        if candidate.waits
            && let Some(newer_run) = self.find_replacement(claim, candidate.first_started_at, now)
        {
            return Some(Skip::Replaced(newer_run.clone()));
        }

        if let Some(done) = self.done_in_period(claim, started_at, now) {
            return Some(done);
        }
        if self.once.is_done_for_key(claim, started_at, now) {
            return Some(Skip::DoneForKey);
        }

        let once = self.with_crashes(candidate.crashed_by(now), now);
        if let Some(attempts) = once.exhausted_attempts(claim, self.running(now), started_at, now) {
            let has_new_crash = self.new_crashes(now).next().is_some();
            return Some(if has_new_crash {
                Skip::CrashedInPeriod(attempts)
            } else {
                Skip::FailedInPeriod(attempts)
            });
        }

        if let Some(pipeline) = &claim.holder.step_of
            && let Some(other_run) = self.overtaken_by(pipeline)
        {
            return Some(Skip::Overtaken(other_run.clone()));
        }

        // This only matters for a free lock, so a holder or a minimum hold is reported as usual.
        if vacancy == Vacancy::Found
            && let Some(rival) = self.once.rival_for_due_time(claim)
        {
            return Some(Skip::DueTimeTaken(rival.clone()));
        }

        if vacancy == Vacancy::NotFound && self.occupied_for(claim, now).is_none() {
            return Some(Skip::MinHold {
                left: self.min_hold_left(claim, now)?,
                blocker: self.min_hold_for(claim, now).and_then(Blocker::of),
            });
        }
        None
    }

    /// Returns what keeps the run from starting now, or `None` if it can start. `first_waiter` is
    /// the first live waiter that is ahead of the run in the queue.
    pub(super) fn find_obstacle(
        &self,
        claim: &Claim,
        vacancy: Vacancy,
        first_waiter: Option<Holder>,
        now: StoreTime,
    ) -> Option<Skip> {
        let is_paused = self.paused(now).is_some();
        if vacancy == Vacancy::Found
            && !is_paused
            && !self.is_reserved_for_other(&claim.holder, now)
        {
            return first_waiter.map(Skip::WaiterAhead);
        }

        Some(self.held_or_paused(self.occupied_for(claim, now), now))
    }

    /// Builds the reason for skipping a run because the lock is paused or held. `held` is the slot
    /// that is in the way, or `None` if no holder is known.
    pub fn held_or_paused(&self, held: Option<Slot>, now: StoreTime) -> Skip {
        match self.paused(now).cloned() {
            Some(pause) => Skip::Paused { pause, held, now },
            None => Skip::Held(held.unwrap_or_default()),
        }
    }

    /// Records newly found crashes as failed attempts. [`State::judge`] counts them without changing
    /// the state, so call this afterwards with its `ruling`.
    pub fn record_crashes(&mut self, candidate: &Candidate<'_>, ruling: &Ruling, now: StoreTime) {
        let is_out_of_attempts = matches!(ruling, Ruling::GiveUp(Skip::CrashedInPeriod(_)));
        let counts_crashes = match ruling {
            Ruling::GiveUp(Skip::Outdated(_) | Skip::Replaced(_)) => false,
            Ruling::GiveUp(skip) if skip.means_done() => false,
            _ => is_out_of_attempts || candidate.claim.once_since.is_some(),
        };
        if !counts_crashes {
            return;
        }

        let new_crashes = self.count_crashes(candidate.crashed_by(now), now);
        for slot in new_crashes {
            slot.is_reported = is_out_of_attempts;
        }
    }

    /// Stores the run's `--schedule`, if it has one.
    pub fn record_schedule(&mut self, claim: &Claim, ruling: &Ruling, now: StoreTime) {
        let Some(requested) = &claim.schedule else {
            return;
        };

        // In this host's time zone, the job may only just have become due, and so would look late.
        if matches!(ruling, Ruling::GiveUp(Skip::DueTimeTaken(_))) {
            return;
        }

        let mut schedule = requested.replacing(self.schedule.take(), self.last_success, now);
        if matches!(
            ruling,
            Ruling::GiveUp(skip) if skip.means_done()
        ) {
            schedule.done_at = Some(now);
        }
        self.schedule = Some(schedule);
        self.once.is_scheduled = true;
    }

    /// Handles a pipeline step that was skipped because its work is already done. The pipeline's
    /// reservation is extended or ended, just as if the step had succeeded.
    pub fn pass_reservation_on(&mut self, candidate: &Candidate<'_>, now: StoreTime) {
        let claim = candidate.claim;
        let Some(pipeline) = &claim.holder.step_of else {
            return;
        };
        if !self.is_reserved_for(pipeline, now) {
            return;
        }

        self.end_reservation(pipeline, now);
        self.complete_step(claim, now.since(candidate.started_at), now);
    }

    /// Records the `--sequence` of a run that `--once-key` has skipped. The build's content is
    /// already deployed, so no older build may follow it.
    pub fn record_deployed_sequence(&mut self, claim: &Claim, now: StoreTime) {
        let Some(sequence) = &claim.sequence else {
            return;
        };

        // Don't strand a deployment that is under way, whose next step would be outdated.
        let is_own_reservation =
            |slot: &Slot| slot.reserved_for.is_some() && slot.reserved_for == claim.holder.step_of;
        if !self.occupied(now).all(|slot| is_own_reservation(&slot)) {
            return;
        }

        self.record_sequence(sequence, &claim.holder, now);
    }

    /// Moves all crashed runs to the history. Returns the first one's slot record, so that the
    /// caller can report the crash.
    pub fn clear_crashes(&mut self, now: StoreTime) -> Option<Slot> {
        let crashed: Vec<Slot> = self.crashed(now).cloned().collect();
        for slot in &crashed {
            self.append_to_history(slot.slot, RunOutcome::Vanished, now);
        }

        let first = self
            .unreported_crash
            .take()
            .or(crashed.into_iter().next())?;
        Some(first.read_at(now))
    }

    /// Makes the run the holder of an available slot, and returns the slot's new record.
    pub fn grant(
        &mut self,
        number: u32,
        claim: &Claim,
        started_at: StoreTime,
        now: StoreTime,
    ) -> &mut Slot {
        // A fencing token is at least the current time in microseconds, so that tokens keep
        // increasing even if the state file was deleted.
        let recorded = self.slots.get(&number).map(|slot| slot.fence.0);
        let earlier_fences = recorded.into_iter().chain([self.dropped_fence.0]);
        let last_fence = earlier_fences.filter(|fence| *fence < FENCE_MAX).max();
        let last_fence = last_fence.unwrap_or(0);
        let fence = Fence((last_fence + 1).max(now.as_micros()));

        let slot_zero = self.slots.get(&0);
        let reservation = slot_zero.filter(|slot| slot.state(now) == SlotState::Reserved);
        let exclusive =
            slot_zero.filter(|slot| slot.is_exclusive() && claim.is_kept_out_of(slot, now));
        let ancestor = exclusive.filter(|slot| claim.is_nested_in(&slot.holder));
        let schedule = self.schedule.as_ref().filter(|_| claim.schedule.is_some());

        let slot = Slot {
            slot: number,
            token: claim.token.as_str().to_owned(),
            fence,
            since: now,
            waited_ms: Some(millis(now.since(started_at))),
            ends: StoreTime::NEVER,
            min_hold_until: now + claim.min_hold,
            holder: claim.holder.clone(),
            skips: mem::take(&mut self.skips),
            skip_tally: mem::take(&mut self.skip_tally),
            slots: claim.slots,
            is_attempt: claim.once_per.is_some(),
            wakes_waiters: true,
            reserved_until: reservation.map(|slot| slot.ends),
            nested_in: ancestor.map(|slot| slot.fence),
            schedule: schedule.map(|schedule| Box::new(schedule.for_holder(self.last_success))),
            cron_mark: claim.cron_mark.clone().map(Box::new),
            ..Slot::default()
        };

        self.limit = claim.slots;
        if let Some(period) = claim.once_per {
            self.once.enter_period(started_at, period, now);
            self.once.attempts = self.once.attempts.saturating_add(1);
        }
        self.once.forget_other_key(claim);
        self.once.take_due_time(claim);
        if let Some(sequence) = &claim.sequence {
            self.record_sequence(sequence, &claim.holder, now);
        }
        if let Some(pipeline) = &claim.holder.step_of {
            self.begin_step(pipeline, fence);
        }

        let record = self.slots.entry(number).or_default();
        *record = slot;
        record
    }
}
