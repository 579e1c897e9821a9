//! The table that `tasklock history` prints, with one row for each run.
//!
//! At a terminal, a column appears only if it has something to show. In a pipe, scripts pick fields
//! by their position, so the columns don't depend on the runs and no cell is blank.

use std::time::Duration;

use crate::model::{LockName, PastRun, Pause, Slot, Status, StoreTime};
use crate::output::describe;
use crate::output::style::{Screen, Styled, Tone};
use crate::output::table::{self, Column, Row};
use crate::output::time::date_time;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// Waits shorter than this are left blank, because they are just the latency of the request.
const MIN_SHOWN_WAIT: Duration = Duration::from_millis(500);

const TERMINAL_COLUMNS: [Column; 9] = [
    Column::fixed("STARTED"),
    Column::new("NAME"),
    Column::optional("WAITED"),
    Column::new("TOOK"),
    Column::new("OUTCOME"),
    Column::new("KEY"),
    Column::new("BY"),
    Column::new("REASON"),
    Column::optional("SKIPPED"),
];

/// Add a new column at the end, so that the others keep their positions.
const PIPE_COLUMNS: [Column; 7] = [
    Column::fixed("STARTED"),
    Column::new("NAME"),
    Column::new("TOOK"),
    Column::new("OUTCOME"),
    Column::new("BY"),
    Column::trailing("SKIPPED"),
    Column::trailing("WAITED"),
];

/// A row with its cells in the order of [`TERMINAL_COLUMNS`].
type HistoryRow = Row<{ TERMINAL_COLUMNS.len() }>;

/// Returns the lines of a table with the finished `runs` of one lock. It has no NAME column.
pub fn render_one_lock(
    lock: &Status,
    runs: &[&PastRun],
    screen: Screen,
) -> impl Iterator<Item = String> {
    let rows = runs
        .iter()
        .map(|run| Entry::finished(run).into_row(None, lock));
    render(rows.collect(), screen)
}

/// A table that merges the runs and pauses of several locks in chronological order. Locks are added
/// one by one, so that the caller doesn't have to keep all their records in memory.
#[derive(Debug, Default)]
pub struct Timeline {
    /// Each row, paired with its start time ([`Entry::started_at`]) for sorting.
    rows: Vec<(StoreTime, HistoryRow)>,
}

impl Timeline {
    /// Adds the finished `runs` of a lock, along with its current holders and its pause.
    pub fn add(&mut self, name: &LockName, lock: &Status, runs: &[&PastRun]) {
        let finished = runs.iter().map(|run| Entry::finished(run));
        let current = lock
            .held()
            .filter(|slot| slot.is_known())
            .map(Entry::current);
        let pause = lock.paused().map(|pause| Entry::pause(pause, lock.now));

        for entry in finished.chain(current).chain(pause) {
            self.rows
                .push((entry.started_at, entry.into_row(Some(name), lock)));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn render(mut self, screen: Screen) -> impl Iterator<Item = String> {
        self.rows.sort_by_key(|(started_at, _)| *started_at);
        let rows = self.rows.into_iter().map(|(_, row)| row);
        render(rows.collect(), screen)
    }
}

fn render(rows: Vec<HistoryRow>, screen: Screen) -> Box<dyn Iterator<Item = String>> {
    if screen.is_terminal() {
        return Box::new(table::render(&TERMINAL_COLUMNS, rows, screen));
    }

    let rows = rows.into_iter().map(for_pipe).collect();
    Box::new(table::render(&PIPE_COLUMNS, rows, screen))
}

fn for_pipe(row: HistoryRow) -> Row<{ PIPE_COLUMNS.len() }> {
    let [
        started,
        name,
        waited,
        took,
        outcome,
        _key,
        by,
        _reason,
        skipped,
    ] = row.cells;
    let [took, outcome, by, skipped, waited] = [took, outcome, by, skipped, waited].map(or_dash);
    Row {
        cells: [started, name, took, outcome, by, skipped, waited],
        note: row.note,
    }
}

fn or_dash(cell: Styled) -> Styled {
    if cell.text.trim().is_empty() {
        Styled::plain("-")
    } else {
        cell
    }
}

/// The contents of one row.
#[derive(Default)]
struct Entry {
    /// When the run or pause started.
    started_at: StoreTime,
    waited: Option<Duration>,
    took: Option<Duration>,
    outcome: Styled,
    /// The `--once-key` of a successful run.
    key: Option<String>,
    /// Who started the run or the pause.
    by: String,
    /// The run's `--reason`. The outcome of a pause or a reservation already includes the reason.
    reason: Option<String>,
    /// How many other runs were skipped because this run held the lock, and who was skipped last.
    skipped: Option<String>,
    /// The last line that a failed command printed.
    last_line: Option<String>,
}

impl Entry {
    fn finished(run: &PastRun) -> Entry {
        let skipped = match (run.blocked, &run.blocked_who) {
            (0, _) => None,
            (count, Some(who)) => Some(format!("{count}, last {}", escape(who))),
            (count, None) => Some(count.to_string()),
        };

        Entry {
            started_at: run.started,
            waited: run.waited_ms.map(Duration::from_millis),
            took: run.duration_ms.map(Duration::from_millis),
            outcome: Styled::new(describe::outcome(run), Tone::of(run.assessment())),
            key: run.once_key.as_deref().map(describe::once_key),
            by: describe::started_by(&run.holder),
            reason: run.holder.reason.clone(),
            skipped,
            last_line: describe::last_line(run),
        }
    }

    /// The entry for a slot that is currently held, or reserved for a pipeline's next step.
    fn current(slot: &Slot) -> Entry {
        let (state, reason) = match describe::reservation(slot) {
            Some(reservation) => (format!("reserved {reservation}"), None),
            None => ("running".to_owned(), slot.holder.reason.clone()),
        };

        Entry {
            started_at: slot.since,
            waited: slot.waited_ms.map(Duration::from_millis),
            took: slot.age(),
            outcome: Styled::new(state, Tone::Running),
            by: describe::started_by(&slot.holder),
            reason,
            ..Entry::default()
        }
    }

    fn pause(pause: &Pause, now: StoreTime) -> Entry {
        Entry {
            started_at: pause.since,
            outcome: Styled::plain(format!("paused {}", describe::until(pause, now))),
            by: escape(&pause.who),
            ..Entry::default()
        }
    }

    /// Formats the entry. If `name` is `None`, the NAME cell is left blank.
    fn into_row(self, name: Option<&LockName>, lock: &Status) -> HistoryRow {
        let waited = self.waited.filter(|waited| *waited >= MIN_SHOWN_WAIT);
        let cells = [
            Styled::plain(date_time(lock.ago(self.started_at))),
            Styled::optional(name.map(LockName::to_string)),
            Styled::optional(waited.map(show_duration)),
            Styled::optional(self.took.map(show_duration)),
            self.outcome,
            Styled::optional(self.key),
            Styled::plain(self.by),
            Styled::optional(self.reason.as_deref().map(escape)),
            Styled::optional(self.skipped),
        ];
        Row {
            cells,
            note: self.last_line,
        }
    }
}
