//! Collects the findings of `tasklock doctor`, and turns them into output and an exit code.

use std::mem;

use serde_json::{Value, json};

use super::{Finding, Level};
use crate::exit::Code;
use crate::store::Location;
use crate::text::printable;

const LEVEL_WIDTH: usize = 9;
const CHECK_WIDTH: usize = 14;

#[derive(Default)]
pub struct Report {
    /// Sorted by level, errors first. Entries with the same level stay in insertion order.
    entries: Vec<Entry>,
    /// Whether there is a warning that should make `doctor` exit with 1.
    has_warning: bool,
}

struct Entry {
    check: &'static str,
    finding: Finding,
}

impl Report {
    pub fn add(&mut self, check: &'static str, finding: Finding) {
        self.has_warning |= finding.level == Level::Warning;
        self.insert(Entry { check, finding });
    }

    /// Adds a warning about something that may well be deliberate. It doesn't affect the exit code.
    pub fn add_harmless(&mut self, check: &'static str, finding: Finding) {
        self.insert(Entry { check, finding });
    }

    fn insert(&mut self, entry: Entry) {
        let position = self
            .entries
            .partition_point(|other| other.finding.level <= entry.finding.level);
        self.entries.insert(position, entry);
    }

    /// The exit code that a run would fail with, if any check found an error.
    pub fn error(&self) -> Option<Code> {
        match self.entries.first()?.finding.level {
            Level::Error(code) => Some(code),
            _ => None,
        }
    }

    pub fn exit_code(&self) -> Code {
        match self.error() {
            Some(code) => code,
            None if self.has_warning => Code::Warning,
            None => Code::Ok,
        }
    }

    /// With a `screen_width`, long texts continue on further lines.
    pub fn to_lines(&self, screen_width: Option<usize>) -> Vec<String> {
        let indent = " ".repeat(LEVEL_WIDTH + CHECK_WIDTH);
        let room = screen_width.unwrap_or(usize::MAX);
        let mut lines = Vec::new();

        for Entry { check, finding } in &self.entries {
            let level = finding.level.label();
            let heading = format!("{level:LEVEL_WIDTH$}{check:CHECK_WIDTH$}");
            lines.extend(wrap(&finding.text, &heading, &indent, room));

            // The advice is written as a shell comment, because people paste whole lines into a
            // shell.
            if !finding.advice.is_empty() {
                let comment = format!("{indent}# ");
                lines.extend(wrap(&finding.advice, &comment, &comment, room));
            }
        }
        lines
    }

    pub fn to_json(&self, store: &Location) -> Value {
        let checks: Vec<_> = self.entries.iter().map(Entry::to_json).collect();
        json!({"store": store.to_string(), "checks": checks})
    }
}

impl Entry {
    fn to_json(&self) -> Value {
        json!({
            "check": self.check,
            "level": self.finding.level.name(),
            "text": self.finding.text,
            "advice": self.finding.advice,
        })
    }
}

/// Breaks `text` into lines of at most `room` columns. The first line starts with `first_prefix`, and
/// the others with `prefix`. A word or a command that is too long for any line gets a line to itself.
fn wrap(text: &str, first_prefix: &str, prefix: &str, room: usize) -> Vec<String> {
    let text = printable::escape(text);
    let mut words = words_and_commands(&text).into_iter();
    let mut lines = Vec::new();
    let mut line = first_prefix.to_owned() + words.next().unwrap_or_default();

    for word in words {
        if printable::width(&line) + 1 + printable::width(word) <= room {
            line.push(' ');
        } else {
            lines.push(mem::replace(&mut line, prefix.to_owned()));
        }
        line += word;
    }
    lines.push(line);
    lines
}

/// Splits `text` at its spaces, but keeps each command whole so that it can be copied. A command is in
/// double quotes, or follows `run:`.
fn words_and_commands(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;

    for (position, character) in text.char_indices() {
        is_quoted ^= character == '"';
        if character == ' ' && !is_quoted && words.last() != Some(&"run:") {
            words.push(&text[start..position]);
            start = position + 1;
        }
    }
    words.push(&text[start..]);
    words
}
