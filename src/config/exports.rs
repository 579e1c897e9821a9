//! Decides which settings the command and the `--notify` hook get as environment variables.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsStr;

use super::enclosing::{Replaced, SELECTING};
use super::layers::Layers;
use super::merged::Merged;
use super::secrets::has_password;
use super::setting::{RawSetting, Source};
use super::{store, url};
use crate::cli::options::{self, OutputArgs, ValueKind};
use crate::store::Location;
use crate::sys::spawn::Variable;

/// Returns the environment variables to set for the command, so that a nested tasklock finds the
/// same store. A value of `None` means that the variable must be removed. If TZ is unset, the
/// result also includes the cron daemon's TZ.
pub(super) fn exports(merged: &Merged, layers: &Layers, location: &Location) -> Vec<Variable> {
    let mut exports = Vec::new();
    let mut passed_on = layers.enclosing().store.clone();

    // As an environment variable, the URL would hide a password file in a configuration file, and no
    // longer hide one in the environment. So an exported URL takes its password file along.
    let passes_on_password = [&options::URL, &options::PASSWORD_FILE]
        .into_iter()
        .filter_map(|option| merged.get_choice(option))
        .any(|setting| needs_export(setting, layers));
    let has_users_password_file = merged
        .origin(&options::PASSWORD_FILE)
        .is_some_and(|origin| origin.source == Source::Variable);

    for option in options::for_store() {
        if *option == options::PASSWORD_FILE && passes_on_password && !has_users_password_file {
            let configured = layers.configured_password_file();
            passed_on.password_files.add(location, configured);
            exports.push((option.variable(), None));
        } else if let Some(setting) = merged.get_choice(option)
            && needs_export(setting, layers)
        {
            // If the option's alternative is set instead (such as `url-file` instead of `url`),
            // `value` is `None`, which removes this option's variable.
            let value = merged
                .get(option)
                .and_then(|setting| setting.value.clone().ok());
            exports.push((option.variable(), value));
        }
    }

    for setting in SELECTING
        .into_iter()
        .filter_map(|option| merged.get_choice(option))
    {
        if setting.origin.source != Source::Variable && needs_export(setting, layers) {
            let replaced = layers.variable(setting.option()).map(|variable| Replaced {
                variable,
                store: store::selected_by_url(variable, layers),
            });
            passed_on.overrides.add(setting, replaced, location);
        }
    }
    exports.push(passed_on.to_variable());

    // The command should see the time zone in which cron scheduled it.
    if env::var_os("TZ").is_none()
        && let Some(zone) = layers.cron().and_then(|cron| cron.time_zone())
    {
        exports.push(("TZ".to_owned(), Some(zone)));
    }
    exports
}

/// The environment variables that keep nested runs from recording the job's output, if the lock's
/// section has turned recording off. A top-level value is only a default, which the section of a
/// nested run may override.
pub fn recording_opt_outs(output: &OutputArgs, layers: &Layers) -> Vec<Variable> {
    let recordings = [
        (&options::RECORD_OUTPUT, output.record_output),
        (&options::RECORD_LAST_LINE, output.record_last_line),
    ];

    let lock = layers.lock_name();
    recordings
        .into_iter()
        .filter(|&(option, is_on)| !is_on && layers.section_sets(lock, &[option]))
        .map(|(option, _)| (option.variable(), Some("false".into())))
        .collect()
}

/// Whether `setting` has to be exported for a nested tasklock to see it. Most settings don't,
/// because a nested tasklock inherits our environment and reads the same configuration files.
fn needs_export(setting: &RawSetting, layers: &Layers) -> bool {
    match &setting.origin.source {
        Source::CommandLine | Source::VariableOf { .. } => true,
        // `--cron` only changes a default, and only for its own run.
        Source::CronOption => false,
        // This file is in `_TASKLOCK_INHERITED` already.
        Source::EnclosingRun => false,
        // Re-export paths in absolute form, because the command may change directory.
        Source::Variable => setting.option().kind == ValueKind::Path,
        // A nested tasklock can't read a pipe again, so settings from a pipe are exported. Passwords
        // are the exception, because people use a pipe precisely to keep them out of the environment.
        Source::File { path, .. } => {
            let mut files = layers.files().iter();
            let is_from_pipe = files.any(|file| file.path() == path && file.is_stream());
            is_from_pipe && !has_password(&setting.text())
        }
    }
}

/// The names of the `TASKLOCK_*` environment variables that hold a secret once `exports` have been
/// applied to our own environment. A misspelled variable counts too.
pub fn secret_variables(exports: &[Variable]) -> Vec<String> {
    let mut variables = BTreeMap::new();
    for (name, value) in env::vars_os() {
        variables.insert(name.to_string_lossy().into_owned(), Some(value));
    }
    variables.extend(exports.iter().cloned());

    variables.retain(|name, value| {
        name.starts_with("TASKLOCK_") && value.as_ref().is_some_and(|value| is_secret(name, value))
    });
    variables.into_keys().collect()
}

fn is_secret(name: &str, value: &OsStr) -> bool {
    let value = value.to_string_lossy();
    let mut known = options::with_variable().chain([&options::TOKEN]);
    let option = known.find(|option| option.variable() == name);

    match option.map(|option| option.kind) {
        Some(ValueKind::ShellCommand | ValueKind::Token) => true,
        // If the value isn't a store URL at all, nobody can tell which part of it is the password.
        Some(ValueKind::StoreUrl) if !url::is_store_url(url::find_url(&value)) => true,
        _ => has_password(&value),
    }
}
