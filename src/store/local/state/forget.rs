//! Decides when a slot's record or an unused lock's state can be deleted, and which parts must be kept.

use std::mem;
use std::time::Duration;

use super::State;
use super::once::Once;
use crate::model::limits::{FENCE_MAX, KEPT_DAYS, KEPT_DAYS_ONCE};
use crate::model::{Slot, SlotState, StoreTime};

const DAY: Duration = Duration::from_hours(24);

impl State {
    /// Whether a later run depends on this state, given that the lock has been unused for `age`.
    pub fn is_needed(&self, age: Duration, now: StoreTime) -> bool {
        let is_taken = self.slots.values().any(|slot| slot.is_taken(now));
        // `--once-key` and `--sequence` have no time limit, so their records never expire.
        let is_kept_for_good = self.once.key.is_some() || !self.sequences.is_empty();
        if is_taken || is_kept_for_good || self.paused(now).is_some() {
            return true;
        }

        // The check for late jobs keeps a random value, its marker, among the reported problems. If
        // the marker disappeared, that check would report that all data is lost (see `notify/marker.rs`).
        if self.reported.has_marker(now) {
            return true;
        }

        // Deleting the results of `--once-per` or `--once-since` too early would run the job again.
        let has_once_results = self.once != Once::default();
        if has_once_results {
            return age < KEPT_DAYS_ONCE * DAY;
        }

        // A pipeline's next step has to find out whether it was overtaken, and the run after a crash
        // has to report that crash.
        let mut pipelines = self.steps.keys();
        let has_unfinished_pipeline = pipelines.any(|id| !self.finished.contains_key(id));
        let has_crash = self.unreported_crash.is_some() || self.crashed(now).next().is_some();
        (has_unfinished_pipeline || has_crash) && age < KEPT_DAYS * DAY
    }

    /// Drops the records of the released slots, unless a slot `is_still_needed`. Every request parses and
    /// writes all records, so a peak of many holders would otherwise slow down the lock for good.
    ///
    /// Slot 0 stays, because its fencing token shows whether a pipeline was overtaken.
    pub fn drop_released_slots(&mut self, is_still_needed: impl Fn(u32) -> bool, now: StoreTime) {
        let dropped = self.slots.extract_if(1.., |&number, slot| {
            let is_released = slot.state(now) == SlotState::Free && !slot.is_in_min_hold(now);
            is_released && !is_still_needed(number)
        });

        let fences = dropped.map(|(_, slot)| slot.fence);
        let fences = fences.chain([self.dropped_fence]);
        let highest = fences.filter(|fence| fence.0 < FENCE_MAX).max();
        self.dropped_fence = highest.unwrap_or_default();
    }

    /// Clears everything except the lock's name, an active pause, and the fencing tokens.
    pub fn forget(&mut self, now: StoreTime) {
        let old = mem::take(self);
        self.name = old.name;
        self.dropped_fence = old.dropped_fence;
        self.pause = old.pause.filter(|pause| !pause.is_over(now));

        for (number, slot) in old.slots {
            let fence_only = Slot {
                slot: number,
                fence: slot.fence,
                ..Slot::default()
            };
            self.slots.insert(number, fence_only);
        }
    }

    /// Whether anything left after [`State::forget`] still needs to be stored: a pause, or a
    /// fencing token that is ahead of the clock. Other tokens can be dropped, because a new token
    /// is never less than the current time in microseconds.
    pub fn has_essentials(&self, now: StoreTime) -> bool {
        let fences = self.slots.values().map(|slot| slot.fence);
        let mut fences = fences.chain([self.dropped_fence]);
        self.pause.is_some() || fences.any(|fence| fence.0 >= now.as_micros())
    }
}
