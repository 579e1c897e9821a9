//! Passes a notification to the hook, unless it is a repeat.

use std::env;
use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::time::Duration;

use tracing::{Level, enabled, error, info};

use super::notification::Notification;
use super::records::StoredRecords;
use super::repeats::{Dispatch, Message, Receipt, Repeats};
use super::webhook::Webhook;
use super::{marker, nested};
use crate::config::{EnclosingRuns, Layers, Setting, Settings, secret_variables};
use crate::model::{EventCode, Failure, LockName};
use crate::output::log;
use crate::process::hook::{Hook, HookError, HookOutput};
use crate::sys::spawn::Variable;

const MESSAGE: &str = "TASKLOCK_MESSAGE";
const FAILURES: &str = "TASKLOCK_FAILURES";

/// The environment variables that describe an enclosing run rather than the run that is being
/// reported. The hook doesn't inherit them.
const WITHHELD: [&str; 4] = [
    "TASKLOCK_FENCE",
    "TASKLOCK_HELD",
    "TASKLOCK_SLOT",
    nested::VARIABLE,
];

/// Whether this process was started by a hook, judging by the variables that a hook gets.
///
/// A run started by a hook must not send notifications. Otherwise, a hook that ran a failing
/// tasklock command would trigger itself over and over.
pub fn is_in_hook() -> bool {
    env::var_os(MESSAGE).is_some() && env::var_os(FAILURES).is_some()
}

/// Fails if `hook` is a malformed URL. A real run doesn't check this beforehand, because a broken
/// hook mustn't keep the job from running.
pub fn validate(hook: &Setting<&OsStr>) -> Result<(), Failure> {
    match Webhook::parse(hook.value) {
        Ok(_) => Ok(()),
        Err(error) => Err(Failure::config(format!(
            "{}: malformed URL: {error}",
            hook.origin
        ))),
    }
}

/// A hook, and what it takes to notify it.
pub struct Recipient<'a> {
    hook: &'a OsStr,
    interval: Duration,
    /// The environment variables with the store's settings and the way to the network.
    exports: Vec<Variable>,
    enclosing: &'a EnclosingRuns,
    /// The store and the lock through which the hosts agree on what was reported.
    shared: Option<(&'a Settings, LockName)>,
}

impl<'a> Recipient<'a> {
    /// The hook of `lock`, or without a `lock`, the hook outside any `[lock.NAME]` section. This works
    /// however broken the other settings are. Returns `None` if there is no hook, or if a hook has
    /// started this process.
    pub fn find(layers: &'a Layers, lock: Option<&str>) -> Option<Recipient<'a>> {
        let hook = layers.hook(lock).filter(|_| !is_in_hook())?;
        Some(Recipient {
            hook: hook.value,
            interval: layers.notify_interval(lock),
            exports: layers.hook_variables(),
            enclosing: layers.enclosing(),
            shared: None,
        })
    }

    /// Passes the store's settings on to the hook, and shares what was reported with the other hosts,
    /// in the records of the lock `name`.
    pub fn with_store(self, settings: &'a Settings, name: LockName) -> Recipient<'a> {
        Recipient {
            exports: [settings.exports.clone(), self.exports].concat(),
            shared: Some((settings, name)),
            ..self
        }
    }

    /// Sends `message` unless it is a repeat, and logs the result. Returns whether the hook now knows
    /// of the problem.
    pub fn send(&self, message: &impl Message) -> bool {
        // tasklock's own messages should appear before anything that the hook prints.
        log::finish();
        log_result(self.dispatch(message))
    }

    /// Like [`Recipient::send`], for the messenger process, whose parent logs the result.
    pub fn dispatch(&self, message: &impl Message) -> Result<Dispatch, HookError> {
        let mut records = StoredRecords::open(self.shared.clone());
        Repeats::new(self.hook, self.interval, &mut records)
            .send(message, |notification| self.deliver(notification))
    }

    /// Tells the hook if the store has lost its data since this host last called this function.
    pub fn report_data_loss(&self) {
        let Some((settings, _)) = self.shared else {
            return;
        };
        let mut records = StoredRecords::open(self.shared.clone());

        let deliver = |notification: &Notification| self.deliver(notification);
        if let Some(result) =
            marker::report_data_loss(self.hook, &settings.location, &mut records, deliver)
        {
            log_result(result);
        }
    }

    /// Whether a data loss was reported so recently that the hook needn't hear that the store is empty.
    pub fn knows_of_data_loss(&self) -> bool {
        /// Even without `--notify-interval`, the jobs get this long to run again.
        const SHORTEST_PERIOD: Duration = Duration::from_mins(90);

        let mut records = StoredRecords::open(self.shared.clone());
        marker::was_loss_reported_within(
            self.interval.max(SHORTEST_PERIOD),
            self.hook,
            &mut records,
        )
    }

    /// Posts to the hook if it is a URL, and otherwise runs it as a shell command.
    fn deliver(&self, notification: &Notification) -> Result<Receipt, HookError> {
        let webhook = Webhook::parse(self.hook)
            .map_err(|error| HookError::MalformedUrl(error.to_string()))?;

        if let Some(webhook) = webhook {
            webhook
                .post(notification, &self.exports)
                .map(Receipt::HttpStatus)
        } else {
            let input = notification
                .json()
                .map_err(|error| HookError::NotRun(error.into()))?;
            let command = Hook {
                command: self.hook,
                input: &input,
                variables: &variables(notification, &self.exports, self.enclosing),
                output: hook_output(),
            };
            command.run()?;
            Ok(Receipt::CommandSucceeded)
        }
    }
}

/// Logs how a hook has fared, and returns whether the hook knows of the problem.
pub fn log_result(result: Result<Dispatch, impl Display>) -> bool {
    match &result {
        Ok(Dispatch::Sent(Receipt::HttpStatus(status))) => info!(
            event = EventCode::Notified.as_str(),
            "the --notify hook has replied with HTTP status {status}"
        ),
        Ok(Dispatch::Sent(Receipt::CommandSucceeded)) => info!(
            event = EventCode::Notified.as_str(),
            "the --notify hook has succeeded"
        ),
        Ok(Dispatch::HeldBack) => info!(
            event = EventCode::NotifyHeldBack.as_str(),
            "not running the --notify hook: this problem has already been reported (--notify-interval)"
        ),
        Ok(Dispatch::LeftToOtherSender) => info!(
            event = EventCode::NotifyHeldBack.as_str(),
            "not running the --notify hook: another run is still trying to send this problem"
        ),
        Err(error) => error!(
            event = EventCode::NotifyFailed.as_str(),
            "the --notify hook {error}"
        ),
    }
    matches!(result, Ok(Dispatch::Sent(_) | Dispatch::HeldBack))
}

/// The changes to make to the hook's environment, in order. A value of `None` unsets a variable.
///
/// Like the command, the hook gets the store's settings, so that it can call `tasklock history`.
/// However, it gets no variable that holds a secret, such as a store URL with a password.
fn variables(
    notification: &Notification,
    exports: &[Variable],
    enclosing: &EnclosingRuns,
) -> Vec<Variable> {
    let mut variables = exports.to_vec();
    variables.push(enclosing.store_for_hook(exports));
    variables.extend(WITHHELD.map(|name| (name.to_owned(), None)));
    for name in secret_variables(exports) {
        variables.push((name, None));
    }

    let event = serde_json::to_value(notification.event).unwrap_or_default();
    let text = notification.text();
    let failures = notification.failures.map(|count| count.to_string());
    for (name, value) in [
        ("TASKLOCK_NAME", Some(notification.name.as_str())),
        ("TASKLOCK_EVENT", event.as_str()),
        ("TASKLOCK_RETRY", notification.retry.as_deref()),
        (MESSAGE, Some(text.as_str())),
        ("TASKLOCK_OUTPUT", Some(notification.output.text.as_str())),
        (FAILURES, failures.as_deref()),
    ] {
        let value = OsString::from(value.unwrap_or_default());
        variables.push((name.to_owned(), Some(value)));
    }
    variables
}

/// Shows the hook's output only at a terminal or with `--verbose`. Otherwise cron would email the
/// webhook's reply, and an error from the shell could put the webhook's URL into a log.
fn hook_output() -> HookOutput {
    if io::stderr().is_terminal() || enabled!(Level::INFO) {
        HookOutput::ToStderr
    } else {
        HookOutput::Discarded
    }
}
