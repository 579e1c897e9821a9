//! The file `NAME.tasklock-sequences`, which is a backup of a lock's `--sequence` numbers.
//!
//! A power failure can cut off the last lines of the state file, and the file can be deleted. Either
//! would let an outdated deployment run, so the numbers are restored from the backup.
//!
//! The backup has the same format as a state file. It isn't locked itself, because only a process
//! that has locked the state file writes to it.

use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::StateFile;
use crate::store::local::error::{Action, Error, IoContext, Result};
use crate::store::local::files::with_suffix;
use crate::store::local::open::{open, open_or_create};
use crate::store::local::state::State;

/// The backup has no history to keep, so it stays within one page. Compacting it every time would hold
/// up other runs for a sync.
const COMPACT_ABOVE_BYTES: u64 = 3 * 1024;

fn backup_path(state_path: &Path) -> PathBuf {
    with_suffix(state_path, "-sequences")
}

/// Copies the numbers from the backup that `state` lacks, or that are higher than its own. After a
/// power failure, either file can be the older one.
pub fn restore(state_path: &Path, state: &mut State) -> Result<()> {
    let backup = match StateFile::peek(backup_path(state_path)) {
        Ok(backup) => backup,
        Err(error) if state.sequences.is_empty() => return Err(error),
        // A damaged backup is no reason to refuse a run while the state file has the numbers.
        Err(_) => return Ok(()),
    };

    for (source, saved) in backup.sequences {
        let recorded = state.sequences.get(&source);
        if recorded.is_none_or(|recorded| recorded.number < saved.number) {
            state.sequences.insert(source, saved);
        }
    }

    // The name is empty if the state file was deleted, and a hashed file name doesn't reveal it.
    if state.name.is_empty() {
        state.name = backup.name;
    }
    Ok(())
}

/// Brings the backup up to date with `state`. A lock that has no numbers gets no backup.
pub fn save(state_path: &Path, state: &State) -> Result<()> {
    if state.sequences.is_empty() {
        return Ok(());
    }

    let path = backup_path(state_path);
    let file = open_or_create(&path, OpenOptions::new().read(true).write(true))?;
    let mut backup = StateFile::read(file, path)?;
    if backup.state.sequences == state.sequences {
        return Ok(());
    }

    backup.state.name.clone_from(&state.name);
    backup.state.sequences.clone_from(&state.sequences);

    if backup.length > COMPACT_ABOVE_BYTES && backup.try_compact(0) {
        return Ok(());
    }
    backup.append().context(Action::Write, &backup.path)
}

/// Deletes the backup, if there is one.
pub fn delete(state_path: &Path) -> Result<()> {
    let path = backup_path(state_path);
    match fs::remove_file(&path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        // The backup may have a different owner than the state file. A sticky directory doesn't
        // let us delete another user's file, but we can truncate it.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => truncate(&path),
        Err(error) => Err(Error::io(Action::Delete, &path, error)),
    }
}

fn truncate(path: &Path) -> Result<()> {
    match open(path, OpenOptions::new().write(true))? {
        Some(file) => file.set_len(0).context(Action::Write, path),
        None => Ok(()),
    }
}
