//! A lock's finished runs, as a store has read them.

use std::time::Duration;

use crate::model::attendance::infer_participants;
use crate::model::{PastRun, Status};

/// A snapshot of one lock, together with its finished runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub lock: Status,
    /// At least the runs that finished within the requested period, oldest first.
    pub runs: Vec<PastRun>,
}

impl History {
    /// The period that covers all recorded runs.
    pub const WHOLE: Duration = Duration::MAX;

    /// Completes `lock` with what the `runs` say about it.
    pub fn new(mut lock: Status, runs: Vec<PastRun>) -> History {
        lock.last_run = runs.last().cloned();
        lock.inferred_participants = infer_participants(&lock.participants, &runs);
        History { lock, runs }
    }

    /// The runs that finished within `period` before the snapshot.
    pub fn recent(&self, period: Duration) -> impl Iterator<Item = &PastRun> {
        self.runs
            .iter()
            .filter(move |run| self.lock.ago(run.ended()) <= period)
    }
}
