//! Describes finished runs.

use std::time::Duration;

use crate::model::{Assessment, Holder, PastRun, RunOutcome, Status, StoreTime};
use crate::output::time::{clock_time, store_minute};
use crate::sys::Signal;
use crate::text::duration::show_duration;
use crate::text::printable::escape;
use crate::text::secrets::redact::hide_secrets;

/// Says who started a run, as in `root@web3`. For a pipeline step, this adds the pipeline's ID, as
/// in `root@web3, step of 4711`.
pub fn started_by(run: &Holder) -> String {
    let who = escape(&run.who);
    match &run.step_of {
        Some(pipeline) => format!("{who}, step of {}", escape(pipeline)),
        None => who,
    }
}

/// Formats a `--once-key`, which may be the URL of an artifact and so contain a password.
pub fn once_key(key: &str) -> String {
    escape(&hide_secrets(key))
}

/// Returns a clause such as ` after 14m`. Returns an empty string if the command never started, or
/// if the run crashed without recording a duration.
pub fn took(run: &PastRun) -> String {
    match run.duration_ms {
        Some(millis) if run.outcome != RunOutcome::NotStarted => {
            format!(" after {}", show_duration(Duration::from_millis(millis)))
        }
        _ => String::new(),
    }
}

/// Says how a recorded run finished, as in `ok`, `ok (exit 24)` or `stopped by root@adm`.
pub fn outcome(run: &PastRun) -> String {
    match (run.outcome, &run.stopped_by, run.exit_code) {
        (RunOutcome::Lost, Some(who), _) => format!("stopped by {}", escape(who)),
        (RunOutcome::Exit(code), Some(who), _) if run.assessment() == Assessment::Stopped => {
            format!("stopped by {} (exit {code})", escape(who))
        }
        (RunOutcome::Vanished, ..) if run.assessment() == Assessment::ScriptExited => {
            "no result (script exited)".to_owned()
        }
        // The command exited with one of its `--success-codes`.
        (RunOutcome::Exit(0), _, Some(code)) => format!("ok (exit {code})"),
        // The command has an exit code, so it handled the signal instead of being killed by it.
        (RunOutcome::Signal(signal), _, Some(_)) => {
            format!("stopped by {}", Signal::from_number(signal))
        }
        (outcome, ..) => ending(outcome),
    }
}

/// Like [`outcome`], but without remarks in parentheses, for narrow columns.
pub fn outcome_briefly(run: &PastRun) -> String {
    match (run.outcome, &run.stopped_by) {
        (RunOutcome::Exit(0), _) => "ok".to_owned(),
        _ if run.assessment() == Assessment::ScriptExited => "script exited".to_owned(),
        (RunOutcome::Vanished, _) => "no result".to_owned(),
        (_, Some(who)) if run.assessment() == Assessment::Stopped => {
            let name = who.split_once(" (").map_or(who.as_str(), |(name, _)| name);
            format!("stopped by {}", escape(name))
        }
        _ => outcome(run),
    }
}

/// Puts an outcome into words, as in `exit 3` or `timed out`. If you have the run's record, use
/// [`outcome`], which can be more specific.
pub fn ending(outcome: RunOutcome) -> String {
    match outcome {
        RunOutcome::Exit(0) => "ok".to_owned(),
        RunOutcome::Exit(code) => format!("exit {code}"),
        RunOutcome::Signal(signal) => format!("killed by {}", Signal::from_number(signal)),
        RunOutcome::Timeout => "timed out".to_owned(),
        RunOutcome::Lost => "lost the lock".to_owned(),
        RunOutcome::NotStarted => "not started".to_owned(),
        RunOutcome::Released => "released".to_owned(),
        RunOutcome::Unknown => "unknown".to_owned(),
        RunOutcome::Vanished => "no result (killed or cut off)".to_owned(),
    }
}

/// The last line that the run's command printed, if a line was recorded.
pub fn last_line(run: &PastRun) -> Option<String> {
    let line = run.last_line.as_deref()?;
    (!line.is_empty()).then(|| escape(line))
}

pub(super) fn last_success(lock: &Status) -> String {
    match lock.last_success {
        Some(finished_at) if lock.plausible_success().is_none() => future_success(finished_at),
        Some(finished_at) => format!("last success: {}", time_and_age(lock.ago(finished_at))),
        None => "no success is recorded".to_owned(),
    }
}

pub(super) fn future_success(finished_at: StoreTime) -> String {
    format!(
        "the last success is ignored, because a wrong clock has dated it in the future ({})",
        store_minute(finished_at)
    )
}

/// Formats a time in the past as `02:00:03 (3h ago)`.
pub(super) fn time_and_age(age: Duration) -> String {
    format!("{} ({} ago)", clock_time(age), show_duration(age))
}

/// Says why `skipped` didn't start, if the `other` run of this host has the same lock name.
pub fn copied_entry(other: &Holder, skipped: &Holder) -> String {
    let other_job = if other.command == skipped.command {
        "the same program with other arguments".to_owned()
    } else {
        escape(&other.command)
    };
    format!(
        "did not run {}, because this host has used that name for {other_job}; unless that was this \
         entry before an edit, give each crontab entry its own --name",
        escape(&skipped.command)
    )
}

/// Says why a run didn't start that came `delay` after its entry's run for the same due time. The advice is
/// conditional, because following it would turn a deliberate second start into a second run.
pub fn extra_start(delay: Duration) -> String {
    format!(
        "was skipped, because cron started it again {} after its run for the same due time; if it has to \
         run that often, give --cron the same fields as the crontab entry",
        show_duration(delay)
    )
}
