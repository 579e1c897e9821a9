//! Options and spellings that exist only so that old scripts and configuration files keep working.
//!
//! None of them appears in the help or the documentation. `tests/it/cli/old.rs` tests them.

use std::path::PathBuf;

use clap::{Args, value_parser};

use super::options::FileScope::Anywhere;
use super::options::{RunOptions, options};
use super::{HistoryArgs, StopArgs};
use crate::model::limits::ATTEMPTS_MAX;

/// Another spelling of `--wait forever`.
pub(super) const FOREVER: &str = "infinity";

options! {
    pub struct LegacyRunArgs {
        /// Exit with N instead of 79 if the lock is lost
        #[option(LOST_EXIT_CODE = "lost-exit-code", parser = value_parser!(u8),
            value_name = "N", files = Anywhere, hidden)]
        lost_exit_code: Option<u8>,

        /// The maximum number of attempts in each --once-per period
        #[option(ONCE_ATTEMPTS = "once-attempts", parser = value_parser!(u32).range(1..=1000),
            value_name = "N", files = Anywhere, hidden)]
        once_attempts: Option<u32>,

        /// Ignored, because the length of the history is fixed
        #[option(HISTORY = "history", parser = value_parser!(u32),
            value_name = "N", files = Anywhere, hidden)]
        _history: Option<u32>,
    }
}

impl RunOptions {
    /// The exit code that replaces 79 if the lock is lost.
    pub fn lost_exit_code(&self) -> Option<u8> {
        self.legacy.lost_exit_code
    }

    /// How many times a failing job may be attempted in one `--once-per` period.
    pub fn once_attempts(&self) -> u32 {
        self.legacy.once_attempts.unwrap_or(ATTEMPTS_MAX)
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(super) struct LegacyHistoryArgs {
    // Show only this many runs of each lock.
    #[arg(long, hide = true)]
    limit: Option<usize>,
}

impl HistoryArgs {
    /// How many of each lock's most recent runs to show, or `None` to show them all.
    pub fn max_runs(&self) -> Option<usize> {
        self.legacy.limit
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(super) struct LegacyStopArgs {
    // Ask the holder to stop, and exit with 0 immediately.
    #[arg(long, hide = true, conflicts_with = "force")]
    no_wait: bool,
}

impl StopArgs {
    /// Whether `stop` should wait for the holder after asking it to stop.
    pub fn waits_for_holder(&self) -> bool {
        !self.legacy.no_wait
    }
}

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(super) struct LegacyForgetArgs {
    // Ignored, because `forget` doesn't ask for confirmation.
    #[arg(short, long, hide = true)]
    yes: bool,
}

/// Expands the shorthand `fd:N` to `/dev/fd/N`. Any other path is returned unchanged.
pub fn expand_descriptor(path: PathBuf) -> PathBuf {
    let number = path.to_str().and_then(|text| text.strip_prefix("fd:"));
    match number.map(str::parse::<u32>) {
        Some(Ok(number)) => format!("/dev/fd/{number}").into(),
        _ => path,
    }
}
