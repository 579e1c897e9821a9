//! A value together with the place where it was set.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::path::{self, Path, PathBuf};

use super::url;
use crate::cli::options::{self, RunOption, ValueKind};
use crate::model::{Failure, FailureKind};
use crate::text::printable;

/// A value that the user has set, as opposed to a default.
#[derive(Clone, Debug)]
pub struct Setting<T> {
    pub value: T,
    pub origin: Origin,
}

/// A setting whose value hasn't been parsed yet. If a file has a value that can't even be read as text,
/// such as `6h` without quotes, the setting has the reason instead. Like any other bad value, that one
/// takes part in the merge, and only causes an error when it is used.
pub type RawSetting = Setting<Result<OsString, String>>;

/// Which option was set, and where.
///
/// An origin is displayed the way the user wrote it: `--ttl`, `TASKLOCK_TTL` or
/// `/etc/tasklock/config.toml:3: ttl`.
#[derive(Clone, Debug)]
pub struct Origin {
    pub option: &'static RunOption,
    pub source: Source,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    CommandLine,
    /// The value follows from `--cron`.
    CronOption,
    Variable,
    /// A variable read from the environment of the cron daemon or PID 1, because cron doesn't pass
    /// its environment on to its jobs.
    VariableOf {
        process: &'static str,
    },
    /// The password file that an enclosing run has passed on.
    EnclosingRun,
    File {
        path: PathBuf,
        line: usize,
    },
}

impl RawSetting {
    /// Makes a path absolute if it is passed on in an environment variable, because the command may
    /// run a nested tasklock in another directory. The paths in a file are absolute already.
    pub(super) fn new(option: &'static RunOption, value: OsString, source: Source) -> RawSetting {
        // A URL in the place of a path stays as it is. Making it absolute would merge its slashes,
        // and nothing could then recognize it and hide its password.
        let text = value.to_string_lossy();
        let is_url = text.contains("://") || url::is_store_url_with_password(&text);
        let is_path = option.kind == ValueKind::Path && (!is_url || Path::new(&value).exists());
        let is_passed_on = option.has_variable && !matches!(source, Source::File { .. });

        let value = if is_path && is_passed_on {
            path::absolute(&value).map_or(value, PathBuf::into_os_string)
        } else {
            value
        };
        Setting {
            value: Ok(value),
            origin: Origin { option, source },
        }
    }

    /// The value as text, which is empty if the value can't be read.
    pub(super) fn text(&self) -> Cow<'_, str> {
        self.value.as_deref().unwrap_or_default().to_string_lossy()
    }

    /// Fails if the value can't be read.
    pub(super) fn readable(&self) -> Result<Setting<&OsStr>, Failure> {
        Ok(Setting {
            value: self
                .value
                .as_deref()
                .map_err(|reason| self.origin.failure(reason))?,
            origin: self.origin.clone(),
        })
    }

    pub(super) fn option(&self) -> &'static RunOption {
        self.origin.option
    }
}

impl Origin {
    pub fn is_command_line(&self) -> bool {
        self.source == Source::CommandLine
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.source, Source::File { .. })
    }

    /// An error that blames this setting for `problem`.
    pub fn failure(&self, problem: impl fmt::Display) -> Failure {
        self.blame(format!("{self}: {problem}"))
    }

    /// An error whose `message` names this setting already.
    pub(super) fn blame(&self, message: String) -> Failure {
        let option = match self.source {
            Source::CommandLine => Some(self.option.key),
            Source::CronOption => Some(options::CRON.key),
            _ => None,
        };
        Failure {
            option,
            ..Failure::new(self.failure_kind(), message)
        }
    }

    /// Fails if this setting's `value` is a store URL with a password. Use this for a value that is
    /// stored and shown exactly as it is, so that its password couldn't be hidden.
    pub(super) fn refuse_store_password(&self, value: &str) -> Result<(), Failure> {
        if value.contains("://") && url::is_store_url_with_password(value) {
            return Err(self.failure("the value is a store URL with a password (set url instead)"));
        }
        Ok(())
    }

    /// A mistake on the command line is a usage error, and any other is a configuration error.
    /// TASKLOCK_NAME counts as part of the command line, because it stands in for an operand.
    fn failure_kind(&self) -> FailureKind {
        let is_argument = matches!(self.source, Source::CommandLine | Source::CronOption)
            || *self.option == options::NAME;
        if is_argument && !self.option.names_settings_file {
            FailureKind::Usage
        } else {
            FailureKind::Config
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let option = self.option;
        match &self.source {
            Source::CommandLine => write!(f, "--{}", option.key),
            Source::CronOption => write!(f, "--{}", options::CRON.key),
            Source::Variable => write!(f, "{}", option.variable()),
            Source::VariableOf { process } => write!(f, "{} of {process}", option.variable()),
            Source::EnclosingRun => write!(f, "--{} of the enclosing run", option.key),
            Source::File { path, line } => {
                write!(f, "{}:{line}: {}", printable::path(path), option.key)
            }
        }
    }
}
