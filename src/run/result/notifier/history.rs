//! Reads what a notification needs from the store.

use std::time::Duration;

use crate::config::Settings;
use crate::model::{
    Assessment, Claim, History, HookEvent, Incident, Subscription, failures_in_a_row,
};
use crate::notify::{Notification, STORE_TIMEOUT_MAX};
use crate::run::result::FinishedRun;

/// Fetches the lock's history if a notification needs the number of consecutive failures and we
/// don't have it yet. That number normally comes in the reply to the release, so it may be missing
/// if the run was skipped or lost its lock. To tell whether a failure with recorded output is a repeat,
/// we also need the time of the last success.
///
/// Returns `None` if the history isn't needed, or if the store can't be reached.
pub(super) fn read_history_if_needed(
    run: &FinishedRun<'_>,
    incidents: &[Incident],
    subscription: Subscription,
    settings: &Settings,
) -> Option<History> {
    let mut events = incidents.iter().map(Incident::event);
    let is_wanted = events.any(|event| subscription.includes(event));
    let has_store_failed = incidents.iter().any(|incident| {
        matches!(
            incident,
            Incident::StoreFailed(_) | Incident::RanUnlocked | Incident::SuccessNotRecorded
        )
    });

    let interval = settings
        .layers()
        .notify_interval(Some(run.plan.claim.name.as_str()));
    let has_output = !run.output.text.is_empty() || run.last_line.is_some();
    let needs_last_success = !interval.is_zero() && has_output;
    let is_needed = run.series_length.is_none() || needs_last_success;
    if !is_wanted || has_store_failed || !is_needed {
        return None;
    }
    read_history(&run.plan.claim, settings)
}

/// Adds what the store knows to a message that is sent while the run is under way.
pub(super) fn complete_early_message(
    notification: &mut Notification,
    claim: &Claim,
    settings: &Settings,
) {
    if matches!(
        notification.event,
        HookEvent::Outage | HookEvent::Misconfigured
    ) {
        return;
    }
    let Some(history) = read_history(claim, settings) else {
        return;
    };

    if notification.event == HookEvent::Crashed {
        notification.failures = Some(failures_up_to_last_crash(&history));
    } else {
        // The history won't have this run's failure until the lock is released.
        notification.failures = Some(history.lock.failures_in_a_row.saturating_add(1));
        notification.add_symptom(history.lock.last_success);
    }
}

fn read_history(claim: &Claim, settings: &Settings) -> Option<History> {
    // The run itself has already shown the store's warnings.
    let mut store = settings.location.open(|_| {});
    let timeout = settings.store_timeout.min(STORE_TIMEOUT_MAX);
    store
        .admin()
        .history(&claim.name, History::WHOLE, timeout)
        .ok()
}

/// How long ago the last crashed run started.
pub(super) fn last_crash_age(history: &History) -> Option<Duration> {
    let mut runs = history.runs.iter();
    let crashed = runs.rfind(|run| run.assessment() == Assessment::Crash)?;
    Some(history.lock.ago(crashed.started))
}

/// The value of `TASKLOCK_FAILURES`, or `None` if the store wasn't reached.
pub(super) fn count_failures(run: &FinishedRun<'_>, history: Option<&History>) -> Option<u32> {
    let Some(history) = history.filter(|_| run.series_length.is_none()) else {
        return run.series_length;
    };

    // A run that has lost its lock may be missing from the history, so add it to the count.
    let id = &run.plan.claim.holder.id;
    let is_recorded = history.runs.iter().any(|past| past.holder.id == *id);
    let is_missing = !is_recorded && run.summary.assessment.is_some_and(Assessment::is_failure);
    let failures = history
        .lock
        .failures_in_a_row
        .saturating_add(is_missing.into());

    // Report at least one failure, even if a later run has already succeeded and reset the count.
    Some(failures.max(1))
}

/// The number of failures in a row at the time of the crash. A quick job may have finished since.
fn failures_up_to_last_crash(history: &History) -> u32 {
    let newest_first = history.runs.iter().rev();
    let from_crash = newest_first.skip_while(|run| run.assessment() != Assessment::Crash);
    failures_in_a_row(from_crash).max(1)
}
