//! Recognizes bash's report of a killed command by its form. This covers the text that `command_words.rs`
//! can't know, as in `bash -c "./dump -p$PASSWORD"`. The report has a line for each stage of a pipeline:
//!
//! ```text
//! /bin/bash: line 1:  4121 Done                    ./list -pPASSWORD
//!       4122                       | sort
//!       4123 Killed                  | ./dump -pPASSWORD
//! ```
//!
//! Translations change the words, their order and the punctuation, as in `bash : ligne 1 : ` and
//! `bash: 第 1 行：`. So we go by what they all share: the shell's name, a line number and a PID.

/// What else bash calls itself. Inside a function that `-c` has defined, it is `environment`.
const OTHER_NAMES: [&str; 2] = ["sh", "environment"];

/// bash pads the PID and the status with spaces to at least this many bytes.
const PID_WIDTH: usize = 5;
const STATUS_WIDTH: usize = 24;

/// How far to look for each number, which keeps the search fast on a huge line.
const SEARCHED_BYTES: usize = 64;

/// If `line` is part of bash's report, returns what comes before the command.
pub(super) fn before_killed_command(line: &str) -> Option<&str> {
    let after_pid = after_first_pid(line).or_else(|| after_later_pid(line))?;
    let end = line.len() - after_pid.len() + status_length(after_pid);
    Some(line[..end].trim_end())
}

/// Whether `line` can be a further line of a report. bash spreads a loop or an `if` over several lines,
/// each of which is indented or starts with a keyword.
pub(super) fn can_continue_report(line: &str) -> bool {
    const KEYWORDS: [&str; 5] = ["do", "done", "else", "esac", "fi"];

    let first_word = line.split([' ', ';']).next().unwrap_or_default();
    line.starts_with("    ") || KEYWORDS.contains(&first_word)
}

/// Returns the status and the command from the first line of a report.
///
/// `bash` can be anywhere, because the job may have been killed in the middle of a line of its own. The
/// other names have to start the line or a file name, because ordinary text has them too, as in `flush`.
fn after_first_pid(line: &str) -> Option<&str> {
    let after_each = |text: &'static str| {
        line.match_indices(text)
            .map(|(index, found)| &line[index + found.len()..])
    };
    let file_names = [line].into_iter().chain(after_each("/"));
    let after_other_names =
        file_names.filter_map(|text| OTHER_NAMES.iter().find_map(|name| text.strip_prefix(name)));

    let is_in_version = |c: char| c.is_ascii_digit() || "-.".contains(c);
    after_each("bash")
        .map(|text| text.trim_start_matches(is_in_version))
        .chain(after_other_names)
        .find_map(after_location)
}

/// Skips the line number and the PID in `text`, which follows the shell's name.
fn after_location(text: &str) -> Option<&str> {
    if text.starts_with(|c: char| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        return None;
    }
    let (before_line_number, _, rest) = split_at_number(text)?;
    let (before_pid, pid, rest) = split_at_number(rest)?;

    // No language needs more than two words for "line". An ordinary error that happens to contain a
    // number has more words, or doesn't pad that number.
    let words = word_count(before_line_number) + word_count(before_pid);
    let padding = before_pid.len() - before_pid.trim_end().len();
    let follows_colon = before_pid.trim_end().ends_with([':', '：']);
    let is_report = follows_colon && words <= 2 && padding + pid.len() >= PID_WIDTH;
    rest.strip_prefix(' ').filter(|_| is_report)
}

/// Returns the status and the command from the line for a later stage of a pipeline.
fn after_later_pid(line: &str) -> Option<&str> {
    let (padding, pid, rest) = split_at_number(line.strip_prefix("     ")?)?;
    let rest = rest.strip_prefix(' ')?;
    let is_padded_pid = padding.trim().is_empty() && padding.len() + pid.len() >= PID_WIDTH;

    // The status is blank if it is the same as the first stage's. Unlike in a table's row or a compiler's
    // listing, the bar never comes before the end of the padded status.
    let command_start = rest.find("| ")? + "| ".len();
    (is_padded_pid && command_start >= STATUS_WIDTH).then_some(rest)
}

/// The length of the status, such as `Killed`, with which `text` starts.
fn status_length(text: &str) -> usize {
    // Within a command, bash keeps repeated spaces only after one of these characters.
    const QUOTING: [char; 5] = ['\'', '"', '`', '$', '\\'];

    match text.split_once("  ") {
        Some((status, _)) if !status.contains(QUOTING) && !status.contains("((") => status.len(),
        // The status fills its column, so nothing separates it from the command.
        _ => text.floor_char_boundary(STATUS_WIDTH),
    }
}

/// Splits `text` into the part before its first number, that number, and the rest.
fn split_at_number(text: &str) -> Option<(&str, &str, &str)> {
    let mut searched = text.bytes().take(SEARCHED_BYTES);
    let (before, rest) = text.split_at(searched.position(|byte| byte.is_ascii_digit())?);
    let (number, after) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
    Some((before, number, after))
}

fn word_count(text: &str) -> usize {
    let parts = text.split_whitespace();
    parts
        .filter(|part| part.contains(char::is_alphabetic))
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_command_is_cut_from_a_report() {
        for (kept, command) in [
            ("bash: line 1:     7 Killed", "                  db -ppw"),
            (
                "50%: a/bin/sh: line 1: 12345 Killed: 9",
                "               db -ppw",
            ),
            (
                "bash: line 1: 12345 File size limit exceeded",
                "db pw 'a  b'",
            ),
            (
                "/bin/bash : ligne 1 :  1234 Processus arrêté",
                "      db -ppw",
            ),
            (
                "/bin/bash línia 1: 12345 Mort",
                "                    db -ppw",
            ),
            (
                "/bin/bash: rivi 1:12345 Tapettu",
                "                 db -ppw",
            ),
            (
                "/bin/bash: 1. sor: 12345 Kilőve",
                "                 db -ppw",
            ),
            ("/bin/bash: 第 1 行：12345 已杀死", "               db -ppw"),
            (
                "bash: строка 1: 12345 Ошибка сегментации",
                "           db -ppw",
            ),
            ("     12345", "                       | db -ppw"),
        ] {
            assert_eq!(
                before_killed_command(&format!("{kept}{command}")),
                Some(kept)
            );
        }
    }

    #[test]
    fn other_lines_with_numbers_are_not_reports() {
        for line in [
            "bash: line 1: kill: (12345) - No such process",
            "bash: line 1: [: 3 files: integer expression expected",
            "sh: 1: cannot create /backup/20240101 db: Directory nonexistent",
            "/bin/bash version 3.2 is too old for this script",
            "/data/shard 1: 12345 rows were copied to the archive",
            "./job.sh: line 1: 12345 Killed                  ./dump",
            "     12345 | let total = price * quantity + shipping;",
        ] {
            assert_eq!(before_killed_command(line), None);
        }
    }
}
