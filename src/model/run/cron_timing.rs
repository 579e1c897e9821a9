//! The times that `--cron` derives from the shortest gap between a job's due times.
//!
//! ```text
//! due                                                      next due
//!  |--- window ---|                                               |
//!  |------------- the earliest hold ---------|                    |
//!                 |-------------- the latest hold ----------|     |
//! ```
//!
//! Every host requests the lock within the *window*. The earliest hold outlasts all windows, even that of
//! a host whose clock is behind, so nobody repeats the job. The latest hold expires before the job is due
//! again, so no run is lost.

use std::time::Duration;

/// No clock is this far off, and a longer hold would only be in the way of a manual run.
const LONGEST_HOLD: Duration = Duration::from_mins(30);

#[derive(Clone, Copy, Debug)]
pub struct CronTiming {
    /// The minimum hold. A job with a `--once-*` option has none, so that a standby can take over.
    pub hold: Option<Duration>,
    pub window: Duration,
    /// Whether the run keeps trying an unavailable store for the whole window.
    pub retries: bool,
}

impl CronTiming {
    pub fn for_gap(shortest_gap: Duration) -> CronTiming {
        let hold = LONGEST_HOLD.min(shortest_gap * 2 / 3);
        CronTiming {
            hold: Some(hold),
            window: Duration::from_secs(hold.as_secs() / 3),
            retries: true,
        }
    }

    /// How long after its start the run may still request the lock, if there is a limit.
    pub fn deadline(self) -> Option<Duration> {
        self.hold.map(|_| self.window)
    }
}
