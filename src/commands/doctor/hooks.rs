//! Says where hooks are set, and how to test them.
//!
//! We don't print a hook, because it may contain a secret. We don't run it either, because that would
//! alert someone.

use std::collections::BTreeMap;

use super::{Finding, Level, Report};
use crate::cli::options;
use crate::config::Settings;
use crate::model::LockName;
use crate::output::shell;
use crate::process::hook::{HookError, is_url};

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

        let finding = if is_url(&hook.value) {
            let advice = format!("the hook {}", HookError::IsUrl);
            Finding::warning(format!("a hook cannot work ({origin})"), advice)
        } else {
            let owner = lock.filter(|_| common.as_ref() != Some(&origin));
            let advice = format!(
                "to send a test message, run: {}",
                test_command(owner, settings)
            );
            Finding::new(Level::Ok, format!("a hook is set ({origin})"), advice)
        };
        findings.insert(origin, finding);
    }

    for finding in findings.into_values() {
        report.add("notify", finding);
    }
}

/// A command that runs the hook in the section of `lock`, or else the hook for all locks.
fn test_command(lock: Option<&str>, settings: &Settings) -> String {
    let mut command = "tasklock".to_owned();
    if let Some(config) = settings.redacted(&options::CONFIG)
        && config.origin.is_command_line()
    {
        command += &format!(" --config {}", shell::quote(&config.value));
    }

    // A failed run of the real lock would use up one of its attempts, or be skipped. A missing URL
    // file reaches the hook without touching the store.
    match lock {
        Some(lock) => format!(
            "{command} --name={} --url-file /notify-test --report /dev/null -- true",
            shell::quote(lock)
        ),
        None => format!("{command} --name notify-test -- false"),
    }
}
