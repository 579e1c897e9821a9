//! Counts skipped runs for `tasklock stats`.
//!
//! The store doesn't record skips individually. It keeps a counter and a [`SkipTally`] on the lock,
//! and moves both to the next run that gets the lock.

use crate::model::record::{is_default, record};

record! {
    /// What the `skips` counter doesn't say about the runs that were skipped between two grants. The
    /// Lua counterpart is `lib/tally.lua`.
    pub struct SkipTally {
        /// How many runs were skipped for a reason other than a busy or paused lock, for example
        /// because the job was already done. `skips` leaves them out, because people alert on it.
        #[serde(skip_serializing_if = "is_default")]
        pub others: u32,
        /// When the first run was skipped, or 0 if none was. Earlier versions don't record this.
        pub first: u64,
        /// When the last run was skipped.
        pub last: u64,
    }
}

impl SkipTally {
    /// The tally of one run that was skipped at `now`.
    pub fn one(is_other: bool, now: u64) -> SkipTally {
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
        if self.first == 0 || (1..self.first).contains(&more.first) {
            self.first = more.first;
        }
    }

    /// How many runs were skipped at `start` or later. `skips` is the counter that goes with this
    /// tally. If the skips lie on both sides of `start`, they are assumed to be evenly spaced.
    pub fn count_since(&self, skips: u32, start: u64) -> u64 {
        let total = u64::from(skips) + u64::from(self.others);
        if self.first == 0 || self.first >= start {
            return total;
        }
        if self.last < start || total == 0 {
            return 0;
        }

        let share = (self.last - start) as f64 / (self.last - self.first) as f64;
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
            tally.add(&SkipTally::one(time > 300, time));
        }
        for (start, count) in [(0, 5), (100, 5), (101, 4), (350, 2), (500, 1), (501, 0)] {
            assert_eq!(tally.count_since(3, start), count, "{start}");
        }
    }
}
