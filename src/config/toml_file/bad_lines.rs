//! Keeps a value that isn't valid TOML, as in `late-after = 6h`, from spoiling the rest of its file.
//!
//! What a TOML parser recovers after a syntax error is a guess. So we replace each such line with a
//! placeholder, and parse the file again. That tells the line's section, and proves the rest intact.

use std::collections::{BTreeMap, BTreeSet};

use toml::de::{DeTable, Error};

use crate::cli::options::{self, FileScope, RunOption};
use crate::text::{pasted, printable};

pub(super) const SECTION_SYNTAX: &str = "write [lock.NAME], or [lock.\"A.B\"] for the lock A.B";

/// One pass finds nearly all bad lines, but the parser may skip some while it recovers from an error.
const MAX_PASSES: usize = 5;

/// A line that was meant to set `option`.
pub(super) struct BadLine {
    pub option: &'static RunOption,
    pub reason: String,
}

/// Valid TOML, which has a placeholder in each of the `bad_lines`. Their numbers count from 1.
pub(super) struct Repaired {
    pub text: String,
    pub bad_lines: BTreeMap<usize, BadLine>,
}

/// Returns `None` if `text` has a syntax error other than a bad value.
pub(super) fn repair(text: &str) -> Option<Repaired> {
    let mut text = text.to_owned();
    let mut bad_lines = BTreeMap::new();

    for _ in 0..MAX_PASSES {
        let (document, errors) = DeTable::parse_recoverable(&text);
        if errors.is_empty() {
            return Some(Repaired { text, bad_lines });
        }

        let numbers = LineNumbers::of(&text);
        let keys = KeyLines::of(document.get_ref(), &numbers);
        let by_line =
            BTreeMap::from_iter(errors.iter().map(|error| (numbers.of_error(error), error)));
        let mut lines = Vec::from_iter(text.split('\n').map(str::to_owned));
        let count_before = bad_lines.len();
        for (number, error) in by_line {
            let line = lines.get_mut(number - 1)?;
            let duplicate =
                repeated_key(&text, error).and_then(|key| keys.describe_repeat(key, number));
            if let Some(bad_line) = BadLine::of(line.trim_end(), duplicate) {
                bad_lines.insert(number, bad_line);
                *line = format!("placeholder-{number} = 0");
            }
        }

        if bad_lines.len() == count_before {
            return None;
        }
        text = lines.join("\n");
    }
    None
}

impl BadLine {
    /// `duplicate` describes the mistake if the line repeats a key.
    fn of(line: &str, duplicate: Option<String>) -> Option<BadLine> {
        let (key, value) = line.split_once('=')?;
        let option =
            options::find(key.trim()).filter(|option| option.file_scope != FileScope::Nowhere)?;

        // The line mustn't take anything else with it. If a newline is missing, the line ends with another
        // setting, or with a section header, without which that section's keys would go to the wrong lock.
        let value = value
            .split_once(" #")
            .map_or(value, |(value, _comment)| value);
        let may_have_header = value
            .split_once('[')
            .is_some_and(|(_, rest)| rest.contains("lock"));
        if may_have_setting(value) || may_have_header {
            return None;
        }

        // An unclosed quote or bracket is a syntax error rather than a bad value. But no mistake in the
        // options for monitoring may fail the whole file, not even a repeated key.
        let is_for_monitoring = options::FOR_MONITORING.contains(&option);
        let is_unquoted = pasted::describe(line).is_none()
            && !value.trim_start().starts_with(['"', '\'', '[', '{']);

        let reason = match DeTable::parse(line) {
            Err(error) if is_unquoted || is_for_monitoring => describe_error(line, &error),
            Ok(_) if is_for_monitoring => duplicate?,
            _ => return None,
        };
        Some(BadLine { option, reason })
    }
}

/// Whether an unquoted `value` seems to run into another setting, as in `6h slots = 2`.
fn may_have_setting(value: &str) -> bool {
    // A URL's parameter can have the name of a key too, as in `?wait=true`.
    let mut is_in_query = false;

    for (position, character) in value.char_indices() {
        match character {
            '?' => is_in_query = true,
            '=' => {
                let key = value[..position].trim_end_matches([' ', '\t', '"', '\'']);
                let after = &value[position + 1..];
                let is_url_parameter = is_in_query && !after.starts_with([' ', '"', '\'']);
                if !is_url_parameter && options::all().any(|option| key.ends_with(option.key)) {
                    return true;
                }
            }
            _ if character.is_whitespace() => is_in_query = false,
            _ => {}
        }
    }
    false
}

/// Names the key that `error` reports as repeated in `text`, and the line that has it first. Returns
/// `None` for any other error. This parses the text again, so it is too slow to call for every error.
pub(super) fn describe_duplicate(text: &str, error: &Error) -> Option<String> {
    let key = repeated_key(text, error)?;

    // Parse only the earlier lines, because a repeated section would replace its first occurrence.
    let line_start = text[..error.span()?.start].rfind('\n').unwrap_or(0);
    let (before, _) = DeTable::parse_recoverable(&text[..line_start]);

    let numbers = LineNumbers::of(text);
    KeyLines::of(before.get_ref(), &numbers).describe_repeat(key, numbers.of_error(error))
}

fn repeated_key<'a>(text: &'a str, error: &Error) -> Option<&'a str> {
    if !error.message().starts_with("duplicate key") {
        return None;
    }
    Some(text.get(error.span()?)?.trim_matches(['"', '\'']))
}

/// The numbers of the lines that have each key, in any section.
struct KeyLines(BTreeMap<String, BTreeSet<usize>>);

impl KeyLines {
    fn of(document: &DeTable<'_>, numbers: &LineNumbers) -> KeyLines {
        let mut by_key: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        let mut tables = vec![document];

        while let Some(table) = tables.pop() {
            for (key, value) in table {
                let lines = by_key.entry(key.get_ref().to_string()).or_default();
                lines.insert(numbers.at(key.span().start));
                tables.extend(value.get_ref().as_table());
            }
        }
        KeyLines(by_key)
    }

    /// The message for the line with this `number`, which repeats `key`.
    fn describe_repeat(&self, key: &str, number: usize) -> Option<String> {
        // Other sections may have the key too, but the repeat's own section is the last one before it.
        let first_line = self.0.get(key)?.range(..number).next_back()?;

        let key = printable::user_value(key);
        Some(format!(
            "duplicate key \"{key}\", which line {first_line} has too: keep only one of them"
        ))
    }
}

/// Describes a syntax error without quoting the line, which may contain a password.
pub(super) fn describe_error(line: &str, error: &Error) -> String {
    // A pasted line may contain a typographic character, such as a curly quote. Blame that
    // character only if the line parses once such characters are replaced with plain ASCII.
    if let Some(character) = pasted::describe(line)
        && DeTable::parse(&pasted::plain(line)).is_ok()
    {
        return format!("this line has {character}");
    }

    let problem = printable::escape(error.message());
    if line.trim().starts_with('[') {
        return format!("{problem}: {SECTION_SYNTAX}");
    }
    problem
}

/// The offset at which each line starts. A generated file can have thousands of keys, so recounting the
/// lines for each key would be too slow.
pub(super) struct LineNumbers(Vec<usize>);

impl LineNumbers {
    pub fn of(text: &str) -> LineNumbers {
        let after_newlines = text.match_indices('\n').map(|(offset, _)| offset + 1);
        let later_starts = after_newlines.filter(|&start| start < text.len());
        LineNumbers([0].into_iter().chain(later_starts).collect())
    }

    /// The line that contains the byte at `offset`, counting from 1.
    pub fn at(&self, offset: usize) -> usize {
        self.0.partition_point(|&start| start <= offset)
    }

    pub fn of_error(&self, error: &Error) -> usize {
        self.at(error.span().map_or(0, |span| span.start))
    }
}
