//! Puts back the record of a holder after the state file has lost it.

use super::State;
use crate::model::{Claim, Slot, SlotState, StoreTime};

impl State {
    /// Whether the state still says that the run holds the slot that it was `granted`.
    pub fn has_record_of(&self, granted: &Slot, now: StoreTime) -> bool {
        let record = self.slots.get(&granted.slot);
        record.is_some_and(|slot| slot.is_held_as(granted, now))
    }

    /// Records again that the run holds the slot that it was `granted`.
    pub fn restore(&mut self, granted: &Slot) {
        // If another run has mistaken the holder for crashed, the stored record is still there. It is
        // more complete than the holder's copy.
        let slot = self.slots.entry(granted.slot).or_default();
        if slot.token != granted.token {
            *slot = granted.clone();
        }
        slot.ends = granted.ends;

        self.unreported_crash
            .take_if(|crashed| crashed.token == granted.token);
        if self.limit == 0 {
            self.limit = granted.slots;
        }
    }

    /// Stores the run's step, `--sequence` and `--schedule` again, unless other runs have superseded them.
    pub fn restore_records(&mut self, granted: &Slot, claim: &Claim) {
        // With the fencing token of an earlier step on record, the pipeline would seem overtaken.
        if let Some(pipeline) = &granted.holder.step_of {
            self.begin_step(pipeline, granted.fence);
        }
        if let Some(sequence) = &claim.sequence
            && self.outdated_by(sequence).is_none()
        {
            self.record_sequence(sequence, &claim.holder, granted.since);
        }
        if let Some(schedule) = granted.schedule.as_deref() {
            self.schedule = Some(schedule.restoring(self.schedule.take()));
            self.once.is_scheduled = true;
        }
    }

    /// Returns the slot of a run that can't hold the lock together with the run that was `granted` a
    /// slot. There can be such a run only if one of the two was admitted while the other had no record.
    pub fn find_rival(&self, granted: &Slot, now: StoreTime) -> Option<Slot> {
        self.occupied(now)
            .filter(|other| other.slot != granted.slot && other.state(now) == SlotState::Held)
            .find(|other| excludes(other, granted) || excludes(granted, other))
    }
}

/// Whether the holder of `slot` keeps the holder of `other` out. The only run that may hold a slot
/// beside an exclusive holder is a run that is nested in that holder.
fn excludes(slot: &Slot, other: &Slot) -> bool {
    slot.is_exclusive() && other.nested_in != Some(slot.fence)
}
