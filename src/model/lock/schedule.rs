//! When a job is due (`--schedule`), and whether it is late. Start with [`Due::judge`].
//!
//! The stored schedule never affects locking. It goes by the store's clock, so the clock and the time zone
//! of the host that checks don't matter.

#[cfg(test)]
mod tests;

use std::iter;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::slot::starts_in_future;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::record::{is_default, record};
use crate::model::{Slot, Status, StoreTime};
use crate::sys::time_zone::PortableZone;
use crate::text::cron::Cron;
use crate::text::duration::show_duration;

record! {
    /// The schedule of the latest request that had one. It has either `cron` or `period`.
    pub struct Schedule {
        /// Five fields, or a shortcut such as `@daily`.
        #[serde(skip_serializing_if = "is_default")]
        pub cron: Option<String>,
        /// The IANA name of the time zone of `cron`, if the requesting host knew it.
        #[serde(skip_serializing_if = "is_default")]
        pub zone: Option<String>,
        /// The POSIX rule of that time zone, as in `CET-1CEST,M3.5.0,M10.5.0/3`.
        #[serde(skip_serializing_if = "is_default")]
        pub zone_rule: Option<String>,
        /// How many milliseconds after a success the job is due again.
        #[serde(skip_serializing_if = "is_default")]
        pub period: Option<u64>,
        /// `--late-after` in milliseconds.
        pub late_after: u64,
        /// When the lock was first requested with a schedule, or when [`Schedule::replacing`] last
        /// restarted its clock. Nothing is due before this time. The store fills this in.
        pub since: StoreTime,
        /// When such a request was last skipped because the work was done. The store fills this in.
        #[serde(skip_serializing_if = "is_default")]
        pub done_at: Option<StoreTime>,
        /// The due times up to this one fell within the minimum hold of a success. The store fills this in.
        #[serde(skip_serializing_if = "is_default")]
        pub settled_until: Option<StoreTime>,
    }
}

impl Schedule {
    /// The record to store for a request with this schedule. The Lua counterpart is `lib/schedule.lua`.
    ///
    /// A changed schedule restarts the clock, because the job can't have met its earlier due times.
    /// However, the job must have been done since the last restart. Otherwise, two hosts that disagree
    /// about the schedule would keep restarting the clock, and a broken job would never be late.
    pub fn replacing(
        &self,
        stored: Option<Schedule>,
        last_success: Option<StoreTime>,
        now: StoreTime,
    ) -> Schedule {
        let stored = stored.unwrap_or_default();
        let is_new = !stored.since.is_set() || starts_in_future(stored.since, now);
        let mut done_times = [last_success, stored.done_at].into_iter().flatten();
        let was_done = done_times.any(|time| (stored.since..=now).contains(&time));
        let restarts_clock = is_new || (was_done && !self.has_due_times_of(&stored));

        Schedule {
            since: if restarts_clock { now } else { stored.since },
            done_at: stored.done_at,
            settled_until: stored.settled_until,
            unknown: stored.unknown,
            ..self.clone()
        }
    }

    /// A copy that gives the same due time without the lock's other records. If a holder restored only
    /// its `--schedule`, a job that flushes the store would restart its clock with each failing run.
    pub fn for_holder(&self, last_success: Option<StoreTime>) -> Schedule {
        Schedule {
            done_at: self.done_at.max(last_success),
            ..self.clone()
        }
    }

    /// The record to store when a holder restores this copy after a data loss.
    ///
    /// A run that was skipped since the loss has `stored` its schedule with a new clock, which would hide
    /// that the job is late. So the two copies are merged, unless that run has changed the due times.
    pub fn restoring(&self, stored: Option<Schedule>) -> Schedule {
        match stored {
            None => self.clone(),
            Some(stored) if !self.has_due_times_of(&stored) => stored,
            Some(stored) => Schedule {
                since: stored.since.min(self.since),
                done_at: stored.done_at.max(self.done_at),
                settled_until: stored.settled_until.max(self.settled_until),
                ..stored
            },
        }
    }

    pub fn late_after(&self) -> Duration {
        Duration::from_millis(self.late_after)
    }

    fn has_due_times_of(&self, other: &Schedule) -> bool {
        self.cron == other.cron
            && self.zone == other.zone
            && self.zone_rule == other.zone_rule
            && self.period == other.period
    }

    /// Lets the success of the run in `slot` settle the due times within its minimum hold, because
    /// many sites start a job at a different minute on each host. Only `late_after` of the hold counts,
    /// so that a hold that is far too long still gets noticed.
    pub fn settle_min_hold(&mut self, slot: &Slot, now: StoreTime) {
        if slot.min_hold_until > now {
            let limit = slot.since + self.late_after();
            self.settled_until = Some(slot.min_hold_until.min(limit));
        }
    }

    /// Adds this schedule to a `lock` that no run has requested since the schedule was first seen in the
    /// configuration, at `seen_at`. The job is due at its first due time after that.
    pub fn before_first_request(&self, seen_at: StoreTime, lock: Status) -> Option<Status> {
        let first_due_at = match self.rhythm()? {
            Rhythm::Period(period) => seen_at + period,
            Rhythm::Cron(cron, zone) => next_start(&cron, &zone, seen_at)?,
        };

        Some(Status {
            schedule: Some(Schedule {
                since: first_due_at,
                ..self.clone()
            }),
            ..lock
        })
    }

    /// The times after `time` at which cron starts the job. A period has none.
    pub fn starts_after(&self, time: Timestamp) -> impl Iterator<Item = Timestamp> {
        let rhythm = self.rhythm();
        let times = iter::successors(Some(time), move |&previous| match &rhythm {
            Some(Rhythm::Cron(cron, zone)) => cron.next_after(previous, zone),
            Some(Rhythm::Period(_)) | None => None,
        });
        times.skip(1)
    }

    /// The last time up to `time` at which cron starts the job. A period has none.
    pub fn latest_start(&self, time: Timestamp) -> Option<Timestamp> {
        match self.rhythm()? {
            Rhythm::Cron(cron, zone) => cron.latest_up_to(time, &zone),
            Rhythm::Period(_) => None,
        }
    }

    /// Names a due time so that hosts in different time zones agree on it.
    ///
    /// For a job that is due at most once a day, that is the date and time on the schedule's clock. For
    /// any other job, it is the instant. Otherwise, an hourly job would lose a run when the clocks go
    /// back, or when a host in the west takes over from one in the east.
    pub fn name_of(&self, due_at: Timestamp) -> Option<String> {
        let Rhythm::Cron(cron, zone) = self.rhythm()? else {
            return None;
        };
        if cron.shortest_gap() < Duration::from_hours(24) {
            return Some(due_at.to_string());
        }

        // If the clocks have skipped the job's time, it was due right after the change. A clock that
        // never changes leads back to the time in the schedule.
        let shown = TimeZone::UTC.to_timestamp(zone.to_datetime(due_at)).ok()?;
        let scheduled = cron.latest_up_to(shown, &TimeZone::UTC)?;
        Some(TimeZone::UTC.to_datetime(scheduled).to_string())
    }

    /// The schedule as a value for `--schedule`, as in `0 7 * * 1-5 Europe/Berlin`.
    pub fn text(&self) -> String {
        let zone = self.zone();
        match (&self.cron, zone.name.or(zone.rule)) {
            (Some(cron), Some(zone)) => format!("{cron} {zone}"),
            (Some(cron), None) => cron.clone(),
            (None, _) => show_duration(Duration::from_millis(self.period.unwrap_or_default())),
        }
    }

    /// A name or a rule that no host can have written counts as missing.
    fn zone(&self) -> PortableZone {
        /// Linux allows no longer environment variable, and so no longer `TZ`.
        const MAX_BYTES: usize = 128 * 1024;

        let if_plausible =
            |text: &Option<String>| text.clone().filter(|text| text.len() <= MAX_BYTES);
        PortableZone {
            name: if_plausible(&self.zone),
            rule: if_plausible(&self.zone_rule),
        }
    }

    /// Returns `None` if the record is damaged, or if this host can't make sense of its time zone.
    fn rhythm(&self) -> Option<Rhythm> {
        let Some(cron) = &self.cron else {
            return self.period.map(Duration::from_millis).map(Rhythm::Period);
        };
        let zone = self.zone();
        Some(Rhythm::Cron(cron.parse().ok()?, zone.resolve()?))
    }
}

/// A schedule in the form in which it can be evaluated.
enum Rhythm {
    Cron(Cron, TimeZone),
    Period(Duration),
}

impl Rhythm {
    /// When the job is due again if it was done at `time`, and nothing is due before `settled_until`.
    fn next_after(&self, time: StoreTime, settled_until: StoreTime) -> Option<StoreTime> {
        match self {
            Rhythm::Period(period) => Some((time + *period).max(settled_until)),
            Rhythm::Cron(cron, zone) => {
                // A host whose clock is ahead runs the job just before it is due on the store's clock.
                let time = (time + CLOCKS_DIFFER_MAX).max(settled_until);
                next_start(cron, zone, time)
            }
        }
    }

    /// The first time after `time` at which cron starts the job. A period has none.
    fn start_after(&self, time: StoreTime) -> Option<StoreTime> {
        match self {
            Rhythm::Period(_) => None,
            Rhythm::Cron(cron, zone) => next_start(cron, zone, time),
        }
    }
}

/// The first time after `time` at which cron starts the job.
fn next_start(cron: &Cron, zone: &TimeZone, time: StoreTime) -> Option<StoreTime> {
    StoreTime::from_calendar(cron.next_after(time.to_calendar()?, zone)?)
}

/// Where a scheduled job stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The first due time that no success has settled. It is in the past while the job is pending.
    pub at: StoreTime,
    /// The due time for people to read. It is `at`, unless only the allowance for the clocks has settled
    /// the job's next start. A job that starts every minute would otherwise seem to be due in three.
    pub shown_at: StoreTime,
    /// When the job was last done, or else when it was first requested. This is the same for as long
    /// as the job is late.
    pub counted_from: StoreTime,
    /// When the job is late unless it has succeeded.
    pub late_at: StoreTime,
    pub is_late: bool,
    /// Whether even the requests for the lock are late, as when the crontab entry is gone.
    pub is_abandoned: bool,
}

impl Due {
    /// Returns `None` if the lock has no schedule that this host can read.
    pub fn of(lock: &Status) -> Option<Due> {
        let schedule = lock.schedule.as_ref()?;
        Due::judge(lock, schedule, &schedule.rhythm()?)
    }

    /// A job is late if it hasn't succeeded within `late_after` of being due. A run in progress is no
    /// excuse, because it may be hanging.
    fn judge(lock: &Status, schedule: &Schedule, rhythm: &Rhythm) -> Option<Due> {
        // A time in the future means that the clock was wrong.
        let is_plausible = |time: &StoreTime| !starts_in_future(*time, lock.now);
        let done_at = [lock.last_success, schedule.done_at]
            .into_iter()
            .flatten()
            .filter(is_plausible)
            .max();
        let settled_until = schedule
            .settled_until
            .filter(|&until| is_plausible(&(until - schedule.late_after())))
            .unwrap_or_default();

        // Nothing is due before the first request, and a job that was never done is due right then.
        let next = match done_at {
            Some(done_at) => rhythm.next_after(done_at, settled_until)?,
            None => StoreTime::UNSET,
        };
        let at = next.max(schedule.since);

        let is_within_allowance = done_at.is_some_and(|time| lock.now < time + CLOCKS_DIFFER_MAX);
        let shown_at = if is_within_allowance
            && let Some(start) = rhythm.start_after(lock.now.max(settled_until))
        {
            start.max(schedule.since)
        } else {
            at
        };

        // A pause that is in effect ends in the future, so a paused job isn't late.
        let pause = lock
            .last_user_pause()
            .filter(|pause| is_plausible(&pause.since));
        let pause_end = pause.map_or(StoreTime::UNSET, |pause| pause.until);
        let late_at = at.max(pause_end) + schedule.late_after();
        let is_late = lock.now > late_at;

        let counted_from = done_at.unwrap_or_default().max(schedule.since);
        let last_run_at = lock.last_run().map_or(StoreTime::UNSET, |run| run.ended());
        let active_at = counted_from.max(last_run_at).max(lock.skip_tally.last);
        let is_abandoned =
            lock.now > rhythm.next_after(active_at, settled_until)? + schedule.late_after();

        Some(Due {
            at,
            shown_at,
            counted_from,
            late_at,
            is_late,
            is_abandoned,
        })
    }
}
