//! The files that belong to one lock. `docs/formats.md` lists them.
//!
//! In a sticky directory such as /run/lock, every user can write to a lock's state file, so its
//! contents can't be trusted. However, a file there can only be deleted or replaced by its owner,
//! by the owner of the directory, or by root.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::{Action, IoContext, Result};
use super::open::{
    self, AtPath, ROOT, STICKY, examine, find_at_path, got_lock, open, open_or_create,
    protect_from_tmpfiles,
};
use crate::model::{LockName, Slot};
use crate::sys::file::{self, LockOwner, Problem};
use crate::sys::{Pid, process_table, user};

/// The maximum length of the lock name part of a file name. File names are limited to 255 bytes,
/// and this leaves room for the longest suffix, `.wait.` and 16 digits.
const STEM_MAX_BYTES: usize = 230;
/// If a lock name is too long for a file name, this prefix and a hash of the name are used instead.
const HASHED_PREFIX: &str = "%long-";

/// Locates a lock's files, and locks or inspects them.
#[derive(Debug)]
pub struct LockFiles {
    directory: PathBuf,
    /// The encoded lock name. All of the lock's file names start with it.
    stem: String,
}

impl LockFiles {
    pub fn new(directory: PathBuf, name: &LockName) -> LockFiles {
        LockFiles {
            directory,
            stem: encode(name),
        }
    }

    /// Returns the lock that `path` belongs to, if `path` is a state file or slot 0's lock file.
    pub fn from_path(path: &Path) -> Option<LockFiles> {
        let file_name = path.file_name()?.to_str()?;
        let stem = file_name
            .strip_suffix(".tasklock")
            .or_else(|| file_name.strip_suffix(".lock"))?;

        Some(LockFiles {
            directory: path.parent()?.to_owned(),
            stem: stem.to_owned(),
        })
    }

    /// Returns the lock and the ticket number that `path` belongs to, if `path` is a ticket file.
    pub fn from_ticket_path(path: &Path) -> Option<(LockFiles, u64)> {
        let (stem, number) = path.file_name()?.to_str()?.rsplit_once(".wait.")?;
        let files = LockFiles {
            directory: path.parent()?.to_owned(),
            stem: stem.to_owned(),
        };
        Some((files, number.parse().ok()?))
    }

    /// Finds all locks in `directory`, keyed by name. If a lock has a hashed name, its key is the
    /// hash, and the real name has to be read from the state file.
    pub fn find_all(directory: &Path) -> Result<BTreeMap<LockName, LockFiles>> {
        let mut locks = BTreeMap::new();
        for entry in directory.read_dir().context(Action::List, directory)? {
            let path = entry.context(Action::List, directory)?.path();
            if let Some(files) = LockFiles::from_path(&path)
                && let Some(name) = decode(&files.stem)
            {
                locks.insert(name, files);
            }
        }
        Ok(locks)
    }

    /// Whether the file names use a hash because the lock's name is too long. If so, the real name
    /// is only in the state file.
    pub fn has_hashed_name(&self) -> bool {
        self.stem.starts_with(HASHED_PREFIX)
    }

    /// A number that stands for this lock, and is the same in every version of tasklock.
    pub fn hash(&self) -> u128 {
        fnv1a(self.stem.as_bytes())
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn state_path(&self) -> PathBuf {
        self.path("tasklock")
    }

    /// Whether the state file exists. A missing directory is an error.
    pub fn has_state_file(&self) -> Result<bool> {
        let state_file = open(&self.state_path(), OpenOptions::new().read(true))?;
        Ok(state_file.is_some())
    }

    pub fn slot_path(&self, slot: u32) -> PathBuf {
        match slot {
            0 => self.path("lock"),
            _ => self.path(&format!("lock.{slot}")),
        }
    }

    /// The path of the symbolic link that user `uid` creates to ask the holder of `slot` to stop.
    pub fn stop_path(&self, slot: u32, uid: u32) -> PathBuf {
        self.path(&format!("stop.{slot}.{uid}"))
    }

    /// The path of a ticket file. A waiter keeps its ticket file locked while it is in the queue.
    pub fn ticket_path(&self, ticket: u64) -> PathBuf {
        self.path(&format!("wait.{ticket}"))
    }

    /// The path of the named pipe that wakes the waiter with this ticket.
    pub fn bell_path(&self, ticket: u64) -> PathBuf {
        self.path(&format!("wake.{ticket}"))
    }

    pub fn queue_path(&self) -> PathBuf {
        self.path("tasklock-queue")
    }

    fn path(&self, suffix: &str) -> PathBuf {
        self.directory.join(format!("{}.{suffix}", self.stem))
    }

    /// The user ID of the directory's owner, or `None` if the directory can't be examined.
    pub fn directory_owner(&self) -> Option<u32> {
        self.directory
            .metadata()
            .ok()
            .map(|metadata| metadata.uid())
    }

    pub fn is_directory_sticky(&self) -> bool {
        let metadata = self.directory.metadata();
        metadata.is_ok_and(|metadata| metadata.mode() & STICKY != 0)
    }

    /// The users who may stop this user's runs: root, this user, and the owner of the directory.
    pub fn trusted_users(&self) -> Vec<u32> {
        let mut users = vec![ROOT, user::id()];
        users.extend(self.directory_owner());
        users
    }

    /// Whether only [trusted users](Self::trusted_users) can have written the state file.
    pub fn is_state_trusted(&self) -> bool {
        const WRITABLE_BY_GROUP_OR_OTHERS: u32 = 0o022;

        let Ok(Some(file)) = examine(&self.state_path()) else {
            return false;
        };
        self.trusted_users().contains(&file.uid()) && file.mode() & WRITABLE_BY_GROUP_OR_OTHERS == 0
    }

    /// Returns a file of this lock that exists, but that this user can't use.
    pub fn find_inaccessible_file(&self) -> Option<PathBuf> {
        let state_path = self.state_path();
        if file::is_write_denied(&state_path) {
            return Some(state_path);
        }
        let paths = [state_path, self.slot_path(0)];
        paths.into_iter().find(|path| file::is_read_denied(path))
    }

    /// Opens a slot's file, creating it if necessary. Returns the file, and whether we could lock it.
    pub fn open_and_try_lock(&self, slot: u32) -> Result<(Arc<File>, bool)> {
        // Open the file read-only. That is enough for flock(2) on local file systems, and also
        // works for users who have no write permission.
        let path = self.slot_path(slot);
        let mut file = open_or_create(&path, OpenOptions::new().read(true))?;
        protect_from_tmpfiles(&file);
        let mut result = file.try_lock();

        // NFS grants an exclusive lock only if the file is open for writing.
        if let Err(TryLockError::Error(error)) = &result
            && Problem::of(error) == Problem::NotOpenForWriting
        {
            file = open_or_create(&path, OpenOptions::new().write(true))?;
            result = file.try_lock();
        }
        Ok((Arc::new(file), got_lock(result, &path)?))
    }

    pub fn has_lock_file(&self, slot: u32) -> Result<bool> {
        Ok(examine(&self.slot_path(slot))?.is_some())
    }

    /// Lets other processes see that this tasklock process is the one that has locked `file`.
    ///
    /// The flock(2) lock doesn't show that tasklock is alive, because the command and its descendants
    /// inherit it. So tasklock also takes an fcntl(2) record lock, which isn't inherited. Unlike a
    /// process ID, a record lock means the same thing in every container. Closing any descriptor for
    /// the file releases the record lock, so call this again after examining the lock's files.
    pub fn show_holder_alive(file: &File) {
        // This fails on macOS and on NFS, where our flock(2) lock is itself a kind of record lock.
        // That's harmless, because other processes see that lock instead.
        let _ = file::lock_byte(file, 0);
    }

    /// Finds the tasklock process that holds a slot, using the fcntl(2) record lock that
    /// [`Self::show_holder_alive`] takes. Returns `None` if there is definitely no such process, and
    /// `LockOwner::Unknown` if the check fails.
    pub fn find_holder_process(&self, slot: &Slot) -> Option<LockOwner> {
        // Without record locks, we have to rely on the process ID in the state file. Other users may
        // be able to change it, but the only signal that we send to a holder is a harmless wake-up.
        if !file::HAS_INDEPENDENT_RECORD_LOCKS {
            return match Pid::new(slot.holder.pid) {
                Some(pid) if process_table::state(pid).has_exited() => None,
                Some(pid) => Some(LockOwner::Process(pid)),
                None => Some(LockOwner::Unknown),
            };
        }

        let Ok(Some(file)) = open(&self.slot_path(slot.slot), OpenOptions::new().read(true)) else {
            return Some(LockOwner::Unknown);
        };
        file::owner_of_bytes(&file, 0..1).unwrap_or(Some(LockOwner::Unknown))
    }

    /// Frees a held slot by replacing its lock file with a new file, because there is no way to
    /// take an flock(2) lock away from a process.
    pub fn free_by_force(&self, slot: u32) -> Result<()> {
        open::replace(&self.slot_path(slot))
    }

    /// Whether a trusted user has force-unlocked the slot by replacing its lock file, which we have
    /// open as `file`. A replacement by anyone else is ignored. Otherwise, whoever happens to own
    /// the lock file could stop our command.
    pub fn is_freed(&self, slot: u32, file: &File) -> Result<bool> {
        let path = self.slot_path(slot);
        if find_at_path(&path, file)? != AtPath::OtherFile {
            return Ok(false);
        }
        let Some(replacement) = examine(&path)? else {
            return Ok(false);
        };

        // An untrusted user could hard-link one of root's files here, so check the link count too.
        Ok(self.trusted_users().contains(&replacement.uid()) && replacement.nlink() == 1)
    }
}

/// Appends `suffix` to a file's name. `with_extension` would turn the state file of the lock "." into
/// "..".
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

/// Turns a lock name into the stem of its file names. As few characters as possible are escaped, so
/// that users of flock(1) can guess the name of the lock file.
fn encode(name: &LockName) -> String {
    let escaped = name.as_str().replace('%', "%25").replace('/', "%2F");
    if escaped.len() <= STEM_MAX_BYTES {
        return escaped;
    }
    format!("{HASHED_PREFIX}{:032x}", fnv1a(escaped.as_bytes()))
}

fn decode(stem: &str) -> Option<LockName> {
    stem.replace("%2F", "/").replace("%25", "%").parse().ok()
}

/// Computes the 128-bit FNV-1a hash. The hashers in `std` won't do, because their output may change
/// between Rust versions.
pub fn fnv1a(bytes: &[u8]) -> u128 {
    const OFFSET_BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = (1 << 88) + 0x13b;

    bytes.iter().fold(OFFSET_BASIS, |hash, &byte| {
        (hash ^ u128::from(byte)).wrapping_mul(PRIME)
    })
}
