//! `--notify` and `--notify-all`: run a hook when something has happened that a person should know.
//!
//! Every incident gives one message, and a healthy system gives none. Where we can't have both, a
//! duplicate is better than silence.
//!
//! | File | What it does |
//! |---|---|
//! | `model/incident.rs` | decides what a run has to report |
//! | this file | reports how the run ended, after the lock has been released |
//! | `early.rs` | reports a crash or an outage while the run goes on |
//! | `nested.rs` | keeps nested runs from reporting the same incident |
//! | `notification.rs` | passes one message to the hook |

mod early;
mod nested;
mod notification;

use std::fmt::Display;
use std::time::Duration;

use jiff::Timestamp;
use tracing::{error, info};

use self::early::EarlyReports;
use self::nested::NestedRuns;
use self::notification::{Notification, is_in_hook};
use super::FinishedRun;
use super::report::Report;
use crate::cli::RunArgs;
use crate::cli::options::HookSetting;
use crate::config::{Layers, Settings};
use crate::exit::{Code, Exit, NothingRun};
use crate::model::{
    Assessment, Claim, Detail, Failure, Grant, HookEvent, Incident, Notice, Plan, Status,
    Subscription, redact,
};
use crate::output::log;
use crate::output::run::alert::{self, Facts};
use crate::output::tokens::Tokens;
use crate::sys::spawn::Variable;

/// The longest that a request to the store may delay a notification.
const STORE_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// Sends the notifications of a run that has a hook.
pub(super) struct Notifier<'a> {
    hook: HookSetting<'a>,
    nested: Option<NestedRuns>,
    early: EarlyReports<'a>,
}

impl<'a> Notifier<'a> {
    /// Returns `None` if the run has no hook, or was itself started by a hook.
    ///
    /// This forks, so call it before opening the signal inbox or starting any other helper process.
    pub(super) fn new(
        plan: &'a Plan,
        started_at: Timestamp,
        args: &'a RunArgs,
        settings: &Settings,
    ) -> Option<Notifier<'a>> {
        let hook = args.options.output.hook().filter(|_| !is_in_hook())?;
        Some(Notifier {
            hook,
            early: EarlyReports::new(hook, plan, started_at, settings),
            nested: NestedRuns::listen(),
        })
    }

    /// Call this for each notice while the run waits for the lock.
    pub(super) fn observe(&mut self, notice: &Notice) {
        self.early.observe(notice);
    }

    /// Call this just before the command starts. Returns a variable for the command's environment.
    pub(super) fn before_command(&mut self, grant: Option<&Grant>) -> Option<Variable> {
        self.early.end_wait(grant);
        self.nested.as_ref().map(NestedRuns::variable)
    }
}

/// Reports the incidents of a finished run, except those that a nested or enclosing run reports.
/// `exit` is the status that tasklock is about to exit with.
///
/// The caller must have closed its signal inbox, because running the hook opens a new one.
pub(super) fn after_run(
    notifier: Option<Notifier<'_>>,
    run: &FinishedRun<'_>,
    exit: Exit,
    args: &RunArgs,
    settings: &Settings,
) {
    let mut incidents = run.summary.incidents(run.series_length);
    let Some(Notifier {
        hook,
        nested,
        early,
    }) = notifier
    else {
        // Leave any problem for an enclosing run to report. If there was none, tell the enclosing
        // run not to treat our exit status as a failure.
        let is_problem = |incident: &Incident| Subscription::Problems.includes(incident.event());
        if !incidents.iter().any(is_problem) {
            nested::tell_enclosing_run(exit, nested::terminated_by(&incidents), &[]);
        }
        return;
    };

    // Wait for the earlier messages, so that a recovery can't arrive before its crash.
    incidents.extend(early.finish(run.summary.interrupted_by));

    let claim = &run.plan.claim;
    let status = read_status_if_needed(run, &incidents, hook, settings);
    if let Some(status) = &status {
        incidents.retain(|incident| !incident.is_forced_stop(&claim.holder.id, status));
    }

    let mut unreported = incidents.clone();
    if let Some(nested) = nested {
        nested.remove_handled(&mut unreported, run);
    }
    let terminated_by = nested::terminated_by(&unreported);

    for list in [&mut incidents, &mut unreported] {
        list.retain(|incident| {
            hook.subscription.includes(incident.event())
                && !nested::is_left_to_enclosing_run(incident, &run.summary)
        });
    }

    if let Some(event) = unreported.iter().map(Incident::event).min() {
        let facts = Facts {
            plan: run.plan,
            summary: Some(&run.summary),
            crash_age: status.as_ref().and_then(last_crash_age),
        };
        let notification = Notification {
            name: claim.name.as_str(),
            event,
            text: alert::for_run(&unreported, &facts),
            retry: run.summary.retry(run.plan),
            failures: count_failures(run, status.as_ref()),
            report: Report::new(run, args, settings),
            tokens: Tokens::of(&claim.token),
        };

        // The run's own messages should appear before anything that the hook prints.
        log::finish();
        if !log_result(notification.send(hook.command, &settings.exports)) {
            // Nobody has been notified, so give an enclosing run's hook the chance to do it.
            return;
        }
    }
    nested::tell_enclosing_run(exit, terminated_by, &incidents);
}

/// Runs the hook after `error` has aborted a run, for example because the `--url-file` is missing.
///
/// Usage errors don't trigger the hook, because they are usually typos that the user sees right
/// away.
pub fn after_error(error: &anyhow::Error, layers: &Layers) {
    let code = Code::of(error);
    if code == Code::Usage || is_in_hook() {
        return;
    }
    let Some(name) = layers.lock_name() else {
        return;
    };
    let Some(hook) = layers.hook(Some(name)) else {
        return;
    };

    let cause = match error.downcast_ref() {
        Some(NothingRun(cause)) => cause,
        None => error,
    };
    let failure = Failure::config(format!("{cause:#}"));
    let event = match code {
        Code::Config | Code::Denied => HookEvent::Misconfigured,
        _ => HookEvent::Failed,
    };

    let name = redact::hide_secrets(name);
    let notification = Notification {
        name: &name,
        event,
        text: alert::for_error(&name, &failure),
        retry: None,
        failures: None,
        report: Report::without_run(&name),
        tokens: Tokens::default(),
    };

    log::finish();
    if log_result(notification.send(&hook.value, &[])) {
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
}

/// Fetches the lock's status if a notification needs the number of consecutive failures and we
/// don't have it yet. That number normally comes in the reply to the release, so it may be missing
/// if the run was skipped or lost its lock.
///
/// Returns `None` if the status isn't needed, or if the store can't be reached.
fn read_status_if_needed(
    run: &FinishedRun<'_>,
    incidents: &[Incident],
    hook: HookSetting<'_>,
    settings: &Settings,
) -> Option<Status> {
    let mut events = incidents.iter().map(Incident::event);
    let is_wanted = events.any(|event| hook.subscription.includes(event));
    let has_store_failed = incidents.iter().any(|incident| {
        matches!(
            incident,
            Incident::StoreFailed(_) | Incident::RanUnlocked | Incident::SuccessNotRecorded
        )
    });

    if !is_wanted || has_store_failed || run.series_length.is_some() {
        return None;
    }
    read_status(&run.plan.claim, settings)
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
fn last_crash_age(status: &Status) -> Option<Duration> {
    let mut runs = status.runs.iter();
    let crashed = runs.rfind(|run| run.assessment() == Assessment::Crash)?;
    Some(status.ago(crashed.started))
}

/// The value of `TASKLOCK_FAILURES`, or `None` if the store wasn't reached.
fn count_failures(run: &FinishedRun<'_>, status: Option<&Status>) -> Option<u32> {
    let Some(status) = status else {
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

/// Logs how a hook has fared, and returns whether it succeeded.
fn log_result(result: Result<(), impl Display>) -> bool {
    match &result {
        Ok(()) => info!(event = "notified", "the --notify hook has succeeded"),
        Err(error) => error!(event = "notify_failed", "the --notify hook {error}"),
    }
    result.is_ok()
}
