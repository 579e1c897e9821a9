//! `--notify`: runs a hook at the end of a run that needs a person's attention.
//!
//! [`Summary::incidents`] decides what is worth reporting. This module drops the incidents that a
//! nested run has already reported, fetches any missing details from the store, and runs the hook.

mod environment;
mod nested;

use std::ffi::OsStr;
use std::io::{self, IsTerminal};
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use tracing::{Level, enabled, error, info};

pub(super) use self::nested::NestedRuns;
use super::FinishedRun;
use super::report::Report;
use crate::cli::RunArgs;
use crate::config::{Layers, Settings};
use crate::exit::{Code, Exit, NothingRun};
use crate::model::{Detail, Failure, Incident, Outcome, Status, Summary, redact};
use crate::output::notice::log_store_warning;
use crate::output::run::alert;
use crate::output::tokens::Tokens;
use crate::output::{json, log};
use crate::process::hook::{Hook, HookError, HookOutput};
use crate::sys::spawn::Variable;

/// The longest that a request to the store may delay a notification.
const STORE_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// The information passed to the hook. The serialized fields go to its stdin as JSON.
#[derive(Serialize)]
struct Notification<'a> {
    #[serde(flatten)]
    report: Report<'a>,
    text: String,
    #[serde(skip)]
    name: &'a str,
    /// How many runs in a row have failed, or `None` if the store wasn't reached.
    #[serde(skip)]
    failures: Option<u32>,
    #[serde(skip)]
    tokens: Tokens,
}

impl Notification<'_> {
    /// The line of JSON for the hook's standard input.
    fn to_line(&self) -> String {
        // Serialization can't fail, because every map in a report has string keys.
        let mut json = serde_json::to_value(self).unwrap_or_default();
        self.hide_secrets_in(&mut json);
        json::json_line(&json) + "\n"
    }

    /// Hides the secrets in each string on its own, so that the JSON stays valid.
    fn hide_secrets_in(&self, json: &mut Value) {
        match json {
            Value::String(text) => *text = self.without_secrets(text),
            Value::Object(fields) => {
                for field in fields.values_mut() {
                    self.hide_secrets_in(field);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.hide_secrets_in(item);
                }
            }
            _ => {}
        }
    }

    /// Hides lock tokens and the passwords in URLs.
    fn without_secrets(&self, text: &str) -> String {
        redact::hide_passwords(&self.tokens.hide(text))
    }
}

/// Returns the `--notify` command, or `None` if there isn't one or this run was itself started by a
/// hook.
pub(super) fn effective_hook(args: &RunArgs) -> Option<&OsStr> {
    if environment::is_in_hook() {
        return None;
    }
    args.options.output.hook()
}

/// Runs the `--notify` hook if the run had an incident that no nested or enclosing run reports.
/// `exit` is the status that tasklock is about to exit with.
///
/// The caller must have closed its signal inbox, because running the hook opens a new one.
pub(super) fn after_run(
    run: &FinishedRun<'_>,
    nested: Option<NestedRuns>,
    exit: Exit,
    args: &RunArgs,
    settings: &Settings,
) {
    let mut incidents = run.summary.incidents();
    let Some(hook) = effective_hook(args) else {
        // We have no hook, so leave any incidents for an enclosing run to report. If nothing went
        // wrong, tell the enclosing run not to treat our exit status as a failure.
        if incidents.is_empty() {
            nested::tell_enclosing_run(exit, &[]);
        }
        return;
    };

    let claim = &run.plan.claim;
    let status = read_status_if_needed(run, &incidents, settings);
    if let Some(status) = &status {
        incidents.retain(|incident| !incident.is_forced_stop(&claim.holder.id, status));
    }
    incidents.retain(|incident| !nested::is_left_to_enclosing_run(incident, &run.summary));

    let mut unreported = incidents.clone();
    if let Some(nested) = nested {
        nested.remove_handled(&mut unreported, &run.summary);
    }

    if !unreported.is_empty() {
        let notification = Notification {
            report: Report::new(run, args, settings),
            text: alert::for_run(claim, &run.summary, &unreported),
            name: claim.name.as_str(),
            failures: count_failures(run, status.as_ref()),
            tokens: Tokens::of(&claim.token),
        };
        if send(hook, &notification, &settings.exports).is_err() {
            // Nobody has been notified, so give an enclosing run's hook the chance to do it.
            return;
        }
    }
    nested::tell_enclosing_run(exit, &incidents);
}

/// Runs the hook after `error` has aborted a run, for example because the `--url-file` is missing.
///
/// Usage errors don't trigger the hook, because they are usually typos that the user sees right
/// away.
pub fn after_error(error: &anyhow::Error, layers: &Layers) {
    let code = Code::of(error);
    if code == Code::Usage || environment::is_in_hook() {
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

    let name = redact::hide_secrets(name);
    let notification = Notification {
        report: Report::without_run(&name),
        text: alert::for_error(&name, &failure),
        name: &name,
        failures: None,
        tokens: Tokens::default(),
    };
    if send(&hook.value, &notification, &[]).is_ok() {
        nested::tell_enclosing_run(code.into(), &[Incident::NotStarted(failure)]);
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
    settings: &Settings,
) -> Option<Status> {
    let has_store_failed = incidents
        .iter()
        .any(|incident| matches!(incident, Incident::StoreFailed(_) | Incident::RanUnlocked));
    if incidents.is_empty() || has_store_failed || run.failures_in_a_row.is_some() {
        return None;
    }

    let timeout = settings.store_timeout.min(STORE_TIMEOUT_MAX);
    let mut store = settings.location.open(log_store_warning);
    let name = &run.plan.claim.name;
    store.admin().status(name, Detail::Full, timeout).ok()
}

/// The number of failed runs in a row, including this run, or `None` if the store wasn't reached.
fn count_failures(run: &FinishedRun<'_>, status: Option<&Status>) -> Option<u32> {
    let Some(status) = status else {
        return run.failures_in_a_row;
    };
    if run.summary.outcome.is_success() {
        return Some(0);
    }

    // A run that has lost its lock may be missing from the history, so add it to the count.
    let id = &run.plan.claim.holder.id;
    let is_recorded = status.runs.iter().any(|past| past.holder.id == *id);
    let is_missing = !is_recorded && was_attempted(&run.summary);
    let failures = status.failures_in_a_row.saturating_add(is_missing.into());

    // Report at least one failure, even if a later run has already succeeded and reset the count.
    Some(failures.max(1))
}

/// Whether the run tried to do the job, as opposed to being skipped or interrupted.
fn was_attempted(summary: &Summary) -> bool {
    matches!(summary.outcome, Outcome::Ran(_) | Outcome::Failed(_))
}

/// Runs the hook and logs whether it succeeded, so the caller doesn't need to log the error.
/// `exports` holds the store's settings as environment variables.
fn send(
    command: &OsStr,
    notification: &Notification<'_>,
    exports: &[Variable],
) -> Result<(), HookError> {
    let hook = Hook {
        command,
        input: &notification.to_line(),
        variables: &environment::for_hook(notification, exports),
        output: hook_output(),
    };

    // The run's own messages should appear before anything that the hook prints.
    log::finish();

    let result = hook.run();
    match &result {
        Ok(()) => info!(event = "notified", "the --notify hook has succeeded"),
        Err(error) => error!(event = "notify_failed", "the --notify hook {error}"),
    }
    result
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
