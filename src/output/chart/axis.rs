//! Labels the time axis with round local times.

use std::time::Duration;

use jiff::civil::{Date, DateTime};
use jiff::{ToSpan, ZonedDateTime};

// The intervals between labels are measured in minutes.
const HOUR: u32 = 60;
const DAY: u32 = 24 * HOUR;
const QUARTER: u32 = 90 * DAY;

/// The possible intervals between labels, shortest first. Every interval under a day divides evenly
/// into 24 hours, so that the labels fall at the same times each day.
const INTERVALS: [u32; 19] = [
    1,
    2,
    5,
    10,
    15,
    30,
    HOUR,
    2 * HOUR,
    3 * HOUR,
    4 * HOUR,
    6 * HOUR,
    12 * HOUR,
    DAY,
    2 * DAY,
    7 * DAY,
    14 * DAY,
    30 * DAY,
    QUARTER,
    365 * DAY,
];

/// The interval for an axis that is too crowded even for yearly labels. It yields one label at
/// most.
const LAST_RESORT_INTERVAL: u32 = 1_000_000 * DAY;

/// The room that a label such as `12:00` needs, including the space after it.
const LABEL_WIDTH: f64 = 6.0;

#[derive(Debug)]
pub struct Label {
    /// The column where the labelled time falls on the axis. The text starts in this column.
    pub column: usize,
    text: String,
}

impl Label {
    /// The first column after the text.
    fn end(&self) -> usize {
        self.column + self.text.len()
    }
}

/// Formats the labels as a line in which each label starts at its column. The labels must be in
/// order and must not overlap, which [`labels`] guarantees.
pub fn line(labels: &[Label]) -> String {
    let mut line = String::new();
    for label in labels {
        line += &" ".repeat(label.column - line.len());
        line += &label.text;
    }
    line
}

/// Chooses the labels for an axis that is `width` columns wide and covers the `period` up to `now`.
/// Labels that would touch their predecessor or stick out of the axis are left out.
pub fn labels(now: &ZonedDateTime, period: Duration, width: usize) -> Vec<Label> {
    let Ok(start) = now.checked_sub(period) else {
        return Vec::new();
    };
    let interval = choose_interval(period, width);

    let mut labels: Vec<Label> = Vec::new();
    for time in round_times(start.date(), interval).take_while(|time| time.date() <= now.date()) {
        // If daylight saving time skips this local time, jiff returns a time after the gap.
        let Ok(time) = time.to_zoned_datetime(now.time_zone().clone()) else {
            continue;
        };
        let offset = time.timestamp().duration_since(start.timestamp());
        let position = offset.as_secs_f64() / period.as_secs_f64();
        if !(0.0..1.0).contains(&position) {
            continue;
        }

        let label = Label {
            column: (position * width as f64) as usize,
            text: label_text(&time, interval),
        };
        let has_room = labels
            .last()
            .is_none_or(|previous| label.column > previous.end());
        if has_room && label.end() <= width {
            labels.push(label);
        }
    }
    labels
}

/// Returns the shortest interval, in minutes, that leaves enough room for each label.
fn choose_interval(period: Duration, width: usize) -> u32 {
    let period_minutes = period.as_secs_f64() / 60.0;
    INTERVALS
        .into_iter()
        .find(|&interval| f64::from(interval) / period_minutes * width as f64 >= LABEL_WIDTH)
        .unwrap_or(LAST_RESORT_INTERVAL)
}

/// Returns an endless series of round times, which starts at midnight on or before `date`.
fn round_times(date: Date, interval_minutes: u32) -> impl Iterator<Item = DateTime> {
    // Counting days from a fixed Monday keeps the labels on the same dates from one day to the
    // next, and puts weekly labels on Mondays.
    const FIRST_MONDAY: Date = Date::constant(1970, 1, 5);

    let interval_days = (interval_minutes / DAY).max(1) as i32;
    let day_number = FIRST_MONDAY.until(date).map_or(0, |span| span.get_days());
    let first_day = date.saturating_sub(day_number.rem_euclid(interval_days).days());
    first_day
        .at(0, 0, 0, 0)
        .series(i64::from(interval_minutes).minutes())
}

/// Returns the label for `time`, which is normally the time of day. Midnight is shown as a weekday,
/// a date or a month instead, depending on the interval between labels.
fn label_text(time: &ZonedDateTime, interval_minutes: u32) -> String {
    let is_midnight = time.hour() == 0 && time.minute() == 0;
    let format = if !is_midnight {
        "%H:%M"
    } else if interval_minutes < DAY {
        "%a"
    } else if interval_minutes < QUARTER {
        "%b %-d"
    } else {
        "%Y-%m"
    };
    time.strftime(format).to_string()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use jiff::tz::TimeZone;

    use super::*;

    fn axis(zone: &str, now: &str, hours: u64, columns: usize) -> String {
        let now = now
            .parse::<Timestamp>()
            .unwrap()
            .to_zoned_datetime(TimeZone::posix(zone).unwrap());
        line(&labels(&now, Duration::from_secs(hours * 3600), columns))
    }

    #[test]
    fn labels_are_round_local_times_at_their_columns() {
        const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
        for (zone, now, hours, columns, expected) in [
            (
                "UTC0",
                "2026-12-20T07:00:00Z",
                24,
                24,
                "     12:00 18:00 Sun",
            ),
            ("UTC0", "2026-12-20T07:00:00Z", 24, 12, "  12:00 Sun"),
            (
                "UTC0",
                "2026-12-20T07:00:00Z",
                1,
                30,
                "06:00  06:15   06:30  06:45",
            ),
            (
                "IST-5:30",
                "2026-12-20T02:00:00Z",
                8,
                24,
                " Sun   02:00 04:00 06:00",
            ),
            // Daylight saving time skips an hour in March, and repeats an hour in October.
            (
                BERLIN,
                "2026-03-29T06:00:00Z",
                8,
                48,
                "23:00 Sun   01:00 03:00 04:00 05:00 06:00 07:00",
            ),
            (
                BERLIN,
                "2026-10-25T06:00:00Z",
                8,
                48,
                "Sun   01:00 02:00       03:00 04:00 05:00 06:00",
            ),
            (
                "UTC0",
                "2026-12-20T07:00:00Z",
                24 * 30,
                60,
                "     Nov 23        Nov 30        Dec 7         Dec 14",
            ),
            (
                "UTC0",
                "2026-12-20T07:00:00Z",
                24 * 400,
                60,
                "    2025-12      2026-03       2026-06      2026-09",
            ),
        ] {
            assert_eq!(
                axis(zone, now, hours, columns),
                expected,
                "{zone} {now} {hours}"
            );
        }
    }
}
