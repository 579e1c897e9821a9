//! Passes a notification to the hook, unless it is a repeat.

use std::collections::HashSet;
use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};

use serde::{Deserialize, Serialize};
use tracing::{Level, enabled};

use super::nested;
use super::notification::Notification;
use super::problem::{Problem, Scope};
use super::repeats::Memory;
use super::webhook::Webhook;
use crate::config::secret_variables;
use crate::model::HookEvent;
use crate::output::run::alert;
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
pub(super) fn is_in_hook() -> bool {
    env::var_os(MESSAGE).is_some() && env::var_os(FAILURES).is_some()
}

/// What has become of a notification that didn't fail.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Delivery {
    Sent,
    /// The hook has already been told of every problem in it.
    HeldBack,
}

/// A hook, and what it takes to notify it.
pub(super) struct Recipient<'a> {
    pub hook: &'a OsStr,
    /// The environment variables with the store's settings and the way to the network.
    pub exports: Vec<Variable>,
    /// `None` without `--notify-interval`.
    pub memory: Option<Memory>,
}

impl Recipient<'_> {
    /// Sends `notification` unless all of its problems are repeats.
    pub(super) fn notify(&self, notification: Notification) -> Result<Delivery, HookError> {
        let problems = notification.problems.clone();
        self.notify_of_news(&problems, |_| notification)
    }

    /// Like [`Recipient::notify`], but has `compose` build the message, given the positions of those
    /// `problems` that are repeats. A message without problems is never held back.
    ///
    /// The caller must not have a signal inbox open.
    pub(super) fn notify_of_news(
        &self,
        problems: &[Problem],
        compose: impl FnOnce(&HashSet<usize>) -> Notification,
    ) -> Result<Delivery, HookError> {
        let Some(memory) = &self.memory else {
            return self.deliver(&compose(&HashSet::new()));
        };
        let claims = memory.claim(problems);
        if !problems.is_empty() && claims.repeats.len() == problems.len() {
            return Ok(Delivery::HeldBack);
        }

        let mut notification = compose(&claims.repeats);
        let is_recovery = notification.event == HookEvent::Recovered;
        if let Some(failures) = notification
            .failures
            .filter(|&count| count > 0 && !is_recovery)
        {
            notification.text += &alert::failures_in_a_row(failures);
        }
        if let Some(&scope) = claims.scopes.first() {
            notification.text += &alert::repeats_held_back(memory.interval, scope == Scope::Host);
        }

        let result = self.deliver(&notification);
        memory.settle(&claims, result.is_ok());
        if is_recovery && result.is_ok() {
            memory.reset();
        }
        result
    }

    /// Posts to the hook if it is a URL, and otherwise runs it as a shell command.
    fn deliver(&self, notification: &Notification) -> Result<Delivery, HookError> {
        let webhook = Webhook::parse(self.hook)
            .map_err(|error| HookError::MalformedUrl(error.to_string()))?;

        if let Some(webhook) = webhook {
            webhook.post(notification, &self.exports)?;
        } else {
            let command = Hook {
                command: self.hook,
                input: &notification.json(),
                variables: &variables(notification, &self.exports),
                output: hook_output(),
            };
            command.run()?;
        }
        Ok(Delivery::Sent)
    }
}

/// The changes to make to the hook's environment, in order. A value of `None` unsets a variable.
///
/// Like the command, the hook gets the store's settings, so that it can call `tasklock history`.
/// However, it gets no variable that holds a secret, such as a store URL with a password.
fn variables(notification: &Notification, exports: &[Variable]) -> Vec<Variable> {
    let mut variables = exports.to_vec();
    variables.extend(WITHHELD.map(|name| (name.to_owned(), None)));
    for name in secret_variables(exports) {
        variables.push((name, None));
    }

    let event = serde_json::to_value(notification.event).unwrap_or_default();
    let failures = notification.failures.map(|count| count.to_string());
    for (name, value) in [
        ("TASKLOCK_NAME", Some(notification.name.as_str())),
        ("TASKLOCK_EVENT", event.as_str()),
        ("TASKLOCK_RETRY", notification.retry.as_deref()),
        (MESSAGE, Some(notification.text.as_str())),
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
