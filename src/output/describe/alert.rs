//! Says in a few words why a check has failed, for somebody who reads the alert on a phone. The details
//! and the remedies are left to `tasklock status`.

use super::participants::absences_briefly;
use super::run::future_success;
use super::schedule::Cause;
use super::{because, holder, host, outcome_briefly};
use crate::model::{Assessment, Due, PastRun, RunOutcome, Slot, Status, StoreTime};
use crate::output::time::store_minute;
use crate::text::duration::show_age;
use crate::text::printable::escape;

/// Says why the job is late, as in `still running on web2 after 6m`.
pub fn why_late(lock: &Status, due: Due, cause: &Cause<'_>) -> String {
    let reason = match *cause {
        Cause::Blocked(slot) | Cause::StillRunning(slot) => occupant(slot),
        Cause::RunningAgain(run, slot) => {
            format!(
                "{}, now running again on {}",
                unsuccessful(lock, run),
                host(&slot.holder.who)
            )
        }
        Cause::StartedLate(slot) => {
            format!(
                "running on {}, but only since {}",
                host(&slot.holder.who),
                store_minute(slot.since)
            )
        }
        Cause::Unsuccessful(run) => unsuccessful(lock, run),
        Cause::Absences { since } => absences_briefly(lock, since).join(", "),
        Cause::NotStarted => {
            let last_start = lock.last_run().map_or(due.counted_from, |run| run.started);
            let last_request = last_start.max(lock.skip_tally.last);
            format!(
                "nothing has started it since {}",
                store_minute(last_request)
            )
        }
    };
    reason + &pause(lock)
}

/// Says why a job is late that only has a schedule in the configuration.
pub fn why_unrequested(has_records: bool) -> String {
    if has_records {
        "nothing has started it".to_owned()
    } else {
        "it has never run".to_owned()
    }
}

/// Says when the job last succeeded, and what has kept it from succeeding since `missed_since`.
pub fn why_old(lock: &Status, missed_since: StoreTime) -> String {
    let mut parts = vec![match lock.last_success {
        Some(time) if lock.plausible_success().is_none() => future_success(time),
        Some(time) => format!("no success since {}", store_minute(time)),
        None => "no success is recorded".to_owned(),
    }];

    let last_attempt = lock
        .last_run()
        .filter(|run| !run.assessment().has_succeeded());
    parts.extend(last_attempt.map(|run| unsuccessful(lock, run)));
    parts.extend(lock.held().next().map(occupant));
    if last_attempt.is_none() && !lock.is_held() && lock.paused().is_none() {
        parts.extend(absences_briefly(lock, missed_since));
    }
    parts.join(", ") + &pause(lock)
}

/// Says why nobody holds the lock of a daemon.
pub fn why_idle(lock: &Status) -> String {
    let last_attempt = lock
        .last_run()
        .filter(|run| !run.assessment().has_succeeded());
    let reason = match last_attempt {
        Some(run) => unsuccessful(lock, run),
        None => "no host holds its lock".to_owned(),
    };
    reason + &pause(lock)
}

/// Returns a clause such as `, paused by ops@web1 until 14:00`.
pub fn pause(lock: &Status) -> String {
    let Some(pause) = lock.paused() else {
        return String::new();
    };
    format!(
        ", paused by {} until {}{}",
        escape(&pause.who),
        store_minute(pause.until),
        because(pause.shown_reason())
    )
}

fn occupant(slot: &Slot) -> String {
    match (&slot.reserved_for, slot.run()) {
        (Some(pipeline), _) => format!("reserved for the next step of {}", escape(pipeline)),
        (None, Some(run)) if slot.is_killed => {
            format!("killed on {}, but its lock is still held", host(&run.who))
        }
        (None, Some(run)) => format!(
            "still running on {} after {}{}",
            host(&run.who),
            show_age(slot.age().unwrap_or_default()),
            because(run.reason.as_deref())
        ),
        (None, None) => format!("its lock is held by {}", holder(slot)),
    }
}

fn unsuccessful(lock: &Status, run: &PastRun) -> String {
    let host = host(&run.holder.who);
    let mut text = match (run.assessment(), run.outcome) {
        (Assessment::Failure, RunOutcome::Exit(code)) => {
            format!("failed on {host} with exit {code}")
        }
        (Assessment::Failure, RunOutcome::NotStarted) => format!("could not start on {host}"),
        (Assessment::Crash, _) => format!("crashed or was cut off on {host}"),
        (Assessment::StepDone, _) => {
            format!("its pipeline has not continued after a step on {host}")
        }
        _ => format!("{} on {host}", outcome_briefly(run)),
    };

    if lock.failures_in_a_row > 1 {
        text += &format!(", {} failures in a row", lock.failures_in_a_row);
    }
    text + &because(run.holder.reason.as_deref())
}
