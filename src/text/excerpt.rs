//! Turns the end of a command's output into text that can be saved in the store or sent to a chat.
//!
//! Each line is first reduced to what a terminal would show, then masked, and only then shortened,
//! because a secret can't be recognized once a colour code or a cut has split it.

use serde::{Deserialize, Serialize};

use super::control_codes::last_state;
use super::secrets::{KnownSecrets, Mask};

/// The most that is saved of a single line, so that one line can't push out all the others.
const LINE_BYTES: usize = 2000;

/// The most of a single line that is searched for secrets. This is several times what is saved, so
/// a secret that is cut in half here doesn't make it into the store.
const SEARCHED_BYTES: usize = 8 * LINE_BYTES;

/// How far back to look for an error. These lines cover an output buffer of 128 KiB.
const SEARCHED_LINES: usize = 10_000;

/// How many of the final lines go into a chat message.
const MESSAGE_LINES: usize = 5;

/// The line that stands for the lines between an error and the end of the output.
const GAP: &str = "…";

const TOKEN_ASSIGNMENT: &str = "TASKLOCK_TOKEN=";

/// The last lines of a command's output, without control codes and known secrets.
///
/// A program that buffers its standard output writes that buffer when it exits, which is after its
/// error message. So if none of the last lines looks like an error, the excerpt starts with the
/// latest line that does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excerpt {
    pub text: String,
    /// Whether earlier output has been left out.
    pub is_cut: bool,
}

impl Excerpt {
    /// Takes as much from the end of `output` as fits into `max_bytes` of JSON. The values in
    /// `secrets` are masked, and so is any other secret that can be recognized.
    pub fn of(output: &[u8], secrets: &KnownSecrets, max_bytes: usize) -> Excerpt {
        let output = String::from_utf8_lossy(output.trim_ascii_end());
        let mask = Mask::new(&output, secrets);
        let newest_first = output.rsplit('\n').map(last_state);
        let prepare = |line: &str| shorten(&mask_secrets(line, &mask), LINE_BYTES);
        Excerpt::select(newest_first, prepare, usize::MAX, max_bytes)
    }

    /// Drops lines until the rest takes at most `max_bytes` as a JSON string.
    pub fn cut_to(self, max_bytes: usize) -> Excerpt {
        let newest_first = self.text.rsplit('\n');
        let mut excerpt = Excerpt::select(newest_first, str::to_owned, usize::MAX, max_bytes);
        excerpt.is_cut |= self.is_cut;
        excerpt
    }

    /// Returns a few lines for a chat message, which take at most `max_bytes` together.
    pub fn last_lines(&self, max_bytes: usize) -> String {
        let newest_first = self.text.rsplit('\n').filter(|line| !line.is_empty());
        let prepare = |line: &str| shorten(line, max_bytes / 4);
        Excerpt::select(newest_first, prepare, MESSAGE_LINES, max_bytes).text
    }

    /// Keeps the last lines and the latest error, each in the form that `prepare` gives it.
    fn select(
        newest_first: impl Iterator<Item = impl AsRef<str>> + Clone,
        prepare: impl Fn(&str) -> String,
        max_lines: usize,
        max_bytes: usize,
    ) -> Excerpt {
        let lines_that_fit = |room: usize| {
            let mut size = 0;
            let lines = newest_first.clone().map(|line| prepare(line.as_ref()));
            Vec::from_iter(lines.take(max_lines).take_while(|line| {
                size += line_size(line);
                size <= room
            }))
        };
        let mut kept = lines_that_fit(max_bytes);
        let is_cut = newest_first.clone().nth(kept.len()).is_some();

        let mut searched = newest_first.clone().take(SEARCHED_LINES).enumerate();
        if let Some((index, error)) = searched.find(|(_, line)| looks_like_error(line.as_ref()))
            && index >= kept.len()
        {
            let error = prepare(error.as_ref());
            if let Some(room) = max_bytes.checked_sub(line_size(&error) + line_size(GAP)) {
                kept = lines_that_fit(room);
                if index > kept.len() {
                    kept.push(GAP.to_owned());
                }
                kept.push(error);
            }
        }

        kept.reverse();
        Excerpt {
            text: kept.join("\n"),
            is_cut,
        }
    }
}

/// Returns the last line of `output` that contains a letter or digit, masked as in an [`Excerpt`].
pub fn last_line(output: &[u8], secrets: &KnownSecrets) -> Option<String> {
    let output = String::from_utf8_lossy(output);
    let mask = Mask::new(&output, secrets);
    let lines = output.rsplit('\n').map(last_state);

    // Trim only after masking, because bash's report of a killed pipeline is recognized by its indent.
    let line = lines
        .filter(|line| before_shell_text(line).is_none())
        .map(|line| mask_secrets(&line, &mask))
        .find(|line| line.contains(char::is_alphanumeric))?;
    Some(shorten(line.trim(), LINE_BYTES))
}

/// Whether `line` has a word such as `ERROR`, `OSError` or `level=fatal`, or names a common cause of
/// failure. `errors`, `failed=0`, `0 failed` and `failed_jobs` don't count, because they are common in
/// reports of progress.
fn looks_like_error(line: &str) -> bool {
    const ENDINGS: &[&str] = &[
        "error",
        "exception",
        "fatal",
        "critical",
        "panic",
        "panicked",
        "failed",
        "cannot",
        "unable",
        "denied",
        "refused",
    ];

    const CAUSES: &[&str] = &[
        "can't",
        "could not",
        "disk full",
        "no space",
        "no such",
        "not found",
        "out of memory",
        "timed out",
    ];

    let line = line.to_ascii_lowercase().replace(" 0 failed", "");
    if CAUSES.iter().any(|cause| line.contains(cause)) {
        return true;
    }

    let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '=');
    words.any(|word| ENDINGS.iter().any(|ending| word.ends_with(ending)))
}

/// Replaces the middle of a long line with an ellipsis. The reason for an error is usually at the
/// start of its line or at the end.
fn shorten(line: &str, max_bytes: usize) -> String {
    if line.len() <= max_bytes {
        return line.to_owned();
    }

    let half = max_bytes.saturating_sub('…'.len_utf8()) / 2;
    let start = &line[..line.floor_char_boundary(half)];
    let end = &line[line.ceil_char_boundary(line.len() - half)..];
    format!("{start}…{end}")
}

/// How many bytes `line` and its newline take in a JSON string. The final line has no newline, which
/// leaves just enough room for the string's quotes.
fn line_size(line: &str) -> usize {
    line.chars().chain(['\n']).map(json_size).sum()
}

fn json_size(character: char) -> usize {
    match character {
        '"' | '\\' | '\n' | '\t' => 2,
        _ => character.len_utf8(),
    }
}

/// Hides the secrets that `mask` finds, and the text of `-c`.
fn mask_secrets(line: &str, mask: &Mask<'_>) -> String {
    let line = if let Some(location) = before_shell_text(line) {
        mask.apply(&format!("{location}`…'"))
    } else {
        let (text, command) = mask.split_at_command(line);
        mask.apply_with_command(
            &shorten(text, SEARCHED_BYTES),
            &shorten(command, SEARCHED_BYTES),
        )
    };

    // A nested run has a token of its own, which `env` or `set -x` shows in this form.
    match line.split_once(TOKEN_ASSIGNMENT) {
        Some((before, _)) => format!("{before}{TOKEN_ASSIGNMENT}…"),
        None => line,
    }
}

/// After a syntax error, bash repeats the command, with any password in it, as in
/// ``bash: -c: line 1: `TEXT'``. If `line` has that form, this returns the part before the command.
fn before_shell_text(line: &str) -> Option<&str> {
    const SOURCES: [&str; 3] = [": -c: ", ": eval: ", ": command substitution: "];

    // bash translates "line", so don't rely on that word.
    let (location, _) = line.split_once('`')?;
    let has_source = SOURCES.iter().any(|source| location.contains(source));
    (has_source && location.ends_with(": ")).then_some(location)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_excerpt_is_what_a_terminal_would_show_without_the_secrets() {
        let tokens = KnownSecrets {
            values: vec!["0123456789".to_owned(), String::new()],
            ..KnownSecrets::default()
        };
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
            ("\u{7}wait |\u{8}/\u{8}ok\u{f}\0\tb\u{7f}", "wait ok \tb"),
            ("\u{9b}31mred\u{1b}Pq#0\u{1b}\\ \u{202e}x", "red x"),
            ("sh: -c: Zeile 1: `db -ppw `x` ('", "sh: -c: Zeile 1: `…'"),
            ("sh: -c: line 1: near `('", "sh: -c: line 1: near `('"),
            ("--token 0123456789 x", "--token … x"),
            ("TASKLOCK_TOKEN=abc\nX=1", "TASKLOCK_TOKEN=…\nX=1"),
        ] {
            let excerpt = Excerpt::of(output.as_bytes(), &tokens, 100);
            assert_eq!((excerpt.text.as_str(), excerpt.is_cut), (text, false));
        }
    }

    #[test]
    fn a_password_is_masked_before_its_line_is_cut() {
        let line = format!("ftp://user:{}@host", "secret".repeat(5000));
        assert_eq!(
            Excerpt::of(line.as_bytes(), &KnownSecrets::default(), 100).text,
            "ftp://user:…@host"
        );
    }

    #[test]
    fn whole_lines_are_dropped_from_the_start() {
        let excerpt = Excerpt::of(b"first\nsecond\nthird\n", &KnownSecrets::default(), 18);
        assert_eq!(excerpt.text, "second\nthird");
        assert!(excerpt.is_cut);
    }

    #[test]
    fn a_long_line_loses_its_middle() {
        let output = format!("first\nupload {}: no space\nlast", "é".repeat(50_000));
        let excerpt = Excerpt::of(output.as_bytes(), &KnownSecrets::default(), 4000);

        for text in [excerpt.last_lines(400), excerpt.text] {
            assert_eq!(text.replace('é', ""), "first\nupload …: no space\nlast");
        }
    }

    #[test]
    fn the_latest_error_is_kept_in_front_of_later_output() {
        let progress = "ok, failed=0\n".repeat(5000);
        let output = format!("error: old\nERROR:root:no ftp://u:pw@h\n{progress}1\n2\n\n3\n4\n5");

        let excerpt = Excerpt::of(output.as_bytes(), &KnownSecrets::default(), 4000).cut_to(3000);

        let start = "ERROR:root:no ftp://u:…@h\n…\n";
        assert!(excerpt.text.starts_with(&format!("{start}ok")));
        assert_eq!(excerpt.last_lines(1000), format!("{start}1\n2\n3\n4\n5"));
    }

    #[test]
    fn a_common_cause_counts_as_an_error_but_a_count_of_zero_does_not() {
        let output = format!("disk full\n{}", "done, 0 failed\n".repeat(30));
        let excerpt = Excerpt::of(output.as_bytes(), &KnownSecrets::default(), 4000);
        assert!(excerpt.last_lines(1000).starts_with("disk full\n…\n"));
    }

    #[test]
    fn an_error_among_the_last_lines_makes_earlier_errors_unnecessary() {
        let excerpt = Excerpt::of(
            b"error: old\n1\n2\nOSError: full\n3\n4",
            &KnownSecrets::default(),
            100,
        );
        assert_eq!(excerpt.last_lines(1000), "1\n2\nOSError: full\n3\n4");
    }

    proptest! {
        #[test]
        fn any_output_fits_and_has_no_control_codes(
            start: Vec<u8>,
            end in "(error |\n|\n|\"|(?s:.)){0,60}",
            max_bytes in 2..200_usize,
        ) {
            let excerpt = Excerpt::of(&[start, end.into_bytes()].concat(), &KnownSecrets::default(), max_bytes);

            prop_assert!(serde_json::to_string(&excerpt.text).unwrap().len() <= max_bytes);
            prop_assert!(excerpt.last_lines(max_bytes / 2).len() <= max_bytes / 2);
            prop_assert!(!excerpt.text.replace(['\n', '\t'], "").contains(char::is_control));
        }
    }
}
