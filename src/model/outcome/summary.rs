//! How a run turned out.

use std::time::Duration;

use crate::model::{
    Assessment, Failure, Grant, Holder, Loss, Release, RunOutcome, Skip, StoreError,
};
use crate::sys::Signal;

/// The overall result of a run, which determines tasklock's exit code.
#[derive(Clone, Debug, PartialEq, Eq, strum::EnumCount)]
pub enum Outcome {
    Ran(RunOutcome),
    Skipped(Skip),
    /// Nothing was run because the request for the lock failed.
    Unavailable(StoreError),
    /// A signal ended the wait for the lock.
    Interrupted(Signal),
    /// Nothing was run because of some other error.
    Failed(Failure),
}

impl Outcome {
    /// The value of the `outcome` field in a report, or `None` if the outcome is unknown.
    pub fn json_name(&self) -> Option<&'static str> {
        match self {
            Outcome::Ran(outcome) => outcome.json_name(),
            Outcome::Skipped(_) => Some("skipped"),
            Outcome::Unavailable(_) => Some("unavailable"),
            Outcome::Interrupted(_) => Some("interrupted"),
            Outcome::Failed(_) => RunOutcome::NotStarted.json_name(),
        }
    }

    /// Whether the command ran and succeeded.
    pub fn is_success(&self) -> bool {
        matches!(self, Outcome::Ran(outcome) if outcome.is_success())
    }

    /// Whether the command ran and didn't succeed.
    pub fn is_failed_command(&self) -> bool {
        matches!(self, Outcome::Ran(outcome) if !outcome.is_success())
    }

    /// Whether the run was skipped because another run had already done the job.
    pub fn is_already_done(&self) -> bool {
        matches!(self, Outcome::Skipped(skip) if skip.means_done())
    }
}

/// Everything that is known about a finished run. The final messages, the report and the exit code
/// are all derived from this.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    pub outcome: Outcome,
    /// The store's grant of the lock, or `None` if the run never held the lock.
    pub grant: Option<Grant>,
    /// How long the run waited for the lock.
    pub waited: Duration,
    /// The time from the end of the wait until the command finished.
    pub ran_for: Duration,
    /// The command's own exit status, which differs from `outcome` after a timeout, for example. It
    /// is `None` if the command wasn't started or couldn't be killed.
    pub command_status: Option<RunOutcome>,
    /// What the outcome means, or `None` if the run ended while it was waiting for the lock.
    pub assessment: Option<Assessment>,
    /// The signal that someone sent to tasklock, as Ctrl-C does, if it made the command exit.
    pub interrupted_by: Option<Signal>,
    /// Whether tasklock received SIGTERM before the command exited.
    pub was_terminated: bool,
    /// Why the run lost its lock, if it did.
    pub loss: Option<LossCause>,
    /// The store's reply to the release, if the lock was released.
    pub release: Option<Release>,
    /// Whether the user was warned about a problem and hasn't yet been told how the run turned out.
    /// If so, the outcome is shown even with `--quiet`.
    pub has_open_problem: bool,
}

impl Summary {
    /// The summary of a run that ended while it was still waiting for the lock.
    pub fn without_command(outcome: Outcome, waited: Duration) -> Summary {
        Summary {
            outcome,
            grant: None,
            waited,
            ran_for: Duration::ZERO,
            command_status: None,
            assessment: None,
            interrupted_by: None,
            was_terminated: false,
            loss: None,
            release: None,
            has_open_problem: false,
        }
    }
}

/// Why a run has lost its lock, or has to give it up.
#[derive(Clone, Debug, PartialEq, Eq, strum::EnumCount)]
pub enum LossCause {
    /// The store has replied that the run no longer holds the lock.
    Gone(Loss),
    /// A user or a newer run has asked the run to stop. The value says who asked.
    StopRequested(Holder),
    /// The lease couldn't be renewed in time.
    NotRefreshed,
    /// tasklock or its host was suspended until after the lease's deadline.
    Asleep,
}

impl LossCause {
    /// The value of the `cause` field in reports and JSON messages.
    pub fn json_name(&self) -> &'static str {
        match self {
            LossCause::Gone(Loss::TakenOver(_)) => "taken_over",
            LossCause::Gone(Loss::Freed) => "freed",
            LossCause::Gone(Loss::Expired) => "expired",
            LossCause::StopRequested(_) => "stop_requested",
            LossCause::NotRefreshed => "not_refreshed",
            LossCause::Asleep => "asleep",
        }
    }

    /// The run that holds the lock now, if the store has named one.
    pub fn new_holder(&self) -> Option<&Holder> {
        match self {
            LossCause::Gone(Loss::TakenOver(slot)) => slot.run(),
            _ => None,
        }
    }

    /// The newer run that has asked this run to stop (`--replace running`), if any.
    pub fn replaced_by(&self) -> Option<&Holder> {
        match self {
            LossCause::StopRequested(requester) if requester.is_run() => Some(requester),
            _ => None,
        }
    }
}
