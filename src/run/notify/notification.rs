//! What a hook receives: JSON on its standard input, and environment variables.

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};

use serde::Serialize;
use serde_json::Deserializer;
use tracing::{Level, enabled};

use super::nested;
use crate::config::secret_variables;
use crate::model::{HookEvent, Retry, redact};
use crate::output::json;
use crate::output::tokens::Tokens;
use crate::process::hook::{Hook, HookError, HookOutput};
use crate::run::report::Report;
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

/// One message for the hook.
pub(super) struct Notification<'a> {
    pub name: &'a str,
    pub event: HookEvent,
    pub text: String,
    pub retry: Option<Retry>,
    /// The length of the current or just ended series of failures, or `None` if the store wasn't
    /// reached.
    pub failures: Option<u32>,
    pub report: Report<'a>,
    /// The tokens to hide.
    pub tokens: Tokens,
}

#[derive(Serialize)]
struct Input<'a> {
    #[serde(flatten)]
    report: &'a Report<'a>,
    event: HookEvent,
    retry: Option<&'static str>,
    text: &'a str,
}

impl Notification<'_> {
    /// Runs the hook `command` and waits for it. `exports` holds the store's settings as environment
    /// variables.
    pub(super) fn send(&self, command: &OsStr, exports: &[Variable]) -> Result<(), HookError> {
        let hook = Hook {
            command,
            input: &(self.input() + "\n"),
            variables: &self.variables(exports),
            output: hook_output(),
        };
        hook.run()
    }

    fn input(&self) -> String {
        let input = Input {
            report: &self.report,
            event: self.event,
            retry: self.retry_name(),
            text: &self.text,
        };

        // Serialization can't fail, because every map in a report has string keys.
        self.hide_secrets_in(&json::to_line(&input).unwrap_or_default())
    }

    /// The changes to make to the hook's environment, in order. A value of `None` unsets a variable.
    ///
    /// Like the command, the hook gets the store's settings, so that it can call `tasklock history`.
    /// However, it gets no variable that holds a secret, such as a store URL with a password.
    fn variables(&self, exports: &[Variable]) -> Vec<Variable> {
        let mut variables = exports.to_vec();
        variables.extend(WITHHELD.map(|name| (name.to_owned(), None)));
        for name in secret_variables(exports) {
            variables.push((name, None));
        }

        let event = serde_json::to_value(self.event).unwrap_or_default();
        let failures = self.failures.map(|count| count.to_string());
        for (name, value) in [
            ("TASKLOCK_NAME", self.without_secrets(self.name)),
            (
                "TASKLOCK_EVENT",
                event.as_str().unwrap_or_default().to_owned(),
            ),
            ("TASKLOCK_RETRY", self.retry_name().unwrap_or("").to_owned()),
            (MESSAGE, self.without_secrets(&self.text)),
            (FAILURES, failures.unwrap_or_default()),
        ] {
            variables.push((name.to_owned(), Some(OsString::from(value))));
        }
        variables
    }

    fn retry_name(&self) -> Option<&'static str> {
        match self.retry? {
            Retry::ByWaiter => Some("yes"),
            Retry::NobodyWaits | Retry::OutOfAttempts(_) => Some("no"),
        }
    }

    /// Hides the secrets in each string of `json` on its own, so that the JSON stays valid. Parsing
    /// all of it would sort its fields.
    fn hide_secrets_in(&self, mut json: &str) -> String {
        let mut hidden = String::new();
        while let Some(quote) = json.find('"') {
            let mut strings = Deserializer::from_str(&json[quote..]).into_iter::<String>();
            let Some(Ok(text)) = strings.next() else {
                break;
            };

            hidden += &json[..quote];
            hidden += &json::json_line(&self.without_secrets(&text).into());
            json = &json[quote + strings.byte_offset()..];
        }
        hidden + json
    }

    /// Hides lock tokens and the passwords in URLs.
    fn without_secrets(&self, text: &str) -> String {
        redact::hide_credentials(&self.tokens.hide(text))
    }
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
