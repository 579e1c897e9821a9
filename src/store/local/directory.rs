//! Chooses the default lock directory, which is private to the current user.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::error::{Action, Error, Result};
use crate::sys::file::is_on_read_only_file_system;
use crate::sys::file_system::FALLBACK_FOR_LOCKS;
use crate::sys::user;

/// The user IDs of system accounts. Only these may keep their locks in /dev/shm, because systemd
/// deletes a regular user's files there on logout.
const SYSTEM_USERS: Range<u32> = 0..1000;

const ROOT: u32 = 0;

const WRITABLE_BY_GROUP_OR_OTHERS: u32 = 0o022;
const WRITABLE_AND_SEARCHABLE_BY_OTHERS: u32 = 0o003;

/// Returns the current user's default lock directory, and creates it if necessary.
pub fn create_default() -> Result<PathBuf> {
    let uid = user::id();

    // Another user may take the chosen path before we create it, which changes root's choice.
    create_private(choose(uid)?).or_else(|_| create_private(choose(uid)?))
}

/// Returns another directory for the record of this host's alerts if the default lock directory is on a
/// read-only file system, as in `docker run --read-only`, and creates that directory if necessary.
///
/// The name differs from that of a lock directory, because [`choose`] might otherwise pick it for locks.
pub fn create_substitute_for_alerts() -> Option<PathBuf> {
    let uid = user::id();
    let default = choose(uid).ok()?;
    let existing = default.ancestors().find_map(|path| File::open(path).ok())?;
    if !is_on_read_only_file_system(&existing).ok()? {
        return None;
    }

    let name = format!("tasklock-alerts-{uid}");
    let mut parents = ["/dev/shm", "/tmp"].into_iter();
    parents.find_map(|parent| create_private(Path::new(parent).join(&name)).ok())
}

fn create_private(path: PathBuf) -> Result<PathBuf> {
    // The directory usually exists already, so `create` is expected to fail. Report its error only
    // if the directory is still missing afterwards.
    let created = DirBuilder::new().mode(0o700).create(&path);
    let metadata = match path.symlink_metadata() {
        Ok(metadata) => metadata,
        Err(error) => {
            let cause = created.err().unwrap_or(error);
            return Err(Error::io(Action::Create, &path, cause));
        }
    };

    if !is_private_directory(&metadata, user::id()) {
        return Err(Error::DirectoryNotPrivate(path));
    }
    Ok(path)
}

/// Returns the path of the current user's default lock directory, unless that directory exists.
pub fn missing_default() -> Result<Option<PathBuf>> {
    let path = choose(user::id())?;
    Ok(path.symlink_metadata().is_err().then_some(path))
}

/// Returns the current user's default lock directory, which may not exist.
pub fn default_path() -> Option<PathBuf> {
    choose(user::id()).ok()
}

/// Returns the current user's default lock directory, or the directory in which it would be created.
pub fn default_directory_or_parent() -> Option<PathBuf> {
    let path = default_path()?;
    path.ancestors()
        .find(|path| path.exists())
        .map(Path::to_owned)
}

/// Chooses the path of a user's lock directory.
///
/// All of the user's processes should pick the same path, even if their groups, capabilities and
/// mounts differ. So we go by each directory's owner and permission bits, instead of trying to write to it.
/// Groups and capabilities still matter if /run/lock is closed to others, because a process that can't
/// enter it doesn't see the user's directory there, and moves on.
///
/// /tmp comes last, because a systemd service can have a private /tmp, but not a private /run or
/// /dev/shm. macOS has none of the preferred directories, so it always uses the fallback.
fn choose(uid: u32) -> Result<PathBuf> {
    let name = format!("tasklock-{uid}");

    // If the user already has a lock directory in /run, keep using it, even if a program such as
    // lvm(8) has since created /run/lock.
    let in_run = Path::new("/run").join(&name);
    if examine_candidate(&in_run)?.is_some_and(|metadata| metadata.is_dir()) {
        return Ok(in_run);
    }

    // Any user can take root's path in /run/lock, but only root can create the one in /run. Other users
    // have no such place to turn to.
    let in_run_lock = Path::new("/run/lock").join(&name);
    if uid == ROOT && is_taken_from_root(&in_run_lock) {
        return Ok(in_run);
    }

    // Keep using the user's own directory, even if /run/lock has since stopped being writable for everybody.
    if !in_run_lock.is_symlink()
        && examine_candidate(&in_run_lock)?
            .is_some_and(|metadata| is_private_directory(&metadata, uid))
    {
        return Ok(in_run_lock);
    }

    let mut parents = vec![Path::new("/run/lock"), Path::new("/run")];
    if SYSTEM_USERS.contains(&uid) {
        parents.push(Path::new("/dev/shm"));
    }
    for parent in parents {
        if examine_candidate(parent)?.is_some_and(|metadata| may_create_in(&metadata, uid)) {
            return Ok(parent.join(name));
        }
    }
    Ok(Path::new(FALLBACK_FOR_LOCKS).join(name))
}

/// Returns the metadata of `path`, or `None` if the path is missing or this user can't access it.
///
/// Any other error is returned, because it may be temporary. Falling back to the next candidate
/// could leave this run and the current lock holder using different directories.
fn examine_candidate(path: &Path) -> Result<Option<Metadata>> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => {
            Ok(None)
        }
        Err(error) => Err(Error::io(Action::Examine, path, error)),
    }
}

/// Whether something other than a directory of root's is at `path`. A directory of root's may hold locks,
/// so root never abandons it, whatever its permissions are.
fn is_taken_from_root(path: &Path) -> bool {
    path.symlink_metadata()
        .is_ok_and(|metadata| !metadata.is_dir() || metadata.uid() != ROOT)
}

fn may_create_in(directory: &Metadata, uid: u32) -> bool {
    let is_public =
        directory.mode() & WRITABLE_AND_SEARCHABLE_BY_OTHERS == WRITABLE_AND_SEARCHABLE_BY_OTHERS;
    is_public || directory.uid() == uid
}

fn is_private_directory(metadata: &Metadata, uid: u32) -> bool {
    metadata.is_dir() && metadata.uid() == uid && metadata.mode() & WRITABLE_BY_GROUP_OR_OTHERS == 0
}
