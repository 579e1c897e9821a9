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
//!
//! A person can start the job at any time, so the hold of such a run is shortened if it would reach the
//! next due time. See [`CronTiming::hold_at`].

use std::time::Duration;

use jiff::Timestamp;

use crate::model::Schedule;

/// A run that is at most this early belongs to the coming due time, because some schedulers wake up just
/// before the minute.
const EARLY_START: Duration = Duration::from_secs(5);

/// No clock is this far off, and a longer hold would only be in the way of a manual run.
const LONGEST_HOLD: Duration = Duration::from_mins(30);

#[derive(Clone, Copy, Debug)]
pub struct CronTiming {
    /// The minimum hold. A job with a `--once-*` option has none, so that a standby can take over.
    pub hold: Option<Duration>,
    pub window: Duration,
    /// Whether the run keeps trying an unavailable store for the whole window.
    pub retries: bool,
    pub starter: Starter,
    /// The shortest time between two due times, which is at most 24 hours.
    pub shortest_gap: Duration,
    /// Whether `--cron` ends with a time zone.
    pub names_zone: bool,
}

/// Who has started a run with `--cron`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Starter {
    /// A cron daemon is among the run's ancestors.
    Cron,
    /// A person, or a program that may act for a person, such as sshd or Ansible.
    Other,
}

impl CronTiming {
    pub fn for_gap(shortest_gap: Duration, starter: Starter) -> CronTiming {
        let hold = LONGEST_HOLD.min(shortest_gap * 2 / 3);
        CronTiming {
            hold: Some(hold),
            window: Duration::from_secs(hold.as_secs() / 3),
            retries: true,
            starter,
            shortest_gap,
            names_zone: false,
        }
    }

    /// How long after its start the run may still request the lock, if there is a limit.
    pub fn deadline(self) -> Option<Duration> {
        self.hold.map(|_| self.window)
    }

    /// Whether a run that `started_at` this time competes with the other hosts' cron for the due time
    /// `due_at`, even after the minimum hold.
    ///
    /// A start that is far from its due time suggests that `--cron` is stale, or that we have misread
    /// cron's time zone. Many starts would then share one due time, and a host that has rebooted would
    /// skip them all. With a zone in `--cron`, however, a far start is normal on a host in another zone.
    pub fn takes_due_time(self, started_at: Timestamp, due_at: Timestamp) -> bool {
        if self.starter != Starter::Cron || self.hold.is_none() {
            return false;
        }

        let is_near = started_at + EARLY_START < due_at + self.shortest_gap;
        is_near || self.names_zone
    }

    /// The minimum hold for a request that is sent at `now`.
    ///
    /// cron's own run keeps the whole hold, however early or late it is. The other hosts have the same
    /// entry, so they are just as early or late, and would repeat the job after a shorter hold.
    pub fn hold_at(self, now: Timestamp, schedule: &Schedule) -> Duration {
        let hold = self.hold.unwrap_or_default();
        if self.starter == Starter::Cron {
            return hold;
        }
        let Some(next_due_at) = schedule.starts_after(now + EARLY_START).next() else {
            return hold;
        };

        // The margin is for a host whose clock is ahead.
        let time_left = now.duration_until(next_due_at).unsigned_abs();
        let margin = (self.window / 2).min(time_left / 2);
        hold.min(time_left - margin)
    }

    /// Whether a run that `started_at` this time is further from its due time than the minimum hold, as
    /// when someone has edited the crontab entry but not the option.
    pub fn is_off_schedule(self, started_at: Timestamp, schedule: &Schedule) -> bool {
        let Some(hold) = self.hold else {
            return false;
        };
        let nearest = schedule.starts_after(started_at - hold).next();
        nearest.is_some_and(|due_at| due_at > started_at + EARLY_START)
    }
}

/// The due time that a run belongs to if it `started_at` this time.
pub fn due_time_of(started_at: Timestamp, schedule: &Schedule) -> Option<Timestamp> {
    schedule.latest_start(started_at.checked_add(EARLY_START).ok()?)
}
