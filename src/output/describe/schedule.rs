//! Describes when a scheduled job is due, and why it is late.

use std::time::Duration;

use super::lock::last_success;
use super::{absences, held, outcome, started_by};
use crate::model::duration::{millis, show_age, show_duration};
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::printable::escape;
use crate::model::{Due, LockName, PastRun, Status};
use crate::output::shell;
use crate::output::time::store_time;

/// Says when the job is due, as in `due 07:00:00 (in 2h)` or `due 07:00:00 (5m ago)`.
pub fn due(lock: &Status, due: Due) -> String {
    match time_until(lock, due) {
        Some(left) => format!("due {} (in {})", store_time(due.at), show_duration(left)),
        None => format!(
            "due {} ({} ago)",
            store_time(due.at),
            show_duration(lock.ago(due.at))
        ),
    }
}

/// Like [`due`], for a narrow column: `in 2h`, `5m ago` or `late 3h`.
pub fn due_briefly(lock: &Status, due: Due) -> String {
    let age = show_age(lock.ago(due.at));
    match time_until(lock, due) {
        Some(left) => format!("in {}", show_age(left)),
        None if due.is_late => format!("late {age}"),
        None => format!("{age} ago"),
    }
}

/// The line for `tasklock status`, as in `schedule: 5m, late: due 07:00:00 (3h ago)`.
pub(super) fn schedule_line(lock: &Status) -> Option<String> {
    let text = labelled_schedule(lock)?;
    Some(match Due::of(lock) {
        Some(state) if state.is_late => format!("{text}, late: {}", due(lock, state)),
        Some(state) => format!("{text}, {}", due(lock, state)),
        None => text,
    })
}

/// Says why the job `name` is late.
pub fn why_late(name: &LockName, lock: &Status, due: Due) -> String {
    let command = |subcommand| shell::command_for_chat(subcommand, name.shown());

    // With a short period, the allowance for the clocks would reach back to the last success.
    let after_success = lock.last_success.map_or(0, |time| time + 1);
    let since = due
        .at
        .saturating_sub(millis(CLOCKS_DIFFER_MAX))
        .max(after_success);
    let last_attempt = lock.last_run().filter(|run| run.ended() >= since);

    if let Some(slot) = lock.held().next() {
        if slot.run().is_none() {
            return held(slot);
        }

        // cron often starts the check together with the next run of a job that keeps failing.
        let late_after = lock
            .schedule
            .as_ref()
            .map_or(0, |schedule| schedule.late_after);
        let has_time_left = lock.now < slot.since.saturating_add(late_after);
        return match last_attempt {
            Some(run) if has_time_left => {
                format!("{}; it is running again: {}", unsuccessful(run), held(slot))
            }
            _ => format!(
                "it is still running: {}; to see its output, run: {}; to stop it, run: {}",
                held(slot),
                command("logs"),
                command("stop")
            ),
        };
    }

    if !due.is_abandoned {
        if let Some(run) = last_attempt {
            return unsuccessful(run);
        }

        let skips = absences(lock, since);
        if !skips.is_empty() {
            return skips.join(", ");
        }
    }

    // A run that can't reach the store leaves no trace there.
    format!(
        "nothing has started it: its entry may have been moved or removed, or the store was \
         unreachable; if it is retired, run: {}",
        command("forget")
    )
}

fn unsuccessful(run: &PastRun) -> String {
    let verb = if run.assessment().is_failure() {
        "failed"
    } else {
        "did not complete it"
    };
    format!("its last run {verb}: {}", outcome(run))
}

/// Returns a clause such as `; schedule: 5m, last success: 07:00:03 (3h ago), last run by root@web1`.
pub fn late_job_background(lock: &Status) -> String {
    let mut parts = Vec::from_iter(labelled_schedule(lock));
    parts.push(last_success(lock));
    if let Some(run) = lock.last_run() {
        parts.push(format!("last run by {}", started_by(&run.holder)));
    }
    format!("; {}", parts.join(", "))
}

fn labelled_schedule(lock: &Status) -> Option<String> {
    Some(format!(
        "schedule: {}",
        escape(&lock.schedule.as_ref()?.text())
    ))
}

fn time_until(lock: &Status, due: Due) -> Option<Duration> {
    due.at.checked_sub(lock.now).map(Duration::from_millis)
}
