//! Works out which slots a run could take, going by the records alone.
//!
//! A run without `--slots` is exclusive, like `flock -x NAME.lock`. It takes slot 0, but only while
//! all other slots are free too. A run with `--slots` takes the lowest free slot, unless slot 0 is
//! held exclusively.

use super::State;
use crate::model::{Claim, SlotState, StoreTime};

impl State {
    /// The slots that the run could take, best first. A pause and the queue aren't considered.
    pub fn vacant_slots(&self, claim: &Claim, now: StoreTime) -> Vec<u32> {
        if self.is_reserved_for_other(&claim.holder, now) {
            return Vec::new();
        }
        if claim.slots == 1 {
            let is_vacant =
                self.locked_slots(now).is_empty() && self.min_hold_left(claim, now).is_none();
            return if is_vacant { vec![0] } else { Vec::new() };
        }

        let is_taken = |number: &u32| {
            self.slots
                .get(number)
                .is_some_and(|slot| claim.is_kept_out_of(slot, now))
        };
        if is_taken(&0) && self.is_taken_alone(claim) {
            return Vec::new();
        }
        (0..claim.slots)
            .filter(|number| !is_taken(number))
            .collect()
    }

    /// The slots whose files are locked, according to the records.
    pub fn locked_slots(&self, now: StoreTime) -> Vec<u32> {
        self.slots
            .iter()
            .filter(|(_, slot)| matches!(slot.state(now), SlotState::Held | SlotState::Foreign))
            .map(|(number, _)| *number)
            .collect()
    }

    /// Whether slot 0 is held by a process that won't wake the first waiter when it releases the slot.
    pub fn has_silent_holder(&self, now: StoreTime) -> bool {
        self.slots.get(&0).is_some_and(|slot| {
            matches!(slot.state(now), SlotState::Held | SlotState::Foreign) && !slot.wakes_waiters
        })
    }
}
