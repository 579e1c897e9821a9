//! Writes and reads stop requests, which ask a run to stop.
//!
//! A request is a dangling symbolic link named `NAME.stop.SLOT.UID`, whose target is the run's ID,
//! a space, and the name of the requester. Nobody can edit a link's target, so the link's owner
//! proves who made the request. The state file couldn't prove that, because anyone can write to it.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::error::{Action, Error, Result};
use super::files::LockFiles;
use super::open::{ROOT, examine};
use crate::model::Slot;
use crate::sys::file::{LockOwner, Problem, create_readable_symlink};
use crate::sys::{Pid, SendError, user};

/// In a user namespace, this user ID stands for every user who isn't mapped into it.
const OVERFLOW_UID: u32 = 65534;

/// Returns the tasklock process that holds `slot`, if its process ID can be determined (it may be
/// in another container).
pub fn holder_process(files: &LockFiles, slot: &Slot) -> Option<Pid> {
    match files.find_holder_process(slot)? {
        LockOwner::Process(pid) => Some(pid),
        LockOwner::Unknown => None,
    }
}

/// Returns an error if the current user isn't allowed to stop the holder of `slot`. The holder
/// would ignore such a request.
pub fn check_permission(files: &LockFiles, slot: &Slot) -> Result<()> {
    if has_authority_over(files, slot) || files.directory_owner() == Some(user::id()) {
        return Ok(());
    }
    Err(Error::MayNotStop {
        holder: Box::new(slot.holder.clone()),
        directory: files.directory().to_owned(),
    })
}

/// Whether the current user is root or owns the process that holds `slot`.
fn has_authority_over(files: &LockFiles, slot: &Slot) -> bool {
    let Some(holder_uid) = slot.uid else {
        // The holder is another program, whose user isn't recorded.
        return true;
    };

    match holder_process(files, slot) {
        // Prefer asking the kernel, because a run in a rootless container records itself as root.
        Some(pid) => may_signal(pid),
        None => [holder_uid, ROOT].contains(&user::id()),
    }
}

fn may_signal(pid: Pid) -> bool {
    pid.probe() != Err(SendError::NotPermitted)
}

/// Asks the holder of `slot` to stop, on behalf of `requester`.
pub fn write_request(files: &LockFiles, slot: &Slot, requester: &str) -> Result<()> {
    let uid = user::id();
    let target = format!("{} {requester}", slot.holder.id);

    // The holder may be our own run in another user namespace, where we have the user ID that it has
    // recorded. So also write the request under that ID. This is best effort, and a holder that really
    // is another user ignores the extra link, because it has the wrong owner.
    if let Some(holder_uid) = slot.uid
        && holder_uid != uid
        && may_write_request_as(files, holder_uid)
    {
        let _ = replace_link(&files.stop_path(slot.slot, holder_uid), &target);
    }

    let path = files.stop_path(slot.slot, uid);
    replace_link(&path, &target).map_err(|error| match Problem::of(&error) {
        Problem::NotPermitted | Problem::Unsupported => Error::StopUnsupported {
            directory: files.directory().to_owned(),
        },
        _ => Error::io(Action::Create, &path, error),
    })
}

fn may_write_request_as(files: &LockFiles, uid: u32) -> bool {
    match uid {
        ROOT => true,
        // Such a holder would take anybody's link for its own.
        OVERFLOW_UID => false,
        // In a sticky directory, our link would be in the way of that user's own requests for good.
        _ => !files.is_directory_sticky(),
    }
}

fn replace_link(path: &Path, target: &str) -> io::Result<()> {
    // If an old link exists but can't be removed, `symlink` fails too.
    let _ = fs::remove_file(path);
    create_readable_symlink(target, path)
}

/// Returns the name of the user who has asked the run `run_id` to stop. Requests from untrusted users
/// are ignored.
pub fn find_requester(files: &LockFiles, slot: u32, run_id: &str) -> Result<Option<String>> {
    for uid in files.trusted_users() {
        let Some(target) = read_link_owned_by(&files.stop_path(slot, uid), uid)? else {
            continue;
        };

        // Check the run ID. Links aren't deleted after use, so this one may be left over from an
        // earlier run.
        if let Some((addressee, requester)) = target.split_once(' ')
            && addressee == run_id
        {
            return Ok(Some(requester.to_owned()));
        }
    }
    Ok(None)
}

/// Returns the target of the link at `path`, unless the link is missing or isn't owned by `uid`.
fn read_link_owned_by(path: &Path, uid: u32) -> Result<Option<String>> {
    // Check the owner first. Other users can't replace the owner's link, so the check stays valid.
    let is_genuine = examine(path)?.is_some_and(|link| link.is_symlink() && link.uid() == uid);
    if !is_genuine {
        return Ok(None);
    }

    match path.read_link() {
        Ok(target) => Ok(Some(target.to_string_lossy().into_owned())),
        // The owner is in the middle of replacing the link with a new request.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(Action::Read, path, error)),
    }
}
