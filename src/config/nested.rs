//! The rules for the settings that a nested tasklock inherits.
//!
//! An enclosing run with `--url local:` passes its store on in `TASKLOCK_URL`, which overrides the configuration files.

use std::env;

use tracing::warn;

use super::setting::Source;
use super::settings::Settings;
use super::store::StoreSettings;
use crate::cli::options::OutputArgs;
use crate::cli::{Command, CommandLine, options};
use crate::model::{EventCode, History, LockName};
use crate::output::log::ALWAYS;
use crate::sys::spawn::Variable;

impl Settings {
    /// The environment variables that keep nested runs from recording the job's output, if the lock's
    /// section has turned recording off. A top-level value is only a default, which the section of a
    /// nested run may override.
    pub fn recording_opt_outs(&self, output: &OutputArgs) -> Vec<Variable> {
        let recordings = [
            (&options::RECORD_OUTPUT, output.record_output),
            (&options::RECORD_LAST_LINE, output.record_last_line),
        ];

        let lock = self.layers.lock_name();
        recordings
            .into_iter()
            .filter(|&(option, is_on)| !is_on && self.layers.section_sets(lock, &[option]))
            .map(|(option, _)| (option.variable(), Some("false".into())))
            .collect()
    }

    /// Whether the store is a lock directory that comes from one of the `enclosing_runs`.
    fn inherits_lock_files(&self, enclosing_runs: &[String]) -> bool {
        let url = self.store.url.as_ref();
        let is_from_environment = url.is_some_and(|url| url.origin.source == Source::Variable);
        is_from_environment && self.location.is_local() && !enclosing_runs.is_empty()
    }

    /// Whether `command` is a subcommand about the lock files of `enclosing_runs`, whose `--url local:`
    /// has already overridden a `require-redis` from a file or an environment variable.
    pub(super) fn inherits_exemption_from_redis(
        &self,
        command: &Command,
        command_line: &CommandLine,
        enclosing_runs: &[String],
    ) -> bool {
        let Some(requirement) = &self.store.require_redis else {
            return false;
        };
        if requirement.is_command_line()
            || command.acquired_lock().is_some()
            || !self.inherits_lock_files(enclosing_runs)
        {
            return false;
        }

        // `check` can take its lock's name from the environment.
        let mut names = command_line.lock_names();
        if names.is_empty() {
            names.extend(self.layers.raw_lock_name());
        }

        !names.is_empty()
            && names.iter().all(|name| {
                let name = name.to_string_lossy().parse();
                name.is_ok_and(|name| self.is_lock_of(enclosing_runs, &name))
            })
    }

    /// Whether one of the `enclosing_runs` holds the lock `name`, or has lost it.
    fn is_lock_of(&self, enclosing_runs: &[String], name: &LockName) -> bool {
        if env::var("TASKLOCK_NAME").is_ok_and(|innermost| innermost == name.as_str()) {
            return true;
        }

        let mut store = self.location.open(|_| {});
        let Ok(history) = store
            .admin()
            .history(name, History::WHOLE, self.store_timeout)
        else {
            return false;
        };
        let holders = history.lock.slots.iter().map(|slot| &slot.holder);
        let past_holders = history.runs.iter().map(|run| &run.holder);
        holders
            .chain(past_holders)
            .any(|run| enclosing_runs.contains(&run.id))
    }

    /// Warns if `command` acquires an inherited lock file, although its lock's own section names Redis.
    pub fn warn_if_nesting_hides_redis(&self, command: &Command, enclosing_runs: &[String]) {
        let Some(name) = command.acquired_lock() else {
            return;
        };
        let url_options = [&options::URL, &options::URL_FILE];
        if !self.inherits_lock_files(enclosing_runs)
            || !self.layers.section_sets(Some(name.as_str()), &url_options)
        {
            return;
        }

        let files = self.layers.only_files();
        let merged = files.merge(Some(name.as_str()));
        let Ok(store) = merged.and_then(|merged| StoreSettings::new(&merged)) else {
            return;
        };
        // A URL file that we can't read most likely holds a password for Redis.
        if store
            .locate(&files)
            .is_ok_and(|location| location.is_local())
        {
            return;
        }

        warn!(
            target: ALWAYS,
            event = EventCode::LocalOnly.as_str(),
            "\"{name}\" does not exclude other hosts: it inherits {} from the enclosing run, although \
             its section names Redis (to use Redis, put \"env -u TASKLOCK_URL -u TASKLOCK_URL_FILE \
             -u TASKLOCK_PASSWORD_FILE\" before the inner tasklock)",
            self.location
        );
    }
}
