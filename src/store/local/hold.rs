//! Tracks the slot that a run holds, and detects when the run has to give it up.
//!
//! The holder also restores its lock file and state file if someone deletes them, and stops its job if a
//! second job has started meanwhile. This repair has limits:
//!
//! - Until the next check, flock(1) overlooks a holder whose lock file is missing. So does a new run, if the
//!   directory was replaced or the state file was truncated too.
//! - The holder misses an overlap that ends between two checks, and needs a readable state file to find a
//!   job in another slot. If the second job's user may not stop the holder, the holder only warns.
//! - If another program creates the lock file first, jobs can start while ours is still being stopped.
//! - The job doesn't inherit a restored lock file, so killing tasklock then frees the lock at once.
//! - Without the state file, a suspended run whose lock was freed by force counts as a holder again.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use super::error::Result;
use super::files::LockFiles;
use super::mark::{self, Mark};
use super::open::{AtPath, examine, find_at_path};
use super::reconcile::{read_state, reconcile_holders};
use super::state::State;
use super::state_file::{Patience, StateFile, StateWatch};
use super::{LocalStore, now, stop_request};
use crate::model::{Claim, Detail, Grant, Holder, Loss, Refresh, Slot, StoreWarning};
use crate::sys::file::HAS_INDEPENDENT_RECORD_LOCKS;
use crate::sys::process_table;

/// How long a run that has lost its slot waits for the state file, which it reads to name the new holder.
/// The limit is short because the job keeps running in the meantime.
const TIME_TO_EXPLAIN_LOSS: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Hold {
    /// The slot's record as it was when the lock was granted.
    slot: Slot,
    file: Arc<File>,
    mark: Option<Mark>,
    /// The crashed holder's record, if this is the first run to get the lock after a crash.
    after_crash: Option<Slot>,
    /// Whether the user has been told that a second job may be running.
    has_warned: bool,
    watch: StateWatch,
}

/// What a holder finds at the path of its lock file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LockFile {
    /// The file is there, and the run has it locked.
    Held,
    /// The file had been deleted, and the run has locked a new one.
    Retaken,
    /// A user who may not stop the run has put another file there, which the run can't lock.
    Usurped,
    /// The slot was freed by force, or given to another run.
    Lost,
}

impl Hold {
    /// Creates a hold on `slot`. `file` is the slot's lock file, and must already be locked.
    pub fn new(files: &LockFiles, slot: Slot, file: Arc<File>, after_crash: Option<Slot>) -> Hold {
        LockFiles::show_holder_alive(&file);
        Hold {
            mark: Mark::new(files, &slot),
            slot,
            file,
            after_crash,
            has_warned: false,
            watch: StateWatch::default(),
        }
    }

    pub fn grant(&self) -> Grant {
        Grant {
            fence: self.slot.fence,
            slot: self.slot.slot,
            after_crash: self.after_crash.clone(),
        }
    }

    pub fn slot(&self) -> &Slot {
        &self.slot
    }

    pub fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Checks whether the run still holds its slot, and whether it has been asked to stop. If the
    /// slot's lock file or its record has vanished, this restores it.
    ///
    /// Only a [trusted user](LockFiles::trusted_users) can make the run stop. Others may be able to
    /// write to the state file, so what that file says is never enough.
    pub fn refresh(
        &mut self,
        store: &LocalStore,
        claim: &Claim,
        timeout: Duration,
    ) -> Result<Refresh> {
        let files = &store.files(&claim.name)?;

        let lock_file = self.keep_lock_file(files)?;
        match lock_file {
            LockFile::Lost => {
                // Remove the mark, which would keep other runs out. Leave the slot's record, so that the
                // next run reports a crash. Otherwise nobody would be told if tasklock were killed before
                // it could call its hook.
                self.mark = None;

                let patience = Patience::at_most(timeout.min(TIME_TO_EXPLAIN_LOSS));
                let state = read_state(files, Detail::Summary, patience).unwrap_or_default();
                return Ok(Refresh::Lost(self.explain_loss(&state)));
            }
            LockFile::Usurped => {
                let name = claim.name.clone();
                self.warn_once(store, StoreWarning::LockFileReplaced { name });
            }
            LockFile::Held | LockFile::Retaken => {
                // A state file that can't be used doesn't affect the job. The next refresh tries again.
                let rival = self
                    .keep_record(store, files, claim, timeout)
                    .unwrap_or(None);
                LockFiles::show_holder_alive(&self.file);
                if let Some(rival) = rival {
                    self.mark = None;
                    return Ok(Refresh::Lost(Loss::TakenOver(rival)));
                }
            }
        }

        if lock_file == LockFile::Retaken {
            return Ok(Refresh::Retaken);
        }
        match self.stop_requester(files, timeout)? {
            Some(requester) => Ok(Refresh::StopRequested(requester)),
            None => Ok(Refresh::Held),
        }
    }

    /// Makes sure that the run has locked the file that is now at the slot's path, if it may.
    fn keep_lock_file(&mut self, files: &LockFiles) -> Result<LockFile> {
        let path = files.slot_path(self.slot.slot);

        match find_at_path(&path, &self.file)? {
            AtPath::SameFile => return Ok(LockFile::Held),
            AtPath::Nothing if self.was_superseded(files) => return Ok(LockFile::Lost),
            AtPath::Nothing if self.lock_new_file(files)? => return Ok(LockFile::Retaken),
            AtPath::Nothing | AtPath::OtherFile => {}
        }
        if files.is_freed(self.slot.slot, &self.file)? {
            return Ok(LockFile::Lost);
        }

        // Another user has created the file. Lock it as soon as it is free, to keep further jobs out.
        // Leave a hard link alone, because it could lead to any file, even the state file.
        let is_plain_file = examine(&path)?.is_some_and(|file| file.is_file() && file.nlink() == 1);
        if is_plain_file && self.lock_new_file(files).unwrap_or(false) {
            Ok(LockFile::Held)
        } else {
            Ok(LockFile::Usurped)
        }
    }

    /// Whether the state says that the slot was freed by force or granted again, and a trusted user
    /// vouches for that. The lock file would show it too, unless the file has been deleted since.
    fn was_superseded(&self, files: &LockFiles) -> bool {
        let Slot {
            slot,
            holder,
            fence,
            ..
        } = &self.slot;
        let state = StateFile::peek(files.state_path()).unwrap_or_default();
        let has_later_record = state
            .slots
            .get(slot)
            .is_some_and(|record| record.fence > *fence);

        let is_stop_requested = || {
            matches!(
                stop_request::find_requester(files, *slot, &holder.id),
                Ok(Some(_))
            )
        };
        has_later_record && (files.is_state_trusted() || is_stop_requested())
    }

    /// Tries to lock the file at the slot's path, and creates the file if necessary.
    fn lock_new_file(&mut self, files: &LockFiles) -> Result<bool> {
        let (file, is_locked) = files.open_and_try_lock(self.slot.slot)?;
        if is_locked {
            self.file = file;
            // While the file was missing, a run that saw no mark may have recorded this run as crashed.
            self.watch = StateWatch::default();
            // The whole directory may be new as well.
            self.mark = Mark::new(files, &self.slot);
            LockFiles::show_holder_alive(&self.file);
        }
        Ok(is_locked)
    }

    /// Writes the slot's record again if it is missing, so that other runs and subcommands can find
    /// this run. If the run has to stop instead, returns the slot of the run that has taken the lock.
    fn keep_record(
        &mut self,
        store: &LocalStore,
        files: &LockFiles,
        claim: &Claim,
        timeout: Duration,
    ) -> Result<Option<Slot>> {
        if self
            .watch
            .has_record_of(files.state_path(), &self.slot, now())?
        {
            return Ok(None);
        }

        // A forced unlock removes the record too. It does so with the state file locked, so we can
        // rule that out only now. The next refresh reports the loss.
        let (files, mut state_file) = store.open(&claim.name, Patience::at_most(timeout))?;
        if find_at_path(&files.slot_path(self.slot.slot), &self.file)? != AtPath::SameFile {
            return Ok(None);
        }

        let now = now();
        let state = state_file.state_mut();
        state.restore(&self.slot);
        state.restore_records(&self.slot, claim);
        reconcile_holders(state, &files, 0, now)?;

        // If the state file has lost its last lines, it may list a run that has long finished.
        let rival = state.find_rival(&self.slot, now);
        let rival = rival.filter(|rival| !mark::contradicts(&files, rival));
        LockFiles::show_holder_alive(&self.file);

        if let Some(rival) = rival {
            if is_trusted(&files, &rival) {
                return Ok(Some(rival));
            }
            let (name, other) = (claim.name.clone(), rival.holder);
            self.warn_once(store, StoreWarning::RunningBeside { name, other });
        }

        store.commit(&files, state_file)?;
        Ok(None)
    }

    fn warn_once(&mut self, store: &LocalStore, warning: StoreWarning) {
        if !self.has_warned {
            store.warn(warning);
            self.has_warned = true;
        }
    }

    /// Whether the slot was freed by force, or given to another run.
    pub fn is_lost(&self, files: &LockFiles) -> Result<bool> {
        match find_at_path(&files.slot_path(self.slot.slot), &self.file)? {
            AtPath::SameFile => Ok(false),
            AtPath::Nothing => Ok(self.was_superseded(files)),
            AtPath::OtherFile => files.is_freed(self.slot.slot, &self.file),
        }
    }

    /// Determines whether the lost slot was merely freed, or has been taken over by a new holder.
    pub fn explain_loss(&self, state: &State) -> Loss {
        state
            .occupied(now())
            .find(|slot| slot.slot == self.slot.slot && slot.token != self.slot.token)
            .map_or(Loss::Freed, Loss::TakenOver)
    }

    /// Unlocks the lock file. Closing the file wouldn't be enough, because a service that the
    /// command started may have inherited the descriptor.
    pub fn unlock(&self) {
        // If this fails, the kernel still unlocks the file when its last descriptor is closed.
        let _ = self.file.unlock();
    }

    /// Returns the user or the newer run that has asked this run to stop, if any.
    ///
    /// This method must not open any lock file. Closing any descriptor for this run's lock file
    /// would release the record lock from [`LockFiles::show_holder_alive`].
    fn stop_requester(&self, files: &LockFiles, timeout: Duration) -> Result<Option<Holder>> {
        let number = self.slot.slot;
        let run_id = &self.slot.holder.id;
        let Some(who) = stop_request::find_requester(files, number, run_id)? else {
            return Ok(None);
        };

        // Check the state file to see whether the request came from a user or from a newer run with
        // `--replace`. The request may have changed before we locked that file, so read it again
        // afterwards.
        let Ok(state_file) = StateFile::open(files.state_path(), Patience::at_most(timeout)) else {
            return Ok(Some(Holder::user(who)));
        };
        let who = stop_request::find_requester(files, number, run_id)?.unwrap_or(who);

        let record = state_file.state().slots.get(&number);
        match record.and_then(|slot| slot.successor.as_ref()) {
            Some(successor) if successor.who == who => Ok(Some(successor.clone())),
            _ => Ok(Some(Holder::user(who))),
        }
    }
}

/// Whether a trusted user vouches for the record `rival`, either because only such users can write
/// the state file, or because the kernel says that one of them runs the process that holds the slot.
fn is_trusted(files: &LockFiles, rival: &Slot) -> bool {
    let owner = stop_request::holder_process(files, rival).and_then(process_table::owner);
    let is_trusted_process = owner.is_some_and(|uid| files.trusted_users().contains(&uid));

    // Without independent record locks, the process ID comes from the state file.
    files.is_state_trusted() || (is_trusted_process && HAS_INDEPENDENT_RECORD_LOCKS)
}
