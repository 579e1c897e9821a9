//! The settings of one run, in the form that the supervisor needs.

use std::time::Duration;

use jiff::Timestamp;

use super::lease::Timing;
use crate::model::{Claim, CronTiming, Repeat, Starter};
use crate::sys::Signal;

/// Everything that the supervisor's decisions depend on, apart from events and the time.
#[derive(Clone, Debug)]
pub struct Plan {
    pub claim: Claim,
    pub timing: Timing,
    pub wait: Wait,
    /// The timeout for each request while the run is acquiring the lock. Once the run holds the lock,
    /// it uses the timeout in `timing`, which may be shorter.
    pub store_timeout: Duration,
    /// How long to wait before the first request (`--jitter`).
    pub delay: Duration,
    pub cron: Option<CronTiming>,
    pub on_unavailable: OnUnavailable,
    /// How often to log a reminder that the run is still waiting.
    pub reminders: Repeat,
    pub command: CommandPolicy,
    /// Whether the command shares tasklock's terminal and process group, and therefore receives
    /// Ctrl-C and Ctrl-Z directly.
    pub shares_terminal: bool,
    /// The options on the command line that a suggested command needs to reach the same store.
    pub store_arguments: Vec<StoreArgument>,
}

#[derive(Clone, Debug)]
pub enum StoreArgument {
    /// An option such as `--url` or `--password-file`.
    WithValue {
        flag: String,
        /// The value without any secrets.
        value: String,
        /// What to show if the value isn't safe to paste.
        placeholder: &'static str,
    },
    TlsInsecure,
}

impl Plan {
    /// Whether a run with `--cron` wasn't due when it `started_at` this time.
    pub fn is_off_schedule(&self, started_at: Timestamp) -> bool {
        let cron = self.cron.zip(self.claim.schedule.as_ref());
        cron.is_some_and(|(cron, schedule)| cron.is_off_schedule(started_at, schedule))
    }

    /// Whether the user could add `--rerun` to this command line. `tasklock acquire` has no such option,
    /// and a run that cron has started refuses it.
    pub fn could_add_rerun(&self) -> bool {
        let is_acquire = self.command.is_script || self.claim.holder.by_token;
        let is_by_cron = self.cron.is_some_and(|cron| cron.starter == Starter::Cron);
        !is_acquire && !is_by_cron && !self.claim.is_rerun
    }

    /// The minimum hold for a request that is sent at `now`. Only `--cron` makes it depend on the time.
    pub fn min_hold_at(&self, now: Timestamp) -> Duration {
        match (self.cron, &self.claim.schedule) {
            (Some(cron), Some(schedule)) => cron.hold_at(now, schedule),
            _ => self.claim.min_hold,
        }
    }

    /// How long the run keeps trying to acquire the lock, or `None` if it waits forever. Even a run
    /// that doesn't wait for the lock keeps retrying an unreachable store for a while.
    pub fn acquire_limit(&self) -> Option<Duration> {
        match self.wait {
            Wait::No => Some(self.store_timeout),
            Wait::For(limit) => Some(limit),
            Wait::Forever => None,
        }
    }
}

/// When and how to stop the command, and how to judge its exit code.
#[derive(Clone, Debug)]
pub struct CommandPolicy {
    pub max_runtime: Option<Duration>,
    pub stop_signal: Signal,
    pub on_lost: OnLost,
    /// The exit codes besides 0 that count as success.
    pub success_codes: Vec<u8>,
    /// Whether the job is a script under `acquire --while`, rather than our own command.
    pub is_script: bool,
    /// Whether `-c` runs several commands, so that the exit status may not be that of the program that
    /// the lock's holder is named after.
    pub is_compound: bool,
}

impl Default for CommandPolicy {
    fn default() -> CommandPolicy {
        CommandPolicy {
            max_runtime: None,
            stop_signal: Signal::TERM,
            on_lost: OnLost::Stop,
            success_codes: Vec::new(),
            is_script: false,
            is_compound: false,
        }
    }
}

/// How long to wait for a lock that isn't free (`--wait`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// Try once, without joining the queue.
    #[default]
    No,
    For(Duration),
    Forever,
}

/// What to do with a running command if the lock is lost (`--on-lost`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OnLost {
    #[default]
    Stop,
    Continue,
}

/// What to do if the store can't be reached before the command starts (`--on-unavailable`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OnUnavailable {
    #[default]
    Fail,
    // Run the command without the lock.
    Run,
    Skip,
}
