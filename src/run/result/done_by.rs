//! Finds the success that has made a run unnecessary.
//!
//! A success belongs to a lock's name, so the store can't tell whether it came from the same job. The
//! history says more, but reading it takes another request.

use std::time::Duration;

use crate::model::{Assessment, Claim, History, PastRun, RunOutcome, Skip};
use crate::output::run::skip::EarlierSuccess;
use crate::store::LockAdmin;

/// Whether the success behind `skip` may not have done this run's work.
pub(super) fn is_doubtful(skip: &Skip, claim: &Claim) -> bool {
    matches!(skip, Skip::DoneByPlainRun(_)) || is_last_step_skipped_for_key(skip, claim)
}

fn is_last_step_skipped_for_key(skip: &Skip, claim: &Claim) -> bool {
    *skip == Skip::DoneForKey && claim.holder.step_of.is_some() && claim.completes_job()
}

/// Looks up the success behind `skip`, for a run that has `waited` this long. If that success was only
/// an earlier step of a pipeline, this corrects `skip` instead.
///
/// Returns `None` unless the work counts as done and the history has its record.
pub(in crate::run) fn verify(
    skip: &mut Skip,
    claim: &Claim,
    waited: Duration,
    store: &mut dyn LockAdmin,
    timeout: Duration,
) -> Option<EarlierSuccess> {
    if !skip.means_done() {
        return None;
    }
    let history = store.history(&claim.name, History::WHOLE, timeout).ok()?;

    let run = match skip {
        Skip::DoneForKey => success_for_key(&history, claim)?,
        _ => success_in_period(&history, claim, waited)?,
    };
    if is_last_step_skipped_for_key(skip, claim) && run.assessment() == Assessment::StepDone {
        *skip = Skip::KeyOfEarlierStep(run.holder.clone());
        return None;
    }

    Some(EarlierSuccess {
        run: run.clone(),
        age: history.lock.ago(run.ended()),
    })
}

/// There may be no such record, because earlier versions didn't keep the key in the history.
fn success_for_key<'a>(history: &'a History, claim: &Claim) -> Option<&'a PastRun> {
    let mut runs = history.runs.iter();
    runs.rfind(|run| run.outcome == RunOutcome::Exit(0) && run.once_key == claim.once_key)
}

/// The job's own success in the period of `--once-since`, or else the latest success of any job.
fn success_in_period<'a>(
    history: &'a History,
    claim: &Claim,
    waited: Duration,
) -> Option<&'a PastRun> {
    // The work under a token from `tasklock acquire` never counts for a period.
    let mut successes = history
        .runs
        .iter()
        .filter(|run| run.assessment() == Assessment::Success && !run.holder.by_token);

    let own = successes.clone().rfind(|run| {
        let age = history.lock.ago(run.started).saturating_sub(waited);
        run.holder.seems_same_job(&claim.holder)
            && claim.once_since.is_some_and(|period| age <= period)
    });
    own.or_else(|| successes.next_back())
}
