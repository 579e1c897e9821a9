//! The history of finished runs.

use super::State;
use crate::model::{PastRun, RunOutcome, StoreTime};

impl State {
    /// Moves a slot's run to the history, and marks the slot as free. If the holder is another
    /// program, such as flock(1), nothing is added to the history.
    ///
    /// Returns the new record.
    pub(super) fn append_to_history(
        &mut self,
        number: u32,
        outcome: RunOutcome,
        now: StoreTime,
    ) -> Option<&mut PastRun> {
        let slot = self.slots.get_mut(&number)?;

        // In the stored format, an `ends` of 0 marks a slot that has been released.
        let is_unrecorded_run = slot.ends.is_set() && slot.run().is_some();
        slot.ends = StoreTime::UNSET;
        if !is_unrecorded_run {
            return None;
        }

        self.ended.push(slot.past_run(outcome, now));
        self.ended.last_mut()
    }
}
