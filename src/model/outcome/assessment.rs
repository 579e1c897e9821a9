//! Decides what the end of a run means.
//!
//! The hook, the number of failures in a row, the metrics and every subcommand that shows runs follow
//! the [`Assessment`], so that they can't disagree about a run.

use std::borrow::Borrow;

use crate::model::limits::HISTORY_MAX;
use crate::model::{PastRun, RunOutcome, Status};

/// What a run that was granted the lock says about the health of its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assessment {
    /// The job is done, which ends a series of failures.
    Success,
    Failure,
    /// The run left no result. This counts as a failure.
    Crash,
    /// A step of a pipeline succeeded, but the job isn't done until its last step succeeds.
    StepDone,
    /// Someone ended the run on purpose, with `tasklock stop`, `--replace` or Ctrl-C.
    Stopped,
    /// A script under `acquire --while` exited without `release`, and isn't known to have been killed.
    ScriptExited,
}

/// What a run's outcome doesn't tell.
#[derive(Clone, Copy, Debug, Default)]
pub struct Circumstances {
    pub has_next_step: bool,
    pub was_stopped: bool,
    pub is_script: bool,
}

impl Assessment {
    pub fn of(outcome: RunOutcome, circumstances: Circumstances) -> Assessment {
        match outcome {
            _ if outcome.is_success() && circumstances.has_next_step => Assessment::StepDone,
            _ if outcome.is_success() => Assessment::Success,
            RunOutcome::Vanished if circumstances.is_script => Assessment::ScriptExited,
            RunOutcome::Vanished | RunOutcome::Unknown => Assessment::Crash,
            // These two had already gone wrong, whatever anybody did afterwards.
            RunOutcome::Timeout | RunOutcome::NotStarted => Assessment::Failure,
            _ if circumstances.was_stopped => Assessment::Stopped,
            _ => Assessment::Failure,
        }
    }

    /// Whether the run did its work, which may be just one step of the job.
    pub fn has_succeeded(self) -> bool {
        matches!(self, Assessment::Success | Assessment::StepDone)
    }

    pub fn is_failure(self) -> bool {
        matches!(self, Assessment::Failure | Assessment::Crash)
    }

    /// Whether the run neither continues nor ends a series of failures.
    pub fn is_neutral(self) -> bool {
        self != Assessment::Success && !self.is_failure()
    }
}

impl PastRun {
    /// The Lua counterpart is `is_neutral` in `lib/history.lua`.
    pub fn assessment(&self) -> Assessment {
        // The record doesn't say which circumstance made the run neutral, but only one of them
        // applies to each outcome. Earlier versions only record who stopped a run.
        let has_obeyed_stop = self.outcome == RunOutcome::Lost && self.stopped_by.is_some();
        let circumstances = Circumstances {
            has_next_step: self.is_neutral,
            was_stopped: self.is_neutral || has_obeyed_stop,
            is_script: self.is_neutral,
        };
        Assessment::of(self.outcome, circumstances)
    }

    /// Records the run's effect on a series of failures that had the length `before`.
    pub fn continue_series(&mut self, before: u32) {
        match self.assessment() {
            Assessment::Success => self.recovered_from = before,
            assessment if assessment.is_failure() => self.failures = Some(before.saturating_add(1)),
            _ => self.failures = Some(before),
        }
    }

    /// The length of the series of failures that the run belongs to or has ended.
    pub fn series_length(&self) -> u32 {
        self.failures.unwrap_or(self.recovered_from)
    }
}

impl Status {
    /// Whether the last run failed. A run that neither failed nor succeeded leaves the answer to the
    /// runs before it.
    pub fn is_failing(&self) -> bool {
        match self.last_run().map(PastRun::assessment) {
            Some(Assessment::Failure | Assessment::Crash) => true,
            Some(Assessment::Stopped | Assessment::ScriptExited) => self.failures_in_a_row > 0,
            Some(Assessment::Success | Assessment::StepDone) | None => false,
        }
    }
}

/// Counts how many runs have failed since the job last succeeded.
///
/// A run's record normally includes this count, so reading the newest record is usually enough.
/// Versions up to 0.7 don't write the count, so their runs have to be counted one by one.
pub fn failures_in_a_row(newest_first: impl Iterator<Item = impl Borrow<PastRun>>) -> u32 {
    let mut failures: u32 = 0;
    for run in newest_first.take(HISTORY_MAX) {
        let run = run.borrow();
        if run.assessment() == Assessment::Success {
            break;
        }
        if let Some(recorded) = run.failures {
            return failures.saturating_add(recorded);
        }
        failures += u32::from(run.assessment().is_failure());
    }
    failures
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_a_run_gives_the_assessment_that_the_run_itself_reached() {
        use RunOutcome::*;
        for outcome in [
            Exit(0),
            Exit(1),
            Signal(2),
            Timeout,
            Lost,
            NotStarted,
            Released,
            Vanished,
        ] {
            for bits in 0..8 {
                let circumstances = Circumstances {
                    has_next_step: bits & 1 != 0,
                    was_stopped: bits & 2 != 0,
                    is_script: bits & 4 != 0,
                };
                let assessment = Assessment::of(outcome, circumstances);
                let record = PastRun {
                    outcome,
                    is_neutral: assessment.is_neutral(),
                    ..PastRun::default()
                };
                assert_eq!(
                    record.assessment(),
                    assessment,
                    "{outcome:?} {circumstances:?}"
                );
            }
        }
    }
}
