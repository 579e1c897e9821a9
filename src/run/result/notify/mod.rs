//! `--notify` and `--notify-all`: run a hook when something has happened that a person should know.
//!
//! Every incident gives one message, and a healthy system gives none. Where we can't have both, a
//! duplicate is better than silence.
//!
//! Most messages are sent after the lock has been released, but two can't wait that long. A job that
//! crashes every time never reaches its end, and neither does a standby that has taken over, so the
//! crash of the previous run is reported as soon as the lock is granted. Likewise, a waiter reports
//! an outage while it lasts. A [`Messenger`] delivers these *early* messages beside the run.
//! If a run finds crashes in several slots, its message names only one of them.
//!
//! | File | What it does |
//! |---|---|
//! | `model/outcome/incident.rs` | decides what a run has to report |
//! | this file | decides when a run sends a message |
//! | `check.rs` | sends the message of `status --alert` |
//! | `nested.rs` | keeps nested runs from reporting the same incident |
//! | `history.rs` | counts the failures in a row |
//! | `notification.rs` | builds a message |
//! | `delivery.rs` | passes a message to the hook |
//! | `webhook/` | posts a message if the hook is a URL |

pub mod check;
mod delivery;
mod history;
mod nested;
mod notification;
mod webhook;

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::slice;

use jiff::Timestamp;
use tracing::{error, info};

use self::delivery::{deliver, is_in_hook};
use self::nested::NestedRuns;
use self::notification::Notification;
pub use self::webhook::Webhook;
use super::FinishedRun;
use super::report::Report;
use crate::cli::RunArgs;
use crate::cli::options::HookSetting;
use crate::config::{Layers, Setting, Settings};
use crate::exit::{Code, Exit, NothingRun};
use crate::model::{
    EventCode, Failure, Grant, HookEvent, Incident, Notice, Plan, RunOutcome, Subscription, redact,
};
use crate::output::log;
use crate::output::run::alert::{self, Facts};
use crate::process::messenger::Messenger;
use crate::sys::spawn::Variable;
use crate::sys::{Signal, Tick};

/// Sends the notifications of a run that has a hook.
pub(crate) struct Notifier<'a> {
    hook: HookSetting<'a>,
    plan: &'a Plan,
    settings: &'a Settings,
    started_at: Timestamp,
    waiting_since: Tick,
    /// `None` if the messenger couldn't be started, or is no longer needed.
    messenger: Option<Messenger<Notification>>,
    /// The incidents that were passed to the messenger, oldest first.
    early_incidents: Vec<Incident>,
    /// When the last reported outage began.
    outage_since: Option<Tick>,
    nested: Option<NestedRuns>,
}

impl<'a> Notifier<'a> {
    /// Returns `None` if the run has no hook, or was itself started by a hook.
    ///
    /// This forks, so call it before opening the signal inbox or starting any other helper process.
    pub(crate) fn new(
        plan: &'a Plan,
        started_at: Timestamp,
        args: &'a RunArgs,
        settings: &'a Settings,
    ) -> Option<Notifier<'a>> {
        let hook = args.options.output.hook().filter(|_| !is_in_hook())?;

        // The messenger counts the failures itself, so that the request can't delay the job.
        let messenger = Messenger::spawn(|mut notification: Notification| {
            if notification.event == HookEvent::Crashed {
                let status = history::read_status(&plan.claim, settings);
                notification.failures = status.as_ref().map(history::failures_up_to_last_crash);
            }
            deliver(&notification, hook.command, &settings.exports)
        });

        Some(Notifier {
            hook,
            plan,
            settings,
            started_at,
            waiting_since: Tick::now(),
            messenger,
            early_incidents: Vec::new(),
            outage_since: None,
            nested: NestedRuns::listen(),
        })
    }

    /// Reports each long outage once. Call this for each notice while the run waits for the lock.
    pub(crate) fn observe(&mut self, notice: &Notice) {
        if let Notice::WaitingForStore { error, outage } = notice
            && outage.is_long
            && self.outage_since != Some(outage.since)
            && self.hook.subscription.includes(HookEvent::Outage)
        {
            self.outage_since = Some(outage.since);
            self.report_early(Incident::WaitingForStore(error.clone()), None);
        }
    }

    /// Reports the crash that came with the `grant`, if there was one. Returns a variable for the
    /// command's environment.
    pub(crate) fn before_command(&mut self, grant: Option<&Grant>) -> Option<Variable> {
        if let Some(crash) = grant.and_then(Grant::unreported_crash) {
            self.report_early(crash, grant);
        }

        // An idle messenger would only use up a process that the job may need.
        if self.early_incidents.is_empty() {
            self.messenger = None;
        }
        self.nested.as_ref().map(NestedRuns::variable)
    }

    fn report_early(&mut self, incident: Incident, grant: Option<&Grant>) {
        let name = self.plan.claim.name.as_str();
        let waited = Tick::now().since(self.waiting_since);
        let fence = grant.map(|grant| grant.fence.0);
        let mut report = Report::under_way(name, self.started_at, waited, fence, self.settings);
        if incident.event() == HookEvent::Crashed {
            report = report.with_outcome(RunOutcome::Vanished.json_name());
        }

        let facts = Facts {
            plan: self.plan,
            summary: None,
            crash_age: None,
        };
        let notification = Notification::of_run(slice::from_ref(&incident), &facts, &report);
        if let (Some(messenger), Some(notification)) = (&mut self.messenger, notification) {
            messenger.send(&notification);
        }
        self.early_incidents.push(incident);
    }

    /// Waits for the hooks that are still running, and logs how each has fared. Returns the crash if
    /// it has to be reported again. An outage isn't repeated, because it is either over or has ended
    /// the run.
    ///
    /// `interrupted_by` is the signal that has ended the job, if any.
    fn finish_early(&mut self, interrupted_by: Option<Signal>) -> Option<Incident> {
        let results = match self.messenger.take() {
            Some(messenger) => messenger.finish(interrupted_by),
            None => Vec::new(),
        };

        let mut results = results.into_iter();
        let mut unreported_crash = None;
        for incident in self.early_incidents.drain(..) {
            let result = results.next();
            let is_unwanted = matches!(&result, Some(Err(failure)) if failure.is_deliberate);
            let is_delivered = result.is_some_and(log_result);
            if !is_delivered && !is_unwanted && incident.event() == HookEvent::Crashed {
                unreported_crash = Some(incident);
            }
        }
        unreported_crash
    }
}

/// Reports the incidents of a finished run, except those that a nested or enclosing run reports.
/// `exit` is the status that tasklock is about to exit with.
///
/// The caller must have closed its signal inbox, because running the hook opens a new one.
pub(crate) fn after_run(
    notifier: Option<Notifier<'_>>,
    run: &FinishedRun<'_>,
    exit: Exit,
    args: &RunArgs,
    settings: &Settings,
) {
    let mut incidents = run.summary.incidents(run.series_length);
    let Some(mut notifier) = notifier else {
        // Leave any problem for an enclosing run to report. If there was none, tell the enclosing
        // run not to treat our exit status as a failure.
        let is_problem = |incident: &Incident| Subscription::Problems.includes(incident.event());
        if !incidents.iter().any(is_problem) {
            nested::tell_enclosing_run(exit, nested::terminated_by(&incidents), &[]);
        }
        return;
    };

    // Wait for the earlier messages, so that a recovery can't arrive before its crash.
    incidents.extend(notifier.finish_early(run.summary.interrupted_by));

    let hook = notifier.hook;
    let claim = &run.plan.claim;
    let status = history::read_status_if_needed(run, &incidents, hook, settings);
    if let Some(status) = &status {
        incidents.retain(|incident| !incident.is_forced_stop(&claim.holder.id, status));
    }

    let mut unreported = incidents.clone();
    if let Some(nested) = notifier.nested {
        nested.remove_handled(&mut unreported, run);
    }
    let terminated_by = nested::terminated_by(&unreported);

    for list in [&mut incidents, &mut unreported] {
        list.retain(|incident| {
            hook.subscription.includes(incident.event())
                && !nested::is_left_to_enclosing_run(incident, &run.summary)
        });
    }

    let facts = Facts {
        plan: run.plan,
        summary: Some(&run.summary),
        crash_age: status.as_ref().and_then(history::last_crash_age),
    };
    let report = Report::new(run, args, settings);
    if let Some(mut notification) = Notification::of_run(&unreported, &facts, &report) {
        notification.failures = history::count_failures(run, status.as_ref());
        notification.output = run.output.clone();
        if !send(&notification, hook.command, &settings.exports) {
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
    let text = alert::for_error(&name, &failure);
    let notification = Notification::without_run(event, &text, &Report::without_run(&name));
    if send(&notification, &hook.value, &[]) {
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
}

/// Fails if `hook` is a malformed URL. A real run doesn't check this beforehand, because a broken
/// hook mustn't keep the job from running.
pub fn validate(hook: &Setting<OsString>) -> Result<(), Failure> {
    match Webhook::parse(&hook.value) {
        Ok(_) => Ok(()),
        Err(error) => Err(Failure::config(format!(
            "{}: malformed URL: {error}",
            hook.origin
        ))),
    }
}

/// Delivers `notification` from this process, and returns whether that has worked.
fn send(notification: &Notification, hook: &OsStr, exports: &[Variable]) -> bool {
    // tasklock's own messages should appear before anything that the hook prints.
    log::finish();
    log_result(deliver(notification, hook, exports))
}

/// Logs how a hook has fared, and returns whether it succeeded.
fn log_result(result: Result<(), impl Display>) -> bool {
    match &result {
        Ok(()) => info!(
            event = EventCode::Notified.as_str(),
            "the --notify hook has succeeded"
        ),
        Err(error) => error!(
            event = EventCode::NotifyFailed.as_str(),
            "the --notify hook {error}"
        ),
    }
    result.is_ok()
}
