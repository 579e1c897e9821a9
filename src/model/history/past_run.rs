//! Finished runs, as they are kept in a lock's history.
//!
//! These types mirror the stored JSON (see `docs/formats.md`). Durations are in milliseconds.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::record::{is_default, record};
use crate::model::{Fence, Holder, SkipTally, StoreTime};

record! {
    /// A run that has finished.
    pub struct PastRun {
        /// The number of the slot that the run held.
        pub slot: u32,
        pub fence: Fence,
        /// When the run was granted the lock.
        pub started: StoreTime,
        /// How long the run held the lock. This is unknown if the run crashed.
        #[serde(rename = "ms", skip_serializing_if = "is_default")]
        pub duration_ms: Option<u64>,
        /// For a run that left no result, a time by which it was gone: the end of its lease, or when
        /// its absence was recorded. Versions up to 0.14 don't record this.
        #[serde(skip_serializing_if = "is_default")]
        pub gone_at: Option<StoreTime>,
        /// How long the run waited for the lock. Versions up to 0.7 don't record this.
        #[serde(rename = "waited", skip_serializing_if = "is_default")]
        pub waited_ms: Option<u64>,
        pub outcome: RunOutcome,
        /// The run neither failed nor completed the job. Use [`PastRun::assessment`] to find out why.
        #[serde(skip_serializing_if = "is_default")]
        pub is_neutral: bool,
        /// How many runs in a row had failed when this run finished, unless it was a success. Not
        /// every run records this number, so use [`Status::failures_in_a_row`](crate::model::Status) instead.
        #[serde(skip_serializing_if = "is_default")]
        pub failures: Option<u32>,
        /// For a success, how many runs in a row had failed before it.
        #[serde(skip_serializing_if = "is_default")]
        pub recovered_from: u32,
        pub holder: Holder,
        /// How many runs were skipped between the previous grant and this run's grant.
        pub skips: u32,
        #[serde(skip_serializing_if = "is_default")]
        pub skip_tally: SkipTally,
        /// Who asked the run to stop.
        #[serde(skip_serializing_if = "is_default")]
        pub stopped_by: Option<String>,
        /// How many runs were skipped because this run held the lock.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked: u32,
        /// When a run was last skipped because this run held the lock.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked_at: Option<StoreTime>,
        /// Who started the last run that was skipped because this run held the lock.
        #[serde(skip_serializing_if = "is_default")]
        pub blocked_who: Option<String>,
        /// The command's actual exit code, if it differs from `outcome`. For example, a code listed
        /// in `--success-codes` has the outcome `Exit(0)`, so that every reader sees a success
        /// too. Conversely, a command that handles SIGTERM by exiting with 0 has the outcome
        /// `Signal`.
        #[serde(skip_serializing_if = "is_default")]
        pub exit_code: Option<u8>,
        /// The last line that a failed command printed (`--record-last-line`), or why the command
        /// couldn't be started.
        #[serde(skip_serializing_if = "is_default")]
        pub last_line: Option<String>,
        /// The `--once-key` of a successful run.
        #[serde(skip_serializing_if = "is_default")]
        pub once_key: Option<String>,
    }
}

impl PastRun {
    /// When the run finished, or was found to be gone. If neither is known, this is the start time.
    pub fn ended(&self) -> StoreTime {
        match self.duration_ms {
            Some(duration) => self.started + Duration::from_millis(duration),
            None => self.gone_at.unwrap_or_default().max(self.started),
        }
    }
}

/// The outcome of a run that was granted the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, strum::EnumIter)]
#[serde(rename_all = "snake_case")]
pub enum RunOutcome {
    Exit(u8),
    Signal(i32),
    /// The command was stopped because it exceeded `--max-runtime`.
    Timeout,
    /// The run lost the lock, or was asked to give it up.
    Lost,
    /// The command couldn't be started.
    NotStarted,
    /// The lock was released by `tasklock release` without an exit code.
    Released,
    /// The run never released the lock, because it was killed or its host crashed.
    Vanished,
    /// An outcome that was added in a later version. This variant is never written.
    #[default]
    #[serde(skip)]
    Unknown,
}

impl From<ExitStatus> for RunOutcome {
    fn from(status: ExitStatus) -> RunOutcome {
        match status.signal() {
            Some(signal) => RunOutcome::Signal(signal),
            // A process that wasn't killed by a signal has an exit code. The cast loses nothing,
            // because a Unix exit code has only eight bits.
            None => RunOutcome::Exit(status.code().unwrap_or(0) as u8),
        }
    }
}

impl RunOutcome {
    pub fn is_success(self) -> bool {
        matches!(self, RunOutcome::Exit(0) | RunOutcome::Released)
    }

    /// The value of the `outcome` field in JSON output, or `None` if the outcome is unknown.
    pub fn json_name(self) -> Option<&'static str> {
        match self {
            RunOutcome::Exit(_) | RunOutcome::Signal(_) => Some("ran"),
            RunOutcome::Timeout => Some("timeout"),
            RunOutcome::Lost => Some("lost"),
            RunOutcome::NotStarted => Some("failed"),
            RunOutcome::Released => Some("released"),
            RunOutcome::Vanished => Some("crashed"),
            RunOutcome::Unknown => None,
        }
    }

    /// The command's exit code, if it exited normally.
    pub fn code(self) -> Option<u8> {
        match self {
            RunOutcome::Exit(code) => Some(code),
            _ => None,
        }
    }

    /// The number of the signal that killed the command, if any.
    pub fn signal(self) -> Option<i32> {
        match self {
            RunOutcome::Signal(signal) => Some(signal),
            _ => None,
        }
    }
}
