//! Describes when a scheduled job is due, and why it is late.

use std::time::Duration;

use super::run::last_success;
use super::{absences, held, outcome, paused, started_by};
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::{Due, LockName, PastRun, Slot, Status, StoreTime};
use crate::output::shell;
use crate::output::time::store_time;
use crate::text::duration::{show_age, show_duration};
use crate::text::printable::escape;

/// Says when the job is due, as in `due 07:00:00 (in 2h)` or `due 07:00:00 (5m ago)`.
pub fn due(lock: &Status, due: Due) -> String {
    match time_until(lock, due) {
        Some(left) => format!(
            "due {} (in {})",
            store_time(due.shown_at),
            show_duration(left)
        ),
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

/// Describes a job that isn't late. That doesn't mean that it has succeeded, so this adds whatever may
/// yet make it late, as in `due 02:00:00 (20m ago), its last run failed: exit 3; without a success, it
/// will be late at 03:30:00`.
pub fn not_late(lock: &Status, state: Due) -> String {
    let is_pending = time_until(lock, state).is_none();
    let setback = lock.last_run().filter(|run| {
        run.assessment().is_failure() || (is_pending && !run.assessment().has_succeeded())
    });

    let mut parts = vec![due(lock, state)];
    parts.extend(setback.map(unsuccessful));
    parts.extend(lock.held().next().map(held));
    parts.extend(lock.paused().map(|pause| paused(pause, lock.now)));

    let mut text = parts.join(", ");
    if is_pending || setback.is_some() || lock.is_held() {
        text += &format!(
            "; without a success, it will be late at {}",
            store_time(state.late_at)
        );
    }
    text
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

/// What the reader can do about a late job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    Hanging,
    HangingWithOutput,
    Abandoned,
    Unrequested,
}

impl Advice {
    /// The advice for the job `name`, as a clause to follow the reason why that job is late.
    pub fn for_lock(self, name: &LockName) -> String {
        let command = |subcommand| shell::command_for_chat(subcommand, name.shown());
        match self {
            Advice::Hanging => format!("to stop it, run: {}", command("stop")),
            Advice::HangingWithOutput => format!(
                "to see its output, run: {}; to stop it, run: {}",
                command("logs"),
                command("stop")
            ),
            // A run that can't reach the store leaves no trace there.
            Advice::Abandoned => format!(
                "its entry may have been moved or removed, or the store was unavailable; if it is \
                 retired, run: {}",
                command("forget")
            ),
            Advice::Unrequested => {
                "check its crontab entry, and if that entry has its own --url, move the \
                 schedule from the section to the entry; if the job is retired, remove the section"
                    .to_owned()
            }
        }
    }
}

/// Why a job is late.
pub enum Cause<'a> {
    /// A reservation or another program has the lock.
    Blocked(&'a Slot),
    RunningAgain(&'a PastRun, &'a Slot),
    StartedLate(&'a Slot),
    StillRunning(&'a Slot),
    Unsuccessful(&'a PastRun),
    /// The hosts have been skipped since this time, or have stopped requesting the lock.
    Absences {
        since: StoreTime,
    },
    NotStarted,
}

impl Cause<'_> {
    pub fn of(lock: &Status, due: Due) -> Cause<'_> {
        // With a short period, the allowance for the clocks would reach back to the last success.
        let after_success = lock
            .plausible_success()
            .map_or(StoreTime::UNSET, |time| time + Duration::from_millis(1));
        let since = (due.at - CLOCKS_DIFFER_MAX).max(after_success);
        let last_attempt = lock.last_run().filter(|run| run.ended() >= since);

        let Some(slot) = lock.held().next() else {
            return match last_attempt {
                _ if due.is_abandoned => Cause::NotStarted,
                Some(run) => Cause::Unsuccessful(run),
                None if absences(lock, since).is_empty() => Cause::NotStarted,
                None => Cause::Absences { since },
            };
        };

        // cron often starts the check together with the next run of a job that has failed or missed runs.
        let late_after = lock
            .schedule
            .as_ref()
            .map_or(Duration::ZERO, |schedule| schedule.late_after());
        let has_time_left = lock.now < slot.since + late_after;
        match last_attempt {
            _ if slot.run().is_none() => Cause::Blocked(slot),
            Some(run) if has_time_left => Cause::RunningAgain(run, slot),
            None if has_time_left && slot.since > due.late_at => Cause::StartedLate(slot),
            _ => Cause::StillRunning(slot),
        }
    }

    pub fn advice(&self) -> Option<Advice> {
        match self {
            Cause::StillRunning(slot) if slot.has_saved_output => Some(Advice::HangingWithOutput),
            Cause::StillRunning(_) => Some(Advice::Hanging),
            Cause::NotStarted => Some(Advice::Abandoned),
            _ => None,
        }
    }
}

/// Says why the job is late, for the output of `status`. An alert uses [`super::alert::why_late`].
pub fn why_late(lock: &Status, cause: &Cause<'_>) -> String {
    match *cause {
        Cause::Blocked(slot) => held(slot),
        Cause::RunningAgain(run, slot) => {
            format!("{}; it is running again: {}", unsuccessful(run), held(slot))
        }
        Cause::StartedLate(slot) => {
            format!("it missed that time, but is running now: {}", held(slot))
        }
        Cause::StillRunning(slot) => format!("it is still running: {}", held(slot)),
        Cause::Unsuccessful(run) => unsuccessful(run),
        Cause::Absences { since } => absences(lock, since).join(", "),
        Cause::NotStarted => "nothing has started it".to_owned(),
    }
}

/// Describes a job that only has a schedule at this `place` in the configuration.
pub fn unrequested(lock: &Status, state: Due, place: &str, has_records: bool) -> String {
    let reason = if has_records {
        "it has not reached the store since the check first saw its section"
    } else if state.is_late {
        "it has never reached the store"
    } else {
        "it has not run yet"
    };
    let schedule = labelled_schedule(lock).unwrap_or_default();
    format!("{}, {reason}; {schedule} in {place}", due(lock, state))
}

/// Describes a job whose `schedule`, at this `place` in the configuration, is new to the check.
pub fn unseen(schedule: &str, place: &str) -> String {
    let schedule = escape(schedule);
    format!("not watched yet, until status --late --alert has run; schedule: {schedule} in {place}")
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
    (due.shown_at >= lock.now).then(|| due.shown_at.since(lock.now))
}
