//! The messages that say how a run turned out.

use tracing::{error, info};

use super::skip::{self, EarlierSuccess};
use crate::exit::NOTHING_RUN;
use crate::model::{Claim, EventCode, LossCause, Outcome, Plan, Release, RunOutcome, Summary};
use crate::output::describe;
use crate::output::log::ALWAYS;
use crate::sys::Signal;
use crate::text::duration::show_duration;

/// When to say that the command has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShowFailure {
    Always,
    /// Only if tasklock has reported a problem earlier. Otherwise the exit code says enough.
    AfterProblem,
}

/// Explains why the command wasn't started. Logs nothing if the command did start, or if the user
/// interrupted the wait. `done_by` is the earlier run that already did the job, if known.
pub fn log_not_started(summary: &Summary, plan: &Plan, done_by: Option<&EarlierSuccess>) {
    // `tasklock acquire --ttl` has no command, so there is no need to say that nothing was run.
    let note = if plan.claim.holder.by_token {
        ""
    } else {
        NOTHING_RUN
    };

    match &summary.outcome {
        Outcome::Skipped(reason) => skip::log(reason, summary, plan, done_by),
        Outcome::Unavailable(error) => {
            error!(
                event = EventCode::Unavailable.as_str(),
                error = error.message,
                "{error}{note}"
            );
        }
        Outcome::Failed(failure) => error!(event = EventCode::Failed.as_str(), "{failure}{note}"),
        Outcome::Ran(_) | Outcome::Interrupted(_) => {}
    }
}

/// Says how the command finished, if it was started and the user needs to know.
pub fn log_command_result(summary: &Summary, plan: &Plan, show_failure: ShowFailure) {
    let Outcome::Ran(outcome) = summary.outcome else {
        return;
    };
    let name = &plan.claim.name;
    let duration = show_duration(summary.ran_for);

    if outcome.is_success() {
        if summary.has_open_problem {
            info!(
                target: ALWAYS,
                event = EventCode::CommandSucceeded.as_str(),
                "\"{name}\" succeeded after {duration}"
            );
        }
        return;
    }

    if let Some(Release::OutOfAttempts(attempts)) = summary.release {
        log_out_of_attempts(&plan.claim, attempts);
    }

    // If we reported a problem earlier, the user will want to know the result, unless they
    // cancelled the command themselves.
    let is_result_expected = summary.has_open_problem && !was_cancelled(outcome);
    if show_failure == ShowFailure::Always || is_result_expected {
        let result = match (outcome, &summary.loss) {
            (RunOutcome::Lost, Some(LossCause::StopRequested(_))) => "was stopped".to_owned(),
            _ => format!("failed: {}", describe::ending(outcome)),
        };
        error!(
            event = EventCode::CommandFailed.as_str(),
            "\"{name}\" {result} after {duration}{}",
            describe_next_attempt(summary, plan)
        );
    }
}

fn was_cancelled(outcome: RunOutcome) -> bool {
    outcome
        .signal()
        .is_some_and(|number| Signal::from_number(number).is_cancellation())
}

/// Reports that a job with a `--once-*` option has failed too often to be retried.
fn log_out_of_attempts(claim: &Claim, attempts: u32) {
    let consequence = match claim.once_since {
        Some(_) => "the waiting runs will not retry it (--once-since)",
        None => "it will not be retried in this period (--once-per)",
    };
    error!(
        event = EventCode::FailedInPeriod.as_str(),
        attempts,
        "\"{}\" failed {attempts} times, so {consequence}: {}",
        claim.name,
        skip::advice_after_failures(claim)
    );
}

/// Says whether another run is going to retry the failed job. Returns an empty string if that isn't
/// known.
fn describe_next_attempt(summary: &Summary, plan: &Plan) -> String {
    let claim = &plan.claim;

    match &summary.release {
        Some(Release::Retried(waiters)) => describe::next_runs(waiters, &claim.holder),
        Some(Release::Released) if claim.queue_shows_retries() => {
            describe::next_runs(&[], &claim.holder)
        }
        _ => String::new(),
    }
}
