//! The value of `--once-since`, which says when the current period began.
//!
//! The stores know nothing about due times. Like a time of day, `due` reaches them as a duration to look
//! back for a successful run.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::time_of_day::{self, InvalidTime, TimeOfDay};
use super::timetable::{Timetable, zone_of_fields};
use super::values::InvalidValue;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::text::cron::Cron;
use crate::text::pasted::trim;

#[derive(Clone, Debug)]
pub enum OnceSince {
    Time(TimeOfDay),
    /// The time when the job was last due according to its schedule. The value can't be a schedule itself,
    /// because runs would be skipped without a message whenever that copy differed from the one in `--cron`.
    Due,
}

/// Why there is no telling when the current period began.
#[derive(Debug, thiserror::Error)]
pub enum UnknownPeriod {
    #[error("\"due\" needs the job's crontab fields in --schedule or --cron")]
    NoSchedule,
    #[error(
        "--once-since due needs crontab fields in --schedule or --cron; with a period, use --once-per \
         instead"
    )]
    NoFields,
    #[error("--once-since due needs a schedule that has been due before")]
    NeverDue,
    #[error("{0}")]
    Zone(#[from] InvalidTime),
}

impl FromStr for OnceSince {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<OnceSince, InvalidValue> {
        if trim(text) == "due" {
            return Ok(OnceSince::Due);
        }

        match text.parse() {
            Ok(time) => Ok(OnceSince::Time(time)),
            Err(error @ InvalidTime::Malformed) => Err(InvalidValue::OnceSince(error)),
            Err(error) => Err(error.into()),
        }
    }
}

impl OnceSince {
    /// How far back from `now` to look for a successful run of a job with this `timetable`.
    pub(super) fn look_back(
        &self,
        timetable: Option<&Timetable>,
        now: Timestamp,
    ) -> Result<Duration, UnknownPeriod> {
        match (self, timetable) {
            (OnceSince::Time(time), _) => Ok(time_of_day::once_since(time, now, &time.zone()?)),
            (OnceSince::Due, None) => Err(UnknownPeriod::NoSchedule),
            (OnceSince::Due, Some(Timetable::Period(_))) => Err(UnknownPeriod::NoFields),
            (OnceSince::Due, Some(Timetable::Cron { cron, zone, .. })) => {
                let zone = zone_of_fields(zone.as_ref())?;
                let start = period_start(cron, &zone, now).ok_or(UnknownPeriod::NeverDue)?;
                Ok(now.duration_since(start).unsigned_abs())
            }
        }
    }
}

/// When the period that contains `now` began. Each period begins a margin before its due time:
///
/// ```text
///          due                        due
///  |-margin-|                 |-margin-|
///  |--------- period ---------|--------- period ---
/// ```
///
/// A run that starts within the margin belongs to the coming due time. If it looked back to the previous
/// one instead, it would find that period's success, and a host whose clock is behind that of its scheduler
/// would lose runs.
fn period_start(cron: &Cron, zone: &TimeZone, now: Timestamp) -> Option<Timestamp> {
    let margin = CLOCKS_DIFFER_MAX.min(cron.shortest_gap() / 3);
    let due_at = cron.latest_up_to(now.checked_add(margin).ok()?, zone)?;
    due_at.checked_sub(margin).ok()
}
