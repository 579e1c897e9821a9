//! A holder's *mark*, which shows that the holder is alive even if its files have been deleted.
//!
//! The mark is an fcntl(2) record lock on one byte of the lock directory. The byte's offset stands for
//! the lock, the slot and the fencing token. A suspended holder keeps its mark after `stop --force`,
//! and the token tells that mark apart from the mark of the slot's rightful holder.
//!
//! The record lock belongs to the mark's own descriptor. An ordinary record lock wouldn't do, because a
//! process loses that whenever it closes any descriptor for the directory, for example after a listing.

use std::fs::File;
use std::ops::Range;

use super::files::LockFiles;
use crate::model::limits::SLOTS_MAX;
use crate::model::{Fence, Slot};
use crate::sys::file::{self, ByteLock};

/// A prime number, because fencing tokens are usually multiples of 1,000.
const BYTES_PER_SLOT: u64 = 65_521;
/// The bits of the lock's hash that still fit into an offset.
const HASH_BITS: u32 = 37;

/// A holder's own mark. Dropping it removes the mark.
#[derive(Debug)]
pub struct Mark {
    _lock: ByteLock,
}

impl Mark {
    /// Marks this process as the holder of `slot`. Returns `None` if this user may not read the
    /// directory, or if the system doesn't support marks. The lock works without a mark until a file
    /// is lost.
    pub fn new(files: &LockFiles, slot: &Slot) -> Option<Mark> {
        let directory = File::open(files.directory()).ok()?;
        let lock = ByteLock::new(directory, byte_of_holder(files, slot).start).ok()?;
        Some(Mark { _lock: lock })
    }
}

/// Whether the rightful holder of slot `number` has a mark. That is the run in `record`, or any run if
/// the slot's records have been lost.
pub fn is_on_slot(files: &LockFiles, number: u32, record: Option<&Slot>) -> bool {
    match record {
        Some(slot) if slot.fence != Fence(0) => {
            let is_released = !slot.ends.is_set();
            !is_released && has_mark(files, byte_of_holder(files, slot))
        }
        _ => number < SLOTS_MAX && has_mark(files, bytes_of_slots(files, number..number + 1)),
    }
}

/// Whether the holder in `record` marks its slot and repairs deleted files. Every run does, unless it was
/// killed, and those are the same holders that wake their waiters.
pub fn is_left_by(record: &Slot) -> bool {
    record.wakes_waiters
}

/// Whether `record` is out of date, because its run has no mark while another run has marked the slot.
pub fn contradicts(files: &LockFiles, record: &Slot) -> bool {
    is_left_by(record)
        && is_on_slot(files, record.slot, None)
        && !is_on_slot(files, record.slot, Some(record))
}

/// Finds out which of `slots` have a mark. If none has, that takes a single query.
pub fn find_marked_slots(files: &LockFiles, slots: Range<u32>) -> Vec<u32> {
    if !has_mark(files, bytes_of_slots(files, slots.clone())) {
        return Vec::new();
    }
    if slots.len() == 1 {
        return vec![slots.start];
    }

    let middle = slots.start.midpoint(slots.end);
    let mut marked = find_marked_slots(files, slots.start..middle);
    marked.extend(find_marked_slots(files, middle..slots.end));
    marked
}

fn has_mark(files: &LockFiles, bytes: Range<i64>) -> bool {
    File::open(files.directory())
        .is_ok_and(|directory| matches!(file::owner_of_bytes(&directory, bytes), Ok(Some(_))))
}

fn byte_of_holder(files: &LockFiles, slot: &Slot) -> Range<i64> {
    let offset = first_byte(files, slot.slot) + (slot.fence.0 % BYTES_PER_SLOT) as i64;
    offset..offset + 1
}

fn bytes_of_slots(files: &LockFiles, slots: Range<u32>) -> Range<i64> {
    first_byte(files, slots.start)..first_byte(files, slots.end)
}

fn first_byte(files: &LockFiles, slot: u32) -> i64 {
    // Another user may have written any slot number into the state file.
    let slot = u64::from(slot.min(SLOTS_MAX));
    let lock = files.hash() as u64 % (1 << HASH_BITS);
    ((lock * u64::from(SLOTS_MAX) + slot) * BYTES_PER_SLOT) as i64
}
