//! Parses the lines of a state file, any of which may be damaged.
//!
//! Parsing is lenient: a field that is missing or has the wrong type gets its default value. An empty
//! name or a start time of 0 therefore means that the record has no usable value for that field.
//!
//! A file has up to a hundred lines, and a line has up to 1,000 slots. Parsing all of that is most of
//! what a request costs, so the readers of earlier lines parse only the fields that they need.

use std::collections::BTreeMap;
use std::ops::Range;

use memchr::{memchr_iter, memmem};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::model::limits::HISTORY_MAX;
use crate::model::record::default_on_error;
use crate::model::{Participant, PastRun, RunOutcome, Slot, StoreTime};
use crate::store::local::state::State;

/// How every line with a state begins. The file format requires `name` to be the first field, and
/// serde writes it first because [`State`] declares it first.
const STATE_PREFIX: &[u8] = br#"{"name":"#;

/// The state that is in effect, and where it is in the file.
#[derive(Default)]
pub struct CurrentState {
    pub state: State,
    /// The byte offsets from the start of the state's line to the end of the last intact line,
    /// excluding its newline. The range is empty if the file has no state yet.
    pub span: Range<u64>,
}

/// Finds the last line with a state in `content`, which is the part of a file that begins at byte
/// `offset`. Returns the default state if the first write never completed, and `None` if `content`
/// is corrupt.
///
/// `content` is parsed as if it were the whole file. If `offset` isn't 0, the first line may be a
/// fragment, which can look like corruption or like an unfinished first write. The result is then
/// reliable only if its span starts after `offset`; otherwise the caller should read more of the file.
pub fn find_current_state(content: &[u8], offset: u64) -> Option<CurrentState> {
    let mut intact_until = None;
    let mut line_end = content.len();

    for line in split_lines(content).into_iter().rev() {
        let line_start = line_end - line.len();

        // Blank lines are skipped. The final newline yields one, and an editor may add more.
        if !line.trim_ascii().is_empty() {
            match serde_json::from_slice::<State>(line) {
                Ok(state) => {
                    let end = *intact_until.get_or_insert(line_end);

                    // Every state has a name. Lines without a name are reserved for other kinds of
                    // records that later versions may add, so they are skipped but not overwritten.
                    if !state.name.is_empty() {
                        let span = offset + line_start as u64..offset + end as u64;
                        return Some(CurrentState { state, span });
                    }
                }
                // A crash can cut off the last line, which then lacks its newline.
                Err(_) if line_end == content.len() => {}
                Err(_) => return None,
            }
        }
        line_end = line_start.saturating_sub(1);
    }

    let is_new = intact_until.is_none() && is_unfinished_first_line(content);
    is_new.then(CurrentState::default)
}

/// Whether `content`, which has no intact line, looks like an interrupted first write. Such a write
/// leaves the beginning of a state, or zero bytes after a power failure. Anything else may be another
/// program's file, and must not be overwritten.
fn is_unfinished_first_line(content: &[u8]) -> bool {
    let written = content.split(|&byte| byte == 0).next().unwrap_or_default();
    written.starts_with(STATE_PREFIX) || STATE_PREFIX.starts_with(written)
}

/// Splits at every newline, like `slice::split`, which would examine one byte at a time.
fn split_lines(content: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    let mut start = 0;
    for end in memchr_iter(b'\n', content).chain([content.len()]) {
        lines.push(&content[start..end]);
        start = end + 1;
    }
    lines
}

/// What one line adds to the history.
#[derive(Clone, Debug)]
pub struct HistoryEntry {
    /// The runs that have finished since the previous line, oldest first.
    pub runs: Vec<PastRun>,
    /// The slots that have kept other runs out.
    blocking_slots: Vec<Slot>,
}

impl HistoryEntry {
    pub fn new(runs: Vec<PastRun>, slots: &BTreeMap<u32, Slot>) -> HistoryEntry {
        let blocking = slots.values().filter(|slot| slot.blocked > 0);
        HistoryEntry {
            runs,
            blocking_slots: blocking.cloned().collect(),
        }
    }
}

/// Parses the history in each line. Corrupt lines are skipped.
pub fn history(content: &[u8]) -> impl DoubleEndedIterator<Item = HistoryEntry> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Line<'a> {
        #[serde(deserialize_with = "default_on_error")]
        ended: Vec<PastRun>,
        #[serde(borrow)]
        slots: Option<&'a RawValue>,
    }

    split_lines(content).into_iter().filter_map(|line| {
        let line: Line<'_> = serde_json::from_slice(line).ok()?;

        // A slot's record has the field `blocked` only if its value isn't 0.
        let slots = line.slots.map(RawValue::get);
        let slots = slots.filter(|json| json.contains(r#""blocked""#));
        let slots = slots.and_then(|json| serde_json::from_str(json).ok());
        Some(HistoryEntry::new(line.ended, &slots.unwrap_or_default()))
    })
}

/// Parses the participants' requests in all lines, oldest first. Corrupt lines are skipped.
pub fn participants(content: &[u8]) -> impl Iterator<Item = (String, Participant)> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Line {
        #[serde(deserialize_with = "default_on_error")]
        participants: BTreeMap<String, Participant>,
    }

    // The line of a release lacks the field, and searching is much faster than parsing.
    let field = memmem::Finder::new(r#""participants""#);
    split_lines(content)
        .into_iter()
        .filter(move |line| field.find(line).is_some())
        .filter_map(|line| serde_json::from_slice::<Line>(line).ok())
        .flat_map(|line| line.participants)
}

/// Collects up to [`HISTORY_MAX`] of the most recent runs, back to and including the first run that
/// finished before `since`. The result is ordered from oldest to newest.
pub fn collect_history(
    newest_first: impl Iterator<Item = HistoryEntry>,
    since: StoreTime,
) -> Vec<PastRun> {
    // A run's minimum hold can block other runs after the run was written to the history. Those skips
    // are counted only in the slot's record, so the newest such record overrides the history's count.
    let mut blocking_slots = BTreeMap::new();
    let mut runs = Vec::new();

    'entries: for entry in newest_first {
        for slot in entry.blocking_slots {
            blocking_slots
                .entry((slot.slot, slot.fence))
                .or_insert(slot);
        }

        // A start time of 0 means that the field is missing or damaged, so the run can't be shown.
        for mut run in entry
            .runs
            .into_iter()
            .rev()
            .filter(|run| run.started.is_set())
        {
            if let Some(slot) = blocking_slots.get(&(run.slot, run.fence)) {
                run.blocked = slot.blocked;
                run.blocked_at = slot.blocked_at;
                run.blocked_who.clone_from(&slot.blocked_who);
            }

            // A crashed run is recorded late, so newer runs may precede it.
            let is_old = run.ended() < since && run.outcome != RunOutcome::Vanished;
            runs.push(run);
            if is_old || runs.len() == HISTORY_MAX {
                break 'entries;
            }
        }
    }

    runs.reverse();
    runs
}

/// Reduces a log of requests to one record per participant, keyed by `user@host`.
///
/// Only the `limit` highest-ranked participants are kept, plus any that tie for last
/// place. The limit only serves to keep the file small, so exceeding it is harmless. Ties are also
/// rare, because a rank includes the time of the request in milliseconds.
pub fn collect_participants(
    oldest_first: impl Iterator<Item = (String, Participant)>,
    limit: usize,
) -> BTreeMap<String, Participant> {
    let mut participants = BTreeMap::<String, Participant>::new();
    for (who, request) in oldest_first {
        // The new request replaces the previous one, but carries over the participant's statistics.
        let record = participants.entry(who).or_default();
        *record = request.after(record);
    }

    let mut ranks: Vec<_> = participants.values().map(Participant::rank).collect();
    ranks.sort_unstable_by(|a, b| b.cmp(a));
    if let Some(lowest_kept) = ranks.get(limit - 1) {
        participants.retain(|_, participant| participant.rank() >= *lowest_kept);
    }
    participants
}
