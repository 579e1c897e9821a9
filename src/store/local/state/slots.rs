//! Works out which of a lock's slots are occupied, and which of them block a given run.

use std::time::Duration;

use super::State;
use crate::model::{Claim, RunOutcome, Slot, SlotState, StoreTime};

/// Whether `slot` can be in the run's way. A run without `--slots` (`claim.slots == 1`) excludes
/// all other runs, so every slot is relevant to it.
fn is_relevant(claim: &Claim, slot: &Slot) -> bool {
    claim.slots == 1 || slot.slot < claim.slots
}

impl State {
    /// Updates a slot's record to match its lock file. The two can disagree, because neither a
    /// crashed run nor flock(1) updates the record.
    pub fn reconcile(&mut self, number: u32, is_locked: bool, now: StoreTime) {
        if is_locked {
            self.reconcile_locked(number, now);
        } else {
            self.reconcile_unlocked(number, now);
        }
    }

    fn reconcile_unlocked(&mut self, number: u32, now: StoreTime) {
        let Some(slot) = self.slots.get_mut(&number) else {
            return;
        };

        if slot.run().is_some() {
            // The file is unlocked, so the run either released the slot or crashed. After a
            // release, `ends` is already 0. After a crash, this marks the lease as expired, which
            // is how crashes look in the Redis store too.
            slot.ends = slot.ends.min(now);
        } else if slot.reserved_for.is_some() && slot.is_in_min_hold(now) {
            // A reservation lasts although nobody has the file locked.
            slot.ends = slot.min_hold_until;
        } else {
            slot.ends = StoreTime::UNSET;
        }
    }

    fn reconcile_locked(&mut self, number: u32, now: StoreTime) {
        let recorded = self.slots.get(&number);
        if recorded.is_some_and(|slot| slot.is_occupied(now)) {
            return;
        }

        // Another program has locked the file.
        if let Some(crashed) = recorded.filter(|slot| slot.state(now) == SlotState::Crashed) {
            self.unreported_crash = Some(crashed.clone());
        }
        self.append_to_history(number, RunOutcome::Vanished, now);
        let slot = self.slots.entry(number).or_default();
        *slot = Slot {
            slot: number,
            fence: slot.fence,
            ends: StoreTime::NEVER,
            min_hold_until: slot.min_hold_until,
            ..Slot::default()
        };
    }

    /// Returns copies of the slots that are held by a run, reserved for a pipeline, or locked by
    /// another program. Each copy is stamped with `now`.
    pub fn occupied(&self, now: StoreTime) -> impl Iterator<Item = Slot> {
        self.slots
            .values()
            .filter(move |slot| slot.is_occupied(now))
            .map(move |slot| slot.read_at(now))
    }

    /// Whether a parent tasklock of this run holds one of the slots.
    pub fn is_nested(&self, claim: &Claim, now: StoreTime) -> bool {
        self.slots
            .values()
            .any(|slot| slot.state(now) == SlotState::Held && claim.is_nested_in(&slot.holder))
    }

    /// An occupied slot that is in the run's way.
    pub fn occupied_for(&self, claim: &Claim, now: StoreTime) -> Option<Slot> {
        // Prefer a slot held by a parent tasklock, so that the caller can detect the deadlock.
        let mut relevant = self.occupied(now).filter(|slot| is_relevant(claim, slot));
        let lowest = relevant.next();
        let deadlock = relevant.find(|slot| claim.slots == 1 && claim.is_nested_in(&slot.holder));
        deadlock.or(lowest)
    }

    /// Returns the slot whose minimum hold is blocking the run. An exclusive run needs every slot,
    /// so it waits for the last hold to expire. A run with `--slots` needs just one, so it waits
    /// for the first.
    pub(super) fn min_hold_for(&self, claim: &Claim, now: StoreTime) -> Option<&Slot> {
        let candidates = self
            .slots
            .values()
            .filter(|slot| is_relevant(claim, slot) && claim.is_under_min_hold_of(slot, now));

        if claim.slots == 1 {
            candidates.max_by_key(|slot| slot.min_hold_until)
        } else {
            candidates.min_by_key(|slot| slot.min_hold_until)
        }
    }

    /// The time until the claim can be granted, if a minimum hold is in its way.
    pub fn min_hold_left(&self, claim: &Claim, now: StoreTime) -> Option<Duration> {
        // A pipeline's next step gets its reservation, even if a run that was nested in the previous
        // step has left a minimum hold on another slot.
        if let Some(pipeline) = &claim.holder.step_of
            && self.is_reserved_for(pipeline, now)
        {
            return None;
        }
        self.min_hold_for(claim, now)?.min_hold_left(now)
    }

    /// The slots whose holders have crashed since the lock was last granted.
    pub fn crashed(&self, now: StoreTime) -> impl Iterator<Item = &Slot> {
        self.slots
            .values()
            .filter(move |slot| slot.state(now) == SlotState::Crashed)
    }

    /// How many slots are held by runs.
    pub(super) fn running(&self, now: StoreTime) -> u32 {
        let slots = self.slots.values();
        slots
            .filter(|slot| slot.state(now) == SlotState::Held)
            .count() as u32
    }
}
