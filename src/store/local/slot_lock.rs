//! Locks a slot, or finds out whether it is locked. The slot's lock file alone can't tell, because it
//! may have been deleted while it was held, so these functions also consult the holder's [`mark`].

use std::fs::{File, OpenOptions};
use std::sync::Arc;

use super::error::Result;
use super::files::LockFiles;
use super::mark;
use super::open::{check_creatable, got_lock, open};
use crate::model::Slot;
use crate::sys::file;
use crate::sys::suspension::NoSuspension;

/// Tries to lock a slot's file, and creates the file if necessary. Returns `None` if the slot is
/// taken. Otherwise, the slot stays locked until the file is closed or unlocked.
pub fn try_lock(files: &LockFiles, slot: u32, record: Option<&Slot>) -> Result<Option<Arc<File>>> {
    // Only the holder may lock the slot again. Anyone else would run beside the holder.
    if mark::is_on_slot(files, slot, record) && is_held(files, slot, record)? {
        return Ok(None);
    }

    let (file, is_locked) = files.open_and_try_lock(slot)?;
    Ok(is_locked.then_some(file))
}

/// Whether [`try_lock`] would succeed. This creates nothing, but briefly locks the file.
pub fn can_lock(files: &LockFiles, slot: u32, record: Option<&Slot>) -> Result<bool> {
    if !files.has_lock_file(slot)? {
        check_creatable(&files.slot_path(slot))?;
        return Ok(!mark::is_on_slot(files, slot, record));
    }
    let _no_suspension = NoSuspension::begin();
    Ok(try_lock(files, slot, record)?.is_some())
}

/// Whether a process has locked the slot exclusively, even if its file has been deleted since.
/// `record` is what the state says about the slot. If the slot is free, this check briefly takes a
/// shared lock on it.
pub fn is_held(files: &LockFiles, slot: u32, record: Option<&Slot>) -> Result<bool> {
    let path = files.slot_path(slot);
    let _no_suspension = NoSuspension::begin();
    let file = open(&path, OpenOptions::new().read(true))?;

    // Check this first, because our shared lock would keep that holder from locking a new file.
    if has_holder_without_file(files, slot, record, file.as_ref()) {
        return Ok(true);
    }
    match file {
        Some(file) => Ok(!got_lock(file.try_lock_shared(), &path)?),
        None => Ok(false),
    }
}

/// Whether the slot has a live holder whose lock file was deleted. `file` is what is now at the
/// slot's path, and may have been created by anyone since.
fn has_holder_without_file(
    files: &LockFiles,
    slot: u32,
    record: Option<&Slot>,
    file: Option<&File>,
) -> bool {
    let is_holders_file =
        file.is_some_and(|file| matches!(file::owner_of_bytes(file, 0..1), Ok(Some(_))));
    !is_holders_file && mark::is_on_slot(files, slot, record)
}
