//! Turns the end of a command's output into text that can be saved in the store.

use serde::{Deserialize, Serialize};

use super::{Token, redact};

/// The most that is kept of a single line before its secrets are masked. This is several times what
/// can be saved, so a secret that is cut in half here doesn't make it into the store.
const LINE_BYTES: usize = 16 << 10;

/// If no more than this is left of a line that was cut, the rest of it is dropped too.
const FRAGMENT_BYTES: usize = 100;

const ESCAPE: char = '\u{1b}';
const BELL: char = '\u{7}';
const TOKEN_ASSIGNMENT: &str = "TASKLOCK_TOKEN=";

/// The last lines of a command's output, without colours and known secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    pub text: String,
    /// Whether earlier output has been left out.
    pub is_cut: bool,
}

impl Excerpt {
    /// Takes as much from the end of `output` as fits into `max_bytes` of JSON. The values in `tokens`
    /// and the passwords in URLs are masked.
    pub fn of(output: &[u8], tokens: &[String], max_bytes: usize) -> Excerpt {
        let mut lines = Vec::new();
        let mut length = 0;

        let mut newest_first = output.trim_ascii_end().rsplit(|&byte| byte == b'\n');
        while length <= max_bytes
            && let Some(line) = newest_first.next()
        {
            let line = mask_secrets(&last_state(line), tokens);
            length += line.len() + 1;
            lines.push(line);
        }
        lines.reverse();

        let excerpt = Excerpt {
            text: lines.join("\n"),
            is_cut: newest_first.next().is_some(),
        };
        excerpt.cut_to(max_bytes)
    }

    /// Drops text from the start until the rest takes at most `max_bytes` as a JSON string.
    pub fn cut_to(self, max_bytes: usize) -> Excerpt {
        let mut size = "\"\"".len();
        let mut newest_first = self.text.char_indices().rev();
        let Some((index, character)) = newest_first.find(|&(_, character)| {
            size += json_size(character);
            size > max_bytes
        }) else {
            return self;
        };

        let text = match self.text[index..].split_once('\n') {
            Some((fragment, whole_lines)) if fragment.len() <= FRAGMENT_BYTES => whole_lines,
            _ => &self.text[index + character.len_utf8()..],
        };
        Excerpt {
            text: text.to_owned(),
            is_cut: true,
        }
    }
}

fn json_size(character: char) -> usize {
    match character {
        '"' | '\\' | '\n' | '\t' => 2,
        '\0'..' ' => "\\u0000".len(),
        _ => character.len_utf8(),
    }
}

/// Returns what a terminal would finally show for `line`. A progress bar redraws itself after a
/// carriage return, so only its last state is kept.
fn last_state(line: &[u8]) -> String {
    let states = line.rsplit(|&byte| byte == b'\r').map(|state| {
        let end = &state[state.len().saturating_sub(LINE_BYTES)..];
        without_colour_codes(&String::from_utf8_lossy(end))
    });
    let mut visible = states.filter(|state| !state.trim().is_empty());
    visible.next().unwrap_or_default()
}

/// Hides the passwords in URLs, and the values in `tokens`.
pub fn mask_secrets(line: &str, tokens: &[String]) -> String {
    let mut line = redact::hide_passwords(line);
    for token in tokens {
        if token.len() >= Token::MIN_LENGTH {
            line = line.replace(token, "…");
        }
    }

    // A nested run has a token of its own, which `env` or `set -x` shows in this form.
    match line.split_once(TOKEN_ASSIGNMENT) {
        Some((before, _)) => format!("{before}{TOKEN_ASSIGNMENT}…"),
        None => line,
    }
}

/// Strips ANSI escape sequences.
pub fn without_colour_codes(line: &str) -> String {
    let mut parts = line.split(ESCAPE);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain += after_escape_code(part).unwrap_or_default();
    }
    plain
}

/// Returns the text in `part`, which is what follows an escape character.
fn after_escape_code(part: &str) -> Option<&str> {
    let mut characters = part.chars();
    let (_code, text) = match characters.next()? {
        // A colour or a cursor movement, such as `ESC[31m`.
        '[' => characters
            .as_str()
            .split_once(|c| ('@'..='~').contains(&c))?,
        // A link or a window title. It ends with a bell, or with the sequence `ESC\`.
        ']' => characters.as_str().split_once(BELL)?,
        // A character set, such as `ESC(B`.
        ' '..='/' => characters
            .as_str()
            .split_once(|c| ('0'..='~').contains(&c))?,
        _ => ("", characters.as_str()),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_excerpt_is_what_a_terminal_would_show_without_the_secrets() {
        let tokens = ["0123456789".to_owned(), String::new()];
        for (output, text) in [
            ("one\r\n\r\n  two\r\n\n", "one\n\n  two"),
            ("start\n 10%\r 50%\r100%\r\u{1b}[K\nend", "start\n100%\nend"),
            ("\u{1b}[1;31merror\u{1b}(B\u{1b}[m: x", "error: x"),
            ("\u{1b}]8;;http://h\u{1b}\\link\u{1b}]8;;\u{7}!", "link!"),
            ("at redis://:\u{1b}[1mpw@h\nb@c", "at redis://:…@h\nb@c"),
            (
                "\u{1b}712345 files\u{1b}8\u{1b}= failed",
                "12345 files failed",
            ),
            ("--token 0123456789 x", "--token … x"),
            ("TASKLOCK_TOKEN=abc\nX=1", "TASKLOCK_TOKEN=…\nX=1"),
        ] {
            let excerpt = Excerpt::of(output.as_bytes(), &tokens, 100);
            assert_eq!((excerpt.text.as_str(), excerpt.is_cut), (text, false));
        }
    }

    #[test]
    fn a_password_is_masked_before_its_line_is_cut() {
        let line = format!("ftp://user:{}@host", "secret".repeat(20));
        assert_eq!(Excerpt::of(line.as_bytes(), &[], 12).text, "er:…@host"[1..]);
    }

    #[test]
    fn whole_lines_are_dropped_from_the_start() {
        let excerpt = Excerpt::of(b"first\nsecond\nthird\n", &[], 18);
        assert_eq!(excerpt.text, "second\nthird");
        assert!(excerpt.is_cut);
    }

    #[test]
    fn the_end_of_a_long_line_is_kept_before_a_short_line() {
        let output = format!("{}: no space left\ncleaning up", "x".repeat(5000));
        let excerpt = Excerpt::of(output.as_bytes(), &[], 4000);
        assert!(excerpt.text.ends_with("xx: no space left\ncleaning up"));
    }

    proptest! {
        #[test]
        fn any_output_fits(output: Vec<u8>, max_bytes in 2..100_usize) {
            let excerpt = Excerpt::of(&output, &[], max_bytes);
            prop_assert!(serde_json::to_string(&excerpt.text).unwrap().len() <= max_bytes);
        }
    }
}
