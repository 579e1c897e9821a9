//! The file `NAME.tasklock`, which contains the state of a lock.
//!
//! Each change appends one line of JSON, and the last line is the current state. If a crash or a
//! full disk cuts a write short, the previous state is therefore still intact. The usual
//! alternative is to rename a new file into place, but a sticky directory doesn't allow replacing
//! another user's file.
//!
//! A power cut can lose the last lines, which mostly costs some history. So the file is only synced
//! when it is rewritten, and when its [`Safeguards`] change.
//!
//! Start with [`StateFile`].

mod lines;
mod locking;
mod sequence_backup;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{io, iter, mem};

use serde_json::Value;

use self::lines::{CurrentState, HistoryEntry};
pub use self::locking::Patience;
use self::locking::lock_within;
pub use self::watch::StateWatch;
use super::error::{Action, Error, IoContext, Result};
use super::files::LockFiles;
use super::open::{AtPath, find_at_path, open, open_or_create, protect_from_tmpfiles};
use super::state::{Safeguards, State};
use super::{mark, now, sync};
use crate::model::limits::{HISTORY_MAX, PARTICIPANTS_MAX, SLOTS_MAX};
use crate::model::record::READER;
use crate::model::{
    Assessment, Detail, Participant, PastRun, RunOutcome, StoreTime, failures_in_a_row,
};
use crate::sys::file_system::current_length;
use crate::sys::suspension::NoSuspension;

/// A state file is only compacted if it is larger than this. The limit is low because Debian's
/// /run/lock holds only 5 MB in total.
const COMPACT_ABOVE_BYTES: u64 = 64 * 1024;
/// How much of the file's end is read first. An ordinary state fits in this several times.
const TAIL_BYTES: u64 = 4 * 1024;
/// The maximum number of bytes to read at once. Reads are capped because another user could make
/// the file arbitrarily large. This is far more than a lock with 1,000 slots needs.
const READ_MAX_BYTES: u64 = 16 * 1024 * 1024;

/// How many participants a shortened history keeps. That many fit in one page beside the state.
const PARTICIPANTS_WHEN_SHORTENED: usize = 10;

/// An open state file, which stays locked until this value is dropped.
///
/// Each value is good for one update: after a successful [`write`](Self::write) or
/// [`write_shortened`](Self::write_shortened), its offsets are stale, and the file must be reopened
/// to change it again.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    file: File,
    /// The file's length in bytes.
    length: u64,
    /// The byte range that the current state was read from. The next line is written after it.
    span: Range<u64>,
    /// What the current state's line says about the history. Its runs are kept separate from
    /// `state.ended`, which holds only the runs that haven't been written yet.
    recorded: HistoryEntry,
    state: State,
    /// The safeguards that were read from the file.
    stored_safeguards: Safeguards,
    /// A process that was suspended with the file locked would block every other request. This field
    /// comes after `file`, so that it is dropped once the file is closed.
    no_suspension: Option<NoSuspension>,
}

impl StateFile {
    /// Opens and locks the file for writing, creating it if necessary.
    pub fn open(path: PathBuf, patience: Patience) -> Result<StateFile> {
        loop {
            let file = open_or_create(&path, OpenOptions::new().read(true).write(true))?;
            let no_suspension = lock_within(patience, &path, &file, File::try_lock)?;

            // `tasklock forget` or a cleanup may have deleted the file while we were waiting to
            // lock it.
            if find_at_path(&path, &file)? == AtPath::SameFile {
                protect_from_tmpfiles(&file);
                let mut state_file = StateFile::read(file, path)?;
                state_file.no_suspension = Some(no_suspension);
                sequence_backup::restore(&state_file.path, &mut state_file.state)?;
                return Ok(state_file);
            }
        }
    }

    /// Reads the state without changing or creating the file. Unlike [`Self::open`], this also
    /// loads the run history and the participants, if `detail` asks for them. A missing file yields
    /// the default state, plus any `--sequence` numbers from the backup.
    ///
    /// `reconcile` is applied to the state before the file is unlocked. Otherwise, a run that
    /// released the lock in between would appear to have crashed.
    pub fn snapshot(
        path: PathBuf,
        detail: Detail,
        patience: Patience,
        reconcile: impl FnOnce(&mut State) -> Result<()>,
    ) -> Result<State> {
        let Some(file) = open(&path, OpenOptions::new().read(true))? else {
            let mut state = State::default();
            sequence_backup::restore(&path, &mut state)?;
            reconcile(&mut state)?;
            return Ok(state);
        };
        let _no_suspension = lock_within(patience, &path, &file, File::try_lock_shared)?;
        let mut state_file = StateFile::read(file, path)?;
        let path = &state_file.path;
        sequence_backup::restore(path, &mut state_file.state)?;

        let since = now() - detail.history().unwrap_or_default();
        let ended = state_file.history(since).context(Action::Read, path)?;
        let participants = if detail.includes_participants() {
            state_file
                .participants(PARTICIPANTS_MAX)
                .context(Action::Read, path)?
        } else {
            BTreeMap::new()
        };

        let mut state = State {
            ended,
            participants,
            ..mem::take(&mut state_file.state)
        };
        reconcile(&mut state)?;
        Ok(state)
    }

    /// Reads the current state without locking the file, so that the caller can't hold anyone up.
    /// The state may be out of date, and reading it may fail because of a concurrent write. Don't act
    /// on it without opening the file properly. A missing file yields the default state.
    pub fn peek(path: PathBuf) -> Result<State> {
        match open(&path, OpenOptions::new().read(true))? {
            Some(file) => Ok(StateFile::read(file, path)?.state),
            None => Ok(State::default()),
        }
    }

    fn read(file: File, path: PathBuf) -> Result<StateFile> {
        let length = current_length(&file).context(Action::Read, &path)?;
        let current = read_current_state(&file, length).context(Action::Read, &path)?;
        let Some(CurrentState { mut state, span }) = current else {
            return Err(Error::CorruptState(path));
        };

        let minimum_reader = state.unknown.get("minimum_reader").and_then(Value::as_u64);
        if minimum_reader.is_some_and(|version| version > READER) {
            return Err(Error::NeedsUpgrade { name: state.name });
        }

        // Take the runs and participants out of the state so that they aren't written again. Each
        // line lists only those added since the previous line.
        let recorded = HistoryEntry::new(mem::take(&mut state.ended), &state.slots);
        state.participants.clear();
        Ok(StateFile {
            path,
            file,
            length,
            span,
            recorded,
            stored_safeguards: state.safeguards(),
            state,
            no_suspension: None,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the file had no state when it was opened.
    pub fn is_new(&self) -> bool {
        self.span.is_empty()
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    pub fn has_new_safeguards(&self) -> bool {
        self.state.safeguards() != self.stored_safeguards
    }

    /// Unlocks the file, and returns the state.
    pub fn close(self) -> State {
        self.state
    }

    /// Writes the changed state. It is safe to retry this method after an error, but it must not be
    /// called again once it has succeeded.
    pub fn write(&mut self) -> io::Result<()> {
        self.write_state()?;
        self.back_up_sequences();
        Ok(())
    }

    /// Rewrites the file with the state and only the last `run_count` runs, within the space that the
    /// file already occupies. This is for a full disk: unlike [`Self::write`], it overwrites the
    /// previous state if there is no room beside it.
    pub fn write_shortened(&mut self, run_count: usize) -> io::Result<()> {
        let line = self.compacted_line(run_count, PARTICIPANTS_WHEN_SHORTENED)?;
        let line_end = line.len() as u64;

        // An append that ran out of space has extended the file to the end of its last block.
        self.length = current_length(&self.file)?;
        if self.span.is_empty() || line_end > self.length {
            return Err(io::ErrorKind::StorageFull.into());
        }

        // Remove the previous state's newline before overwriting its start. If we crash before the
        // file is truncated, readers then ignore the rest of that state as an unfinished line.
        if line_end > self.span.start {
            self.file.set_len(self.span.end.max(line_end))?;
        }
        self.write_last_line(0, &line)?;
        self.back_up_sequences();
        Ok(())
    }

    fn back_up_sequences(&self) {
        // The change has taken effect, so a backup that can't be written must not fail the request.
        // The next write tries again.
        let _ = sequence_backup::save(&self.path, &self.state);
    }

    fn write_state(&mut self) -> io::Result<()> {
        // Record what the newest run means for the series of failures. Ignore errors, because
        // readers can also work out the number of failures from the history.
        if !self.state.ended.is_empty()
            && let Ok(before) = self.count_failures(1)
            && let Some(newest) = self.state.ended.last_mut()
        {
            newest.continue_series(before);
        }

        // If compacting fails, appending may still work, and the next write tries to compact again.
        if self.is_worth_compacting() && self.try_compact(HISTORY_MAX) {
            return Ok(());
        }
        match self.append() {
            // The file has reached `ulimit -f`, so freeing space elsewhere wouldn't help.
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge && self.try_compact(1) => {
                Ok(())
            }
            appended => appended,
        }
    }

    /// Whether the file is large, and compacting would free about half of it or more. With hundreds of
    /// slots or long records, the file is large even right after a compaction.
    fn is_worth_compacting(&self) -> bool {
        if self.span.end <= COMPACT_ABOVE_BYTES {
            return false;
        }

        // The result will be at least as long as the current state, and about as long as the last
        // result, which is the file's first line.
        let half = self.span.end / 2;
        let is_state_short = self.span.end - self.span.start < half;
        is_state_short
            && read_range(&self.file, 0..half.min(READ_MAX_BYTES))
                .is_ok_and(|start| start.contains(&b'\n') || half > READ_MAX_BYTES)
    }

    /// Builds a single line with the state, its last runs and its highest-ranked participants.
    fn compacted_line(&self, run_count: usize, participant_count: usize) -> io::Result<String> {
        let mut ended = self.history(StoreTime::UNSET)?;
        ended.drain(..ended.len().saturating_sub(run_count));
        // Drop runs whose outcome only a newer tasklock understands. Parsing discarded the original
        // value, so we can't write it back.
        ended.retain(|run| run.outcome != RunOutcome::Unknown);

        let state = State {
            ended,
            participants: self.participants(participant_count)?,
            ..self.state.clone()
        };
        Ok(serde_json::to_string(&state)? + "\n")
    }

    /// Deletes the file. If a pause or a fencing token has to be kept, the file is instead
    /// rewritten with only those records.
    pub fn forget(mut self, files: &LockFiles) -> Result<()> {
        // Delete the backup first. Once the state file is gone, our lock on it no longer keeps
        // another run from restoring the numbers.
        sequence_backup::delete(&self.path)?;

        let now = now();
        self.state.forget(now);

        // Keep the file while any holder has a mark (see `mark.rs`). A suspended holder keeps its
        // mark after `stop --force`, and only the stored fencing token shows that the mark is
        // stale.
        let has_marks = !mark::find_marked_slots(files, 0..SLOTS_MAX).is_empty();
        if !has_marks && !self.state.has_essentials(now) {
            return fs::remove_file(&self.path).context(Action::Delete, &self.path);
        }

        // With an empty span, the new line replaces the whole file.
        self.span = 0..0;
        self.append().context(Action::Write, &self.path)
    }

    /// Tries to rewrite the file as a single line with the last `run_count` runs.
    fn try_compact(&mut self, run_count: usize) -> bool {
        let Ok(line) = self.compacted_line(run_count, PARTICIPANTS_MAX) else {
            return false;
        };

        // Don't overwrite the current state's line, which must stay intact if the write is cut short.
        line.len() as u64 <= self.span.start && self.write_last_line(0, &line).is_ok()
    }

    fn append(&mut self) -> io::Result<()> {
        // Rewrite the newline that ends the previous line, in case a text editor removed it.
        let separator = if self.span.is_empty() { "" } else { "\n" };
        let json = serde_json::to_string(&self.state)?;
        self.write_last_line(self.span.end, &format!("{separator}{json}\n"))
    }

    /// Writes `line` at `offset`, and truncates whatever follows it.
    fn write_last_line(&mut self, offset: u64, line: &str) -> io::Result<()> {
        self.file.write_all_at(line.as_bytes(), offset)?;

        let end = offset + line.len() as u64;
        if end < self.length {
            // A file system may store the new length long before the new content. A power cut in between
            // would leave a mix of old and new blocks, without any intact state at the end.
            sync::to_disk(&self.path);
            self.file.set_len(end)?;
        }
        self.length = end;
        Ok(())
    }

    /// Returns the run history from `since` onward, oldest first. This includes runs that haven't been
    /// written yet. Unless the newest run was a success, its record includes the number of consecutive
    /// failures.
    fn history(&self, since: StoreTime) -> io::Result<Vec<PastRun>> {
        let unwritten = HistoryEntry::new(self.state.ended.clone(), &self.state.slots);
        let earlier_lines = read_range(&self.file, last_bytes(READ_MAX_BYTES, self.span.start))?;

        let newest_first = iter::once(unwritten)
            .chain(iter::once(self.recorded.clone()))
            .chain(lines::history(&earlier_lines).rev());
        let mut runs = lines::collect_history(newest_first, since);

        if let Some(newest) = runs.last_mut()
            && newest.assessment() != Assessment::Success
            && newest.failures.is_none()
        {
            newest.failures = Some(self.count_failures(0)?);
        }
        Ok(runs)
    }

    /// Counts the consecutive failures at the end of the history, including runs that haven't been
    /// written yet, but without the `left_out` newest runs.
    fn count_failures(&self, left_out: usize) -> io::Result<u32> {
        let earlier_lines = read_range(&self.file, last_bytes(READ_MAX_BYTES, self.span.start))?;
        let earlier_runs = lines::history(&earlier_lines).flat_map(|entry| entry.runs);

        let runs = earlier_runs
            .chain(self.recorded.runs.iter().cloned())
            .chain(self.state.ended.iter().cloned());
        Ok(failures_in_a_row(runs.rev().skip(left_out)))
    }

    /// Returns the latest request of up to `limit` participants, including unwritten requests.
    fn participants(&self, limit: usize) -> io::Result<BTreeMap<String, Participant>> {
        let content = read_range(&self.file, last_bytes(READ_MAX_BYTES, self.span.end))?;
        let written = lines::participants(&content);
        let unwritten = self.state.participants.clone();
        Ok(lines::collect_participants(written.chain(unwritten), limit))
    }
}

/// Finds the current state in a file of `length` bytes. Returns `None` if the file is corrupt.
fn read_current_state(file: &File, length: u64) -> io::Result<Option<CurrentState>> {
    let range = last_bytes(TAIL_BYTES, length);
    let content = read_range(file, range.clone())?;
    let current = lines::find_current_state(&content, range.start);

    let is_whole_file = range.start == 0;
    let is_whole_line = current
        .as_ref()
        .is_some_and(|found| found.span.start > range.start);
    if is_whole_file || is_whole_line {
        return Ok(current);
    }

    // The first read may have started in the middle of the state's line, so try again with a larger
    // range. If it returned only zeros, a power failure probably padded the file. The padding can
    // be any length, so in that case read from the start of the file.
    let range = if content.iter().all(|&byte| byte == 0) {
        0..length.min(READ_MAX_BYTES)
    } else {
        last_bytes(READ_MAX_BYTES, length)
    };
    let content = read_range(file, range.clone())?;
    Ok(lines::find_current_state(&content, range.start))
}

/// The range of up to `count` bytes before the offset `end`.
fn last_bytes(count: u64, end: u64) -> Range<u64> {
    end.saturating_sub(count)..end
}

fn read_range(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut content = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut content, range.start)?;
    Ok(content)
}
