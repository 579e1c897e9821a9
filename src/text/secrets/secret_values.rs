//! Finds the secrets that a job is given in variables, so that they can be masked wherever the job
//! prints them, as `set -x` does.

use std::ops::Range;

use super::quotes::Quotes;
use super::search::{is_name_character, is_secret_name, search_ranges};
use crate::text::control_codes::last_state;

/// Masking a shorter value, such as `1` or `true`, would garble the rest of the output.
const MIN_LENGTH: usize = 6;

/// Whether enough of `line` is visible to mask it wherever it occurs.
pub(super) fn is_long_enough(line: &str) -> bool {
    last_state(line).len() >= MIN_LENGTH
}

/// The strings to mask for the variable `name`, or none if it doesn't hold a secret.
pub fn of_variable(name: &str, value: &str) -> Vec<String> {
    // PWD is the working directory, unlike MYSQL_PWD.
    if name == "PWD" || !is_secret_name(name) {
        return Vec::new();
    }

    // Output is masked line by line, and a private key has several lines.
    let lines = value.lines().map(str::trim);
    let mut secrets = Vec::new();
    for line in lines.filter(|line| is_long_enough(line)) {
        secrets.push(line.to_owned());

        // bash and zsh put a traced value in single quotes.
        if line.contains('\'') {
            secrets.push(line.replace('\'', r"'\''"));
        }
    }
    secrets
}

/// The strings to mask for the assignments in a command's `args`. `environment` looks up a variable.
pub fn assigned_in(args: &[String], environment: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut secrets = Vec::new();

    for (position, arg) in args.iter().enumerate() {
        let name_before = |start: usize| {
            arg[..start - 1]
                .rsplit(|c| !is_name_character(c))
                .next()
                .unwrap_or_default()
        };
        let starts = arg.match_indices('=').map(|(index, _)| index + 1);
        let starts = Vec::from_iter(starts.filter(|&start| is_secret_name(name_before(start))));
        if starts.is_empty() {
            continue;
        }

        let quotes = Quotes::of(arg);
        let first_word_end = arg.find(char::is_whitespace).unwrap_or(arg.len());

        for Range { start, end } in search_ranges(&starts, arg.len()) {
            let after = &arg[start..end];

            // The argument may be a shell command, as in `sh -c TEXT`. After a stray space, the shell
            // takes the secret for a program, and names it in an error.
            let word = first_word(after.trim_start_matches([' ', '\t']), None);
            let mut values = Vec::from_iter(referenced_variable(&word).and_then(&environment));
            values.push(word);

            // Quotes may surround a command, as for ssh, or just the assignment, as in `-e "NAME=a b"`.
            if let Some(string) = quotes.around(start) {
                let enclosed = &arg[start..end.min(string.closes_at)];
                values.push(first_word(enclosed, None));
                if start <= string.first_word_end {
                    values.push(first_word(enclosed, Some(string.quote)));
                }
            }

            // The argument may also be a single assignment, as for env(1), which no shell has split.
            let is_first_word = start <= first_word_end;
            if is_first_word && after.is_empty() {
                values.extend(args.get(position + 1).cloned());
            } else if is_first_word {
                values.push(after.to_owned());
            }

            values.dedup();
            for value in values {
                secrets.extend(of_variable(name_before(start), &value));
            }
        }
    }
    secrets
}

/// The name in a `word` such as `$NAME` or `${NAME:?}`.
fn referenced_variable(word: &str) -> Option<&str> {
    let reference = word.strip_prefix('$')?.trim_start_matches('{');
    reference.split(is_outside_shell_name).next()
}

fn is_outside_shell_name(character: char) -> bool {
    !character.is_ascii_alphanumeric() && character != '_'
}

/// The first word of `text`, with its quotes and backslashes removed as by a shell. Nothing is expanded.
/// `quote` is the quote that is already open where `text` starts.
fn first_word(text: &str, mut quote: Option<char>) -> String {
    let mut word = String::new();
    let mut characters = text.chars().peekable();

    while let Some(character) = characters.next() {
        match (character, quote) {
            (_, Some(open)) if character == open => quote = None,
            ('\'' | '"', None) => quote = Some(character),
            ('\\', None) => word.extend(characters.next()),
            ('\\', Some('"')) => word.push(
                characters
                    .next_if(|&next| "$`\"\\".contains(next))
                    .unwrap_or('\\'),
            ),
            (_, None) if character.is_whitespace() || ";&|<>()".contains(character) => break,
            _ => word.push(character),
        }
    }
    word
}
