//! Says where hooks are set, and how to test them.
//!
//! We don't print a hook, because it may contain a secret. We don't run it either, because that would
//! alert someone.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt;

use super::{Finding, Level, Report};
use crate::cli::options;
use crate::config::{Setting, Settings, Source};
use crate::model::LockName;
use crate::notify::Webhook;
use crate::output::shell;
use crate::text::printable;

/// Checks the hook for `lock`. If no lock was named, checks every hook.
pub(super) fn check(lock: Option<&LockName>, settings: &Settings, report: &mut Report) {
    let mut locks = vec![lock.map(LockName::as_str)];
    if lock.is_none() {
        locks.extend(settings.locks_with_section().map(Some));
    }

    let common = settings.hook(None).map(|hook| hook.origin.to_string());
    let mut findings = BTreeMap::new();
    for lock in locks {
        let Some(hook) = settings.hook(lock) else {
            continue;
        };
        let origin = hook.origin.to_string();

        let owner = lock.filter(|_| common.as_ref() != Some(&origin));
        findings.insert(origin, examine(&hook, &test_command(owner, settings)));
    }

    for finding in findings.into_values().flatten() {
        report.add("notify", finding);
    }
}

fn examine(hook: &Setting<&OsStr>, test_command: &str) -> Vec<Finding> {
    let origin = &hook.origin;
    let advice = format!("to send a test message, run: {test_command}");

    match Webhook::parse(hook.value) {
        Ok(None) => vec![Finding::new(
            Level::Ok,
            format!("a hook is set ({origin})"),
            advice,
        )],
        Ok(Some(webhook)) => {
            let text = format!("a hook is set ({origin}), and posts to {}", webhook.host());
            let mut findings = vec![Finding::new(Level::Ok, text, advice)];
            findings.extend(public_url(&origin.source));
            findings
        }
        Err(error) => {
            let text = format!("a hook is a malformed URL ({origin})");
            vec![Finding::warning(text, error.to_string())]
        }
    }
}

/// This is only a note, because a system-wide file has to be readable for every user who runs a job.
fn public_url(source: &Source) -> Option<Finding> {
    let Source::File { path, .. } = source else {
        return None;
    };
    let metadata = path.metadata().ok()?;
    let is_public = metadata.is_file() && metadata.permissions().mode() & 0o004 != 0;

    let text = format!(
        "other users can read the hook's URL in {}",
        printable::path(path)
    );
    let advice = "on a shared host, make the file readable only for the users who run jobs";
    is_public.then(|| Finding::new(Level::Note, text, advice))
}

/// A command that runs the hook in the section of `lock`, or else the hook for all locks.
fn test_command(lock: Option<&str>, settings: &Settings) -> String {
    let mut command = shell::Suggestion::new("tasklock");
    if let Some(config) = settings.redacted(&options::CONFIG)
        && config.origin.is_command_line()
    {
        command = command.option("--config", &config.value, "FILE");
    }

    if !settings.layers().notify_interval(lock).is_zero() {
        command = command.flags("--notify-interval 0");
    }
    if settings.has_jitter(lock) {
        command = command.flags("--jitter 0");
    }

    // A failed run of the real lock would use up one of its attempts, or be skipped. A missing lock
    // directory reaches the hook without touching the store.
    command = match lock {
        Some(lock) => command
            .option("--name", lock, "NAME")
            .flags("--url local:/notify-test --report /dev/null -- true"),
        None => command.flags("--name notify-test -- false"),
    };
    command.to_string()
}
