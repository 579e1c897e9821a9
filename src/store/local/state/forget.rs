//! Decides when an unused lock's state can be deleted, and which parts must be kept.

use std::mem;
use std::time::Duration;

use super::State;
use super::once::Once;
use crate::model::Slot;
use crate::model::limits::{KEPT_DAYS, KEPT_DAYS_ONCE};

const DAY: Duration = Duration::from_hours(24);

impl State {
    /// Whether a later run depends on this state, given that the lock has been unused for `age`.
    pub fn is_needed(&self, age: Duration, now: u64) -> bool {
        let is_taken = self.slots.values().any(|slot| slot.is_taken(now));
        // `--once-key` and `--sequence` have no time limit, so their records never expire.
        let is_kept_for_good = self.once.key.is_some() || !self.sequences.is_empty();
        if is_taken || is_kept_for_good || self.paused(now).is_some() {
            return true;
        }

        // Without the marker, the check for late jobs would report that all data is lost.
        if self.reported.has_marker(now) {
            return true;
        }

        // Deleting the results of `--once-per` or `--once-since` too early would run the job again.
        let has_schedule = self.once != Once::default();
        if has_schedule {
            return age < KEPT_DAYS_ONCE * DAY;
        }

        // A pipeline's next step has to find out whether it was overtaken, and the run after a crash
        // has to report that crash.
        let mut pipelines = self.steps.keys();
        let has_unfinished_pipeline = pipelines.any(|id| !self.finished.contains_key(id));
        let has_crash = self.unreported_crash.is_some() || self.crashed(now).next().is_some();
        (has_unfinished_pipeline || has_crash) && age < KEPT_DAYS * DAY
    }

    /// Clears everything except the lock's name, an active pause, and each slot's fencing token.
    pub fn forget(&mut self, now: u64) {
        let old = mem::take(self);
        self.name = old.name;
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
    pub fn has_essentials(&self, now: u64) -> bool {
        self.pause.is_some() || self.slots.values().any(|slot| slot.fence.0 >= now * 1000)
    }
}
