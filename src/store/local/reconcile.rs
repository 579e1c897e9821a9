//! Updates a lock's state to reflect events that bypass the state file: a run crashing, flock(1)
//! locking a file, or the clock being set back.

use std::collections::BTreeSet;

use super::error::Result;
use super::files::LockFiles;
use super::state::State;
use super::state_file::{Patience, StateFile};
use super::{mark, now, slot_lock};
use crate::model::limits::SLOTS_MAX;
use crate::model::{Claim, Detail, Slot, StoreTime};

/// Reads and reconciles the state of a lock, without changing or creating any file.
pub fn read_state(files: &LockFiles, detail: Detail, patience: Patience) -> Result<State> {
    StateFile::snapshot(files.state_path(), detail, patience, |state| {
        find_unrecorded_holders(state, files)?;
        reconcile(state, files, now())
    })
}

/// Looks for holders of the higher slots if `state` has no slot records at all. Requests examine
/// only slot 0 and the recorded slots, so deleting the state file would otherwise hide those holders.
pub fn find_unrecorded_holders(state: &mut State, files: &LockFiles) -> Result<()> {
    if !state.slots.is_empty() {
        return Ok(());
    }

    // A holder has no mark if it was killed, or if the system has no marks. Runs take the lowest free
    // slot, so the first missing file is normally the end of the search for such holders.
    for number in 1..SLOTS_MAX {
        if !files.has_lock_file(number)? {
            break;
        }
        reconcile_slot(state, files, number, now())?;
    }
    reconcile_marked_slots(state, files, now())
}

fn reconcile_marked_slots(state: &mut State, files: &LockFiles, now: StoreTime) -> Result<()> {
    for number in mark::find_marked_slots(files, 1..SLOTS_MAX) {
        reconcile_slot(state, files, number, now)?;
    }
    Ok(())
}

/// Updates a slot's record to match its lock file.
pub fn reconcile_slot(
    state: &mut State,
    files: &LockFiles,
    number: u32,
    now: StoreTime,
) -> Result<()> {
    let is_held = slot_lock::is_held(files, number, state.slots.get(&number))?;
    state.reconcile(number, is_held, now);
    Ok(())
}

/// Updates the records of the slots from 1 upwards, as far as they can keep `claim` from starting.
pub fn reconcile_higher_slots(
    state: &mut State,
    files: &LockFiles,
    claim: &Claim,
    now: StoreTime,
) -> Result<()> {
    reconcile_holders(state, files, 1, now)?;

    // An exclusive run doesn't lock the files of these slots, so it would overlook a holder whose
    // record was lost with the last lines of the state file.
    if claim.slots == 1 && state.locked_slots(now).is_empty() {
        reconcile_marked_slots(state, files, now)?;
    }
    Ok(())
}

/// Updates the records that say that someone has locked the slot's file, beginning with slot
/// `first`. The files of free slots are left alone, however many there are.
pub fn reconcile_holders(
    state: &mut State,
    files: &LockFiles,
    first: u32,
    now: StoreTime,
) -> Result<()> {
    let numbers = state.locked_slots(now).into_iter();
    for number in numbers.filter(|&number| number >= first) {
        reconcile_slot(state, files, number, now)?;
    }
    Ok(())
}

/// Updates every slot's record to match its lock file.
pub fn reconcile(state: &mut State, files: &LockFiles, now: StoreTime) -> Result<()> {
    state.restart_future_reservation(now);

    // Cap the number of slots, because in a shared directory another user may have written a huge
    // value.
    let limit = state.limit.clamp(1, SLOTS_MAX);
    let recorded = state.slots.keys().copied();
    let numbers: BTreeSet<u32> = (0..limit).chain(recorded).collect();
    for number in numbers {
        reconcile_slot(state, files, number, now)?;
    }

    for slot in state.slots.values_mut() {
        mark_if_killed(slot, files, now);
    }
    Ok(())
}

/// Flags `slot` if its tasklock process has been killed, but one of its descendants still holds the
/// lock file.
pub fn mark_if_killed(slot: &mut Slot, files: &LockFiles, now: StoreTime) {
    // Only a run has a `uid`. Other holders don't take the fcntl(2) lock that shows a live holder, so
    // they would all appear to have been killed.
    if slot.uid.is_some() && slot.is_occupied(now) {
        slot.is_killed = files.find_holder_process(slot).is_none();
    }
}
