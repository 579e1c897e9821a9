//! The message of `status --alert`, which has one entry for each failed check.
//!
//! The message has to fit into a chat. If it is too long, it first drops the reasons of the entries,
//! and then the entries themselves.
//!
//! Each piece of text from the store is masked and shortened by itself. Masking the whole message would
//! let a single lock hide the others, for example if its name looked like the start of a secret.

use serde::{Deserialize, Serialize};

use crate::model::LockName;
use crate::output::tokens::without_tokens;
use crate::text::secrets::redact::hide_credentials;

/// How much of the message one reason can take, if other entries need room too.
const REASON_MAX_BYTES: usize = 600;

#[derive(Clone, Serialize, Deserialize)]
pub struct Checklist {
    /// Worst first.
    entries: Vec<Entry>,
}

/// What an alert says about one failed check.
pub struct ChecklistEntry {
    /// The result of [`quoted_name`].
    pub name: String,
    /// A sentence such as `"backup" is late`. It must not contain unmasked text from the store.
    pub statement: String,
    /// This is masked, and shortened if necessary.
    pub reason: String,
}

/// One failed check, at each length.
#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    name: String,
    with_reason: String,
}

impl Checklist {
    pub fn new(failed: Vec<ChecklistEntry>) -> Checklist {
        let has_neighbours = failed.len() > 1;
        let entries = failed
            .into_iter()
            .map(|entry| Entry::new(entry, has_neighbours));
        Checklist {
            entries: entries.collect(),
        }
    }

    /// Joins the entries with `separator`. The result has about `room` bytes at most.
    pub(super) fn render(&self, separator: &str, room: usize) -> String {
        let length = |line: &String| line.len() + separator.len();
        let and_more = |count: usize| format!("and {count} more");
        let room = room.saturating_sub(length(&and_more(self.entries.len())));

        // Unless all reasons fit, they get two thirds of the room, so that the rest can name more jobs.
        let all_reasons: usize = self
            .entries
            .iter()
            .map(|entry| length(&entry.with_reason))
            .sum();
        let room_for_reasons = if all_reasons <= room {
            room
        } else {
            room * 2 / 3
        };

        let mut lines = Vec::new();
        let mut used = 0;
        let mut reason_count = 0;
        for entry in &self.entries {
            let has_reason = used <= room_for_reasons && used + length(&entry.with_reason) <= room;
            let line = if has_reason && reason_count == lines.len() {
                reason_count += 1;
                &entry.with_reason
            } else {
                &entry.name
            };
            if used + length(line) > room {
                break;
            }
            used += length(line);
            lines.push(line.clone());
        }

        if lines.len() < self.entries.len() {
            lines.push(and_more(self.entries.len() - lines.len()));
        }
        lines.join(separator)
    }
}

impl Entry {
    fn new(entry: ChecklistEntry, has_neighbours: bool) -> Entry {
        let mut reason = masked(&entry.reason);
        if has_neighbours && reason.len() > REASON_MAX_BYTES {
            reason.truncate(reason.floor_char_boundary(REASON_MAX_BYTES));
            reason.push('…');
        }

        Entry {
            name: entry.name,
            with_reason: format!("{}: {reason}", entry.statement),
        }
    }
}

/// A lock's name as an alert shows it.
pub fn quoted_name(name: &LockName) -> String {
    format!("\"{}\"", masked(&name.to_string()))
}

fn masked(text: &str) -> String {
    hide_credentials(&without_tokens(text))
}
