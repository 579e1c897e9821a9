//! The table that `tasklock stats` prints, with one row for each lock.

use std::time::Duration;

use crate::model::LockName;
use crate::model::statistics::{Sample, Statistics};
use crate::output::chart::symbols;
use crate::output::style::{Screen, Styled, Tone};
use crate::output::table::{self, Column, Row};
use crate::text::duration::{millis, show_age, show_duration};

const COLUMNS: [Column; 9] = [
    Column::new("NAME"),
    Column::fixed("RUNS"),
    Column::fixed("FAILED"),
    Column::fixed("SKIPPED"),
    Column::fixed("MEDIAN"),
    Column::fixed("LAST"),
    Column::fixed("MAX WAIT"),
    Column::fixed("PERIOD"),
    Column::optional("TREND"),
];

/// Stands in for an unknown value. A blank would shift the fields for tools such as awk(1).
const UNKNOWN: &str = "-";

/// Whether the table has a column with a sparkline of each lock's latest runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trend {
    Shown,
    Hidden,
}

/// Returns the lines of the table, with the locks in the given order.
pub fn render(
    locks: &[(LockName, Statistics)],
    trend: Trend,
    screen: Screen,
) -> impl Iterator<Item = String> + use<> {
    let mut rows: Vec<_> = locks
        .iter()
        .map(|(name, statistics)| row(name, statistics))
        .collect();

    if trend == Trend::Shown {
        // The sparklines get whatever width the other columns leave, so they are filled in last.
        let length = room_for_trend(&rows, screen);
        for (row, (_, statistics)) in rows.iter_mut().zip(locks) {
            let [.., trend_cell] = &mut row.cells;
            *trend_cell = Styled::plain(sparkline(&statistics.trend, length));
        }
    }
    table::render(&COLUMNS, rows, screen)
}

/// Builds a row whose TREND cell is blank. The table omits that column if it stays blank.
fn row(name: &LockName, statistics: &Statistics) -> Row<{ COLUMNS.len() }> {
    let failure_tone = match statistics.failures {
        0 => Tone::Plain,
        _ => Tone::Bad,
    };
    let period = match statistics.period {
        Some(period) => show_age(period.length),
        None => UNKNOWN.to_owned(),
    };

    let cells = [
        Styled::plain(name.to_string()),
        Styled::plain(statistics.runs.to_string()),
        Styled::new(statistics.failures.to_string(), failure_tone),
        Styled::plain(statistics.skips.to_string()),
        duration_cell(statistics.median_success),
        duration_cell(statistics.last),
        duration_cell(statistics.max_waited),
        Styled::plain(period),
        Styled::default(),
    ];
    Row { cells, note: None }
}

fn duration_cell(duration: Option<Duration>) -> Styled {
    match duration {
        Some(duration) => Styled::plain(show_duration(duration)),
        None => Styled::plain(UNKNOWN),
    }
}

/// How many runs fit in a sparkline. On a narrow screen we shorten the sparklines, because the
/// table would otherwise drop the whole column.
fn room_for_trend(rows: &[Row<{ COLUMNS.len() }>], screen: Screen) -> usize {
    table::spare_width(&COLUMNS, rows, screen).unwrap_or(usize::MAX)
}

/// Draws the last `length` runs. Each success is a bar, scaled so that the slowest success has the
/// full height. Other runs get the same markers as in the `tasklock history` chart.
fn sparkline(samples: &[Sample], length: usize) -> String {
    let shown = &samples[samples.len().saturating_sub(length)..];
    let successes = shown
        .iter()
        .filter(|sample| Tone::of(sample.assessment) == Tone::Good);
    let slowest = successes
        .filter_map(|sample| sample.duration.map(millis))
        .max();

    // Use at least 1 ms, to avoid dividing by zero.
    let full_height = slowest.unwrap_or(0).max(1) as f64;

    let symbol = |sample: &Sample| {
        let share = sample.duration.map(millis).unwrap_or(0) as f64 / full_height;
        symbols::marker(Tone::of(sample.assessment)).unwrap_or(symbols::bar(share))
    };
    shown.iter().map(symbol).collect()
}
