//! Opens and saves the state of a lock, which is how every request that changes it begins and ends.

use std::path::PathBuf;
use std::time::Duration;

use super::error::Result;
use super::files::LockFiles;
use super::queue::Queue;
use super::reconcile::find_unrecorded_holders;
use super::state::State;
use super::state_file::{Patience, StateFile};
use super::{cleanup, directory, mark, now, sync};
use crate::model::{LockName, StoreWarning};
use crate::store::WarningHandler;

/// A store that keeps its locks as files in one directory.
#[derive(Debug)]
pub struct LocalStore {
    /// The lock directory, or `None` to use the current user's default directory.
    directory: Option<PathBuf>,
    on_warning: WarningHandler,
}

impl LocalStore {
    /// Creates a store that keeps its locks in `directory`, or else in the user's default
    /// directory.
    pub fn new(directory: Option<PathBuf>, on_warning: WarningHandler) -> LocalStore {
        LocalStore {
            directory,
            on_warning,
        }
    }

    pub(super) fn uses_default_directory(&self) -> bool {
        self.directory.is_none()
    }

    pub(super) fn lock_directory(&self) -> Result<PathBuf> {
        match &self.directory {
            Some(directory) => Ok(directory.clone()),
            None => directory::create_default(),
        }
    }

    pub(super) fn files(&self, name: &LockName) -> Result<LockFiles> {
        Ok(LockFiles::new(self.lock_directory()?, name))
    }

    /// Opens and locks a lock's state file for writing. Other requests block until the returned
    /// `StateFile` is dropped.
    pub(super) fn open(
        &self,
        name: &LockName,
        patience: Patience,
    ) -> Result<(LockFiles, StateFile)> {
        let files = self.files(name)?;
        let mut state_file = StateFile::open(files.state_path(), patience)?;
        state_file.state_mut().name = name.as_str().to_owned();
        find_unrecorded_holders(state_file.state_mut(), &files)?;
        Ok((files, state_file))
    }

    pub(super) fn save(&self, files: &LockFiles, state_file: &mut StateFile) -> Result<()> {
        // A holder keeps its mark for a while after `stop --force`, and only the slot's record shows that
        // the mark is stale.
        let has_mark = |number| mark::is_on_slot(files, number, None);
        state_file.state_mut().drop_released_slots(has_mark, now());

        cleanup::save(state_file, self.on_warning)
    }

    /// Saves and unlocks the state file, and then wakes the waiters that may be able to start now.
    pub(super) fn commit(&self, files: &LockFiles, mut state_file: StateFile) -> Result<()> {
        let saved = self.save(files, &mut state_file);

        // Even if the state couldn't be saved, a lock file may have become free.
        finish_request(state_file, Queue::read(files));
        saved
    }

    pub(super) fn warn(&self, warning: StoreWarning) {
        (self.on_warning)(warning);
    }

    /// Applies `change` to a lock's state, and saves the result.
    pub(super) fn edit(
        &self,
        name: &LockName,
        timeout: Duration,
        change: impl FnOnce(&mut State),
    ) -> Result<()> {
        let (files, mut state_file) = self.open(name, Patience::of_request(timeout))?;
        change(state_file.state_mut());
        self.commit(&files, state_file)
    }
}

/// Unlocks a saved state file and wakes the waiters. Any sync comes after that, so that no other run has
/// to wait for the disk.
pub(super) fn finish_request(state_file: StateFile, queue: Queue<'_>) -> State {
    let unsynced = state_file
        .has_new_safeguards()
        .then(|| state_file.path().to_owned());
    let state = queue.save_and_wake(state_file);

    if let Some(path) = unsynced {
        sync::to_disk(&path);
    }
    state
}
