//! Lets a holder check the state once a second, without parsing the file each time.
//!
//! A lock with 1,000 slots has a large state and 1,000 holders. If each of them parsed that state with
//! every renewal, they would keep several CPU cores busy.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::SystemTime;

use super::StateFile;
use crate::store::local::error::{Error, Result};
use crate::store::local::open::examine;
use crate::store::local::state::State;

/// For every so many bytes that the file has, one check is skipped. The file gets that large only if
/// about a hundred slots are in use.
const BYTES_PER_SKIPPED_CHECK: u64 = 128 * 1024;
const SKIPPED_CHECKS_MAX: u64 = 10;

/// Remembers the last time that the state passed a check.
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
    /// Returns whether the state at `path` meets `condition`, which must be the same in every call.
    /// If the file is large, the answer may be a few calls out of date.
    pub fn check(&mut self, path: PathBuf, condition: impl FnOnce(&State) -> bool) -> Result<bool> {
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
        let has_passed = match StateFile::peek(path) {
            // The file may be in the middle of being rewritten. Only a reader that locks it can tell.
            Err(Error::CorruptState(_)) => false,
            state => condition(&state?),
        };
        self.passed = revision.filter(|_| has_passed);
        Ok(has_passed)
    }
}
