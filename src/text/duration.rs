//! Parses and formats durations such as `1h30m`.

use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// The longest duration that we accept: 100 years. The limit ensures that adding a few durations can
/// never overflow.
const LONGEST_DURATION: Duration = Duration::from_hours(100 * 366 * 24);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDuration {
    #[error("not a duration (examples: 500ms, 30s, 5m, 1h30m, 1d)")]
    Malformed,
    #[error("not a duration (units are lowercase, as in 1h30m, and m means minutes)")]
    UppercaseUnit,
    #[error(
        "not a duration (only the last part can have a fraction, and not of days or weeks: write 36h \
         for 1.5d)"
    )]
    MisplacedFraction,
    #[error("must be at most 100 years")]
    TooLong,
}

/// Parses a duration such as `0.5s`, `1h30m` or `10 minutes`. A bare number means seconds.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    let text = text.trim();
    let duration = if text.chars().all(|c| c.is_ascii_digit() || c == '.') {
        let seconds = text.parse().map_err(|_| InvalidDuration::Malformed)?;
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    } else {
        parse_with_units(text).ok_or_else(|| find_mistake(text))?
    };

    if duration > LONGEST_DURATION {
        return Err(InvalidDuration::TooLong);
    }
    Ok(duration)
}

/// Returns `None` for months and years, which have no fixed length, and for a negative duration.
fn parse_with_units(text: &str) -> Option<Duration> {
    // jiff would read the time of day `01:00:00` as an hour, and `1,000s` as one second.
    if text.contains([':', ',']) {
        return None;
    }

    // jiff needs a digit before the point of `.5s`.
    let zero = if text.starts_with('.') { "0" } else { "" };
    let span = SpanParser::new().parse_span(format!("{zero}{text}")).ok()?;
    let signed = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    signed.try_into().ok()
}

/// Says why `text` isn't a duration. It isn't corrected, because `1M` may mean a month or a minute.
fn find_mistake(text: &str) -> InvalidDuration {
    let lowercase = text.to_ascii_lowercase();
    if parse_with_units(&lowercase).is_some() {
        InvalidDuration::UppercaseUnit
    } else if parse_with_units(&lowercase.replacen('.', "", 1)).is_some() {
        InvalidDuration::MisplacedFraction
    } else {
        InvalidDuration::Malformed
    }
}

/// Formats a duration with at most two units, as in `1h30m`, `14m`, `2.5s` or `80ms`.
pub fn show_duration(duration: Duration) -> String {
    let millis = duration.as_millis();

    // Show milliseconds below one second, and one decimal place below ten seconds.
    let tenths = (millis + 50) / 100;
    if tenths < 10 {
        return format!("{millis}ms");
    }
    if tenths < 100 && !tenths.is_multiple_of(10) {
        return format!("{}.{}s", tenths / 10, tenths % 10);
    }

    // Show the largest nonzero unit. Add the next smaller unit if it is nonzero too.
    let seconds = (millis + 500) / 1000;
    let parts = [
        (seconds / 86_400, "d"),
        (seconds / 3600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
    ];
    parts
        .iter()
        .skip_while(|(count, _)| *count == 0)
        .take(2)
        .filter(|(count, _)| *count > 0)
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect()
}

/// Formats an elapsed time, such as how long a lock has been held. Fractions of a second are
/// dropped, because they would be out of date by the time anyone reads them. Anything below one
/// second is shown as `1s`.
pub fn show_age(age: Duration) -> String {
    show_duration(Duration::from_secs(age.as_secs().max(1)))
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Each unit's spellings and its length in seconds, largest unit first.
    const UNITS: [(&[&str], f64); 6] = [
        (&["w", "week", "weeks"], 604_800.0),
        (&["d", "day", "days"], 86_400.0),
        (&["h", "hr", "hrs", "hour", "hours"], 3600.0),
        (&["m", "min", "mins", "minute", "minutes"], 60.0),
        (&["s", "sec", "secs", "second", "seconds"], 1.0),
        (
            &["ms", "msec", "msecs", "millisecond", "milliseconds"],
            0.001,
        ),
    ];

    #[test]
    fn durations_are_shown_in_at_most_two_units() {
        for (millis, text) in [
            (80, "80ms"),
            (999, "1s"),
            (2000, "2s"),
            (2004, "2s"),
            (2500, "2.5s"),
            (52_400, "52s"),
            (840_000, "14m"),
            (845_000, "14m5s"),
            (5_400_000, "1h30m"),
            (90_061_000, "1d1h"),
        ] {
            assert_eq!(show_duration(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn durations_are_read_as_people_write_them() {
        for (text, millis) in [
            ("30", 30_000),
            ("0.5", 500),
            ("500ms", 500),
            ("1.5h", 5_400_000),
            ("1h30m", 5_400_000),
            ("1h 30m", 5_400_000),
            ("2d", 172_800_000),
            ("1w", 604_800_000),
            ("1m1s1ms", 61_001),
            ("0", 0),
            ("5min", 300_000),
            ("90sec", 90_000),
            ("1hr", 3_600_000),
            ("1day", 86_400_000),
            ("10 minutes", 600_000),
            (" 2 hours 5 mins ", 7_500_000),
            (".5s", 500),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_millis(millis)),
                "{text}"
            );
        }
    }

    #[test]
    fn an_unclear_duration_is_answered_with_examples() {
        for text in [
            "", " ", "-1", "1x", "ms", "1m1h", "1s1s", "1..5", "nan", "1e3", "٣", "1:30", ":",
            "1 000", "1,5h", "1h30", "PT5M", "1month", "1y", "-5s", "5s ago", "01:00:00", "1,000s",
        ] {
            assert!(
                parse_duration(text)
                    .unwrap_err()
                    .to_string()
                    .contains("500ms"),
                "{text}"
            );
        }
        for text in ["36700d", &"9".repeat(400)] {
            assert_eq!(
                parse_duration(text).unwrap_err().to_string(),
                "must be at most 100 years"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_sum_of_any_units_is_read(
            parts in prop::collection::vec((0..1000u32, any::<prop::sample::Index>()), UNITS.len()),
            space in select(vec!["", " "]),
        ) {
            let mut terms = Vec::new();
            let mut seconds = 0.0;
            for ((names, unit_length), (count, spelling)) in UNITS.iter().zip(parts) {
                terms.push(format!("{count}{space}{}", spelling.get(names)));
                seconds += unit_length * f64::from(count);
            }

            let parsed = parse_duration(&terms.join(space)).unwrap();
            prop_assert!((parsed.as_secs_f64() - seconds).abs() < 1e-3);
        }

        #[test]
        fn what_is_shown_can_be_read(millis in 0..10_000_000_000u64) {
            let shown = show_duration(Duration::from_millis(millis));
            let read = parse_duration(&shown).unwrap();
            prop_assert_eq!(show_duration(read), shown);
        }

        #[test]
        fn any_text_is_a_duration_or_an_error_with_an_example(text in "[0-9:.,PTMhms ]{0,8}|\\PC{0,8}") {
            if let Err(error) = parse_duration(&text) {
                let error = error.to_string();
                prop_assert!(error.starts_with("not a duration") || error.contains("100 years"));
            }
        }
    }
}
