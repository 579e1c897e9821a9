//! Builds the report that `tasklock status` and `tasklock list` show for a lock.

use super::State;
use crate::model::{History, PastRun, RunOutcome, Slot, Status, StoreTime, failures_in_a_row};

impl State {
    /// Converts the state into a status report. The caller must first reconcile the state with the
    /// lock files, or a crashed run is reported as still running.
    pub fn into_history(self, now: StoreTime) -> History {
        // Add crashed runs to the report. They aren't saved to the history until the next run
        // starts. Only a stored time may date them, or a crash would always seem to have just happened.
        let crashes: Vec<PastRun> = self
            .crashed(now)
            .map(|slot| PastRun {
                gone_at: slot.gone_at,
                ..slot.past_run(RunOutcome::Vanished, now)
            })
            .collect();
        let runs: Vec<PastRun> = self.ended.into_iter().chain(crashes).collect();
        let slots = self.slots.into_values().map(|slot| Slot { now, ..slot });

        let status = Status {
            now,
            failures_in_a_row: failures_in_a_row(runs.iter().rev()),
            sequences: self.sequences.into_values().collect(),
            slots: slots.collect(),
            limit: self.limit,
            last_success: self.last_success,
            skips: self.skips,
            skip_tally: self.skip_tally,
            pause: self.pause.or(self.last_pause),
            schedule: self.schedule,
            participants: self.participants.into_values().collect(),
            ..Status::default()
        };
        History::new(status, runs)
    }
}
