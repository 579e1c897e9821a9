//! The resolved configuration, as the rest of the program sees it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

use rustls::pki_types::CertificateDer;

use super::cron;
use super::enclosing::ChainLocks;
use super::exports::exports;
use super::file::ConfigFile;
use super::input::names_descriptor;
use super::layers::Layers;
use super::merged::Merged;
use super::monitoring::{self, IgnoredSetting};
use super::secret_file;
use super::setting::{Setting, Source};
use super::store::{self, StoreSettings};
use super::url;
use super::validate::{self, Purpose, StoreKind, validate};
use crate::cli::options::{self, ChildArgs, RunOption, RunOptions, ValueKind, WaitArgs};
use crate::cli::{Command, CommandLine};
use crate::model::lease::Timing;
use crate::model::{CronTiming, Failure, StoreArgument};
use crate::store::Location;
use crate::sys::spawn::Variable;
use crate::text::secrets::redact;

/// The store to use, and the origin of each setting. The values of all other options are in
/// [`Command`].
#[derive(Debug)]
pub struct Settings {
    pub location: Location,
    /// How long a request to the store may take while no lock is held.
    pub store_timeout: Duration,
    /// The environment variables that let a nested tasklock find the same store. A value of `None`
    /// means that the variable has to be removed from the command's environment.
    pub exports: Vec<Variable>,
    /// The settings for monitoring that can't be used, which a run has to report.
    pub ignored: Vec<IgnoredSetting>,
    pub cron: Option<CronTiming>,
    pub(super) store: StoreSettings,
    pub(super) merged: Merged,
    pub(super) layers: Layers,
}

/// The settings that a run of a particular lock would use.
#[derive(Clone, Copy, Debug)]
pub struct LockSettings {
    pub ttl: Duration,
    pub timing: Timing,
    /// How many Redis replicas have to acknowledge the lock.
    pub replicas: u32,
}

/// Merges `layers`, which must have been loaded for `command_line`, and returns the subcommand and
/// its settings.
///
/// Only the options that the subcommand uses are parsed, so an invalid `ttl` in a file doesn't keep
/// `tasklock status` from working.
pub fn resolve(
    command_line: &CommandLine,
    layers: &Layers,
) -> Result<(Command, Settings), Failure> {
    layers.check()?;

    // `man` and `completions` need no settings, so an invalid environment variable must not make
    // them fail.
    let layers = if command_line.syntax().uses_store() {
        layers.clone()
    } else {
        Layers::default()
    };
    refuse_different_stores(command_line, &layers)?;

    let mut merged = store::merge_for(layers.lock_name(), &layers)?;
    let command = command_line.parse()?;
    let is_inspection = matches!(command, Command::Config(_) | Command::Doctor(_));

    let cron = cron::expand(&command, &mut merged)?;
    let ignored = if is_inspection || command_line.is_dry_run() {
        Vec::new()
    } else {
        let dispensable = monitoring::dispensable(&command, &merged);
        monitoring::remove_unusable(&mut merged, &dispensable)
    };

    let command = merged.parse(|values| command.with_settings(values))?;
    let store = StoreSettings::new(&merged)?;
    let location = store.locate(&layers)?;

    let settings = Settings {
        exports: exports(&merged, &layers, &location),
        location,
        store_timeout: store.timeout(),
        ignored,
        cron,
        store,
        merged,
        layers,
    };

    // Don't enforce `--require-redis` for `config` and `doctor`, because users run them to find out
    // why Redis isn't configured. They show a warning instead.
    if !is_inspection && !settings.inherits_exemption_from_redis(&command, command_line) {
        settings
            .store
            .ensure_redis_if_required(&settings.location)?;
    }
    Ok((command, settings))
}

/// Fails unless all locks on the command line are in the same store. Subcommands such as `status`
/// accept several locks, but connect only to the first lock's store.
fn refuse_different_stores(command_line: &CommandLine, layers: &Layers) -> Result<(), Failure> {
    let names = command_line.lock_names();
    let mut others = names.iter().skip(1);

    if others.all(|other| layers.is_same_store(layers.lock_name(), other.to_str())) {
        return Ok(());
    }
    Err(Failure::usage(
        "these locks are in different stores: use a separate command for each store",
    ))
}

impl Settings {
    /// Whether `command` is a subcommand about the lock files of enclosing runs, whose `--url local:`
    /// has already overridden a `require-redis` from a file or an environment variable.
    fn inherits_exemption_from_redis(&self, command: &Command, command_line: &CommandLine) -> bool {
        let (Some(requirement), Some(url)) = (&self.store.require_redis, &self.store.url) else {
            return false;
        };
        let inherits_lock_files = url.origin.source == Source::Variable && self.location.is_local();
        if requirement.is_command_line()
            || command.acquired_lock().is_some()
            || !inherits_lock_files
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
                name.is_ok_and(|name| self.chain_locks().includes(&name, &self.location))
            })
    }

    /// The locks of the runs that this process is nested in.
    pub fn chain_locks(&self) -> &ChainLocks {
        &self.layers.enclosing().locks
    }

    /// Computes the timeouts for the current run. Fails if its options contradict each other.
    pub fn validate_run(&self, options: &RunOptions) -> Result<Timing, Failure> {
        let store = StoreKind::of(&self.location);
        validate(options, &self.merged, store, Purpose::Acquire)
    }

    /// Fails if the options of `tasklock acquire` contradict each other.
    pub fn validate_acquire(&self, wait: &WaitArgs) -> Result<(), Failure> {
        validate::check_replace(wait, &self.merged, Purpose::Acquire)
    }

    /// The timeouts that a run of the current lock would use.
    pub fn timing(&self) -> Result<Timing, Failure> {
        let options = self.merged.parse(RunOptions::read)?;
        validate::timing(&options, &self.merged, StoreKind::of(&self.location))
    }

    /// Validates and returns the settings for running a command under `lock`. If `lock` is `None`,
    /// the `[lock.NAME]` sections are ignored.
    pub fn for_lock(&self, lock: Option<&str>) -> Result<LockSettings, Failure> {
        let merged = store::merge_for(lock, &self.layers)?;
        let options = merged.parse(RunOptions::read)?;

        // Assume Redis if only the job's own user can read the files that describe its store.
        let store = match self.locate(&StoreSettings::new(&merged)?, lock)? {
            Some(location) => StoreKind::of(&location),
            None => StoreKind::Redis,
        };

        // A job may have `--wait` on its command line, so `replace` without `wait` is an error only
        // for `config NAME` and `doctor NAME`, and only if that lock's section sets one of the two.
        let is_named = lock == self.layers.lock_name();
        let needs_wait = is_named
            && self
                .layers
                .section_sets(lock, &[&options::REPLACE, &options::WAIT]);
        Ok(LockSettings {
            ttl: options.locking.ttl,
            timing: validate(&options, &merged, store, Purpose::Inspect { needs_wait })?,
            replicas: options.wait.replicas,
        })
    }

    /// Where `store`, which belongs to `lock`, keeps its locks. Returns `None` if the current user
    /// isn't allowed to read the files that would tell.
    pub(super) fn locate(
        &self,
        store: &StoreSettings,
        lock: Option<&str>,
    ) -> Result<Option<Location>, Failure> {
        // Loading certificates for each of a thousand sections would be slow.
        if !self.layers.changes_store(lock) && !self.layers.changes_store(self.layers.lock_name()) {
            return Ok(Some(self.location.clone()));
        }

        match store.locate(&self.layers) {
            Ok(location) => Ok(Some(location)),
            Err(_) if store.has_denied_file() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether the URL is `local:`. No URL at all gives the same directory, but causes a warning.
    pub fn names_default_directory(&self) -> bool {
        self.store.url.is_some() && matches!(self.location, Location::Local(None))
    }

    /// The store timeout, or `None` if the user hasn't set one.
    pub fn explicit_store_timeout(&self) -> Option<Duration> {
        self.store.timeout.as_ref().map(|timeout| timeout.value)
    }

    /// The certificate of `--tls-cert`, or `None` if there is none or it can't be read.
    pub fn client_certificate(&self) -> Option<CertificateDer<'static>> {
        let path = &self.store.tls_cert.as_ref()?.value;
        let chain = url::read_certificates(&options::TLS_CERT, path, self.layers.reader()).ok()?;
        chain.into_iter().next()
    }

    /// Fails with `problem` if the command line has an option that applies to a supervised process,
    /// such as `--max-runtime`. The same options in a configuration file are not an error, because
    /// other invocations may use them.
    pub fn refuse_child_flags(&self, problem: &str) -> Result<(), Failure> {
        let mut given = self.layers.command_line().iter();
        match given.find(|setting| ChildArgs::OPTIONS.contains(&setting.option())) {
            Some(setting) => Err(setting.origin.failure(problem)),
            None => Ok(()),
        }
    }

    /// The values on the command line, including the lock name.
    pub fn arguments(&self) -> impl Iterator<Item = Cow<'_, str>> {
        let given = self.layers.command_line().iter();
        given.map(|setting| setting.text())
    }

    /// The options on the command line that name the store and its credentials. They belong together,
    /// because `--password-file` without `--url-file` or `--config` would log in to another server.
    pub fn store_arguments(&self) -> Vec<StoreArgument> {
        let with_values = options::for_store().filter_map(|option| self.store_argument(option));
        let mut arguments = Vec::from_iter(with_values);

        if let Some(insecure) = &self.store.tls_insecure
            && insecure.value
            && insecure.origin.is_command_line()
        {
            arguments.push(StoreArgument::TlsInsecure);
        }
        arguments
    }

    fn store_argument(&self, option: &'static RunOption) -> Option<StoreArgument> {
        let placeholder = match option.kind {
            ValueKind::StoreUrl => "URL",
            ValueKind::Path => "FILE",
            ValueKind::Identifier => "PREFIX",
            _ => return None,
        };
        let Setting { mut value, origin } = self.redacted(option)?;

        // A path such as /dev/fd/63 means nothing to another process.
        if names_descriptor(Path::new(&value)) {
            value = placeholder.to_owned();
        }
        origin.is_command_line().then(|| StoreArgument::WithValue {
            flag: origin.to_string(),
            value,
            placeholder,
        })
    }

    /// The configuration files that tasklock looked for, lowest precedence first.
    pub fn files(&self) -> &[ConfigFile] {
        self.layers.files()
    }

    /// The locks that have a section in one of the configuration files.
    pub fn locks_with_section(&self) -> impl Iterator<Item = &str> {
        let locks = self.files().iter().flat_map(ConfigFile::locks);
        BTreeSet::from_iter(locks).into_iter()
    }

    /// Whether `lock` uses the default store, meaning the one configured outside any `[lock.NAME]`
    /// section.
    pub fn uses_common_store(&self, lock: &str) -> bool {
        self.layers.is_same_store(Some(lock), None)
    }

    /// The hook for `lock`, or `None` if the lock has no hook. Pass `None` as `lock` to ask about the
    /// locks that have no section of their own. The value is a secret.
    pub fn hook(&self, lock: Option<&str>) -> Option<Setting<&OsStr>> {
        self.layers.hook(lock)
    }

    /// Whether a `jitter` is configured for `lock`.
    pub fn has_jitter(&self, lock: Option<&str>) -> bool {
        self.layers.winner(&options::JITTER, lock).is_some()
    }

    /// Fails if the hook for the locks without a section has a value that can't be read.
    pub fn check_common_hook(&self) -> Result<(), Failure> {
        if let Some(hook) = self.layers.winner(&options::NOTIFY, None) {
            hook.readable()?;
        }
        Ok(())
    }

    /// The sources that these settings were resolved from.
    pub fn layers(&self) -> &Layers {
        &self.layers
    }

    /// The hooks of all locks and from all sources, whether or not they apply. The values are secrets.
    pub fn all_hooks(&self) -> BTreeSet<&OsStr> {
        self.layers.hooks()
    }

    /// The value that `option` was set to, as text without any secrets.
    pub fn redacted(&self, option: &'static RunOption) -> Option<Setting<String>> {
        let setting = self.merged.get(option)?;
        let text = setting.text();

        let value = match option.kind {
            ValueKind::StoreUrl => self.location.to_string(),
            ValueKind::ShellCommand | ValueKind::Token if !text.is_empty() => "(hidden)".to_owned(),
            ValueKind::Text => redact::hide_credentials(&text),
            ValueKind::Path if secret_file::OPTIONS.contains(&option) => {
                let path = Path::new(setting.value.as_deref().unwrap_or_default());
                redact::hide_secrets(&secret_file::shown(path).to_string_lossy())
            }
            _ => redact::hide_secrets(&text),
        };
        Some(Setting {
            value,
            origin: setting.origin.clone(),
        })
    }
}
