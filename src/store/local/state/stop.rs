//! Records a stop request, or frees a slot by force.

use super::State;
use crate::model::{Fence, Holder, RunOutcome, Slot, SlotState, StoreTime};

/// Whether a slot still belongs to the holder that a caller has `seen`.
fn is_unchanged(slot: &Slot, seen: &Slot) -> bool {
    slot.fence == seen.fence && slot.token == seen.token
}

impl State {
    /// Returns the current records of the `seen` slots that haven't changed hands since.
    pub fn unchanged_slots(&self, seen: &[Slot]) -> Vec<Slot> {
        seen.iter()
            .filter_map(|seen| {
                self.slots
                    .get(&seen.slot)
                    .filter(|slot| is_unchanged(slot, seen))
            })
            .cloned()
            .collect()
    }

    /// Records a stop request so that `tasklock status` and other runs can see it. The holder itself
    /// receives the request through a separate file.
    pub fn request_stop(&mut self, number: u32, requester: &Holder) {
        if let Some(slot) = self.slots.get_mut(&number) {
            slot.stop_requested_by = Some(requester.who.clone());
            slot.successor = requester.is_run().then(|| requester.clone());
        }
    }

    /// Updates the pipelines whose latest step had `old_fence`. A forced unlock changes the slot's
    /// fencing token, which would otherwise look as if another run had overtaken the pipeline.
    fn carry_over_steps(&mut self, old_fence: Fence, new_fence: Fence) {
        for fence in self.steps.values_mut() {
            if *fence == old_fence {
                *fence = new_fence;
            }
        }
    }

    /// Frees a reserved slot. A user who does that wants the pipeline to end, so the new fencing token
    /// overtakes the pipeline. A run with `--replace` overtakes it only if that run gets the lock.
    pub fn cancel_reservation(&mut self, number: u32, requester: &Holder) {
        if requester.is_run() {
            let (old_fence, new_fence) = self.reset_slot(number);
            self.carry_over_steps(old_fence, new_fence);
        } else {
            self.cancel_pipeline(number);
        }
    }

    /// Frees a reserved slot so that its pipeline is overtaken, even if that is a rerun of a finished one.
    fn cancel_pipeline(&mut self, number: u32) {
        if let Some(slot) = self.slots.get(&number)
            && let Some(pipeline) = &slot.reserved_for
        {
            self.finished.remove(pipeline);
        }
        self.reset_slot(number);
    }

    /// Frees a slot for `stop --force`, and records its run as having lost the lock. If the slot is
    /// reserved, its pipeline is overtaken.
    pub fn free_by_force(&mut self, number: u32, now: StoreTime) {
        let Some(slot) = self.slots.get_mut(&number) else {
            return;
        };
        let state = slot.state(now);
        if state == SlotState::Reserved {
            return self.cancel_pipeline(number);
        }

        // A crashed run has only its minimum hold left. Its record stays, for the next run to report.
        if state == SlotState::Crashed {
            slot.min_hold_until = StoreTime::UNSET;
            return;
        }

        // The holder won't get to release its slot, so refund its attempt unless a new period has begun.
        if state == SlotState::Held && slot.is_attempt && slot.since >= self.once.first {
            self.once.uncount_attempt();
        }
        if let Some(run) = self.append_to_history(number, RunOutcome::Lost, now) {
            run.is_neutral = true;
        }

        let (old_fence, new_fence) = self.reset_slot(number);
        self.carry_over_steps(old_fence, new_fence);
    }

    /// Clears a slot's record, and increases its fencing token. Returns the old and the new token.
    fn reset_slot(&mut self, number: u32) -> (Fence, Fence) {
        let slot = self.slots.entry(number).or_default();
        let old_fence = slot.fence;
        let new_fence = Fence(old_fence.0.saturating_add(1));
        *slot = Slot {
            slot: number,
            fence: new_fence,
            ..Slot::default()
        };
        (old_fence, new_fence)
    }
}
