//! The value of `--schedule`.

use std::str::FromStr;
use std::time::Duration;

use jiff::tz::TimeZone;

use super::time_of_day::{InvalidTime, find_zone, scheduler_zone};
use super::values::{self, InvalidValue};
use crate::model::Schedule;
use crate::sys::time_zone::PortableZone;
use crate::text::cron::{self, Cron, InvalidCron};
use crate::text::duration::{millis, parse_duration};
use crate::text::pasted::trim;

#[derive(Clone, Debug)]
pub enum Timetable {
    /// Five valid fields or a shortcut, and the time zone that followed them.
    Cron(String, Option<TimeZone>),
    Period(Duration),
}

impl FromStr for Timetable {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Timetable, InvalidValue> {
        // A period needs a unit, because a bare number is probably the first of five unquoted fields.
        let text = trim(text);
        if text.ends_with(char::is_alphabetic) && parse_duration(text).is_ok() {
            return values::at_least_a_second(text).map(Timetable::Period);
        }

        let words = Vec::from_iter(text.split_whitespace());
        let field_count = if text.starts_with('@') { 1 } else { 5 };
        let (fields, zone) = words
            .split_at_checked(field_count)
            .ok_or(InvalidCron::FieldCount)?;
        let zone = match zone {
            [] => None,
            [name] if name.starts_with(char::is_alphabetic) => Some(find_zone(name)?),
            _ => return Err(InvalidCron::FieldCount.into()),
        };

        let fields = cron::normalize(&fields.join(" "));
        fields.parse::<Cron>()?.ensure_is_ever_due()?;
        Ok(Timetable::Cron(fields, zone))
    }
}

impl Timetable {
    /// The record for the store. Fails if the local time zone is needed, but this host has no data for it.
    pub fn to_schedule(&self, late_after: Duration) -> Result<Schedule, InvalidTime> {
        let mut schedule = Schedule {
            late_after: millis(late_after),
            ..Schedule::default()
        };

        match self {
            Timetable::Period(period) => schedule.period = Some(millis(*period)),
            Timetable::Cron(fields, named_zone) => {
                let zone = PortableZone::of(&named_zone.clone().map_or_else(scheduler_zone, Ok)?);
                schedule.cron = Some(fields.clone());
                schedule.zone = zone.name;
                schedule.zone_rule = zone.rule;
            }
        }
        Ok(schedule)
    }
}
