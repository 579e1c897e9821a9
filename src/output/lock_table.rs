//! The table that `tasklock list` prints, with one row for each lock.
//!
//! Scripts read the table from a pipe, so only a terminal gets the friendlier forms of two cells.

use crate::model::{Due, LockName, Locks, Slot, Status};
use crate::output::describe;
use crate::output::style::{Screen, Styled, Tone};
use crate::output::table::{self, Column, Row};
use crate::text::duration::show_age;

const COLUMNS: [Column; 10] = [
    Column::new("NAME"),
    Column::new("STATE"),
    Column::new("SINCE"),
    Column::new("HOLDER"),
    Column::new("COMMAND"),
    Column::optional("WAITING"),
    Column::optional("SKIPPED"),
    Column::new("LAST RUN"),
    Column::fixed("DUE"),
    Column::new("MISSING"),
];

/// Returns the lines of the table, with the held locks first.
pub fn render(locks: &Locks, screen: Screen) -> impl Iterator<Item = String> {
    let held = locks.iter().filter(|(_, lock)| lock.is_held());
    let others = locks.iter().filter(|(_, lock)| !lock.is_held());

    let rows = held
        .chain(others)
        .map(|(name, lock)| row(name, lock, screen));
    table::render(&COLUMNS, rows.collect(), screen)
}

fn row(name: &LockName, lock: &Status, screen: Screen) -> Row<{ COLUMNS.len() }> {
    // A semaphore may have several holders, but there is room for only the first.
    let slot = lock.held().next();

    let cells = [
        Styled::plain(name.to_string()),
        state(lock, screen),
        Styled::optional(slot.and_then(Slot::age).map(show_age)),
        Styled::optional(slot.map(describe::holder)),
        Styled::optional(activity(lock)),
        count(lock.waiting.unwrap_or(0)),
        count(lock.skips),
        last_run(lock, screen),
        due(lock),
        Styled::new(describe::missing_hosts(lock), Tone::Bad),
    ];
    Row { cells, note: None }
}

fn state(lock: &Status, screen: Screen) -> Styled {
    match (lock.is_held(), lock.paused()) {
        (true, Some(_)) => Styled::new(occupancy(lock, screen) + ", paused", Tone::Running),
        (true, None) => Styled::new(occupancy(lock, screen), Tone::Running),
        (false, Some(_)) => Styled::plain("paused"),
        (false, None) => Styled::plain(occupancy(lock, screen)),
    }
}

/// The text for the STATE column, ignoring any pause, as in `free` or `2/3 held`.
fn occupancy(lock: &Status, screen: Screen) -> String {
    if lock.capacity() > 1 {
        return format!("{}/{} held", lock.held().count(), lock.capacity());
    }

    let word = match lock.held().next() {
        Some(slot) if slot.is_killed => "killed",
        Some(slot) if slot.reserved_for.is_some() => "reserved",
        Some(_) => "held",
        None if lock.is_free() => "free",
        // Nobody holds the lock, but the last run's `--min-hold` still blocks new runs.
        None if screen.is_terminal() => "just ran",
        None => "min-hold",
    };
    word.to_owned()
}

/// The text for the COMMAND column: the holder's command, a pipeline's reservation, or the details
/// of a pause.
fn activity(lock: &Status) -> Option<String> {
    let Some(slot) = lock.held().next() else {
        return lock.paused().map(|pause| describe::until(pause, lock.now));
    };
    Some(describe::reservation(slot).unwrap_or_else(|| describe::command_and_reason(slot)))
}

/// Formats a count. Zero is left blank, so that an optional column disappears if all its counts are
/// zero.
fn count(count: u32) -> Styled {
    if count == 0 {
        Styled::default()
    } else {
        Styled::plain(count.to_string())
    }
}

fn last_run(lock: &Status, screen: Screen) -> Styled {
    let Some(run) = lock.last_run() else {
        return Styled::default();
    };

    let outcome = describe::outcome_briefly(run);
    let age = show_age(lock.ago(run.ended()));
    let comma = if screen.is_terminal() { "," } else { "" };
    Styled::new(
        format!("{outcome}{comma} {age} ago"),
        Tone::of(run.assessment()),
    )
}

fn due(lock: &Status) -> Styled {
    match Due::of(lock) {
        Some(due) if due.is_late => Styled::new(describe::due_briefly(lock, due), Tone::Bad),
        due => Styled::optional(due.map(|due| describe::due_briefly(lock, due))),
    }
}
