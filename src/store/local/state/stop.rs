//! Records a stop request, or frees a slot by force.

use super::State;
use crate::model::{Fence, Holder, RunOutcome, Slot};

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

    /// Records the slot's run as having lost the lock, and resets the slot with a new fencing token.
    pub fn free_by_force(&mut self, number: u32, now: u64) {
        if let Some(run) = self.append_to_history(number, RunOutcome::Lost, now) {
            run.is_neutral = true;
        }
        let Some(slot) = self.slots.get_mut(&number) else {
            return;
        };

        let old_fence = slot.fence;
        let new_fence = Fence(old_fence.0.saturating_add(1));
        *slot = Slot {
            slot: number,
            fence: new_fence,
            ..Slot::default()
        };
        self.carry_over_steps(old_fence, new_fence);
    }
}
