//! Makes a write survive a power cut.
//!
//! A sync is best effort. The write has already taken effect for other runs, so a disk that is slow or
//! can't sync must not fail the request.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use super::open::open;
use crate::sys::file_system::{self, Kind};
use crate::sys::thread;

/// How long a request waits for the disk. This is well below the store timeout, within which both this
/// request and those that wait for its state file have to finish.
const PATIENCE: Duration = Duration::from_millis(500);

/// Syncs the file at `path`. If that takes too long, the sync goes on in the background.
pub fn to_disk(path: &Path) {
    if file_system::kind(path) == Kind::Memory {
        return;
    }

    let path = PathBuf::from(path);
    let (sender, done) = mpsc::channel();
    let syncer = thread::spawn("sync", move || {
        sync_with_name(&path);
        let _ = sender.send(());
    });

    // A thread that hasn't exited yet would rule out a fork.
    if let Ok(syncer) = syncer
        && done.recv_timeout(PATIENCE).is_ok()
    {
        let _ = syncer.join();
    }
}

fn sync_with_name(path: &Path) {
    // Open the file anew, because a copy of the caller's descriptor would keep the file locked.
    if let Ok(Some(file)) = open(path, OpenOptions::new().write(true)) {
        let _ = file.sync_data();
    }

    // The file may be new, and its name is stored in the directory.
    if let Some(Ok(directory)) = path.parent().map(File::open) {
        let _ = directory.sync_all();
    }
}
