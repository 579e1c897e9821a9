//! The slots of a lock. A lock used with `--slots N` is a semaphore with N slots, and any other lock
//! has only slot 0.
//!
//! [`Slot`] mirrors the stored JSON record (see `docs/formats.md`), which the Lua scripts and other
//! versions of tasklock also read and write. That format is frozen, which is why the struct has flat
//! fields and special values instead of enums. [`Slot::state`] decodes them.
//!
//! Durations are in milliseconds.

use std::time::Duration;

use crate::model::lease::refresh_every;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::record::{is_default, record};
use crate::model::{CronMark, Fence, Holder, PastRun, RunOutcome, Schedule, SkipTally, StoreTime};
use crate::text::duration::millis;

record! {
    /// One slot of a lock, with its current or most recent holder. Use [`Slot::state`] to find out
    /// whether the slot is held.
    pub struct Slot {
        /// The number of the slot, counted from 0.
        pub slot: u32,
        /// The holder's token. `stop --force` removes it.
        pub token: String,
        pub fence: Fence,
        /// When the slot was granted.
        pub since: StoreTime,
        /// How long the holder had been running when it was granted the slot. In a reservation, this
        /// refers to the step that made the reservation.
        #[serde(rename = "waited", skip_serializing_if = "is_default")]
        pub waited_ms: Option<u64>,
        /// The length of the lease. Lock files and plain `SET NX` locks don't record a length.
        #[serde(skip_serializing_if = "is_default")]
        pub ttl: Option<u64>,
        /// When the lease expires. The stored format uses [`StoreTime::UNSET`] for a released slot,
        /// and [`StoreTime::NEVER`] for a lock that doesn't expire.
        pub ends: StoreTime,
        /// When the minimum hold (`--min-hold`) expires.
        #[serde(rename = "closed_until")]
        pub min_hold_until: StoreTime,
        /// The current or most recent holder. If there is no such run, the holder has no ID, and
        /// [`Slot::run`] returns `None`.
        pub holder: Holder,
        /// Who asked the holder to stop.
        #[serde(rename = "stop", skip_serializing_if = "is_default")]
        pub stop_requested_by: Option<String>,
        /// The newer run that asked the holder to stop (`--replace running`).
        #[serde(skip_serializing_if = "is_default")]
        pub successor: Option<Holder>,
        /// How many runs were skipped between the previous grant and this grant.
        pub skips: u32,
        #[serde(skip_serializing_if = "is_default")]
        pub skip_tally: SkipTally,
        /// The holder's value of `--slots`, or 0 in a record from version 0.1.
        #[serde(skip_serializing_if = "is_default")]
        pub slots: u32,
        /// The user ID of a lock file's holder. Version 0.1 doesn't record it.
        #[serde(skip_serializing_if = "is_default")]
        pub uid: Option<u32>,
        /// Whether a lock file's holder wakes the first waiter when it releases the slot. A holder that
        /// was killed doesn't.
        #[serde(rename = "wakes", skip_serializing_if = "is_default")]
        pub wakes_waiters: bool,
        /// The grant was counted as an attempt of `--once-per`, which `stop --force` has to refund.
        #[serde(skip_serializing_if = "is_default")]
        pub is_attempt: bool,
        /// When the guard of a lock file's killed holder saw that the job was gone. A lock file has no
        /// lease whose end could date the crash.
        #[serde(skip_serializing_if = "is_default")]
        pub gone_at: Option<StoreTime>,
        /// The holder crashed, and the crash has already been counted as a failed attempt.
        #[serde(skip_serializing_if = "is_default")]
        pub has_failed: bool,
        /// The holder left no result, and that has already been reported, either by a run that was
        /// skipped because of it, or by the holder when it found that its lease had expired.
        #[serde(skip_serializing_if = "is_default")]
        pub is_reported: bool,
        /// The pipeline whose next step gets the slot. No other run can take it until `ends`.
        #[serde(skip_serializing_if = "is_default")]
        pub reserved_for: Option<String>,
        /// When the reservation that this grant has replaced would have expired. If the holder never
        /// uses its grant, the pipeline gets that reservation back.
        #[serde(skip_serializing_if = "is_default")]
        pub reserved_until: Option<StoreTime>,
        /// The fencing token of the exclusive holder that this slot's holder is nested in. It shows
        /// that the two don't conflict if they have to take their slots back.
        #[serde(skip_serializing_if = "is_default")]
        pub nested_in: Option<Fence>,
        /// What a holder with `--schedule` restores after a data loss; see [`Schedule::for_holder`].
        #[serde(skip_serializing_if = "is_default")]
        pub schedule: Option<Box<Schedule>>,
        /// The mark of a holder with `--cron`. Versions up to 0.16 don't record this.
        #[serde(skip_serializing_if = "is_default")]
        pub cron_mark: Option<Box<CronMark>>,
        /// When the store read this slot. It is only set in a store's reply. This field isn't
        /// stored.
        #[serde(skip_serializing)]
        pub now: StoreTime,
        /// The holder was killed, but another process still has the lock file locked. This field
        /// isn't stored.
        #[serde(skip)]
        pub is_killed: bool,
        /// `tasklock logs` has output of the holder. Only `status --late` looks that up. This field
        /// isn't stored.
        #[serde(skip)]
        pub has_saved_output: bool,
        /// How many runs were skipped because this holder had the slot.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked: u32,
        /// When a run was last skipped because this holder had the slot.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked_at: Option<StoreTime>,
        /// Who started the last run that was skipped because this holder had the slot.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked_who: Option<String>,
    }
}

/// Who has a slot at a given time. A crashed or free slot may still be under a minimum hold; see
/// [`Slot::min_hold_left`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotState {
    /// A run holds the slot.
    Held,
    /// The slot is kept for the next step of a pipeline.
    Reserved,
    /// Another program holds the slot, with flock(1) or a plain `SET NX` lock.
    Foreign,
    /// The holder disappeared without releasing the slot. The next grant adds that run to the history.
    Crashed,
    /// The slot was released or has never been used.
    Free,
}

/// Properties of the record that don't depend on the current time.
impl Slot {
    /// The run that holds the slot or held it last. There is none if the slot is reserved, foreign
    /// or unused.
    pub fn run(&self) -> Option<&Holder> {
        self.holder.is_run().then_some(&self.holder)
    }

    /// Whether the record says who the slot belongs or belonged to: either a run or a pipeline. This
    /// is false for a foreign slot, because other programs don't identify themselves.
    pub fn is_known(&self) -> bool {
        self.holder.is_run() || self.reserved_for.is_some()
    }

    /// The pipeline whose step holds the slot or held it last, or that the slot is reserved for.
    pub fn pipeline(&self) -> Option<&str> {
        let pipeline = self.reserved_for.as_ref().or(self.holder.step_of.as_ref());
        pipeline.map(String::as_str)
    }

    /// Whether the slot's user excludes all other runs, despite occupying only slot 0. That is true
    /// for a run without `--slots`, a pipeline and another program.
    pub fn is_exclusive(&self) -> bool {
        self.slot == 0 && (!self.holder.is_run() || self.slots == 1)
    }

    /// The latest time at which the holder, or the step that reserved the slot, can have started.
    pub fn started_at(&self) -> StoreTime {
        self.since - Duration::from_millis(self.waited_ms.unwrap_or(0))
    }

    /// When the lease was granted or last renewed.
    pub fn renewed_at(&self) -> StoreTime {
        self.ends - Duration::from_millis(self.ttl.unwrap_or(0))
    }

    /// Whether the record shows any use of the slot, past or present, even by another program. This
    /// is false for a new slot, and for a record that contains nothing but a fencing token.
    pub fn is_used(&self) -> bool {
        self.ends.is_set() || self.holder.is_run()
    }
}

/// The locking rules. These methods take the time as an argument, because a store applies them to
/// stored records, in which `self.now` isn't set.
impl Slot {
    /// Works out the slot's state. The Lua counterpart is `Slot.state` in `lib/slot.lua`.
    pub fn state(&self, now: StoreTime) -> SlotState {
        if self.ends > now {
            if self.reserved_for.is_some() {
                SlotState::Reserved
            } else if self.holder.is_run() {
                SlotState::Held
            } else {
                SlotState::Foreign
            }
        } else if self.holder.is_run() && self.ends.is_set() {
            SlotState::Crashed
        } else {
            SlotState::Free
        }
    }

    /// Whether a run, a pipeline or another program has the slot at `now`. A minimum hold doesn't
    /// count; see [`Slot::is_taken`].
    pub fn is_occupied(&self, now: StoreTime) -> bool {
        !matches!(self.state(now), SlotState::Free | SlotState::Crashed)
    }

    /// Whether the slot is unavailable to a new run, because it is either occupied or still under
    /// its last holder's minimum hold.
    pub fn is_taken(&self, now: StoreTime) -> bool {
        self.is_occupied(now) || self.is_in_min_hold(now)
    }

    /// Whether this record says that the run which was `granted` the slot still holds it.
    pub fn is_held_as(&self, granted: &Slot, now: StoreTime) -> bool {
        self.token == granted.token && self.is_occupied(now)
    }

    /// Whether the minimum hold is still in effect.
    pub fn is_in_min_hold(&self, now: StoreTime) -> bool {
        // A grant without a minimum hold stores `min_hold_until == since`. Comparing with `since`
        // keeps that from looking like a minimum hold after the clock has been set back.
        !starts_in_future(self.since, now) && self.min_hold_until > now.max(self.since)
    }

    /// The time left on the minimum hold, or `None` if the slot is occupied or has no minimum hold
    /// in effect.
    pub fn min_hold_left(&self, now: StoreTime) -> Option<Duration> {
        if self.is_occupied(now) || !self.is_in_min_hold(now) {
            return None;
        }
        Some(self.min_hold_until.since(now))
    }

    /// Builds the history entry for this slot's run, which finished at `now`.
    pub fn past_run(&self, outcome: RunOutcome, now: StoreTime) -> PastRun {
        let (duration_ms, gone_at) = match outcome {
            // Nobody knows exactly when a crashed run stopped.
            RunOutcome::Vanished => (None, self.gone_at.or(Some(now))),
            _ => (Some(millis(now.since(self.since))), None),
        };

        PastRun {
            slot: self.slot,
            fence: self.fence,
            // If the clock was set back during the run, don't record a start time in the future.
            started: self.since.min(now),
            duration_ms,
            gone_at,
            waited_ms: self.waited_ms,
            outcome,
            holder: self.holder.clone(),
            skips: self.skips,
            skip_tally: self.skip_tally.clone(),
            stopped_by: self.stop_requested_by.clone(),
            blocked: self.blocked,
            blocked_at: self.blocked_at,
            blocked_who: self.blocked_who.clone(),
            ..PastRun::default()
        }
    }
}

/// Snapshots for display. A slot in a store's reply carries the store's time in `self.now`, so that
/// the recipient can describe the slot without relying on its own clock.
impl Slot {
    /// Takes a snapshot of the record at the store's time `now`.
    pub fn read_at(&self, now: StoreTime) -> Slot {
        Slot {
            now,
            ..self.clone()
        }
    }

    /// How long the run had held the slot when the record was read. Returns `None` if the slot is
    /// reserved, unused, or held by another program.
    pub fn age(&self) -> Option<Duration> {
        let age = self.now.since(self.since);
        self.holder.is_run().then_some(age)
    }

    /// The time from the snapshot until the lease expires, or `None` if the slot was released or
    /// never expires.
    pub fn lease_left(&self) -> Option<Duration> {
        let has_lease = self.ends.is_set() && self.ends < StoreTime::NEVER;
        has_lease.then(|| self.ends.since(self.now))
    }

    /// Whether the holder is still renewing its lease, allowing for one missed renewal. If it is,
    /// the lease's expiry time doesn't tell us when the slot will be free.
    pub fn is_refreshed(&self) -> bool {
        if !self.holder.is_run() || self.holder.by_token {
            return false;
        }
        let Some(ttl) = self.ttl.map(Duration::from_millis) else {
            return false;
        };

        self.lease_left()
            .is_some_and(|left| left + refresh_every(ttl) * 2 >= ttl)
    }

    /// Whether a run that should be renewing this occupied slot's lease has missed two renewals.
    pub fn has_stopped_renewing(&self) -> bool {
        let should_renew = self.holder.is_run() && !self.holder.by_token && self.ttl.is_some();
        should_renew && self.lease_left().is_some() && !self.is_refreshed()
    }
}

/// Whether a stored start time is so far in the future that the clock must have been wrong. A
/// minimum hold or pause with such a start time is ignored, because it could otherwise block the
/// lock for years.
pub(super) fn starts_in_future(start: StoreTime, now: StoreTime) -> bool {
    start > now + CLOCKS_DIFFER_MAX
}
