//! Masks the secrets in a job's output: known values, values beside a secret's name, and passwords in
//! URLs.

use std::ops::Range;

use super::secret_values::MIN_LENGTH;
use super::{killed_command, named_secrets, redact};

pub struct Mask<'a> {
    /// The known secrets. They are sorted for a binary search, because a job's arguments can contain
    /// thousands of them, as in a list of signed URLs.
    values: Vec<&'a str>,
}

impl<'a> Mask<'a> {
    /// Prepares to mask the lines of `output`, in which the known `secrets` may occur.
    pub fn new(output: &'a str, secrets: &'a [String]) -> Mask<'a> {
        let lines = named_secrets::continuation_lines(output)
            .into_iter()
            .chain(killed_command::continuation_lines(output));
        let mut values =
            Vec::from_iter(lines.map(str::trim).filter(|line| line.len() >= MIN_LENGTH));
        values.extend(
            secrets
                .iter()
                .map(String::as_str)
                .filter(|secret| !secret.is_empty()),
        );
        values.sort_unstable();
        Mask { values }
    }

    pub fn apply(&self, line: &str) -> String {
        let mut secrets = named_secrets::in_line(line);
        secrets.extend(self.known_values_in(line));
        redact::hide_passwords_and(line, secrets)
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
            let count = self.values.partition_point(|&value| value <= text);
            let nearest = self.values[..count].last()?;
            if text.starts_with(nearest) {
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
