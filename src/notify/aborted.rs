//! Reports an error that has kept a run or a check from starting, such as a missing `--url-file` or a
//! misspelled option.

use std::io::{self, IsTerminal};

use jiff::Timestamp;

use super::{Fingerprint, Notification, Recipient, Webhook, nested, validate, wording};
use crate::cli::{Command, CommandLine};
use crate::config::Layers;
use crate::exit::{Code, NothingRun};
use crate::model::{Failure, HookEvent};
use crate::output::json::Report;
use crate::text::secrets::redact;

/// Does nothing unless `command_line` is a real run with `--name`, or is `status --alert`.
pub fn after_error(error: &anyhow::Error, command_line: &CommandLine, layers: &Layers) {
    let code = Code::of(error);
    let is_seen = code == Code::Usage && is_at_terminal();
    if is_seen || !command_line.uses_hook() || command_line.is_dry_run() {
        return;
    }

    let cause = match error.downcast_ref() {
        Some(NothingRun(cause)) => cause,
        None => error,
    };
    let failure = match code {
        Code::Usage => Failure::usage(describe_usage_error(cause, command_line)),
        _ => Failure::config(format!("{cause:#}")),
    };

    let probable_name = command_line.probable_lock_name();
    let (lock, notification) = if command_line.syntax().is_run() {
        let Some(lock) = layers.lock_name().or(probable_name.as_deref()) else {
            return;
        };
        let name = command_line.public_name(lock);
        (Some(lock), about_run(&name, &failure, code))
    } else if layers
        .hook(None)
        .is_some_and(|hook| validate(&hook).is_err())
    {
        // A check fails on a malformed hook, so there is no need to say that twice.
        return;
    } else {
        (None, about_check(&failure, code, command_line, layers))
    };

    // A refused command line never supplies a program to run. In `--notify $EMPTY ./job --full`, that
    // program would be the job, without its lock.
    let mut layers = layers.clone();
    if code == Code::Usage && has_hook_other_than_url(&layers, lock) {
        layers.drop_hook_of_command_line();
    }

    if let Some(recipient) = Recipient::find(&layers, lock)
        && recipient.send(&notification)
    {
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
}

fn has_hook_other_than_url(layers: &Layers, lock: Option<&str>) -> bool {
    let hook = layers.hook(lock);
    hook.is_some_and(|hook| !matches!(Webhook::parse(hook.value), Ok(Some(_))))
}

fn about_run(name: &str, failure: &Failure, code: Code) -> Notification {
    let text = wording::for_error(name, failure);

    // A mistake in the settings is the same problem for every job that meets it.
    let (event, identity) = match code {
        Code::Config | Code::Denied => (HookEvent::Misconfigured, &failure.message),
        Code::Usage => (HookEvent::Misconfigured, &text),
        _ => (HookEvent::Failed, &text),
    };

    let mut notification = Notification::new(event, &text, Report::not_started(name));
    notification
        .fingerprints
        .push(Fingerprint::of_error(identity));
    notification
}

fn about_check(
    failure: &Failure,
    code: Code,
    command_line: &CommandLine,
    layers: &Layers,
) -> Notification {
    // On an invalid command line, an operand may be anything, such as the URL of the hook.
    let name = layers
        .lock_name()
        .filter(|_| code != Code::Usage)
        .unwrap_or_default();
    let report = Report::new(&redact::hide_secrets(name), Timestamp::now(), String::new());
    let mut notification = Notification::new(
        HookEvent::Misconfigured,
        &wording::for_check_error(failure),
        report,
    );

    // People run the checks other than `--late` as often as they want to be reminded.
    let is_late_check = matches!(command_line.parse(), Ok(Command::Status(args)) if args.late);
    if is_late_check || code == Code::Usage {
        notification
            .fingerprints
            .push(Fingerprint::of_error(&failure.message));
    }
    notification
}

/// The error's message may quote any argument, so only the names of options go to the hook.
fn describe_usage_error(error: &anyhow::Error, command_line: &CommandLine) -> String {
    if let Err(error) = command_line.parse() {
        return format!("invalid command line: {}", error.without_arguments());
    }

    let failure = error.downcast_ref::<Failure>();
    match failure.and_then(|failure| failure.option) {
        Some(option) => format!("invalid command line: correct its --{option}"),
        None => "invalid command line".to_owned(),
    }
}

fn is_at_terminal() -> bool {
    io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal()
}
