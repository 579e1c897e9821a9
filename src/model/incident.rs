//! Decides what, if anything, in a finished run needs a person's attention.

use super::{Failure, Grant, Loss, LossCause, Outcome, RunOutcome, Skip, Slot, Status, Summary};

/// Something that the `--notify` hook has to report. A run can have several incidents, for example
/// if it finds that the previous run has crashed and then fails too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incident {
    /// The command failed or timed out.
    CommandFailed(RunOutcome),
    /// An error kept the command from starting.
    NotStarted(Failure),
    LockLost(LossCause),
    /// The store was unreachable or refused the request. The value is the error message.
    StoreFailed(String),
    /// The store was unreachable, so the command ran without the lock (`--on-unavailable run`).
    RanUnlocked,
    /// The previous run, which held this slot, left no result.
    PreviousRunCrashed(Box<Slot>),
    /// The run was skipped because the previous run crashed during the job's last permitted attempt.
    LastAttemptCrashed,
}

impl Summary {
    /// The run's incidents, starting with the one that decided its outcome.
    pub fn incidents(&self) -> Vec<Incident> {
        let mut incidents = Vec::from_iter(self.incident_of_outcome());

        // Only `--on-unavailable run` starts the command without a grant.
        if matches!(self.outcome, Outcome::Ran(_)) && self.grant.is_none() {
            incidents.push(Incident::RanUnlocked);
        }
        if let Some(crashed) = self.grant.as_ref().and_then(unreported_crash) {
            let crashed = Box::new(crashed.clone());
            incidents.push(Incident::PreviousRunCrashed(crashed));
        }
        incidents
    }

    /// Returns `None` for a success, an ordinary skip, or a stop that someone asked for.
    fn incident_of_outcome(&self) -> Option<Incident> {
        match &self.outcome {
            Outcome::Ran(RunOutcome::Lost) => match self.loss.as_ref()? {
                LossCause::StopRequested(_) => None,
                cause => Some(Incident::LockLost(cause.clone())),
            },
            Outcome::Ran(RunOutcome::Timeout) => Some(Incident::CommandFailed(RunOutcome::Timeout)),
            Outcome::Ran(outcome) if outcome.is_success() || self.was_interrupted => None,
            Outcome::Ran(outcome) => Some(Incident::CommandFailed(*outcome)),

            Outcome::Failed(failure) => Some(Incident::NotStarted(failure.clone())),
            Outcome::Unavailable(error) | Outcome::Skipped(Skip::Unavailable(error)) => {
                Some(Incident::StoreFailed(error.message.clone()))
            }
            Outcome::Skipped(Skip::CrashedInPeriod(_)) => Some(Incident::LastAttemptCrashed),
            Outcome::Skipped(_) | Outcome::Interrupted(_) => None,
        }
    }
}

/// The slot of a run that crashed before this grant, unless another run has reported the crash.
fn unreported_crash(grant: &Grant) -> Option<&Slot> {
    grant.after_crash.as_ref().filter(|slot| !slot.is_reported)
}

impl Incident {
    /// Whether the run `run_id` lost its lock because someone ran `tasklock stop --force`.
    ///
    /// The run gets the same reply from the store as it would if Redis had lost its data. To tell
    /// the two apart, this checks the lock's history, where a forced stop records the run as
    /// lost.
    pub fn is_forced_stop(&self, run_id: &str, lock: &Status) -> bool {
        let was_taken_away = match self {
            Incident::LockLost(LossCause::Gone(Loss::Freed)) => true,
            // A run whose lock key was overwritten by another program is recorded as lost too.
            Incident::LockLost(LossCause::Gone(Loss::TakenOver(slot))) => slot.is_known(),
            _ => false,
        };
        let is_recorded_as_lost = lock
            .runs
            .iter()
            .any(|run| run.holder.id == run_id && run.outcome == RunOutcome::Lost);
        was_taken_away && is_recorded_as_lost
    }
}
