//! Sends the message of `status --alert`.
//!
//! A check covers several locks, so it ignores the hooks in `[lock.NAME]` sections. It takes no lock
//! and stores nothing, so neither a pause nor an outage can silence it.

use super::delivery::is_in_hook;
use super::notification::Notification;
use super::{nested, send, validate};
use crate::config::{Layers, Settings};
use crate::exit::Code;
use crate::model::{Failure, FailureKind, HookEvent, redact};
use crate::output::nagios::Check;
use crate::output::run::alert;
use crate::run::result::report::Report;

/// Sends one message about the `failed` checks, which must be sorted worst first. `code` is what
/// tasklock is about to exit with.
///
/// This fails without a usable hook even if all is well, so that the user finds out before the
/// first alert is lost.
pub fn report(
    failed: &[Check<'_>],
    event: HookEvent,
    code: Code,
    settings: &Settings,
) -> Result<(), Failure> {
    if is_in_hook() {
        return Ok(());
    }
    let hook = settings.hook(None).ok_or_else(|| {
        Failure::config("--alert needs a hook: set TASKLOCK_NOTIFY, or notify at the top of a configuration file")
    })?;
    validate(hook)?;

    if let Some(worst) = failed.first() {
        let report = Report::of_check(worst.name.shown(), Some(settings));
        let notification = Notification::without_run(event, &alert::for_checks(failed), &report);
        if send(&notification, &hook.value, &settings.hook_variables()) {
            nested::tell_enclosing_run(code.into(), None, &[]);
        }
    }
    Ok(())
}

/// Reports that invalid settings have kept the check from running. As with a run, a usage error
/// isn't reported.
pub fn after_error(failure: &Failure, layers: &Layers) {
    if failure.kind == FailureKind::Usage || is_in_hook() {
        return;
    }
    let Some(hook) = layers.hook(None) else {
        return;
    };

    let name = redact::hide_secrets(layers.lock_name().unwrap_or_default());
    let text = alert::for_check_error(failure);
    let report = Report::of_check(&name, None);
    let notification = Notification::without_run(HookEvent::Misconfigured, &text, &report);
    if send(&notification, &hook.value, &layers.hook_variables()) {
        nested::tell_enclosing_run(Code::of(&failure.clone().into()).into(), None, &[]);
    }
}
