//! Lets a holder check its record once a second, without parsing the file each time.
//!
//! A lock with 1,000 slots has a large state and 1,000 holders. If each of them parsed that state with
//! every renewal, they would keep several CPU cores busy.

use std::fs::OpenOptions;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use memchr::{memmem, memrchr};
use serde_json::Deserializer;

use super::{READ_MAX_BYTES, StateFile, last_bytes, read_range};
use crate::model::{Slot, StoreTime};
use crate::store::local::error::{Error, Result};
use crate::store::local::open::{examine, open};
use crate::sys::file_system::current_length;

/// How much of the file a search reads at once. If the buffer were much larger, the allocator would
/// request it from the kernel each time, which costs more than the search.
const CHUNK_BYTES: u64 = 32 * 1024;

/// A holder skips one check per 128 KiB of the file, a size that takes about a hundred slots in use. The
/// holder then notices a lost record later, but its slot's file stays locked in the meantime.
const BYTES_PER_SKIPPED_CHECK: u64 = 128 * 1024;
const SKIPPED_CHECKS_MAX: u64 = 10;

/// Remembers which revision of the file last passed a check.
#[derive(Debug, Default)]
pub struct StateWatch {
    passed: Option<Revision>,
    skipped_checks: u64,
}

/// Metadata that changes whenever the file's content does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Revision {
    inode: u64,
    length: u64,
    modified_at: Option<SystemTime>,
}

impl StateWatch {
    /// Returns whether the state at `path` still says that the run holds the slot that it was `granted`.
    /// If the file is large, `true` may be a few calls out of date. After `false`, the caller has to look
    /// again with the state file locked, because we read that file without locking it.
    pub fn has_record_of(&mut self, path: PathBuf, granted: &Slot, now: StoreTime) -> Result<bool> {
        let revision = examine(&path)?.map(|file| Revision {
            inode: file.ino(),
            length: file.len(),
            modified_at: file.modified().ok(),
        });

        if let (Some(passed), Some(current)) = (self.passed, revision) {
            let checks_to_skip = SKIPPED_CHECKS_MAX.min(current.length / BYTES_PER_SKIPPED_CHECK);
            if current == passed || self.skipped_checks < checks_to_skip {
                self.skipped_checks += 1;
                return Ok(true);
            }
        }

        *self = StateWatch::default();
        let is_found = search_last_line(&path, granted.slot)
            .is_some_and(|record| record.is_held_as(granted, now));
        let has_passed = is_found
            || match StateFile::peek(path) {
                // The file may only seem corrupt, because another process is rewriting it.
                Err(Error::CorruptState(_)) => false,
                state => state?.has_record_of(granted, now),
            };
        if has_passed {
            self.passed = revision;
        }
        Ok(has_passed)
    }
}

/// Finds the record of slot `number` in the file's last line, which is the current state as one JSON
/// object. It doesn't parse the other slots. This only finds a record that is formatted as tasklock writes
/// it, so `None` proves nothing.
fn search_last_line(path: &Path, number: u32) -> Option<Slot> {
    // This can't be part of a string, such as a command, because its quotes would be escaped there.
    let key = format!(r#""{number}":"#);
    let record_start = format!(r#"{key}{{"slot":{number},"#);

    let file = open(path, OpenOptions::new().read(true)).ok()??;
    let line_end = current_length(&file).ok()?.checked_sub(1)?;

    // Search backwards, in chunks that overlap by the length of what we are looking for.
    let step = CHUNK_BYTES as usize - record_start.len();
    let search_start = line_end.saturating_sub(READ_MAX_BYTES);
    for chunk_end in (search_start..=line_end).rev().step_by(step) {
        let range = last_bytes(CHUNK_BYTES, chunk_end);
        let chunk = read_range(&file, range.clone()).ok()?;
        let line_start = memrchr(b'\n', &chunk);
        let skipped = line_start.unwrap_or(0);

        if let Some(index) = memmem::find(&chunk[skipped..], record_start.as_bytes()) {
            let offset = range.start + (skipped + index + key.len()) as u64;
            let json = read_range(&file, offset..line_end.min(offset + CHUNK_BYTES)).ok()?;
            return Deserializer::from_slice(&json).into_iter().next()?.ok();
        }
        if line_start.is_some() {
            break;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::store::local::state::State;

    fn line_with_slots(count: u32, token: &str) -> String {
        let slot = |number| Slot {
            slot: number,
            token: token.to_owned(),
            ..Slot::default()
        };
        let state = State {
            slots: (0..count).map(|number| (number, slot(number))).collect(),
            ..State::default()
        };
        serde_json::to_string(&state).unwrap() + "\n"
    }

    #[test]
    fn every_slot_is_found_in_the_last_line_and_none_in_an_earlier_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let forged = r#""999":{"slot":999,"#;
        let content = line_with_slots(1000, "old") + &line_with_slots(999, forged);
        fs::write(&file, content).unwrap();

        for number in 0..999 {
            let record = search_last_line(file.path(), number).unwrap();
            assert_eq!((record.slot, record.token.as_str()), (number, forged));
        }
        assert_eq!(search_last_line(file.path(), 999), None);
    }
}
