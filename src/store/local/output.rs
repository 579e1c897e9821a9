//! The files with a lock's saved output (`--record-output`).
//!
//! Each file is replaced as a whole, and nothing is locked, so that saving output can't hold up a
//! request for the lock.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::error::{Action, Error, IoContext, Result};
use super::files::with_suffix;
use super::now;
use super::open::{open, protect_from_tmpfiles, temporary_path};
use crate::model::{OutputChange, SAVED_OUTPUT_BYTES, SavedOutput, SavedOutputs, StoreErrorKind};
use crate::sys::file::{available_bytes, total_bytes};

/// A job's output may contain secrets, so the files aren't shared like the lock's other files.
const READ_WRITE_FOR_OWNER: u32 = 0o600;

/// Saved output leaves this much space for the locks, or half of a file system as small as
/// `/run/lock`. Deleting output when the disk is full isn't enough, because users can't delete each
/// other's files there.
const RESERVED_BYTES: u64 = 16 << 20;

/// The paths of the live record and the failed record.
fn paths(state_path: &Path) -> [PathBuf; 2] {
    ["-live", "-failed"].map(|suffix| with_suffix(state_path, suffix))
}

/// Reads both records. A record that belongs to another user is an error only if it is all there is.
pub fn read(state_path: &Path) -> Result<SavedOutputs> {
    let is_denied = |error: &Error| error.kind() == StoreErrorKind::Denied;

    let (live, failed) = match paths(state_path).map(|path| read_record(&path)) {
        [Ok(live), Ok(failed)] => (live, failed),
        [Ok(Some(live)), Err(error)] if is_denied(&error) => (Some(live), None),
        [Err(error), Ok(Some(failed))] if is_denied(&error) => (None, Some(failed)),
        [Err(error), _] | [_, Err(error)] => return Err(error),
    };
    Ok(SavedOutputs { live, failed })
}

pub fn change(state_path: &Path, change: &OutputChange) -> Result<()> {
    let [live_path, failed_path] = paths(state_path);

    // Another user's record counts as missing, and is replaced if the directory allows that.
    let stored = SavedOutputs {
        live: read_record(&live_path).unwrap_or_default(),
        failed: read_record(&failed_path).unwrap_or_default(),
    };
    let mut changed = stored.clone();
    changed.apply(change, now());

    // Write the failure first, so that a crashed run's output is never in neither file.
    if changed.failed != stored.failed {
        write_record(&failed_path, changed.failed.as_ref())?;
    }
    if changed.live != stored.live {
        write_record(&live_path, changed.live.as_ref())?;
    }
    Ok(())
}

/// Deletes both records as far as this user may, and returns whether that has freed any space.
pub fn delete(state_path: &Path) -> bool {
    let results = paths(state_path).map(fs::remove_file);
    results.iter().any(std::result::Result::is_ok)
}

/// Returns `None` if the file is missing or damaged.
fn read_record(path: &Path) -> Result<Option<SavedOutput>> {
    let Some(file) = open(path, OpenOptions::new().read(true))? else {
        return Ok(None);
    };

    let mut json = Vec::new();
    let mut limited = file.take(SAVED_OUTPUT_BYTES as u64);
    limited.read_to_end(&mut json).context(Action::Read, path)?;
    Ok(serde_json::from_slice(&json).ok())
}

/// Replaces the file, or deletes it if there is no `record`.
fn write_record(path: &Path, record: Option<&SavedOutput>) -> Result<()> {
    let Some(record) = record else {
        return match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.context(Action::Delete, path),
        };
    };

    let temporary = temporary_path(path).context(Action::Write, path)?;
    let mut options = OpenOptions::new();
    options
        .write(true)
        .create_new(true)
        .mode(READ_WRITE_FOR_OWNER);

    let written = options.open(&temporary).and_then(|mut file| {
        protect_from_tmpfiles(&file);
        let json = serde_json::to_vec(record)?;
        let replaced_bytes = path.symlink_metadata().map_or(0, |old| old.len());
        check_room(&file, json.len() as u64, replaced_bytes)?;

        file.write_all(&json)?;
        fs::rename(&temporary, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
    }
    written.context(Action::Write, path)
}

/// Fails if a record of `new_bytes` in `file` would take space that is reserved for the locks.
fn check_room(file: &File, new_bytes: u64, replaced_bytes: u64) -> io::Result<()> {
    let (Some(available), Some(total)) = (available_bytes(file), total_bytes(file)) else {
        return Ok(());
    };

    let reserved = RESERVED_BYTES.min(total / 2);
    if available.saturating_add(replaced_bytes) < reserved + new_bytes {
        return Err(io::Error::other(
            "the remaining space is reserved for locks",
        ));
    }
    Ok(())
}
