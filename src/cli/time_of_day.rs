//! Times of day, as in `--once-since 01:00`, `history --since 18:00` and `pause backup 18:00`.

use std::str::FromStr;
use std::time::Duration;

use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan, civil};

use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::sys::time_zone::{self, UnknownZone};
use crate::text::duration::{InvalidDuration, parse_duration};
use crate::text::pasted::trim;
use crate::text::printable;

#[derive(Debug, thiserror::Error)]
pub enum InvalidTime {
    #[error("not a time of day: write hours and minutes from 00:00 to 23:59, such as 18:00")]
    Malformed,
    #[error("a time of day needs a colon, as in 02:00")]
    MissingColon,
    #[error("{0}, or a time of day, such as 18:00")]
    NeitherDurationNorTime(InvalidDuration),
    #[error(
        "this host has no time zone \"{}\": use UTC, or check that the name is spelled as \
         Area/City and that the package tzdata is installed",
        printable::user_value(.0)
    )]
    UnknownNamedZone(String),
    #[error(
        "TZ: there is no time zone data for \"{}\" (install tzdata, or tzdata-legacy for old \
         names; or unset TZ for UTC)",
        printable::escape(.0)
    )]
    UnknownLocalZone(String),
}

/// A time of day such as `01:00`, optionally followed by a time zone, as in `01:00 UTC`.
#[derive(Clone, Debug)]
pub struct TimeOfDay {
    time: civil::Time,
    named_zone: Option<TimeZone>,
}

impl FromStr for TimeOfDay {
    type Err = InvalidTime;

    fn from_str(text: &str) -> Result<TimeOfDay, InvalidTime> {
        let text = trim(text);
        let (time, zone) = text.split_once(char::is_whitespace).unwrap_or((text, ""));

        let time = parse_hours_and_minutes(time).ok_or(InvalidTime::Malformed)?;
        let named_zone = match trim(zone) {
            "" => None,
            name => Some(find_zone(name)?),
        };
        Ok(TimeOfDay { time, named_zone })
    }
}

fn parse_hours_and_minutes(text: &str) -> Option<civil::Time> {
    let (hour, minute) = text.split_once(':')?;

    // Rust's integer parser would also accept `+1` and `001`.
    if text.contains('+') || hour.len() > 2 || minute.len() != 2 {
        return None;
    }
    civil::Time::new(hour.parse().ok()?, minute.parse().ok()?, 0, 0).ok()
}

pub(super) fn find_zone(name: &str) -> Result<TimeZone, InvalidTime> {
    time_zone::named(name).ok_or_else(|| InvalidTime::UnknownNamedZone(name.to_owned()))
}

pub(super) fn scheduler_zone() -> Result<TimeZone, InvalidTime> {
    time_zone::of_scheduler().map_or_else(local_zone, Ok)
}

fn local_zone() -> Result<TimeZone, InvalidTime> {
    time_zone::local().map_err(|UnknownZone(name)| InvalidTime::UnknownLocalZone(name))
}

impl TimeOfDay {
    /// The time zone that was given with the time, or else `default`, or else the local time zone.
    pub fn zone_or(&self, default: Option<&TimeZone>) -> Result<TimeZone, InvalidTime> {
        match self.named_zone.as_ref().or(default) {
            Some(zone) => Ok(zone.clone()),
            None => local_zone(),
        }
    }

    /// The time from `now` until the clocks in `zone` next show this time. If the next occurrence
    /// is outside jiff's range of dates, this returns zero.
    fn until_next(&self, now: Timestamp, zone: &TimeZone) -> Duration {
        let mut moments = self.occurrences(now, zone).flatten();
        let next = moments.find(|moment| *moment > now);
        next.map_or(Duration::ZERO, |next| {
            next.duration_since(now).unsigned_abs()
        })
    }

    /// The time since the clocks in `zone` last showed this time. If the last occurrence is outside
    /// jiff's range of dates, this returns zero.
    fn since_last(&self, now: Timestamp, zone: &TimeZone) -> Duration {
        let past = self
            .first_occurrences(now, zone)
            .take_while(|moment| *moment <= now);
        past.last().map_or(Duration::ZERO, |last| {
            now.duration_since(last).unsigned_abs()
        })
    }

    /// Like [`TimeOfDay::occurrences`], but a time that occurs twice in a day counts only the first time.
    /// Otherwise, `--once-since` would let a daily job run twice on that day.
    fn first_occurrences(
        &self,
        now: Timestamp,
        zone: &TimeZone,
    ) -> impl Iterator<Item = Timestamp> {
        self.occurrences(now, zone).map(|[first, _]| first)
    }

    /// Returns [`TimeOfDay::occurrences_on`] for each day near `now`, earliest first. We search two
    /// days in each direction, because a zone skips a whole day if it moves across the International
    /// Date Line.
    fn occurrences(&self, now: Timestamp, zone: &TimeZone) -> impl Iterator<Item = [Timestamp; 2]> {
        let today = now.to_zoned_datetime(zone.clone()).date();
        (-2..=2_i64)
            .filter_map(move |offset| today.checked_add(offset.days()).ok())
            .filter_map(move |day| self.occurrences_on(day, zone))
    }

    /// The first and the last moment at which the clocks in `zone` show this time on `day`. The two
    /// differ only if a daylight saving transition repeats the time. If a transition skips the time,
    /// the moment of the transition counts.
    fn occurrences_on(&self, day: civil::Date, zone: &TimeZone) -> Option<[Timestamp; 2]> {
        let time = zone.to_ambiguous_timestamp(day.to_datetime(self.time));
        let is_skipped = matches!(time.offset(), AmbiguousOffset::Gap { .. });
        let earlier = time.earlier().ok()?;
        if !is_skipped {
            return Some([earlier, time.later().ok()?]);
        }

        // For a skipped time, `earlier` is a moment shortly before the transition.
        let transition = zone.following(earlier).next()?;
        Some([transition.timestamp(); 2])
    }
}

/// Returns how far back from `now` `--once-since` looks for a successful run. This is the time
/// elapsed since `time` last occurred, plus a margin for clock skew between hosts.
///
/// The margin is at most half the time until the next `time`. Otherwise, a job that starts just before
/// `time` would find its own success of the previous day.
pub fn once_since(time: &TimeOfDay, now: Timestamp, zone: &TimeZone) -> Duration {
    let next = time.first_occurrences(now, zone).find(|next| *next > now);
    let time_left = next.map_or(Duration::MAX, |next| {
        now.duration_until(next).unsigned_abs()
    });
    time.since_last(now, zone) + CLOCKS_DIFFER_MAX.min(time_left / 2)
}

/// A span of time that begins or ends now. It is given either as a duration (`2h`) or as a time of
/// day (`18:00`), meaning "since 18:00" or "until 18:00".
#[derive(Clone, Debug)]
pub enum Span {
    Length(Duration),
    OtherEnd(TimeOfDay, TimeZone),
}

impl Span {
    /// The length of the span if it ends at `now`.
    pub fn before(&self, now: Timestamp) -> Duration {
        match self {
            Span::Length(length) => *length,
            Span::OtherEnd(time, zone) => time.since_last(now, zone),
        }
    }

    /// The length of the span if it begins at `now`.
    pub fn after(&self, now: Timestamp) -> Duration {
        match self {
            Span::Length(length) => *length,
            Span::OtherEnd(time, zone) => time.until_next(now, zone),
        }
    }
}

impl FromStr for Span {
    type Err = InvalidTime;

    fn from_str(text: &str) -> Result<Span, InvalidTime> {
        if text.contains(':') {
            let time: TimeOfDay = text.parse()?;
            let zone = time.zone_or(None)?;
            return Ok(Span::OtherEnd(time, zone));
        }
        if is_time_without_colon(text) {
            return Err(InvalidTime::MissingColon);
        }

        let length = parse_duration(text).map_err(InvalidTime::NeitherDurationNorTime)?;
        Ok(Span::Length(length))
    }
}

/// Whether `text` looks like `0200` or `18.30`. Both would parse as a number of seconds, but the
/// user almost certainly meant a time of day. `1800` is still treated as seconds, because scripts
/// commonly use it to mean half an hour.
fn is_time_without_colon(text: &str) -> bool {
    if text.contains(|c: char| !c.is_ascii_digit() && c != '.') {
        return false;
    }

    match text.split_once('.') {
        Some((hour, minute)) => hour.len() == 2 && minute.len() == 2,
        None => text.len() == 4 && text.starts_with('0'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_time_of_day_is_found_on_days_that_skip_or_repeat_it() {
        for (time, now, last) in [
            ("01:00", "2026-12-19T02:00+01:00", "2026-12-19T01:00+01:00"),
            ("1:00", "2026-12-19T01:00+01:00", "2026-12-19T01:00+01:00"),
            ("18:00", "2026-12-19T02:00+01:00", "2026-12-18T18:00+01:00"),
            // The clocks skip from 02:00 to 03:00.
            ("02:00", "2026-03-29T04:00+02:00", "2026-03-29T03:00+02:00"),
            ("02:30", "2026-03-29T03:00+02:00", "2026-03-29T03:00+02:00"),
            ("02:30", "2026-03-29T01:59+01:00", "2026-03-28T02:30+01:00"),
            // The hour from 02:00 to 03:00 occurs twice.
            ("02:30", "2026-10-25T02:45+01:00", "2026-10-25T02:30+02:00"),
            ("02:30", "2026-10-25T02:15+01:00", "2026-10-25T02:30+02:00"),
        ] {
            let now: Timestamp = now.parse().unwrap();
            let time: TimeOfDay = format!("{time} Europe/Berlin").parse().unwrap();
            let age = time.since_last(now, &time.zone_or(None).unwrap());
            assert_eq!(now - age, last.parse().unwrap(), "{time:?} at {now}");
        }
    }

    #[test]
    fn an_age_is_a_duration_or_a_time_of_day() {
        let now = Timestamp::now();
        let parse_age = |text: &str| text.parse().map(|span: Span| span.before(now));
        let minute = Duration::from_secs(60);
        for (text, age) in [
            ("90", minute * 3 / 2),
            ("1800", minute * 30),
            ("0.5h", minute * 30),
            ("1.5", minute / 40),
            ("0.5", minute / 120),
            ("0", Duration::ZERO),
        ] {
            assert_eq!(parse_age(text).unwrap(), age, "{text}");
        }
        assert!(parse_age(" 02:00 ").unwrap() <= minute * 60 * 25);
        for text in ["0200", "02.00", "18.30"] {
            assert!(
                parse_age(text).unwrap_err().to_string().contains("a colon"),
                "{text}"
            );
        }
    }

    #[test]
    fn the_next_time_of_day_is_found_on_days_that_skip_or_repeat_it() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        for (time, now, next) in [
            ("18:00", "2026-12-19T02:00+01:00", "2026-12-19T18:00+01:00"),
            ("18:00", "2026-12-19T18:00+01:00", "2026-12-20T18:00+01:00"),
            ("01:00", "2026-12-31T02:00+01:00", "2027-01-01T01:00+01:00"),
            ("02:30", "2026-03-29T01:00+01:00", "2026-03-29T03:00+02:00"),
            ("02:30", "2026-10-25T01:00+02:00", "2026-10-25T02:30+02:00"),
            ("02:30", "2026-10-25T02:20+01:00", "2026-10-25T02:30+01:00"),
            ("02:05", "2026-10-25T02:55+02:00", "2026-10-25T02:05+01:00"),
            ("02:30", "2026-10-25T02:40+01:00", "2026-10-26T02:30+01:00"),
            ("12:00", "2026-10-24T12:30+02:00", "2026-10-25T12:00+01:00"),
        ] {
            let now: Timestamp = now.parse().unwrap();
            let left = time.parse::<TimeOfDay>().unwrap().until_next(now, &berlin);
            assert_eq!(now + left, next.parse().unwrap(), "{time} at {now}");
        }
    }

    #[test]
    fn other_spellings_are_refused() {
        for text in [
            "", "25:00", "24:00", "6pm", "18", "18:0", "18:60", "+1:00", "01:00:00", "1:００",
        ] {
            let error = text.parse::<TimeOfDay>().unwrap_err();
            assert!(error.to_string().contains("such as 18:00"), "{text}");
        }
    }
}
