//! The rules for `--once-per`, `--once-since` and `--once-key`.
//!
//! With `--once-since`, the user says when a period begins. We can't work that out from a duration,
//! because no single tolerance suits both nightly and hourly jobs. Fixed calendar periods don't work
//! either, because a late start or a run by hand would use up the next night's period.

use std::time::Duration;

use super::State;
use crate::model::limits::{ATTEMPTS_MAX, CLOCKS_DIFFER_MAX};
use crate::model::record::{is_default, record};
use crate::model::{Blocker, Claim, Skip, Slot, SlotState, StoreTime};
use crate::text::duration::millis;

record! {
    /// The results of runs with `--once-per`, `--once-since` and `--once-key`.
    pub struct Once {
        /// When the last successful run with `--once-per` or `--once-since` started, plus its
        /// [`Claim::postdate_by`]. That time can be up to a minute in the future.
        #[serde(skip_serializing_if = "is_default")]
        pub succeeded: Option<StoreTime>,
        /// The `--once-key` of the last successful run.
        #[serde(skip_serializing_if = "is_default")]
        pub key: Option<String>,
        /// When the run with that key finished.
        #[serde(skip_serializing_if = "is_default")]
        pub key_done_at: Option<StoreTime>,
        /// When the first attempt of the current `--once-per` period started.
        pub first: StoreTime,
        /// The number of attempts in the current `--once-per` period.
        pub attempts: u32,
        /// When the last failed run with `--once-since` finished.
        #[serde(skip_serializing_if = "is_default")]
        pub failed: StoreTime,
        /// When the second-to-last failed run with `--once-since` finished.
        #[serde(skip_serializing_if = "is_default")]
        pub failed_before: StoreTime,
        #[serde(skip_serializing_if = "is_default")]
        pub pending: Option<PendingSuccess>,
        /// The first run of the latest due time that a host's cron has taken; see `due_time.rs`.
        #[serde(skip_serializing_if = "is_default")]
        pub due_taken_by: Option<Box<Blocker>>,
        /// The lock has a `--schedule`. Its records are then kept for as long as those of `--once-since`.
        #[serde(rename = "scheduled", skip_serializing_if = "is_default")]
        pub is_scheduled: bool,
    }
}

record! {
    /// The latest successful step with `--once-per` whose pipeline hasn't finished yet.
    pub struct PendingSuccess {
        pub step_of: String,
        /// When the step started.
        pub started: StoreTime,
    }
}

/// Whether two start times, `earlier` and `started_at`, fall in the same `--once-per` period. They
/// do if they are less than half a period apart. This works as long as the hosts' clocks differ by
/// less than half a period.
fn is_same_period(
    earlier: StoreTime,
    started_at: StoreTime,
    period: Duration,
    now: StoreTime,
) -> bool {
    let half = Duration::from_millis(millis(period) / 2);

    // Ignore `earlier` if it is half a period or more in the future: the clock must have been
    // wrong.
    started_at.since(earlier) < half && earlier.since(now) < half
}

/// Whether a success that `finished_at` this time can make the run unnecessary. For a rerun, it has to
/// have finished since the run `started_at`.
fn counts_for(
    claim: &Claim,
    finished_at: Option<StoreTime>,
    started_at: StoreTime,
    now: StoreTime,
) -> bool {
    !claim.is_rerun || finished_at.is_some_and(|time| started_at < time && time <= now)
}

impl State {
    /// Returns the reason to skip this run if an earlier success makes it unnecessary under `--once-per`
    /// or `--once-since`.
    pub(super) fn done_in_period(
        &self,
        claim: &Claim,
        started_at: StoreTime,
        now: StoreTime,
    ) -> Option<Skip> {
        if !counts_for(claim, self.last_success, started_at, now) {
            return None;
        }

        if let Some(period) = claim.once_per
            && let Some(success) = self.once.succeeded
            && is_same_period(success, started_at, period, now)
        {
            return Some(Skip::DoneInPeriod(self.successful_blocker()));
        }

        // Ignore a success that is too far in the future: the clock must have been wrong.
        let period_start = started_at - claim.once_since?;
        let period = period_start..=now + CLOCKS_DIFFER_MAX;

        // A stored record may have `once.succeeded` without `success_started`.
        let latest = self.success_started.max(self.once.succeeded)?;
        if !period.contains(&latest) {
            return None;
        }

        match self.once.succeeded {
            Some(success) if period.contains(&success) => {
                Some(Skip::DoneInPeriod(self.successful_blocker()))
            }
            _ => Some(Skip::DoneByPlainRun(self.successful_blocker())),
        }
    }

    /// The run that has succeeded last, if it has left a mark and nobody has held the lock since.
    fn successful_blocker(&self) -> Option<Blocker> {
        let slot_zero = self.slots.get(&0)?;
        let has_succeeded = !slot_zero.ends.is_set() && self.last_success? >= slot_zero.since;
        Blocker::of(slot_zero).filter(|_| has_succeeded)
    }
}

impl Once {
    pub(super) fn is_done_for_key(
        &self,
        claim: &Claim,
        started_at: StoreTime,
        now: StoreTime,
    ) -> bool {
        let is_same_key = claim.once_key.is_some() && claim.once_key == self.key;
        is_same_key && counts_for(claim, self.key_done_at, started_at, now)
    }

    /// Erases the remembered `--once-key` when a run with another key gets the lock. Even if that run
    /// fails or is stopped, it may have changed things, so the remembered key's work has to be done again.
    pub(super) fn forget_other_key(&mut self, claim: &Claim) {
        if claim.once_key.is_some() && claim.once_key != self.key {
            self.key = None;
            self.key_done_at = None;
        }
    }

    /// Whether two runs have failed since `started_at`. If so, a run that has been waiting since
    /// then should give up. Failure times in the future are ignored, because the clock must have
    /// been wrong.
    fn has_failed_twice(&self, started_at: StoreTime, now: StoreTime) -> bool {
        self.failed_before > started_at && self.failed_before <= now
    }

    /// If the job has used up its attempts, returns how many were made. `running` is the number of
    /// runs that currently hold a slot.
    pub(super) fn exhausted_attempts(
        &self,
        claim: &Claim,
        running: u32,
        started_at: StoreTime,
        now: StoreTime,
    ) -> Option<u32> {
        if let Some(period) = claim.once_per {
            // Attempts that are still running may yet succeed, so they don't count.
            let is_exhausted = is_same_period(self.first, started_at, period, now)
                && self.attempts.saturating_sub(running) >= ATTEMPTS_MAX;
            return is_exhausted.then_some(self.attempts);
        }
        if claim.once_since.is_some() && self.has_failed_twice(started_at, now) {
            return Some(ATTEMPTS_MAX);
        }
        None
    }

    /// Resets the count of attempts if the run is the first of a new period.
    pub(super) fn enter_period(&mut self, started_at: StoreTime, period: Duration, now: StoreTime) {
        if !is_same_period(self.first, started_at, period, now) {
            self.first = started_at;
            self.attempts = 0;
        }
    }

    /// Takes back the attempt that was counted when the lock was granted.
    pub(super) fn uncount_attempt(&mut self) {
        self.attempts = self.attempts.saturating_sub(1);
    }

    pub(super) fn count_failure(&mut self, failed_at: StoreTime) {
        self.failed_before = self.failed;
        self.failed = failed_at;
    }
}

impl State {
    /// The crashes that don't count as failures yet, including a crash whose slot another program has
    /// taken since.
    pub(super) fn new_crashes(&self, now: StoreTime) -> impl Iterator<Item = &Slot> {
        let slots = self.unreported_crash.iter().chain(self.slots.values());
        slots.filter(move |slot| is_new_crash(slot, now))
    }

    /// Returns a copy of `self.once` in which new crashes count as failures. Unlike
    /// [`State::count_crashes`], this doesn't change the state.
    pub(super) fn with_crashes(&self, crashed_by: StoreTime, now: StoreTime) -> Once {
        let mut once = self.once.clone();
        for slot in self.new_crashes(now) {
            once.count_failure(crash_time(slot, crashed_by));
        }
        once
    }

    /// Counts each new crash as a failure that happened no later than `crashed_by`. Marks the
    /// affected slots so that they aren't counted again, and returns them.
    pub(super) fn count_crashes(
        &mut self,
        crashed_by: StoreTime,
        now: StoreTime,
    ) -> Vec<&mut Slot> {
        let mut new_crashes = Vec::new();
        for slot in self
            .unreported_crash
            .iter_mut()
            .chain(self.slots.values_mut())
        {
            if is_new_crash(slot, now) {
                slot.has_failed = true;
                self.once.count_failure(crash_time(slot, crashed_by));
                new_crashes.push(slot);
            }
        }
        new_crashes
    }
}

fn is_new_crash(slot: &Slot, now: StoreTime) -> bool {
    slot.state(now) == SlotState::Crashed && !slot.has_failed
}

/// Estimates when the run in `slot` crashed, which can't have been before it got the lock.
fn crash_time(slot: &Slot, crashed_by: StoreTime) -> StoreTime {
    slot.ends.min(crashed_by.max(slot.since))
}
