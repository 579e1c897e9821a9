//! Masks the secrets in a job's output: known values, values beside a secret's name, passwords in URLs,
//! and a command that a shell has repeated.

use std::collections::HashSet;
use std::ops::Range;

use super::command_words::CommandWords;
use super::killed_command::{before_killed_command, can_continue_report};
use super::secret_values::is_long_enough;
use super::{named_secrets, redact};
use crate::text::control_codes::last_state;

/// What a job has been given, and may therefore print.
#[derive(Clone, Debug, Default)]
pub struct KnownSecrets {
    /// The values to mask wherever they occur, such as lock tokens.
    pub values: Vec<String>,
    pub command_words: CommandWords,
}

pub struct Mask<'a> {
    /// The known secrets. They are sorted for a binary search, because a job's arguments can contain
    /// thousands of them, as in a list of signed URLs.
    values: Vec<String>,
    command_words: &'a CommandWords,
    /// The further lines of each repeated command that spans several lines, without control codes.
    command_lines: HashSet<String>,
}

impl<'a> Mask<'a> {
    /// Prepares to mask the lines of `output`, in which the known `secrets` may occur.
    pub fn new(output: &'a str, secrets: &'a KnownSecrets) -> Mask<'a> {
        let lines = named_secrets::continuation_lines(output).into_iter();
        let lines = lines.map(str::trim).filter(|line| is_long_enough(line));
        let known = secrets.values.iter().map(String::as_str);

        // A line loses its invisible characters before it is masked, so a secret has to lose them too.
        let mut values = Vec::from_iter(lines.chain(known).map(last_state));
        values.retain(|secret| !secret.is_empty());
        values.sort_unstable();

        Mask {
            values,
            command_words: &secrets.command_words,
            command_lines: further_command_lines(output, &secrets.command_words),
        }
    }

    /// Splits `line` where a repeated command starts. The second part is empty if there is no command.
    ///
    /// A shell repeats a command when it reports that a signal has killed it. For example, this line is
    /// split after `Killed` and one space:
    ///
    /// ```text
    /// bash: line 1:  4123 Killed                  ./dump -pPASSWORD
    /// ```
    pub fn split_at_command<'l>(&self, line: &'l str) -> (&'l str, &'l str) {
        if self.command_lines.contains(line) {
            return ("", line);
        }

        let before =
            before_killed_command(line).or_else(|| self.command_words.before_command(line));
        let Some(mut before) = before else {
            return (line, "");
        };

        // A logger with an unquoted `echo $line` removes the padding, so the command starts earlier.
        if !line[before.len()..].starts_with("  ") {
            let known_start = line.len() - self.command_words.known_end(line).len();
            before = &line[..before.len().min(known_start)];
        }
        let space = usize::from(line[before.len()..].starts_with(' '));
        line.split_at(before.len() + space)
    }

    pub fn apply(&self, line: &str) -> String {
        self.apply_with_command(line, "")
    }

    /// Masks the secrets in `text`, and all of the `command` that follows it. Both are searched together,
    /// because a secret may reach from one into the other.
    pub fn apply_with_command(&self, text: &str, command: &str) -> String {
        let line = [text, command].concat();

        let mut secrets = named_secrets::in_line(&line);
        secrets.extend(self.known_values_in(&line));
        if !command.is_empty() {
            secrets.push(text.len()..line.len());
        }
        redact::hide_passwords_and(&line, secrets)
    }

    fn known_values_in(&self, line: &str) -> impl Iterator<Item = Range<usize>> {
        line.char_indices().filter_map(move |(start, _)| {
            let value = self.longest_prefix_of(&line[start..])?;
            Some(start..start + value.len())
        })
    }

    /// The longest known value that `text` starts with.
    fn longest_prefix_of(&self, mut text: &str) -> Option<&str> {
        while !text.is_empty() {
            let count = self.values.partition_point(|value| value.as_str() <= text);
            let nearest = self.values[..count].last()?;
            if text.starts_with(nearest.as_str()) {
                return Some(nearest);
            }

            // Any match sorts before `nearest`, so it lies within what `nearest` and `text` share.
            let shared = text
                .bytes()
                .zip(nearest.bytes())
                .take_while(|(a, b)| a == b)
                .count();
            text = &text[..text.floor_char_boundary(shared)];
        }
        None
    }
}

/// Finds the lines of `output` that continue a repeated command, such as a loop or a here-document.
fn further_command_lines(output: &str, words: &CommandWords) -> HashSet<String> {
    #[derive(Clone, Copy, PartialEq)]
    enum FoundBy {
        Form,
        Words,
    }

    let mut lines = HashSet::new();
    let mut command = None;
    for line in output.lines() {
        if before_killed_command(line).is_some() {
            command = Some(FoundBy::Form);
        } else if (command.is_some() && words.has_all_of(line))
            || (command == Some(FoundBy::Form) && can_continue_report(line))
        {
            lines.insert(last_state(line));
        } else {
            command = words.before_command(line).map(|_| FoundBy::Words);
        }
    }
    lines
}
