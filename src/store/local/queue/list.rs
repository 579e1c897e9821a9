//! The file `NAME.tasklock-queue`, which lists the waiters in the order in which they may start.
//!
//! An entry is tiny and has a fixed size, so that even a list of thousands is read or written in
//! microseconds. Everything else about a waiter is in its [ticket](super::ticket).
//!
//! Only a process that has locked the state file writes the list, but anyone may read it at any
//! time. A list that is half written, damaged or deleted does no harm: an entry without a ticket is
//! removed, and a waiter that misses its entry puts it back.

use std::fs::{self, OpenOptions};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::store::local::error::{Action, IoContext, Result};
use crate::store::local::files::fnv1a;
use crate::store::local::open::{open, open_to_overwrite};

const ENTRY_BYTES: usize = 16;
/// Reads are capped, because another user could make the file arbitrarily large.
const READ_MAX_BYTES: u64 = 100_000 * ENTRY_BYTES as u64;
/// Ticket numbers have at most 16 digits, so that they fit into a file name.
const TICKET_LIMIT: u64 = 10_u64.pow(16);

// An entry is two 64-bit words. The first is the ticket number, and the second has these parts.
const GOES_FIRST: u64 = 1 << 63;
const IS_NESTED: u64 = 1 << 62;
const PIPELINE_BITS: u64 = (1 << 56) - 1;

/// A waiter's entry in the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Tickets are numbered in order of arrival.
    pub ticket: u64,
    /// The waiter is a step whose pipeline has had the lock at some point during the wait.
    pub goes_first: bool,
    /// The waiter is nested in a holder of the lock.
    pub is_nested: bool,
    pub pipeline: Option<PipelineHash>,
}

/// Stands for a pipeline's ID (`--step-of`), which can have any length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PipelineHash(u64);

impl PipelineHash {
    pub fn of(pipeline: &str) -> PipelineHash {
        // The file uses 0 for a waiter that isn't a step.
        let hash = fnv1a(pipeline.as_bytes()) as u64 & PIPELINE_BITS;
        PipelineHash(hash.max(1))
    }
}

impl Entry {
    /// The sort key of the list. The waiter with the lowest value is served first.
    pub fn rank(&self) -> (bool, u64) {
        (!self.goes_first, self.ticket)
    }

    fn decode(bytes: [u8; ENTRY_BYTES]) -> Entry {
        let both_words = u128::from_be_bytes(bytes);
        let details = both_words as u64;
        let pipeline = details & PIPELINE_BITS;

        Entry {
            ticket: (both_words >> 64) as u64,
            goes_first: details & GOES_FIRST != 0,
            is_nested: details & IS_NESTED != 0,
            pipeline: (pipeline != 0).then_some(PipelineHash(pipeline)),
        }
    }

    fn encode(&self) -> [u8; ENTRY_BYTES] {
        let mut details = self.pipeline.map_or(0, |hash| hash.0);
        if self.goes_first {
            details |= GOES_FIRST;
        }
        if self.is_nested {
            details |= IS_NESTED;
        }
        ((u128::from(self.ticket) << 64) | u128::from(details)).to_be_bytes()
    }
}

/// Reads the list, sorted by [`Entry::rank`]. A missing file is an empty list.
pub fn read(path: &Path) -> Result<Vec<Entry>> {
    let Some(file) = open(path, OpenOptions::new().read(true))? else {
        return Ok(Vec::new());
    };
    let length = file.metadata().context(Action::Read, path)?.len();
    let mut content = Vec::with_capacity(length.min(READ_MAX_BYTES) as usize + 1);
    file.take(READ_MAX_BYTES)
        .read_to_end(&mut content)
        .context(Action::Read, path)?;

    let (chunks, _incomplete) = content.as_chunks::<ENTRY_BYTES>();
    let mut entries: Vec<Entry> = chunks.iter().map(|bytes| Entry::decode(*bytes)).collect();

    // None of these steps changes a list that is intact.
    entries.retain(|entry| entry.ticket < TICKET_LIMIT);
    entries.sort_unstable_by_key(Entry::rank);
    entries.dedup();
    Ok(entries)
}

/// Replaces the list. The caller must have locked the state file.
pub fn write(path: &Path, entries: &[Entry]) -> Result<()> {
    // In a sticky directory, we can't delete a list that another user created. It is truncated below.
    if entries.is_empty() && fs::remove_file(path).is_ok() {
        return Ok(());
    }

    let chunks: Vec<[u8; ENTRY_BYTES]> = entries.iter().map(Entry::encode).collect();
    let content = chunks.as_flattened();

    let file = open_to_overwrite(path, OpenOptions::new().write(true))?;
    file.write_all_at(content, 0).context(Action::Write, path)?;
    file.set_len(content.len() as u64)
        .context(Action::Write, path)
}
