//! The chart that `tasklock history` draws: one row for each lock, and a time axis that ends now.
//!
//! ```text
//!          12:00     18:00     Sun       06:00
//! backup   ·         ·         ·  ▇▃     ·       web3 ok in 47m
//! import   ▁    ▁    ▁    ▁    ▁    ✗    ▁   ▶   web4 running 2m
//!
//! ▆ 7 ok   ✗ 1 failed   ▶ 1 running
//! ✗ 2026-12-20 03:10:02  import: exit 1 after 12m on web4
//! ```
//!
//! The middle part of a row, where the runs are drawn along the time axis, is called its *track*.
//!
//! Start with this file for the layout, and with `track.rs` for the drawing of the runs.

mod axis;
mod row;
pub(super) mod symbols;
mod track;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use self::axis::Label;
use self::row::{Problem, Row};
use crate::model::{History, LockName, Slot};
use crate::output::style::{Screen, Tone};
use crate::output::time::{date_time, local_now};
use crate::output::width::{cut, pad, width};
use crate::text::duration::show_duration;

/// The space on either side of the tracks.
const GAP: &str = "  ";

/// The width of the chart if the output has no width limit, as in a pipe.
const DEFAULT_WIDTH: usize = 80;

/// The width of the chart on an even wider screen. COLUMNS can be set to any number.
const MAX_WIDTH: usize = 1000;

/// The minimum width of a track. Anything narrower would be useless, so on a very narrow screen the
/// chart overflows instead.
const MIN_TRACK_WIDTH: usize = 12;

#[derive(Debug)]
pub struct Chart {
    period: Duration,
    rows: Vec<Row>,
    /// How long ago the oldest known run started, even if that was before the period.
    oldest_age: Option<Duration>,
}

impl Chart {
    /// Creates an empty chart that covers the last `period`.
    pub fn new(period: Duration) -> Chart {
        Chart {
            period,
            rows: Vec::new(),
            oldest_age: None,
        }
    }

    /// Adds a row for a lock. The chart keeps only what it shows, because the full records of
    /// 10,000 locks would take a gigabyte of memory.
    pub fn add(&mut self, name: &LockName, history: &History) {
        self.rows.push(Row::new(name, history, self.period));

        let lock = &history.lock;
        let finished = history.runs.iter().map(|run| lock.ago(run.started));
        let ages = finished.chain(lock.running().filter_map(Slot::age));
        self.oldest_age = self.oldest_age.max(ages.max());
    }

    /// Shortens the period to the time since the first run, so that a new site fills the chart's width.
    pub fn start_at_first_run(&mut self) {
        /// A shorter axis would have hardly any labels.
        const SHORTEST_PERIOD: Duration = Duration::from_mins(5);

        let Some(age) = self.oldest_age else { return };
        let period = age.max(SHORTEST_PERIOD).min(self.period);
        for row in &mut self.rows {
            row.zoom(self.period.div_duration_f64(period));
        }
        self.period = period;
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the lines of the chart: the time axis, the rows, the legend, and the latest
    /// unsuccessful run of each lock.
    pub fn render(&self, screen: Screen) -> Vec<String> {
        let widths = Widths::new(&self.rows, screen);
        let labels = axis::labels(&local_now(), self.period, widths.track);

        let axis = format!("{}{GAP}{}", " ".repeat(widths.name), axis::line(&labels));
        let mut lines = vec![screen.paint(Tone::Faint, &axis)];
        for row in &self.rows {
            lines.push(render_row(row, &labels, &widths, screen));
        }

        lines.push(String::new());
        lines.push(self.legend(screen));
        for problem in self.problems() {
            lines.push(render_problem(problem, widths.total, screen));
        }
        lines
    }

    /// Explains the symbols that occur in the chart, and counts the runs of each kind.
    fn legend(&self, screen: Screen) -> String {
        let mut counts = BTreeMap::new();
        for run in self.rows.iter().flat_map(|row| &row.runs) {
            *counts.entry((run.legend_entry(), run.tone())).or_insert(0) += 1;
        }

        let mut entries = Vec::new();
        for (((_position, meaning), tone), count) in counts {
            let symbol = symbols::paint(symbols::representative(tone), tone, screen);
            entries.push(format!("{symbol} {count} {meaning}"));
        }
        if self.rows.iter().any(|row| row.history_start.is_some()) {
            let symbol = symbols::paint(symbols::NOT_RECORDED, Tone::Faint, screen);
            entries.push(format!("{symbol} not recorded"));
        }

        if entries.is_empty() {
            return format!("no run in the last {}", show_duration(self.period));
        }
        entries.join("   ")
    }

    /// Each lock's latest unsuccessful run, sorted oldest first.
    fn problems(&self) -> Vec<&Problem> {
        let mut problems: Vec<_> = self
            .rows
            .iter()
            .filter_map(|row| row.problem.as_ref())
            .collect();
        problems.sort_by_key(|problem| Reverse(problem.age));
        problems
    }
}

/// The width of each part of a row, in terminal columns.
struct Widths {
    total: usize,
    name: usize,
    track: usize,
    host: usize,
    state: usize,
}

impl Widths {
    /// Caps the name, host and state columns at a fixed fraction of the screen width, and gives the
    /// remaining width to the track.
    fn new(rows: &[Row], screen: Screen) -> Widths {
        let total = screen.max_width().unwrap_or(DEFAULT_WIDTH).min(MAX_WIDTH);
        let name = widest(rows.iter().map(|row| &row.name)).min(total / 4);
        let host = widest(rows.iter().filter_map(|row| row.host.as_ref())).min(total / 8);
        let state = widest(rows.iter().map(|row| &row.state.text)).min(total / 5);

        // A single space separates the host from the state.
        let spacing = 2 * GAP.len() + 1;
        let remainder = total.saturating_sub(name + host + state + spacing);
        Widths {
            total,
            name,
            track: remainder.max(MIN_TRACK_WIDTH),
            host,
            state,
        }
    }
}

fn widest<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| width(text)).max().unwrap_or(0)
}

fn render_row(row: &Row, labels: &[Label], widths: &Widths, screen: Screen) -> String {
    let name = fit(&row.name, widths.name);
    let track = track::render(row, labels, widths.track, screen);
    let host = fit(row.host.as_deref().unwrap_or_default(), widths.host);
    let state = screen.paint(row.state.tone, &cut(&row.state.text, widths.state, '…'));

    let line = format!("{name}{GAP}{track}{GAP}{host} {state}");
    line.trim_end().to_owned()
}

/// Truncates or pads `text` to the given width.
fn fit(text: &str, columns: usize) -> String {
    pad(&cut(text, columns, '…'), columns)
}

/// Formats an unsuccessful run for the list below the chart. The command's last line of output, if
/// recorded, goes on a second line.
fn render_problem(problem: &Problem, total_width: usize, screen: Screen) -> String {
    // The symbol and the space after it take up two columns.
    let room = total_width.saturating_sub(2);
    let symbol = symbols::paint(symbols::representative(problem.tone), problem.tone, screen);
    let headline = format!("{}  {}", date_time(problem.age), problem.summary);

    let mut text = format!("{symbol} {}", cut(&headline, room, '…'));
    if let Some(last_line) = &problem.last_line {
        text += &format!("\n  {}", cut(last_line, room, '…'));
    }
    text
}
