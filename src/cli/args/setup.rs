//! The options of the subcommands that help to set tasklock up: `config`, `doctor` and
//! `completions`.

use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::cli::options::TTL;
use crate::cli::values;
use crate::model::LockName;

/// The arguments of `tasklock config`.
#[derive(Clone, Debug, Args)]
pub struct ConfigArgs {
    /// Show the settings that apply to this lock
    pub name: Option<LockName>,

    /// Print JSON instead of text
    ///
    /// The JSON object lists the store, the configuration files and the settings in effect.
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `tasklock doctor`.
#[derive(Clone, Debug, Args)]
pub struct DoctorArgs {
    /// Run the checks with this lock's settings
    ///
    /// Pass a lock's name to `tasklock doctor` if that lock has its own `[lock.NAME]` section in a
    /// configuration file, or its own Redis user.
    pub name: Option<LockName>,

    /// Lock expiry that your jobs use
    ///
    /// Some of `doctor`'s checks depend on the --ttl of your jobs, so pass that value if the jobs
    /// set it on their command lines.
    #[arg(id = TTL.key, long = TTL.key, value_name = "DUR", default_value = TTL.default)]
    #[arg(value_parser = values::at_least_a_second)]
    pub ttl: Duration,

    /// Print JSON instead of text
    ///
    /// For each check, the JSON has a level (`ok`, `unknown`, `warning` or `error`), what `doctor`
    /// found, and what to do about it.
    #[arg(long)]
    pub json: bool,
}

/// The arguments of `tasklock completions`.
#[derive(Clone, Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to print the completion script for
    pub shell: Shell,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}
