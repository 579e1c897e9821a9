//! Waits for a state file that another process has locked.
//!
//! A file that keeps changing is *busy*: other requests are taking their turns, as when hundreds of runs
//! start together. A file that doesn't change is *stuck*, for example because its holder is suspended.

use std::fs::{File, TryLockError};
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::model::limits::TIMEOUTS_WHILE_BUSY;
use crate::store::local::error::{Error, Result};
use crate::store::local::open::got_lock;
use crate::sys::Tick;
use crate::sys::file::owner_of_flock;
use crate::sys::suspension::NoSuspension;

/// The minimum and maximum delay between attempts to lock the state file. Without exponential
/// backoff, hundreds of runs starting at once would starve the file's current holder of CPU time.
const LOCK_RETRY: Range<Duration> = Duration::from_millis(1)..Duration::from_millis(100);

/// How long a request waits for the state file.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// Counts from the last change of the file.
    if_stuck: Duration,
    /// Counts from the start of the wait.
    if_busy: Duration,
}

impl Patience {
    pub const NONE: Patience = Patience::at_most(Duration::ZERO);

    /// The usual patience of a request with this store timeout.
    pub fn of_request(timeout: Duration) -> Patience {
        Patience {
            if_stuck: timeout,
            if_busy: timeout.saturating_mul(TIMEOUTS_WHILE_BUSY),
        }
    }

    /// For a request that has something more urgent to do than to wait for its turn.
    pub const fn at_most(limit: Duration) -> Patience {
        Patience {
            if_stuck: limit,
            if_busy: limit,
        }
    }

    /// Waits for at most one store timeout or `limit`, even if the file is busy.
    pub fn capped(self, limit: Duration) -> Patience {
        Patience::at_most(self.if_stuck.min(limit))
    }

    pub fn if_busy_at_most(self, limit: Duration) -> Patience {
        Patience {
            if_busy: self.if_busy.min(limit),
            ..self
        }
    }
}

/// Repeats `try_lock` until it succeeds or `patience` has run out. A blocking flock(2) call won't do,
/// because it has no timeout.
pub fn lock_within(
    patience: Patience,
    path: &Path,
    file: &File,
    try_lock: fn(&File) -> std::result::Result<(), TryLockError>,
) -> Result<NoSuspension> {
    let started_at = Tick::now();
    let mut last_modified = None;
    let mut changed_at = None;

    loop {
        let no_suspension = NoSuspension::begin();
        if got_lock(try_lock(file), path)? {
            return Ok(no_suspension);
        }
        drop(no_suspension);

        let now = Tick::now();
        let modified = file.metadata().and_then(|file| file.modified()).ok();
        let previous = last_modified.replace(modified);
        if previous.is_some_and(|previous| previous != modified) {
            changed_at = Some(now);
        }

        if now.since(changed_at.unwrap_or(started_at)) >= patience.if_stuck {
            // Finding the process reads /proc/locks, which holds up every flock(2) call on the host.
            // That isn't worth it without a wait, because the file may then just be busy.
            let has_waited = !patience.if_stuck.is_zero();
            return Err(Error::StateLocked {
                path: path.to_owned(),
                process: has_waited.then(|| owner_of_flock(file)).flatten(),
            });
        }

        let waited = now.since(started_at);
        if changed_at.is_some() && waited >= patience.if_busy {
            return Err(Error::StateBusy(path.to_owned()));
        }
        thread::sleep((waited / 4).clamp(LOCK_RETRY.start, LOCK_RETRY.end));
    }
}
