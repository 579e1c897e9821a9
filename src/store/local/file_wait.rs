//! Waits in flock(2) for a holder that won't wake the next waiter: flock(1), or a killed run.
//!
//! Polling would notice that holder's release too, but it would lose every time against other
//! programs that are blocked in flock(2). So the first waiter blocks as they do, in a thread.
//!
//! Portable mode polls instead, because on macOS a blocked thread takes the lock even while its process
//! is suspended.

use std::fs::File;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::files::LockFiles;
use super::open::{AtPath, find_at_path};
use super::queue::Bell;
use crate::sys::suspension::NoSuspension;
use crate::sys::{file, thread};

/// How long the thread keeps the lock file locked for the waiter's next attempt. That attempt
/// normally follows at once, but it may have to wait for the state file.
const KEEP_FOR_ATTEMPT: Duration = Duration::from_millis(200);

/// A background thread that is blocked in flock(2) on NAME.lock.
///
/// The call can't be cancelled, so dropping this value leaves the thread waiting. When the thread
/// eventually gets the lock, it releases the lock right away.
#[derive(Debug)]
pub struct FileWait {
    stage: Arc<Mutex<Stage>>,
    /// Nothing is ever sent. Dropping the sender tells the thread that nobody needs the file.
    _interest: Sender<()>,
}

#[derive(Debug)]
enum Stage {
    Blocked(Arc<File>),
    Locked(Arc<File>),
    /// The file has been taken by an attempt, or unlocked again.
    Over,
}

impl FileWait {
    /// Starts the wait, which rings `bell` when it has locked the file. Returns `None` if the waiter
    /// has to make do with polling, for example in portable mode or because of a process limit.
    pub fn start(files: &LockFiles, bell: &Bell) -> Option<FileWait> {
        // If the file is missing, its holder is about to create it again.
        if !file::SUSPENSION_INTERRUPTS_FLOCK || !files.has_lock_file(0).ok()? {
            return None;
        }

        // If the file is unlocked, something else blocks the run. flock(2) would succeed at once
        // and wake the run after every attempt, causing a busy loop.
        let (file, was_free) = files.open_and_try_lock(0).ok()?;
        if was_free {
            return None;
        }
        let ring = bell.ringer().ok()?;

        let (interest, loss_of_interest) = mpsc::channel();
        let stage = Arc::new(Mutex::new(Stage::Blocked(Arc::clone(&file))));
        let wait = FileWait {
            stage: Arc::clone(&stage),
            _interest: interest,
        };

        let work = move || {
            // After an error, the waiter's next poll starts another wait. Ringing would make it spin.
            if file.lock().is_err() {
                *access(&stage) = Stage::Over;
                return;
            }

            let _no_suspension = NoSuspension::begin();
            *access(&stage) = Stage::Locked(file);
            ring();

            let _ = loss_of_interest.recv_timeout(KEEP_FOR_ATTEMPT);
            *access(&stage) = Stage::Over;
        };
        thread::spawn("flock", work).ok().map(|_| wait)
    }

    /// Whether the thread is still waiting for the right file. After a forced unlock, the old file no
    /// longer excludes anyone.
    pub fn is_blocked(&self, files: &LockFiles) -> bool {
        matches!(&*access(&self.stage), Stage::Blocked(file) if is_slot_zero(files, file))
    }

    /// Returns NAME.lock if the thread has locked it. The file stays locked until it is closed.
    pub fn into_locked_file(self, files: &LockFiles) -> Option<Arc<File>> {
        let stage = std::mem::replace(&mut *access(&self.stage), Stage::Over);
        match stage {
            Stage::Locked(file) if is_slot_zero(files, &file) => Some(file),
            _ => None,
        }
    }
}

fn is_slot_zero(files: &LockFiles, file: &File) -> bool {
    let found = find_at_path(&files.slot_path(0), file);
    matches!(found, Ok(AtPath::SameFile))
}

fn access(stage: &Mutex<Stage>) -> MutexGuard<'_, Stage> {
    stage.lock().unwrap_or_else(PoisonError::into_inner)
}
