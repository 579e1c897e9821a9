//! The five time fields of a crontab entry, with the meaning that Vixie cron gives them.

use std::str::FromStr;
use std::time::Duration;

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;

const SHORTCUTS: [(&str, &str); 7] = [
    ("@hourly", "0 * * * *"),
    ("@daily", "0 0 * * *"),
    ("@midnight", "0 0 * * *"),
    ("@weekly", "0 0 * * 0"),
    ("@monthly", "0 0 1 * *"),
    ("@yearly", "0 0 1 1 *"),
    ("@annually", "0 0 1 1 *"),
];

struct Field {
    name: &'static str,
    /// The field's values in words.
    values: &'static str,
    first: usize,
    last: usize,
    /// The names of the values, starting with that of `first`.
    value_names: &'static str,
}

const FIELDS: [Field; 5] = [
    Field {
        name: "minute",
        values: "0 to 59",
        first: 0,
        last: 59,
        value_names: "",
    },
    Field {
        name: "hour",
        values: "0 to 23",
        first: 0,
        last: 23,
        value_names: "",
    },
    Field {
        name: "day of the month",
        values: "1 to 31",
        first: 1,
        last: 31,
        value_names: "",
    },
    Field {
        name: "month",
        values: "1 to 12, or jan to dec",
        first: 1,
        last: 12,
        value_names: "jan feb mar apr may jun jul aug sep oct nov dec",
    },
    Field {
        name: "day of the week",
        values: "0 to 7, or sun to sat",
        first: 0,
        last: 6,
        value_names: "sun mon tue wed thu fri sat",
    },
];

const FULL_NAMES: &str = "january february march april may june july august september october \
    november december monday tuesday wednesday thursday friday saturday sunday";

/// What can stand between two values.
const SEPARATORS: [char; 4] = [' ', ',', '-', '/'];

#[derive(Debug, thiserror::Error)]
pub enum InvalidCron {
    #[error("the shortcuts are @hourly, @daily, @weekly, @monthly and @yearly")]
    Shortcut,
    #[error(
        "expected five fields in quotes, as in '0 7 * * 1-5', a shortcut such as @daily, or a period such as 5m"
    )]
    FieldCount,
    #[error("the {name} is invalid: use {values}, with *, lists, ranges and steps")]
    Field {
        name: &'static str,
        values: &'static str,
    },
    #[error(
        "the {name} has a range that runs backwards: write {spelling}, in the crontab entry too"
    )]
    ReversedRange {
        name: &'static str,
        spelling: String,
    },
    #[error("the day of the month never occurs in that month")]
    NeverDue,
}

#[derive(Clone, Debug)]
pub struct Cron(croner::Cron);

impl FromStr for Cron {
    type Err = InvalidCron;

    fn from_str(text: &str) -> Result<Cron, InvalidCron> {
        if text.starts_with('@') {
            let mut shortcuts = SHORTCUTS.into_iter();
            let (_, fields) = shortcuts
                .find(|(name, _)| *name == text)
                .ok_or(InvalidCron::Shortcut)?;
            return fields.parse();
        }

        let fields = Vec::from_iter(text.split_whitespace());
        let fields: [&str; 5] = fields.try_into().map_err(|_| InvalidCron::FieldCount)?;
        parse(fields).map(Cron).ok_or_else(|| blame_field(fields))
    }
}

impl Cron {
    /// The first time after `time` at which cron starts the job, if its clock is in `zone`.
    pub fn next_after(&self, time: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let is_inclusive = false;
        let next = self
            .0
            .find_next_occurrence(&time.to_zoned_datetime(zone.clone()), is_inclusive);
        Some(next.ok()?.timestamp())
    }

    /// The last time up to and including `time` at which cron starts the job, if its clock is in `zone`.
    pub fn latest_up_to(&self, time: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let is_inclusive = true;
        let whole_second = Timestamp::from_second(time.as_second()).ok()?;
        let latest = self
            .0
            .find_previous_occurrence(&whole_second.to_zoned_datetime(zone.clone()), is_inclusive);
        Some(latest.ok()?.timestamp())
    }

    /// The shortest time between two starts, if the job ran every day and the clocks never changed.
    pub fn shortest_gap(&self) -> Duration {
        const MINUTES_PER_DAY: u32 = 24 * 60;

        let fields = &self.0.pattern;
        let mut starts = Vec::from_iter((0..MINUTES_PER_DAY).filter(|minute| {
            fields.hour_match(minute / 60).unwrap_or(false)
                && fields.minute_match(minute % 60).unwrap_or(false)
        }));
        starts.extend(starts.first().map(|first| first + MINUTES_PER_DAY));

        let shortest = starts.windows(2).map(|pair| pair[1] - pair[0]).min();
        Duration::from_mins(shortest.unwrap_or(MINUTES_PER_DAY).into())
    }

    /// Fails if the job would never be started, as on February 30.
    pub fn ensure_is_ever_due(&self) -> Result<(), InvalidCron> {
        let next = self.next_after(Timestamp::UNIX_EPOCH, &TimeZone::UTC);
        next.map(drop).ok_or(InvalidCron::NeverDue)
    }
}

/// Replaces `?` with `*`, and abbreviates names such as `Monday`. Some schedulers accept those
/// spellings. A stored schedule has only one, so that hosts can compare it as text.
pub fn normalize(fields: &str) -> String {
    let mut normalized = String::new();
    for piece in fields.split_inclusive(SEPARATORS) {
        let (value, separator) = piece.split_at(piece.trim_end_matches(SEPARATORS).len());
        let is_full_name = FULL_NAMES
            .split(' ')
            .any(|name| name.eq_ignore_ascii_case(value));

        match value {
            "?" => normalized.push('*'),
            _ if is_full_name => normalized.extend(value.chars().take(3)),
            _ => normalized.push_str(value),
        }
        normalized.push_str(separator);
    }
    normalized
}

fn parse(fields: [&str; 5]) -> Option<croner::Cron> {
    if !fields.into_iter().all(has_cron_syntax) {
        return None;
    }

    // Cron requires both day fields to match if either starts with `*`, and otherwise only one.
    let [minute, hour, day_of_month, _, day_of_week] = fields;
    let needs_both_days = day_of_month.starts_with('*') || day_of_week.starts_with('*');

    // When the clocks change, cron neither repeats nor omits a job, unless its minute or its hour
    // starts with `*`. Under `NoWildcard`, such a job simply follows the wall clock.
    let fixed_time_rule = if minute.starts_with('*') || hour.starts_with('*') {
        FixedTimeRule::NoWildcard
    } else {
        FixedTimeRule::All
    };

    let parser = CronParser::builder()
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed)
        .dom_and_dow(needs_both_days)
        .sloppy_ranges(true)
        .fixed_time_rule(fixed_time_rule)
        .build();
    parser.parse(&fields.join(" ")).ok()
}

/// Rules out croner's extensions, such as `L` and `5#2`, with which cron wouldn't accept the entry.
fn has_cron_syntax(field: &str) -> bool {
    field.split(SEPARATORS).all(|value| {
        let is_name = value.len() == 3 && value.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_number = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit());
        value == "*" || is_name || is_number
    })
}

/// croner's errors don't say which field is wrong, so this tries each field by itself.
fn blame_field(fields: [&str; 5]) -> InvalidCron {
    for (index, field) in FIELDS.iter().enumerate() {
        let is_valid = |text: &str| {
            let mut alone = ["*"; 5];
            alone[index] = text;
            parse(alone).is_some()
        };
        if is_valid(fields[index]) {
            continue;
        }

        let Field { name, values, .. } = *field;
        let items = fields[index].split(',').map(|item| {
            let respelled = field.split_reversed_range(item).filter(|_| !is_valid(item));
            respelled.unwrap_or_else(|| item.to_owned())
        });
        let spelling = Vec::from_iter(items).join(",");
        return if is_valid(&spelling) {
            InvalidCron::ReversedRange { name, spelling }
        } else {
            InvalidCron::Field { name, values }
        };
    }
    InvalidCron::FieldCount
}

impl Field {
    /// Turns a range such as `22-6` into `22-23,0-6`. Returns `None` if `item` isn't a reversed range.
    fn split_reversed_range(&self, item: &str) -> Option<String> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let step: usize = step.parse().ok().filter(|step| *step > 0)?;
        let (start, end) = range.split_once('-')?;
        let start = self.number_of(start)?;
        let end = self.number_of(end)?;
        if start <= end {
            return None;
        }

        // A step keeps its rhythm across the end of the field.
        let values = (start..=self.last).chain(self.first..=end).step_by(step);
        let (before_wrap, after_wrap): (Vec<usize>, Vec<usize>) =
            values.partition(|value| *value >= start);

        let parts = [before_wrap, after_wrap].into_iter().filter_map(|values| {
            Some(match (values.first()?, values.last()?) {
                (first, last) if first == last => first.to_string(),
                (first, last) if step == 1 => format!("{first}-{last}"),
                (first, last) => format!("{first}-{last}/{step}"),
            })
        });
        Some(Vec::from_iter(parts).join(","))
    }

    fn number_of(&self, value: &str) -> Option<usize> {
        let mut names = self.value_names.split_whitespace();
        if let Some(index) = names.position(|name| name.eq_ignore_ascii_case(value)) {
            return Some(self.first + index);
        }

        value
            .parse()
            .ok()
            .filter(|number| (self.first..=self.last).contains(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The search starts on Tuesday, January 1, 2030.
    #[test]
    fn the_fields_mean_what_they_mean_to_cron() {
        for (fields, next) in [
            ("@weekly", "01-06T00:00"),
            ("0 0 * * 7", "01-06T00:00"),
            ("0 0 * * 6-7", "01-05T00:00"),
            ("05 07 * FEB mon-fri", "02-01T07:05"),
            ("5-55/10 * * * *", "01-01T00:05"),
            // A step may exceed its field.
            ("*/60 */24 * * *", "01-02T00:00"),
            ("*/90 * * * *", "01-01T01:00"),
            // Either day is enough, unless one of the fields starts with a star.
            ("0 0 15 * fri", "01-04T00:00"),
            ("0 0 */2 * fri", "01-11T00:00"),
            ("0 0 30 2 mon", "02-04T00:00"),
        ] {
            let cron: Cron = fields.parse().unwrap();
            let found = cron.next_after("2030-01-01T00:00Z".parse().unwrap(), &TimeZone::UTC);
            assert_eq!(found, format!("2030-{next}Z").parse().ok(), "{fields}");
        }
    }

    /// Kubernetes and supercronic read such a step in the same way. The search starts on a Saturday.
    #[test]
    fn a_weekday_step_without_an_end_stops_before_sunday() {
        for (weekdays, next) in [
            ("1/2", "01-07"),
            ("mon/2", "01-07"),
            ("1-7/2", "01-06"),
            ("0/2", "01-06"),
        ] {
            let cron: Cron = format!("0 0 * * {weekdays}").parse().unwrap();
            let found = cron.next_after("2030-01-05T12:00Z".parse().unwrap(), &TimeZone::UTC);
            assert_eq!(
                found,
                format!("2030-{next}T00:00Z").parse().ok(),
                "{weekdays}"
            );
        }
    }
}
