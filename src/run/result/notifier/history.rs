//! Reads what a notification needs from the store.

use std::time::Duration;

use crate::config::Settings;
use crate::model::{
    Assessment, Claim, Detail, HookEvent, Incident, Status, Subscription, failures_in_a_row,
};
use crate::notify::{Notification, STORE_TIMEOUT_MAX};
use crate::run::result::FinishedRun;

/// Fetches the lock's status if a notification needs the number of consecutive failures and we
/// don't have it yet. That number normally comes in the reply to the release, so it may be missing
/// if the run was skipped or lost its lock. To tell whether a failure with recorded output is a repeat,
/// we also need the time of the last success.
///
/// Returns `None` if the status isn't needed, or if the store can't be reached.
pub(super) fn read_status_if_needed(
    run: &FinishedRun<'_>,
    incidents: &[Incident],
    subscription: Subscription,
    settings: &Settings,
) -> Option<Status> {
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
    read_status(&run.plan.claim, settings)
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
    let Some(status) = read_status(claim, settings) else {
        return;
    };

    if notification.event == HookEvent::Crashed {
        notification.failures = Some(failures_up_to_last_crash(&status));
    } else {
        // The history won't have this run's failure until the lock is released.
        notification.failures = Some(status.failures_in_a_row.saturating_add(1));
        notification.add_symptom(status.last_success);
    }
}

fn read_status(claim: &Claim, settings: &Settings) -> Option<Status> {
    // The run itself has already shown the store's warnings.
    let mut store = settings.location.open(|_| {});
    let timeout = settings.store_timeout.min(STORE_TIMEOUT_MAX);
    store
        .admin()
        .status(&claim.name, Detail::Full, timeout)
        .ok()
}

/// How long ago the last crashed run started.
pub(super) fn last_crash_age(status: &Status) -> Option<Duration> {
    let mut runs = status.runs.iter();
    let crashed = runs.rfind(|run| run.assessment() == Assessment::Crash)?;
    Some(status.ago(crashed.started))
}

/// The value of `TASKLOCK_FAILURES`, or `None` if the store wasn't reached.
pub(super) fn count_failures(run: &FinishedRun<'_>, status: Option<&Status>) -> Option<u32> {
    let Some(status) = status.filter(|_| run.series_length.is_none()) else {
        return run.series_length;
    };

    // A run that has lost its lock may be missing from the history, so add it to the count.
    let id = &run.plan.claim.holder.id;
    let is_recorded = status.runs.iter().any(|past| past.holder.id == *id);
    let is_missing = !is_recorded && run.summary.assessment.is_some_and(Assessment::is_failure);
    let failures = status.failures_in_a_row.saturating_add(is_missing.into());

    // Report at least one failure, even if a later run has already succeeded and reset the count.
    Some(failures.max(1))
}

/// The number of failures in a row at the time of the crash. A quick job may have finished since.
fn failures_up_to_last_crash(status: &Status) -> u32 {
    let newest_first = status.runs.iter().rev();
    let from_crash = newest_first.skip_while(|run| run.assessment() != Assessment::Crash);
    failures_in_a_row(from_crash).max(1)
}
