//! The values of `--schedule` and `--cron`.

use std::str::FromStr;
use std::time::Duration;

use jiff::tz::TimeZone;

use super::time_of_day::{InvalidTime, find_zone, scheduler_zone};
use super::values::{self, InvalidValue};
use crate::model::Schedule;
use crate::sys::time_zone::PortableZone;
use crate::text::cron::{self, Cron, InvalidCron};
use crate::text::duration::{InvalidDuration, millis, parse_duration};
use crate::text::pasted::trim;

#[derive(Clone, Debug)]
pub enum Timetable {
    Cron {
        /// Five valid fields or a shortcut.
        fields: String,
        cron: Box<Cron>,
        /// The time zone that followed the fields.
        zone: Option<TimeZone>,
    },
    Period(Duration),
}

impl FromStr for Timetable {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Timetable, InvalidValue> {
        let text = trim(text);
        if is_period(text) {
            return values::at_least_a_second(text).map(Timetable::Period);
        }

        let (fields, zone) = split_off_zone(text).ok_or(InvalidCron::FieldCount)?;
        let zone = zone.map(find_zone).transpose()?;
        let cron: Box<Cron> = Box::new(fields.parse()?);
        cron.ensure_is_ever_due()?;
        Ok(Timetable::Cron { fields, cron, zone })
    }
}

/// The value of `--cron`. Its fields decide about the minimum hold, so they have to be valid. The job can
/// run without its time zone, which is judged when `text` is read as a [`Timetable`].
#[derive(Clone, Debug)]
pub struct CronTimes {
    pub text: String,
    pub shortest_gap: Duration,
    pub names_zone: bool,
}

impl FromStr for CronTimes {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<CronTimes, InvalidValue> {
        let text = trim(text);
        if is_period(text) {
            return Err(InvalidValue::CronPeriod);
        }

        let (fields, zone) = split_off_zone(text).ok_or(InvalidValue::CronFieldCount)?;
        let cron: Cron = fields.parse()?;
        cron.ensure_is_ever_due()?;
        Ok(CronTimes {
            text: text.to_owned(),
            shortest_gap: cron.shortest_gap(),
            names_zone: zone.is_some(),
        })
    }
}

/// A period needs a unit, because a bare number is probably the first of five unquoted fields.
fn is_period(text: &str) -> bool {
    // A period with a known mistake counts too, so that its error names that mistake.
    let is_duration = matches!(
        parse_duration(text),
        Ok(_) | Err(InvalidDuration::UppercaseUnit | InvalidDuration::MisplacedFraction)
    );
    text.ends_with(char::is_alphabetic) && is_duration
}

/// Returns the five fields or the shortcut, and the name of the time zone that follows them.
fn split_off_zone(text: &str) -> Option<(String, Option<&str>)> {
    let words = Vec::from_iter(text.split_whitespace());
    let field_count = if text.starts_with('@') { 1 } else { 5 };
    let (fields, rest) = words.split_at_checked(field_count)?;

    let zone = match *rest {
        [] => None,
        [name] if name.starts_with(char::is_alphabetic) => Some(name),
        _ => return None,
    };
    Some((cron::normalize(&fields.join(" ")), zone))
}

/// The time zone in which crontab fields are read: the one that was `named` after them, or else the
/// scheduler's.
pub(super) fn zone_of_fields(named: Option<&TimeZone>) -> Result<TimeZone, InvalidTime> {
    named.cloned().map_or_else(scheduler_zone, Ok)
}

impl Timetable {
    /// The time zone that is written in the schedule. Only this one applies to a time of day without a
    /// zone, because the scheduler's zone would override the `TZ=` line of a crontab.
    pub(super) fn named_zone(&self) -> Option<&TimeZone> {
        match self {
            Timetable::Cron { zone, .. } => zone.as_ref(),
            Timetable::Period(_) => None,
        }
    }

    /// The record for the store. Fails if the local time zone is needed, but this host has no data for it.
    pub fn to_schedule(&self, late_after: Duration) -> Result<Schedule, InvalidTime> {
        let mut schedule = Schedule {
            late_after: millis(late_after),
            ..Schedule::default()
        };

        match self {
            Timetable::Period(period) => schedule.period = Some(millis(*period)),
            Timetable::Cron { fields, zone, .. } => {
                let zone = PortableZone::of(&zone_of_fields(zone.as_ref())?);
                schedule.cron = Some(fields.clone());
                schedule.zone = zone.name;
                schedule.zone_rule = zone.rule;
            }
        }
        Ok(schedule)
    }
}
