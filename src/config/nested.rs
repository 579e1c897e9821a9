//! The rules for the settings that a nested tasklock inherits.
//!
//! An enclosing run with `--url local:` passes its store on in `TASKLOCK_URL`, which overrides the configuration files.

use std::env;

use super::setting::{RawSetting, Source};
use super::settings::Settings;
use super::store;
use crate::cli::options::OutputArgs;
use crate::cli::{Command, CommandLine, options};
use crate::model::{Failure, History, LockName};
use crate::store::Location;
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

    /// Fails if the store that a run or `acquire` has inherited isn't where the other users of the lock
    /// `name` take it. That is certain only if the lock would otherwise be in Redis rather than in a lock
    /// directory, or if its own section selects another store.
    pub fn refuse_moved_lock(&self, name: &LockName) -> Result<(), Failure> {
        let inherited = Vec::from_iter(self.layers.inherited_variables());
        if inherited.is_empty() {
            return Ok(());
        }

        let lock = Some(name.as_str());
        let alone = self.layers.without_enclosing_runs();
        let usual = store::selected_for(lock, &alone);
        if usual
            .as_ref()
            .is_some_and(|usual| usual.is_same(&self.location))
        {
            return Ok(());
        }

        // A URL that we can't read most likely holds a password for Redis.
        let belongs_in_redis =
            alone.has_url(lock) && !usual.as_ref().is_some_and(Location::is_local);
        let overrides_section = alone.section_decides(lock, &options::URL)
            || (alone.section_decides(lock, &options::KEY_PREFIX)
                && inherited
                    .iter()
                    .any(|setting| *setting.option() == options::KEY_PREFIX));
        if !(overrides_section || self.location.is_local() && belongs_in_redis) {
            return Ok(());
        }

        let options = Vec::from_iter(inherited.iter().map(|setting| setting.option().key));
        let option = options.join(" and --");
        let remedy = self.how_to_move_back(&inherited);
        Err(Failure::config(format!(
            "\"{name}\" would not exclude its other runs, because the enclosing run has moved it to \
             {} with --{option}: {remedy}",
            self.location
        )))
    }

    /// Advice on how to undo the `inherited` environment variables for one tasklock.
    fn how_to_move_back(&self, inherited: &[&RawSetting]) -> String {
        let inheritance = self.layers.inheritance();
        let mut to_unset = Vec::new();
        let mut to_set = Vec::new();
        let mut keys = Vec::new();

        for setting in inherited {
            let replaced = inheritance.find_override(setting);
            let original = replaced.and_then(|replaced| replaced.original.as_ref());
            let name = setting.option().variable();
            if original.is_none_or(|original| original.name != name) {
                to_unset.push(name);
            }
            to_set.extend(original.map(|original| original.name.clone()));
            keys.push(setting.option().key);
        }
        if inheritance.has_removed_password_file {
            to_set.push(options::PASSWORD_FILE.variable());
            keys.push(options::PASSWORD_FILE.key);
        }

        let unset = format!(
            "put \"env -u {}\" before this tasklock",
            to_unset.join(" -u ")
        );
        let set = format!("set {} again", to_set.join(" and "));
        let steps = if to_set.is_empty() {
            unset
        } else if to_unset.is_empty() {
            format!("{set} for this tasklock")
        } else {
            format!("{unset} and {set} for it")
        };
        format!("{steps}, or give it its own --{}", keys.join(" and --"))
    }
}
