//! The message of `status --alert`, which has one entry for each failed check.
//!
//! The message has to fit into a chat. If it is too long, it first drops the background of the entries,
//! then their reasons, and then the entries themselves. The lines at the end always stay.
//!
//! Each piece of text from the store is masked and shortened by itself. Masking the whole message would
//! let a single lock hide the others, for example if its name looked like the start of a secret.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::wording::check_heading;
use crate::output::describe::Advice;
use crate::output::nagios::{Check, Finding};
use crate::output::tokens::without_tokens;
use crate::sys::host;
use crate::text::printable::escape;
use crate::text::secrets::redact::hide_credentials;

/// How much of the message one reason can take, if other entries need room too.
const REASON_MAX_BYTES: usize = 600;

#[derive(Clone, Serialize, Deserialize)]
pub struct Checklist {
    heading: String,
    /// Worst first.
    entries: Vec<Entry>,
    /// The command that shows the reasons for which there is no room.
    command: Option<String>,
    /// The advice that several entries share, and the host that has checked.
    last_lines: Vec<String>,
    /// The clauses about repeats, which continue the last line.
    pub(super) suffix: String,
}

/// One failed check, at each length.
#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    name: String,
    with_reason: String,
    with_background: String,
}

impl Checklist {
    pub fn new(failed: &[&Check<'_>], command: Option<&str>) -> Checklist {
        let mut given = BTreeSet::new();
        let advice = failed.iter().filter_map(|check| check.advice);
        let shared = BTreeSet::from_iter(advice.filter(|advice| !given.insert(*advice)));
        let mut last_lines = Vec::from_iter(shared.iter().map(|advice| advice.for_several()));

        // The host that has noticed a late job isn't the place to look, so it comes last.
        let is_about_jobs = failed.iter().any(|check| {
            !check.background.is_empty()
                || check.advice.is_some()
                || check.finding == Finding::NothingWatched
        });
        let mut heading = String::new();
        if is_about_jobs {
            last_lines.push(format!("checked on {}", escape(&host::name())));
        } else {
            heading = check_heading();
        }

        Checklist {
            heading,
            entries: failed
                .iter()
                .map(|check| Entry::new(check, &shared, failed.len() > 1))
                .collect(),
            command: command.map(str::to_owned),
            last_lines,
            suffix: String::new(),
        }
    }

    /// Joins the lines with `separator`. The result has about `room` bytes at most.
    pub(super) fn render(&self, separator: &str, room: usize) -> String {
        let length = |line: &String| line.len() + separator.len();
        let closing_length: usize = self
            .closing_lines(self.entries.len(), false)
            .iter()
            .map(length)
            .sum();
        let room = room.saturating_sub(self.heading.len() + closing_length + self.suffix.len());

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

        for (line, entry) in lines.iter_mut().zip(&self.entries).take(reason_count) {
            used += entry.with_background.len() - line.len();
            if used > room {
                break;
            }
            line.clone_from(&entry.with_background);
        }

        let left_out = self.entries.len() - lines.len();
        lines.extend(self.closing_lines(left_out, reason_count == self.entries.len()));
        format!("{}{}{}", self.heading, lines.join(separator), self.suffix)
    }

    fn closing_lines(&self, left_out: usize, has_all_reasons: bool) -> Vec<String> {
        let mut lines = Vec::new();
        if left_out > 0 {
            lines.push(format!("and {left_out} more"));
        }
        if !has_all_reasons && let Some(command) = &self.command {
            lines.push(format!("for all reasons, run: {command}"));
        }
        [lines, self.last_lines.clone()].concat()
    }
}

impl Entry {
    /// Includes the advice for `check`, unless that advice is `shared`.
    fn new(check: &Check<'_>, shared: &BTreeSet<Advice>, has_neighbours: bool) -> Entry {
        let name = format!("\"{}\"", masked(&check.name.to_string()));
        let statement = match check.finding {
            Finding::Overdue => format!("{name} is overdue"),
            Finding::Unchecked => format!("{name} could not be checked"),
            Finding::Unreadable => format!("{name} could not be read"),
            Finding::StoreUnavailable => {
                "the store is unavailable, so jobs cannot get their locks".to_owned()
            }
            Finding::StoreUnusable => {
                "the store could not be read, so jobs may be unable to run".to_owned()
            }
            Finding::NothingWatched if check.name.as_str() == "*" => {
                "no job is being watched yet".to_owned()
            }
            Finding::NothingWatched => format!("no job that matches {name} is being watched yet"),
        };

        let mut reason = masked(&check.description);
        if has_neighbours && reason.len() > REASON_MAX_BYTES {
            reason.truncate(reason.floor_char_boundary(REASON_MAX_BYTES));
            reason.push('…');
        }
        if let Some(advice) = check.advice.filter(|advice| !shared.contains(advice)) {
            reason += &format!("; {}", advice.for_one(check.name));
        }

        Entry {
            name,
            with_reason: format!("{statement} ({reason})"),
            with_background: format!("{statement} ({reason}{})", masked(&check.background)),
        }
    }
}

fn masked(text: &str) -> String {
    hide_credentials(&without_tokens(text))
}
