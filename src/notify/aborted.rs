//! Reports an error that has kept a run or a check from starting, such as a missing `--url-file`.

use jiff::Timestamp;

use super::{Fingerprint, Notification, Recipient, nested};
use crate::config::Layers;
use crate::exit::{Code, NothingRun};
use crate::model::{Failure, HookEvent, redact};
use crate::output::json::Report;
use crate::output::run::alert;

/// What an error has aborted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Aborted {
    Run,
    /// `status --late --alert`.
    LateCheck,
    /// Any other `status --alert`, which people run as often as they want to be reminded.
    OtherCheck,
}

/// Usage errors don't trigger the hook, because they are usually typos that the user sees right
/// away.
pub fn after_error(error: &anyhow::Error, aborted: Aborted, layers: &Layers) {
    let code = Code::of(error);
    let is_run = aborted == Aborted::Run;
    if code == Code::Usage || (is_run && layers.lock_name().is_none()) {
        return;
    }
    let Some(recipient) = Recipient::find(layers, layers.lock_name().filter(|_| is_run)) else {
        return;
    };

    let cause = match error.downcast_ref() {
        Some(NothingRun(cause)) => cause,
        None => error,
    };
    let failure = Failure::config(format!("{cause:#}"));
    let name = redact::hide_secrets(layers.lock_name().unwrap_or_default());
    let (text, report) = if is_run {
        (
            alert::for_error(&name, &failure),
            Report::not_started(&name),
        )
    } else {
        (
            alert::for_check_error(&failure),
            Report::new(&name, Timestamp::now(), String::new()),
        )
    };

    // A mistake in the settings is the same problem for every job that meets it.
    let (event, identity) = if !is_run || matches!(code, Code::Config | Code::Denied) {
        (HookEvent::Misconfigured, &failure.message)
    } else {
        (HookEvent::Failed, &text)
    };
    let mut notification = Notification::new(event, &text, report);
    if aborted != Aborted::OtherCheck {
        notification
            .fingerprints
            .push(Fingerprint::of_error(identity));
    }

    if recipient.send(&notification) {
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
}
