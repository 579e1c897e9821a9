//! The environment variables of the `--notify` hook.

use std::env;
use std::ffi::OsString;

use super::{Notification, nested};
use crate::config::secret_variables;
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

/// Whether this process was started by a hook, judging by the variables that [`for_hook`] sets.
///
/// A run started by a hook must not send notifications. Otherwise, a hook that ran a failing
/// tasklock command would trigger itself over and over.
pub fn is_in_hook() -> bool {
    env::var_os(MESSAGE).is_some() && env::var_os(FAILURES).is_some()
}

/// The changes to make to the hook's environment, in order. A value of `None` unsets a variable.
///
/// Like the command, the hook gets the store's settings (`exports`), so that it can call
/// `tasklock history`. However, it gets no variable that holds a secret, such as a store URL with a
/// password.
pub fn for_hook(notification: &Notification<'_>, exports: &[Variable]) -> Vec<Variable> {
    let mut variables = exports.to_vec();
    variables.extend(WITHHELD.map(|name| (name.to_owned(), None)));
    variables.extend(
        secret_variables(exports)
            .into_iter()
            .map(|name| (name, None)),
    );

    let failures = notification.failures.map(|count| count.to_string());
    for (name, value) in [
        (
            "TASKLOCK_NAME",
            notification.without_secrets(notification.name),
        ),
        (MESSAGE, notification.without_secrets(&notification.text)),
        (FAILURES, failures.unwrap_or_default()),
    ] {
        variables.push((name.to_owned(), Some(OsString::from(value))));
    }
    variables
}
