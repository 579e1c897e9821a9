//! A waiter's ticket, the file `NAME.wait.NUMBER`. It shows other runs that the waiter is alive,
//! and who it is.
//!
//! The waiter keeps the file locked, so a killed waiter is recognized at once. It also touches the
//! file with every attempt, so a suspended waiter is recognized after a few seconds.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::WAITERS_SHOWN;
use super::bell::{self, Bell};
use crate::model::record::{is_default, record};
use crate::model::{Holder, Sequence, StoreTime};
use crate::store::local::files::LockFiles;
use crate::store::local::open::{AtPath, find_at_path, open, open_or_create};
use crate::sys::file::available_bytes;

/// Other runs pass over a waiter that hasn't renewed its ticket for this long. The manual promises
/// five seconds, which leaves half a second for the next waiter to start.
const STALLED_AFTER: Duration = Duration::from_millis(4500);
/// Reads are capped, because another user could make a ticket arbitrarily large.
const READ_MAX_BYTES: u64 = 64 * 1024;

// A ticket with content takes a whole page, so a thousand of them would fill Debian's /run/lock.
/// Only this many waiters at the front describe themselves in their tickets.
const WAITERS_DESCRIBED: usize = WAITERS_SHOWN + 20;
/// The descriptions leave this much space for state files and for other programs.
const SPARE_BYTES: u64 = 1024 * 1024;

record! {
    /// The content of a ticket file.
    pub struct TicketRecord {
        pub holder: Holder,
        /// When the run started.
        #[serde(rename = "came")]
        pub started_at: StoreTime,
        /// When the run joined the queue.
        pub since: StoreTime,
        #[serde(skip_serializing_if = "is_default")]
        pub sequence: Option<Sequence>,
        #[serde(skip_serializing_if = "is_default")]
        pub once_key: Option<String>,
        /// The run's `--wait` in milliseconds, if it has a limit.
        #[serde(skip_serializing_if = "is_default")]
        pub wait_limit: Option<u64>,
    }
}

/// A waiter's own ticket. Dropping it deletes the waiter's files.
#[derive(Debug)]
pub struct Ticket {
    number: u64,
    path: PathBuf,
    file: File,
    bell: Bell,
}

impl Ticket {
    /// Creates the ticket with this number. Returns `None` if that fails, for example because the
    /// number is in use or the directory is read-only.
    pub fn create(files: &LockFiles, number: u64) -> Option<Ticket> {
        let path = files.ticket_path(number);
        let file = open_or_create(&path, OpenOptions::new().write(true)).ok()?;
        file.try_lock().ok()?;

        let bell = Bell::create(files.bell_path(number)).ok()?;
        let ticket = Ticket {
            number,
            path,
            file,
            bell,
        };
        ticket.renew().then_some(ticket)
    }

    pub fn number(&self) -> u64 {
        self.number
    }

    pub fn bell(&self) -> &Bell {
        &self.bell
    }

    /// Touches the file to show other runs that the waiter is still active. Returns false if the
    /// ticket is no longer usable, because one of its files was deleted or can't be changed.
    pub fn renew(&self) -> bool {
        self.is_in_place()
            && self.bell.is_in_place()
            && self.file.set_modified(SystemTime::now()).is_ok()
    }

    /// Whether the waiter at this position should describe itself, and hasn't done so yet. The first
    /// waiter always should, because messages name it.
    pub fn should_describe(&self, position: usize) -> bool {
        let is_space_short =
            || available_bytes(&self.file).is_some_and(|bytes| bytes < SPARE_BYTES);

        position <= WAITERS_DESCRIBED
            && self.file.metadata().is_ok_and(|file| file.len() == 0)
            && (position == 1 || !is_space_short())
    }

    /// Writes `record` into the ticket. If the disk is full, the waiter remains anonymous.
    pub fn describe(&self, record: &TicketRecord) {
        if let Ok(json) = serde_json::to_vec(record) {
            let _ = self.file.write_all_at(&json, 0);
            self.renew();
        }
    }

    fn is_in_place(&self) -> bool {
        matches!(find_at_path(&self.path, &self.file), Ok(AtPath::SameFile))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        // Errors are harmless here, because other runs clean up after a waiter that is gone.
        if self.is_in_place() {
            let _ = fs::remove_file(&self.path);
        }
        let _ = self.file.unlock();
    }
}

/// What a ticket says about its waiter.
pub enum Liveness {
    Live(LiveTicket),
    /// The waiter exists but isn't making attempts, or its ticket can't be examined.
    Stalled,
    Gone,
}

/// The ticket of another run that is actively waiting.
pub struct LiveTicket {
    pub number: u64,
    /// How long from now the waiter counts as live, unless it renews its ticket.
    pub valid_for: Duration,
    file: File,
}

impl LiveTicket {
    /// Returns `None` if the waiter hasn't described itself.
    pub fn read(&self) -> Option<TicketRecord> {
        let mut content = Vec::new();
        let mut file = (&self.file).take(READ_MAX_BYTES);
        file.read_to_end(&mut content).ok()?;
        serde_json::from_slice(&content).ok()
    }

    /// Who is waiting. The holder is anonymous if the waiter hasn't described itself.
    pub fn holder(&self) -> Holder {
        self.read().unwrap_or_default().holder
    }
}

/// Examines another run's ticket.
pub fn check(files: &LockFiles, number: u64) -> Liveness {
    let file = match open(&files.ticket_path(number), OpenOptions::new().read(true)) {
        Ok(Some(file)) => file,
        Ok(None) => return Liveness::Gone,
        Err(_) => return Liveness::Stalled,
    };

    match (file.try_lock_shared(), time_until_stalled(&file)) {
        (Ok(()), _) => Liveness::Gone,
        (Err(TryLockError::WouldBlock), Some(valid_for)) => Liveness::Live(LiveTicket {
            number,
            valid_for,
            file,
        }),
        (Err(_), _) => Liveness::Stalled,
    }
}

fn time_until_stalled(ticket: &File) -> Option<Duration> {
    let renewed_at = ticket.metadata().ok()?.modified().ok()?;

    // Use the absolute difference, so that a timestamp far in the future also counts as stale.
    // Otherwise, if the clock were set back, a suspended waiter would hold up the queue until the
    // clock caught up.
    let age = renewed_at
        .elapsed()
        .unwrap_or_else(|error| error.duration());
    STALLED_AFTER.checked_sub(age)
}

/// Deletes the files that a killed waiter has left behind.
pub fn delete(files: &LockFiles, number: u64) {
    // In a sticky directory, we can't delete another user's files. They are in nobody's way, because
    // ticket numbers aren't reused, and their owner's daily sweep deletes them.
    let _ = fs::remove_file(files.bell_path(number));
    let _ = fs::remove_file(files.ticket_path(number));
}

/// Tells the waiter with this ticket to make an attempt now.
pub fn wake(files: &LockFiles, number: u64) {
    bell::ring(&files.bell_path(number));
}
