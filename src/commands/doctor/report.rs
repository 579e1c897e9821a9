//! Collects the findings of `tasklock doctor`, and turns them into output and an exit code.

use serde_json::{Value, json};

use super::{Finding, Level};
use crate::exit::Code;
use crate::output::style::{Screen, Tone};
use crate::output::wrap::wrap;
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

    pub fn to_lines(&self, screen: Screen) -> Vec<String> {
        let indent = " ".repeat(LEVEL_WIDTH + CHECK_WIDTH);
        let mut lines = Vec::new();

        for Entry { check, finding } in &self.entries {
            let level = finding.level.label();
            let heading = format!("{level:LEVEL_WIDTH$}{check:CHECK_WIDTH$}");
            let mut text = wrap(&printable::escape(&finding.text), &heading, &indent, screen);
            text[0].replace_range(..level.len(), &screen.paint(finding.level.tone(), level));
            lines.extend(text);

            // The advice is written as a shell comment, because people paste whole lines into a
            // shell.
            if !finding.advice.is_empty() {
                let comment = format!("{indent}# ");
                lines.extend(wrap(
                    &printable::escape(&finding.advice),
                    &comment,
                    &comment,
                    screen,
                ));
            }
        }

        lines.push(screen.paint(Tone::Heading, self.verdict()));
        lines
    }

    /// This avoids the words `error` and `warning`, which scripts search the output for.
    fn verdict(&self) -> &'static str {
        let worst = self.entries.first().map(|entry| entry.finding.level);
        match worst.unwrap_or(Level::Ok) {
            Level::Error(_) => "Jobs cannot run. Fix the first problem above.",
            Level::Warning => "Something needs your attention. Start at the top.",
            Level::Unknown => "No problem found, but not everything could be checked.",
            Level::Note => "No problem found. Each note names a risk that you may accept.",
            Level::Ok => "No problem found.",
        }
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
