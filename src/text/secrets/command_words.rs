//! Finds a repeated command by its words, whatever the shell has printed in front of it.
//!
//! After a signal, bash prints a status, padding and then the command, which may contain a password:
//!
//! ```text
//! Terminated                 ./dump -pPASSWORD > out.sql
//! ```
//!
//! The start of that line differs between versions and languages, and bash reformats the command. But
//! the command keeps its *words*, the runs of letters and digits, so we needn't parse any shell syntax.

use std::collections::HashSet;

use crate::text::control_codes::last_state;

/// bash writes `>&2` as `1>&2`, `|&` as `2>&1 |`, and `elif` as `else if`.
const ADDED_BY_BASH: [&str; 4] = ["1", "2", "else", "if"];

/// bash also writes `<&3` as `0<&3`, `[[ $a ]]` as `[[ -n $a ]]`, and `for a` as `for a in "$@"`. These
/// words count only if the command has their operator, because many tables end in a row of zeros.
const ADDED_TO_OPERATORS: [(&str, &str); 3] = [("<&", "0"), ("[[", "n"), ("for ", "in")];

/// The words of a job's command line.
#[derive(Clone, Debug, Default)]
pub struct CommandWords(HashSet<String>);

impl CommandWords {
    pub fn of(args: &[String]) -> CommandWords {
        // An invisible character splits a word in the command, but not in a line that has been cleaned.
        let lines = args.iter().flat_map(|arg| arg.lines());
        let cleaned = lines.map(|line| (line, last_state(line)));
        let changed = cleaned.filter_map(|(line, cleaned)| (cleaned != line).then_some(cleaned));
        let changed = Vec::from_iter(changed);

        let given = args.iter().chain(&changed).flat_map(|text| words(text));
        let mut known = Vec::from_iter(given.chain(ADDED_BY_BASH));
        for (operator, word) in ADDED_TO_OPERATORS {
            if args.iter().any(|arg| arg.contains(operator)) {
                known.push(word);
            }
        }
        CommandWords(known.into_iter().map(str::to_owned).collect())
    }

    /// If `line` ends with padding and a part of the command, returns what comes before the padding.
    pub(super) fn before_command<'a>(&self, line: &'a str) -> Option<&'a str> {
        let command = after_padding(self.known_end(line.trim()))?;

        // A lone word or path has no argument to hide, and is common in a table's last column.
        let has_arguments = command.trim_start().contains(' ') && words(command).nth(1).is_some();
        let before = line.trim_end().strip_suffix(command)?;
        has_arguments.then(|| before.trim_end())
    }

    pub(super) fn has_all_of(&self, line: &str) -> bool {
        words(line).all(|word| self.0.contains(word))
    }

    /// What follows the last unknown word in `line`. Searching from the end reads each word only once,
    /// however many gaps the line has.
    pub(super) fn known_end<'a>(&self, line: &'a str) -> &'a str {
        let mut unread = line;
        loop {
            unread = unread.trim_end_matches(is_separator);
            let before_word = unread.trim_end_matches(char::is_alphanumeric);
            if !self.0.contains(&unread[before_word.len()..]) {
                return &line[unread.len()..];
            }
            unread = before_word;
        }
    }
}

/// What follows the first gap of two or more spaces. Exactly two spaces after a colon aren't padding, as in
/// PostgreSQL's `ERROR:  replica is lagging` or bash's `line 1:  4092 Killed`.
fn after_padding(mut text: &str) -> Option<&str> {
    loop {
        let (before, after) = text.split_once("  ")?;
        if !before.ends_with(':') || after.starts_with(' ') {
            return Some(after);
        }
        text = after;
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_separator).filter(|word| !word.is_empty())
}

fn is_separator(character: char) -> bool {
    !character.is_alphanumeric()
}
