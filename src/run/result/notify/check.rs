//! Sends the message of `status --alert`.
//!
//! A check covers several locks, so it ignores the hooks in `[lock.NAME]` sections. It takes no lock,
//! so neither a pause nor an outage can silence it.

use std::collections::HashSet;

use super::delivery::{Recipient, is_in_hook};
use super::notification::Notification;
use super::repeats::Memory;
use super::{Problem, nested, recipient_without_store, send, validate};
use crate::config::{Layers, Settings};
use crate::exit::Code;
use crate::model::{Failure, FailureKind, HookEvent, Incident, LockName, StoreError, redact};
use crate::output::nagios::{Check, Level};
use crate::output::run::alert;
use crate::run::result::report::Report;

/// Sends one message about the `failed` checks, which must be sorted worst first. `problems` has an
/// entry for each of them, or is empty unless the check is `--late`. `store_error` is the reason
/// if a lock couldn't be read.
///
/// This fails without a usable hook even if all is well, so that the user finds out before the
/// first alert is lost.
pub fn report(
    failed: &[Check<'_>],
    problems: &[Problem],
    store_error: Option<&StoreError>,
    settings: &Settings,
) -> Result<(), Failure> {
    if is_in_hook() {
        return Ok(());
    }
    let hook = settings.hook(None).ok_or_else(|| {
        Failure::config("--alert needs a hook: set TASKLOCK_NOTIFY, or notify at the top of a configuration file")
    })?;
    validate(hook)?;
    if failed.is_empty() {
        return Ok(());
    }

    let memory = Memory::new(&hook.value, settings.notify_interval(None));
    let recipient = Recipient {
        hook: &hook.value,
        exports: settings.hook_variables(),
        memory: memory.map(|memory| memory.in_store(LockName::for_alerts(), settings)),
    };
    let compose = |repeats: &HashSet<usize>| {
        let news = failed
            .iter()
            .enumerate()
            .filter(|(position, _)| !repeats.contains(position));
        describe(
            &Vec::from_iter(news.map(|(_, check)| check)),
            (!problems.is_empty()).then_some("tasklock status --late"),
            store_error,
            settings,
        )
    };

    if send(|| recipient.notify_of_news(problems, compose)) {
        let code = store_error.map_or(Code::Warning, |error| error.kind.into());
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
    Ok(())
}

fn describe(
    failed: &[&Check<'_>],
    command: Option<&str>,
    store_error: Option<&StoreError>,
    settings: &Settings,
) -> Notification {
    let is_overdue = failed.iter().any(|check| check.level == Level::Warning);
    let event = match store_error {
        Some(error) if !is_overdue => Incident::StoreFailed(error.clone()).event(),
        _ => HookEvent::Overdue,
    };

    let worst = failed.first().map_or("", |check| check.name.shown());
    Notification::without_run(
        event,
        &alert::for_checks(failed, command),
        &Report::of_check(worst, Some(settings)),
    )
}

/// Reports that invalid settings have kept the check from running. As with a run, a usage error
/// isn't reported.
pub fn after_error(failure: &Failure, holds_back_repeats: bool, layers: &Layers) {
    if failure.kind == FailureKind::Usage || is_in_hook() {
        return;
    }
    let Some(recipient) = recipient_without_store(None, layers) else {
        return;
    };

    let name = redact::hide_secrets(layers.lock_name().unwrap_or_default());
    let text = alert::for_check_error(failure);
    let report = Report::of_check(&name, None);
    let mut notification = Notification::without_run(HookEvent::Misconfigured, &text, &report);
    if holds_back_repeats {
        notification
            .problems
            .push(Problem::of_error(&failure.message));
    }

    if send(|| recipient.notify(notification)) {
        nested::tell_enclosing_run(Code::of(&failure.clone().into()).into(), None, &[]);
    }
}
