//! Turns the end of a command's output into text that can be saved in the store.

use serde::{Deserialize, Serialize};

use super::{Token, redact};

/// The most that is kept of a single line before its secrets are masked. This is several times what
/// can be saved, so a secret that is cut in half here doesn't make it into the store.
const LINE_BYTES: usize = 16 << 10;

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
            let line = mask(&last_state(line), tokens);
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

    /// Drops text from the start until the rest takes at most `max_bytes` as a JSON string. A line is
    /// cut only if it is the last.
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
            Some((_, whole_lines)) => whole_lines,
            None => &self.text[index + character.len_utf8()..],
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

fn mask(line: &str, tokens: &[String]) -> String {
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

/// Strips ANSI escape sequences. Most of them, such as `ESC[31m` and `ESC(B`, end at their first
/// letter. A link or a window title starts with `ESC]`, and ends with a bell or with `ESC\`.
pub fn without_colour_codes(line: &str) -> String {
    let mut parts = line.split(ESCAPE);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let code_and_text = match part.chars().next() {
            Some(']') => part.split_once(BELL),
            Some('\\') => part.split_once('\\'),
            _ => part.split_once(char::is_alphabetic),
        };
        if let Some((_code, text)) = code_and_text {
            plain += text;
        }
    }
    plain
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

    proptest! {
        #[test]
        fn any_output_fits(output: Vec<u8>, max_bytes in 2..100_usize) {
            let excerpt = Excerpt::of(&output, &[], max_bytes);
            prop_assert!(serde_json::to_string(&excerpt.text).unwrap().len() <= max_bytes);
        }
    }
}
