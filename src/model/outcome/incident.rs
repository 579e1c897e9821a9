//! Decides what, if anything, a run has to tell its hook.

use serde::{Deserialize, Serialize};

use crate::model::{
    Assessment, Failure, FailureKind, Grant, History, Loss, LossCause, Outcome, Plan, Release,
    RunOutcome, Skip, Slot, StoreError, Summary,
};
use crate::sys::Signal;

/// Something that a hook has to report. One message can cover several incidents, for example if a
/// job runs without the lock and then fails too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incident {
    /// The command failed or timed out.
    CommandFailed(RunOutcome),
    /// An error kept the command from starting.
    NotStarted(Failure),
    LockLost(LossCause),
    /// The store was unavailable or refused the request.
    StoreFailed(StoreError),
    /// The store was unavailable, so the command ran without the lock (`--on-unavailable run`).
    RanUnlocked,
    /// The previous run, which held this slot, left no result.
    PreviousRunCrashed(Box<Slot>),
    /// The run was skipped because the previous run crashed during the job's last permitted attempt.
    LastAttemptCrashed,
    /// This signal to tasklock ended the job.
    Terminated(Signal),
    /// The run is still waiting, and the store has been unavailable for a long time.
    WaitingForStore(StoreError),
    /// The command succeeded, but the store doesn't know that.
    SuccessNotRecorded,
    /// The job succeeded after this many failures in a row.
    Recovered(u32),
}

/// The value of `TASKLOCK_EVENT`. If a message covers several incidents, the first variant counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookEvent {
    Misconfigured,
    Failed,
    Unavailable,
    Crashed,
    Terminated,
    Outage,
    Recovered,
    /// A check has failed. Only `status --alert` sends this.
    Overdue,
}

/// Which events a hook has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subscription {
    /// `--notify`. People point it at a pager, so it must never get a new kind of event.
    Problems,
    /// `--notify-all`.
    Everything,
}

impl Subscription {
    pub fn includes(self, event: HookEvent) -> bool {
        use HookEvent::{
            Crashed, Failed, Misconfigured, Outage, Overdue, Recovered, Terminated, Unavailable,
        };
        match event {
            Misconfigured | Failed | Unavailable | Crashed | Overdue => true,
            Terminated | Outage | Recovered => self == Subscription::Everything,
        }
    }
}

/// Whether another run is going to try a failed job again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    ByWaiter,
    NobodyWaits,
    /// The job has used up this many attempts.
    OutOfAttempts(u32),
}

impl Summary {
    /// The run's incidents, starting with the one that decided its outcome. `series_length` is the
    /// number of failures in a row that this run has continued or ended, if the store has told.
    ///
    /// A crash of the previous run isn't included, because it is known as soon as the lock is
    /// granted. See [`Grant::unreported_crash`].
    pub fn incidents(&self, series_length: Option<u32>) -> Vec<Incident> {
        let mut incidents = Vec::from_iter(self.incident_of_outcome(series_length));

        // Only `--on-unavailable run` starts the command without a grant.
        if matches!(self.outcome, Outcome::Ran(_)) && self.grant.is_none() {
            incidents.push(Incident::RanUnlocked);
        }
        incidents
    }

    fn incident_of_outcome(&self, series_length: Option<u32>) -> Option<Incident> {
        let outcome = match &self.outcome {
            Outcome::Ran(outcome) => *outcome,
            Outcome::Failed(failure) => return Some(Incident::NotStarted(failure.clone())),
            Outcome::Unavailable(error) | Outcome::Skipped(Skip::Unavailable(error)) => {
                return Some(Incident::StoreFailed(error.clone()));
            }
            Outcome::Skipped(Skip::CrashedInPeriod(_)) => {
                return Some(Incident::LastAttemptCrashed);
            }
            Outcome::Skipped(Skip::KeyOfEarlierStep(step)) => {
                return Some(Incident::NotStarted(Failure::key_of_earlier_step(step)));
            }
            Outcome::Skipped(_) | Outcome::Interrupted(_) => return None,
        };

        let is_unrecorded = self.grant.is_some() && self.release.is_none();
        match self.assessment? {
            Assessment::Success | Assessment::StepDone if is_unrecorded => {
                Some(Incident::SuccessNotRecorded)
            }
            Assessment::Success => series_length
                .filter(|&failures| failures > 0)
                .map(Incident::Recovered),
            Assessment::StepDone | Assessment::Stopped | Assessment::ScriptExited => None,
            Assessment::Failure | Assessment::Crash => match (outcome, self.interrupted_by) {
                (RunOutcome::Lost, _) => self.loss.clone().map(Incident::LockLost),
                (RunOutcome::Timeout, _) | (_, None) => Some(Incident::CommandFailed(outcome)),
                // After an OOM kill, systemd sends SIGTERM to the rest of the service, including us.
                _ if is_sigkill(outcome) => Some(Incident::CommandFailed(outcome)),
                (_, Some(signal)) => Some(Incident::Terminated(signal)),
            },
        }
    }

    /// Whether the job will be tried again, or `None` if it hasn't failed or nobody can tell.
    pub fn retry(&self, plan: &Plan) -> Option<Retry> {
        if let Outcome::Skipped(Skip::CrashedInPeriod(attempts)) = self.outcome {
            return Some(Retry::OutOfAttempts(attempts));
        }
        if !matches!(self.outcome, Outcome::Ran(_)) || !self.assessment?.is_failure() {
            return None;
        }

        match self.release.as_ref()? {
            Release::Retried(_) => Some(Retry::ByWaiter),
            Release::OutOfAttempts(attempts) => Some(Retry::OutOfAttempts(*attempts)),
            Release::Released if plan.claim.queue_shows_retries() => Some(Retry::NobodyWaits),
            Release::Released | Release::RetryUnknown | Release::Lost(_) => None,
        }
    }
}

/// Whether SIGKILL has ended the command, or the step whose status a shell has passed on.
fn is_sigkill(outcome: RunOutcome) -> bool {
    let number = Signal::KILL.number();
    outcome.signal() == Some(number) || outcome.code().map(i32::from) == Some(128 + number)
}

impl Grant {
    /// The crash of a run before this grant, unless another run has reported it.
    pub fn unreported_crash(&self) -> Option<Incident> {
        let crashed = self.after_crash.as_ref().filter(|slot| !slot.is_reported)?;
        Some(Incident::PreviousRunCrashed(Box::new(crashed.clone())))
    }
}

impl Incident {
    pub fn event(&self) -> HookEvent {
        match self {
            Incident::NotStarted(failure) => match failure.kind {
                FailureKind::Usage | FailureKind::Config => HookEvent::Misconfigured,
                _ => HookEvent::Failed,
            },
            Incident::StoreFailed(error) if error.kind.is_misconfiguration() => {
                HookEvent::Misconfigured
            }
            Incident::CommandFailed(_) | Incident::LockLost(_) => HookEvent::Failed,
            Incident::StoreFailed(_) | Incident::RanUnlocked => HookEvent::Unavailable,
            Incident::PreviousRunCrashed(_) | Incident::LastAttemptCrashed => HookEvent::Crashed,
            Incident::Terminated(_) => HookEvent::Terminated,
            Incident::WaitingForStore(_) | Incident::SuccessNotRecorded => HookEvent::Outage,
            Incident::Recovered(_) => HookEvent::Recovered,
        }
    }

    /// Whether the incident says how the command has ended, of which a run reports at most one.
    pub fn is_about_command(&self) -> bool {
        matches!(self, Incident::CommandFailed(_) | Incident::Terminated(_))
    }

    /// Whether the run `run_id` lost its lock because someone ran `tasklock stop --force`.
    ///
    /// The run gets the same reply from the store as it would if Redis had lost its data. To tell
    /// the two apart, this checks the lock's history, where a forced stop records the run as
    /// lost.
    pub fn is_forced_stop(&self, run_id: &str, history: &History) -> bool {
        let was_taken_away = match self {
            Incident::LockLost(LossCause::Gone(Loss::Freed)) => true,
            // A run whose lock key was overwritten by another program is recorded as lost too.
            Incident::LockLost(LossCause::Gone(Loss::TakenOver(slot))) => slot.is_known(),
            _ => false,
        };
        let is_recorded_as_lost = history
            .runs
            .iter()
            .any(|run| run.holder.id == run_id && run.outcome == RunOutcome::Lost);
        was_taken_away && is_recorded_as_lost
    }
}
