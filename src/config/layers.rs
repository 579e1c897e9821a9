//! The raw settings from every source, and their order of precedence.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use tracing::warn;

use super::enclosing::{EnclosingRuns, SELECTING};
use super::environment::{self, CronEnvironment};
use super::file::{self, ConfigFile, FileState, Home, IgnoredKey};
use super::input::{DEFAULT_TIMEOUT, Reader};
use super::merged::Merged;
use super::setting::{RawSetting, Setting, Source};
use super::url;
use crate::cli::CommandLine;
use crate::cli::options::{self, RunOption, StoreArgs};
use crate::model::{EventCode, Failure};
use crate::output::log::{ALWAYS, LogFormat};
use crate::sys::spawn::Variable;
use crate::text::duration::parse_duration;

/// The settings of each source, before they are merged.
///
/// The command line overrides environment variables, which override the user's file, which overrides
/// the system-wide file. Within a file, a lock's own section overrides the top-level settings.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    command_line: Vec<RawSetting>,
    /// Why the command line is invalid, if it is.
    usage_error: Option<Failure>,
    variables: Vec<RawSetting>,
    enclosing: EnclosingRuns,
    /// The cron daemon that some of the `variables` may have come from.
    cron: Option<CronEnvironment>,
    /// Lowest precedence first, so the system-wide file comes before the user's file.
    files: Vec<ConfigFile>,
    home: Home,
    reader: Reader,
}

/// The further sources that are tried in turn for as long as nothing has set a URL. A run that has a
/// URL must not use them, because they could give it another key prefix, and so another lock.
const FALLBACKS: [fn(&mut Layers); 2] = [
    Layers::fall_back_to_cron_environment,
    Layers::fall_back_to_own_home,
];

impl Layers {
    /// Collects the settings from all sources. A source that has a mistake contributes the settings
    /// that are intact, and [`Layers::check`] reports the mistake.
    pub fn load(command_line: &CommandLine, enclosing: EnclosingRuns) -> Layers {
        let syntax = command_line.syntax();
        let mut layers = Layers {
            command_line: given_settings(command_line),
            usage_error: check_command_line(command_line).err(),
            variables: syntax.variables().filter_map(environment::read).collect(),
            enclosing,
            ..Layers::default()
        };

        // Even after a usage error, the files may name a report to write or a hook to tell.
        let will_use_store = syntax.uses_store() && layers.usage_error.is_none();
        if command_line.help().is_none() && (will_use_store || command_line.uses_hook()) {
            layers.read_files_and_fall_back();
        }
        layers
    }

    fn read_files_and_fall_back(&mut self) {
        self.read_files();
        for fall_back in FALLBACKS {
            if !self.has_url(self.lock_name()) {
                fall_back(self);
            }
        }
    }

    /// A copy with the current content of the files. What came from a pipe stays as it is.
    pub(super) fn reread(&self) -> Layers {
        let mut layers = Layers {
            reader: self.reader.without_regular_files(),
            ..self.clone()
        };
        layers.read_files();
        layers
    }

    /// The settings that jobs get from the same files and environment: first without any of the
    /// [`FALLBACKS`], and then after each. A job uses the first of these that has a URL for its lock, or
    /// else the last.
    pub(super) fn stages_for_jobs(&self) -> Vec<Layers> {
        let mut layers = Layers {
            cron: None,
            home: Home::default(),
            ..self.clone()
        };
        layers
            .command_line
            .retain(|setting| *setting.option() == options::CONFIG);
        layers
            .variables
            .retain(|setting| setting.origin.source == Source::Variable);
        layers.read_files();

        let mut stages = Vec::new();
        for fall_back in FALLBACKS {
            if !layers.has_url(None) {
                stages.push(layers.clone());
                fall_back(&mut layers);
            }
        }
        stages.push(layers);
        stages
    }

    /// The options that select the store, and whose value an enclosing run has set.
    pub(super) fn inherited_options(&self) -> impl Iterator<Item = &'static RunOption> {
        SELECTING
            .into_iter()
            .filter_map(|option| self.command_line_or_variable(option))
            .filter(|setting| self.enclosing.store.overrides.contains(setting))
            .map(RawSetting::option)
    }

    /// The settings that this process would have without its enclosing runs.
    pub(super) fn without_enclosing_runs(&self) -> Layers {
        let overrides = &self.enclosing.store.overrides;
        let variables = self.variables.iter();
        let mut layers = Layers {
            variables: variables
                .filter_map(|variable| overrides.undo(variable))
                .collect(),
            ..self.clone()
        };
        layers.read_files_and_fall_back();
        layers
    }

    /// The environment variable of `option` or its alternative, even if the command line overrides it.
    pub(super) fn variable(&self, option: &'static RunOption) -> Option<&RawSetting> {
        let mut own = self
            .variables
            .iter()
            .filter(|setting| setting.origin.source == Source::Variable);
        own.find(|setting| setting.option().choice() == option.choice())
    }

    /// The password file in the configuration files, if the URL in effect comes from those files too.
    pub(super) fn configured_password_file(&self) -> Option<OsString> {
        let lock = self.lock_name();
        self.winner(&options::URL, lock)
            .filter(|url| url.origin.is_file())?;

        let mut files = self.candidates(&options::PASSWORD_FILE, lock);
        files.find(|file| file.origin.is_file())?.value.clone().ok()
    }

    pub fn enclosing(&self) -> &EnclosingRuns {
        &self.enclosing
    }

    pub(super) fn has_url(&self, lock: Option<&str>) -> bool {
        self.winner(&options::URL, lock).is_some()
    }

    fn read_files(&mut self) {
        self.reader.set_timeout(self.fifo_timeout());
        let named = self.command_line_or_variable(&options::CONFIG);
        self.files = file::read_all(named, self.home, &self.reader);
    }

    /// How long to wait for a writer if a file turns out to be a FIFO. We use the store timeout,
    /// but only from the command line or the environment, because the files haven't been read yet.
    fn fifo_timeout(&self) -> Duration {
        self.command_line_or_variable(&options::STORE_TIMEOUT)
            .and_then(|timeout| parse_duration(&timeout.text()).ok())
            .unwrap_or(DEFAULT_TIMEOUT)
    }

    /// supervisord's `user=` keeps root's HOME. Without the user's own file, a standby would take a local
    /// lock, and run beside the holder.
    fn fall_back_to_own_home(&mut self) {
        if file::is_home_denied() {
            self.home = Home::FromUserDatabase;
            self.read_files();
        }
    }

    /// Looks for store settings such as TASKLOCK_URL, and for a hook, in the environment of the cron
    /// daemon that started us. This is needed because cron doesn't pass its own environment on to its jobs.
    fn fall_back_to_cron_environment(&mut self) {
        self.cron = CronEnvironment::find();
        self.add_cron_variables();

        // One of the new variables may be TASKLOCK_CONFIG. However, a broken file has to be reported
        // rather than replaced, because its mistake may be what hides the URL.
        if self.cron.is_some() && self.check().is_ok() {
            self.read_files();
        }
    }

    fn add_cron_variables(&mut self) {
        let Some(cron) = &self.cron else { return };

        // A hook or an interval that the job has of its own comes first, and so does `notify = false`.
        let mut own_choices = vec![&options::NOTIFY, &options::NOTIFY_INTERVAL];
        own_choices.retain(|option| self.winner(option, self.lock_name()).is_some());

        for fallback in cron.variables() {
            let choice = fallback.option().choice();
            if own_choices.contains(&choice) {
                continue;
            }

            let mut variables = self.variables.iter();
            if !variables.any(|variable| variable.option().choice() == choice) {
                self.variables.push(fallback);
            }
        }
    }

    /// Leaves the choice of the hook to the environment and the files.
    pub fn drop_hook_of_command_line(&mut self) {
        self.command_line
            .retain(|setting| setting.option().choice() != options::NOTIFY.choice());

        // The dropped hook may have kept out the cron daemon's hook.
        self.add_cron_variables();
    }

    /// Fails if the command line is invalid, or if a configuration file can't be read or understood.
    /// The values in files and environment variables are checked later, and only if they apply.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let in_files = self.files.iter().filter_map(ConfigFile::mistake);
        match self.usage_error.iter().chain(in_files).next() {
            Some(mistake) => Err(mistake.clone()),
            None => Ok(()),
        }
    }

    /// Merges the settings that apply to `lock`. If `lock` is `None`, the `[lock.NAME]` sections
    /// are ignored.
    pub(super) fn merge(&self, lock: Option<&str>) -> Result<Merged, Failure> {
        Merged::new(&self.by_precedence(lock))
    }

    /// The highest-precedence setting of `option` or its alternative, for `lock`. Unlike
    /// [`Layers::merge`], this works whatever is wrong with the other settings.
    pub(super) fn winner(
        &self,
        option: &'static RunOption,
        lock: Option<&str>,
    ) -> Option<&RawSetting> {
        self.candidates(option, lock).next()
    }

    /// Every setting of `option` or its alternative for `lock`, highest precedence first.
    fn candidates(
        &self,
        option: &'static RunOption,
        lock: Option<&str>,
    ) -> impl Iterator<Item = &RawSetting> + use<'_> {
        let settings = self.by_precedence(lock).into_iter().flatten();
        settings.filter(|setting| setting.option().choice() == option.choice())
    }

    /// The lock name as the user gave it, or the first of several. It may be empty or invalid.
    pub fn raw_lock_name(&self) -> Option<&OsStr> {
        self.command_line_or_variable(&options::NAME)?
            .value
            .as_deref()
            .ok()
    }

    /// Like [`Layers::raw_lock_name`], but also returns `None` if the name isn't valid UTF-8.
    pub fn lock_name(&self) -> Option<&str> {
        self.raw_lock_name()?.to_str()
    }

    /// The format for tasklock's messages. An invalid value falls back to text, because we need a
    /// format even to report that the settings are invalid. The files count only if all of them and
    /// the command line could be understood.
    pub fn log_format(&self) -> LogFormat {
        let format = match self.check() {
            Ok(()) => self.winner(&options::LOG_FORMAT, self.lock_name()),
            Err(_) => self.command_line_or_variable(&options::LOG_FORMAT),
        };
        match format {
            Some(format) if format.text() == "json" => LogFormat::Json,
            _ => LogFormat::Text,
        }
    }

    /// The setting that gives `lock` its `--notify` hook, or `None` if the lock has no hook. An empty
    /// value turns the hook off. A value that can't be read is passed over, so that it can be reported.
    pub fn hook(&self, lock: Option<&str>) -> Option<Setting<&OsStr>> {
        let hook = self
            .candidates(&options::NOTIFY, lock)
            .find_map(|hook| hook.readable().ok())?;
        (!hook.value.is_empty()).then_some(hook)
    }

    /// The `--notify-interval` for `lock`. Like the hook, it has to work whatever else is wrong.
    pub fn notify_interval(&self, lock: Option<&str>) -> Duration {
        /// The author of an invalid value didn't want a message from every run.
        const IF_INVALID: Duration = Duration::from_hours(1);

        let Some(interval) = self.winner(&options::NOTIFY_INTERVAL, lock) else {
            return Duration::ZERO;
        };
        parse_duration(&interval.text()).unwrap_or(IF_INVALID)
    }

    /// The environment variables that a hook needs in addition to ours. A hook that comes from the
    /// environment of a container has to use that container's proxy and CAs too.
    pub fn hook_variables(&self) -> Vec<Variable> {
        let mut variables = self.variables.iter();
        let hook = variables.find(|setting| setting.option().choice() == options::NOTIFY.choice());

        match (&self.cron, hook.map(|hook| &hook.origin.source)) {
            (Some(cron), Some(Source::VariableOf { process })) => cron.network_variables(process),
            _ => Vec::new(),
        }
    }

    /// Every hook that is set for any lock, including those that another source overrides.
    pub(super) fn hooks(&self) -> BTreeSet<&OsStr> {
        let sections = self
            .files
            .iter()
            .flat_map(|file| file.locks().map(|lock| file.settings_for(lock)));
        let settings = self
            .by_precedence(None)
            .into_iter()
            .chain(sections)
            .flatten();
        settings
            .filter(|setting| setting.option().choice() == options::NOTIFY.choice())
            .filter_map(|setting| setting.value.as_deref().ok())
            .collect()
    }

    /// Where the current run has to write its `--report`.
    pub fn report(&self) -> Option<PathBuf> {
        let report = self.winner(&options::REPORT, self.lock_name())?;
        Some(report.value.clone().ok()?.into())
    }

    /// Warns about each key that would have applied to the current run if its file were trusted.
    pub fn warn_about_ignored_keys(&self) {
        if self.usage_error.is_some() {
            return;
        }

        for key in self.ignored_keys() {
            let option = key.origin.option;
            let is_for_this_lock = key.lock.is_none() || key.lock.as_deref() == self.lock_name();
            if !is_for_this_lock || self.command_line_or_variable(option).is_some() {
                continue;
            }

            let message = format!("{} ({})", key.problem(), key.remedy());
            if *option == options::REPORT {
                warn!(target: ALWAYS, event = EventCode::ReportIgnored.as_str(), "{message}");
            } else if *option == options::PASSWORD_FILE {
                warn!(target: ALWAYS, event = EventCode::ConfigIgnored.as_str(), "{message}");
            } else {
                warn!(target: ALWAYS, event = EventCode::NotifyIgnored.as_str(), "{message}");
            }
        }
    }

    pub(super) fn ignored_keys(&self) -> impl Iterator<Item = &IgnoredKey> {
        self.files.iter().flat_map(ConfigFile::ignored_keys)
    }

    /// Whether two locks are configured with the same URL and key prefix. Pass `None` to compare
    /// against the settings outside any `[lock.NAME]` section.
    pub(super) fn is_same_store(&self, first: Option<&str>, second: Option<&str>) -> bool {
        let value = |option, lock| {
            let setting = self.winner(option, lock)?;
            Some((setting.option(), &setting.value))
        };
        [&options::URL, &options::KEY_PREFIX]
            .into_iter()
            .all(|option| value(option, first) == value(option, second))
    }

    /// Whether a section of `lock` sets any of these `options`.
    pub(super) fn section_sets(&self, lock: Option<&str>, options: &[&RunOption]) -> bool {
        let Some(lock) = lock else { return false };
        let mut settings = self.files.iter().flat_map(|file| file.settings_for(lock));
        settings.any(|setting| options.contains(&setting.option()))
    }

    /// Whether the setting of `option` or its alternative that applies to `lock` is from its own section.
    pub(super) fn section_decides(&self, lock: Option<&str>, option: &'static RunOption) -> bool {
        let source = |lock| Some(&self.winner(option, lock)?.origin.source);
        source(lock) != source(None)
    }

    /// Whether a section of `lock` sets any of the store's options.
    pub(super) fn changes_store(&self, lock: Option<&str>) -> bool {
        self.section_sets(lock, StoreArgs::OPTIONS)
    }

    pub(super) fn command_line(&self) -> &[RawSetting] {
        &self.command_line
    }

    pub(super) fn cron(&self) -> Option<&CronEnvironment> {
        self.cron.as_ref()
    }

    pub(super) fn files(&self) -> &[ConfigFile] {
        &self.files
    }

    /// The reader for the files that the settings name, such as certificates.
    pub(super) fn reader(&self) -> &Reader {
        &self.reader
    }

    /// A configuration file that exists, but that this user isn't allowed to read.
    pub(super) fn denied_file(&self) -> Option<&ConfigFile> {
        self.files
            .iter()
            .find(|file| file.state() == FileState::Denied)
    }

    /// The setting of `option` or its alternative, ignoring the configuration files.
    fn command_line_or_variable(&self, option: &'static RunOption) -> Option<&RawSetting> {
        let mut settings = self.command_line.iter().chain(&self.variables);
        settings.find(|setting| setting.option().choice() == option.choice())
    }

    /// The layers that apply to `lock`, highest precedence first.
    fn by_precedence(&self, lock: Option<&str>) -> Vec<&[RawSetting]> {
        let mut layers = vec![self.command_line.as_slice(), self.variables.as_slice()];
        for file in self.files.iter().rev() {
            if let Some(lock) = lock {
                layers.push(file.settings_for(lock));
            }
            layers.push(file.settings_for_all());
        }
        layers
    }
}

/// The settings on the command line. A repeated `--schedule` is an invalid one, which doesn't stop a job.
fn given_settings(command_line: &CommandLine) -> Vec<RawSetting> {
    let mut settings = Vec::new();
    for (option, value) in command_line.option_values() {
        let mut setting = RawSetting::new(option, value, Source::CommandLine);
        if *option == options::SCHEDULE && command_line.has_different_values(option) {
            let problem =
                "given more than once (list all times in one value, as in '0 6,18 * * *')";
            setting.value = Err(problem.to_owned());
        }
        settings.push(setting);
    }
    settings
}

/// Fails if the command line is invalid, or if it passes a store URL to tasklock without `--url`.
/// Such a URL, with its password, could otherwise end up as a lock name or in an error message.
///
/// A shell command and the arguments of the wrapped program may legitimately contain a store URL.
fn check_command_line(command_line: &CommandLine) -> Result<(), Failure> {
    for value in command_line.public_values() {
        let value = value.to_string_lossy();
        if value.contains("://") && url::is_store_url(&value) {
            let failure = Failure::usage("pass the URL of the store with --url");
            return Err(failure.about(options::URL.key));
        }
    }

    command_line.parse()?;
    Ok(())
}
