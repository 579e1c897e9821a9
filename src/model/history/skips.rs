//! Counts skipped runs for `tasklock stats`.
//!
//! The store doesn't record skips individually. It keeps a counter and a [`SkipTally`] on the lock,
//! and moves both to the next run that gets the lock.

use crate::model::StoreTime;
use crate::model::record::{is_default, record};
use crate::text::duration::millis;

record! {
    /// What the `skips` counter doesn't say about the runs that were skipped between two grants. The
    /// Lua counterpart is `lib/tally.lua`.
    pub struct SkipTally {
        /// How many runs were skipped for a reason other than a busy or paused lock, for example
        /// because the job was already done. `skips` leaves them out, because people alert on it.
        #[serde(skip_serializing_if = "is_default")]
        pub others: u32,
        /// When the first run was skipped, or unset if none was. Earlier versions don't record this.
        pub first: StoreTime,
        /// When the last run was skipped.
        pub last: StoreTime,
    }
}

impl SkipTally {
    /// The tally of one run that was skipped at `now`.
    pub fn one(is_other: bool, now: StoreTime) -> SkipTally {
        SkipTally {
            others: is_other.into(),
            first: now,
            last: now,
            ..SkipTally::default()
        }
    }

    pub fn add(&mut self, more: &SkipTally) {
        self.others = self.others.saturating_add(more.others);
        self.last = self.last.max(more.last);
        if !self.first.is_set() || (more.first.is_set() && more.first < self.first) {
            self.first = more.first;
        }
    }

    /// How many runs were skipped at `start` or later. `skips` is the counter that goes with this
    /// tally. If the skips lie on both sides of `start`, they are assumed to be evenly spaced.
    pub fn count_since(&self, skips: u32, start: StoreTime) -> u64 {
        let total = u64::from(skips) + u64::from(self.others);
        if !self.first.is_set() || self.first >= start {
            return total;
        }
        if self.last < start || total == 0 {
            return 0;
        }

        let share =
            millis(self.last.since(start)) as f64 / millis(self.last.since(self.first)) as f64;
        1 + (share * (total - 1) as f64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evenly_spaced_skips_are_counted_exactly() {
        let mut tally = SkipTally::default();
        for time in [100, 200, 300, 400, 500] {
            tally.add(&SkipTally::one(time > 300, StoreTime::from_millis(time)));
        }
        for (start, count) in [(0, 5), (100, 5), (101, 4), (350, 2), (500, 1), (501, 0)] {
            let start = StoreTime::from_millis(start);
            assert_eq!(tally.count_since(3, start), count, "{start:?}");
        }
    }
}
