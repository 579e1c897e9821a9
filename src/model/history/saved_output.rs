//! The output that `--record-output` saves in the store, and that `tasklock logs` shows.
//!
//! A lock has two records. The holder of slot 0 uploads the *live* record while it runs, and deletes
//! it when it finishes. A run that fails saves the *failed* record. A live record that outlasts its
//! run therefore normally belongs to a crash, and the next upload moves it to the failed record. In
//! Redis, a run that succeeded may have been unable to delete it, so `output.lua` checks the history.

use crate::model::record::{is_default, record};
use crate::model::{Fence, History, Holder, PastRun, RunOutcome, Slot, Status, StoreTime};
use crate::text::Excerpt;
use crate::text::duration::millis;

/// The size limit of a record. A lock with both records takes up to 32 KB.
pub const SAVED_OUTPUT_BYTES: usize = 16_000;

record! {
    /// The end of one run's output.
    pub struct SavedOutput {
        pub fence: Fence,
        /// The run's user and host.
        pub who: String,
        /// When the run finished, or else when it uploaded this record.
        pub saved_at: StoreTime,
        /// When the command last wrote anything.
        #[serde(skip_serializing_if = "is_default")]
        pub written_at: Option<StoreTime>,
        /// This is `None` if the run hadn't finished when it saved the record.
        #[serde(skip_serializing_if = "is_default")]
        pub outcome: Option<RunOutcome>,
        /// Standard output wasn't captured, because it went somewhere else.
        #[serde(skip_serializing_if = "is_default")]
        pub is_stderr_only: bool,
        /// Earlier output has been left out.
        #[serde(skip_serializing_if = "is_default")]
        pub is_cut: bool,
        pub text: String,
    }
}

impl SavedOutput {
    /// Adds as much of `excerpt` to a record without text as the size limit allows.
    pub fn with_text(self, excerpt: Excerpt) -> SavedOutput {
        let without_text = SavedOutput {
            is_cut: true,
            ..self
        };
        let overhead = serde_json::to_vec(&without_text).map_or(0, |json| json.len());

        let Excerpt { text, is_cut } = excerpt.cut_to(SAVED_OUTPUT_BYTES.saturating_sub(overhead));
        SavedOutput {
            text,
            is_cut,
            ..without_text
        }
    }

    /// When the run was granted the lock. A fencing token is that time in microseconds.
    pub fn started_at(&self) -> StoreTime {
        StoreTime::from_millis(self.fence.0 / 1000)
    }
}

/// A change to a lock's saved output. `output.lua` has the same rules for Redis.
#[derive(Clone, Debug)]
pub enum OutputChange {
    /// Replaces the live record, unless that belongs to a newer run.
    Upload { record: SavedOutput },
    /// Replaces the failed record, unless that is more recent, and deletes the run's live record.
    Fail { record: SavedOutput },
    /// Deletes the live record if it belongs to the run with this fencing token.
    Succeed { fence: Fence },
}

/// Both records of a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedOutputs {
    pub live: Option<SavedOutput>,
    pub failed: Option<SavedOutput>,
}

impl SavedOutputs {
    /// Carries out `change`. A stored time that lies after `now` means that the clock has been set
    /// back, and never keeps a record from being replaced.
    pub fn apply(&mut self, change: &OutputChange, now: StoreTime) {
        match change {
            OutputChange::Upload { record } => {
                if let Some(other) = self.live.clone().filter(|live| live.fence != record.fence) {
                    if other.fence.0 > record.fence.0 && other.started_at() <= now {
                        return;
                    }
                    self.keep_as_failure(other, now);
                }
                self.live = Some(record.clone());
            }
            OutputChange::Fail { record } => {
                self.keep_as_failure(record.clone(), now);
                self.live.take_if(|live| live.fence == record.fence);
            }
            OutputChange::Succeed { fence } => {
                self.live.take_if(|live| live.fence == *fence);
            }
        }
    }

    fn keep_as_failure(&mut self, record: SavedOutput, now: StoreTime) {
        let is_more_recent =
            |failed: &SavedOutput| failed.saved_at > record.saved_at && failed.saved_at <= now;
        if !self.failed.as_ref().is_some_and(is_more_recent) {
            self.failed = Some(record);
        }
    }

    /// The running job that has uploaded the live record.
    pub fn running<'a>(&'a self, lock: &'a Status) -> Option<(&'a Slot, &'a SavedOutput)> {
        let live = self.live.as_ref()?;
        let slot = lock.running().find(|slot| slot.fence == live.fence)?;
        Some((slot, live))
    }

    /// The most recent failure that has saved output.
    pub fn latest_failure(&self, history: &History) -> Option<(PastRun, &SavedOutput)> {
        let left_behind = self
            .live
            .as_ref()
            .filter(|_| self.running(&history.lock).is_none());

        // A run that succeeded during an outage may not have been able to delete its live record.
        let records = left_behind.into_iter().chain(&self.failed);
        records
            .map(|record| (finished_run(record, history), record))
            .filter(|(run, _)| !run.assessment().has_succeeded())
            .max_by_key(|(_, record)| record.saved_at)
    }
}

/// Returns what is known about the run that saved `record`. The history knows more, for example who
/// stopped the run, but it doesn't reach as far back, and it misses a result that an outage held up.
fn finished_run(record: &SavedOutput, history: &History) -> PastRun {
    let in_history = history.runs.iter().rfind(|run| run.fence == record.fence);
    if let Some(run) = in_history.filter(|run| run.outcome != RunOutcome::Vanished) {
        return run.clone();
    }

    let duration = millis(record.saved_at.since(record.started_at()));
    PastRun {
        fence: record.fence,
        started: record.started_at(),
        duration_ms: record.outcome.map(|_| duration),
        outcome: record.outcome.unwrap_or(RunOutcome::Vanished),
        holder: Holder::user(record.who.clone()),
        ..PastRun::default()
    }
}
