//! Checks transcripts, which are code blocks that show `$ COMMAND` and then the command's output.

use super::shell::{adapt, run_bash};
use crate::support::Host;

/// Runs a transcript's command, and expects output of the same [`shape`] as in the transcript.
#[track_caller]
pub(super) fn expect_transcript(host: &Host, transcript: &str) {
    let (command, expected) = transcript.split_once('\n').unwrap();
    let printed = run_bash(host, command.strip_prefix("$ ").unwrap()).stdout;

    let shapes = |text: &str| text.lines().map(shape).collect::<Vec<_>>();
    assert_eq!(
        shapes(&printed),
        shapes(&adapt(host, expected)),
        "{printed}"
    );
}

/// A line without its numbers, times and hosts, which differ from run to run.
pub(super) fn shape(line: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in line.split_whitespace() {
        let is_number = word
            .trim_start_matches('(')
            .starts_with(|c: char| c.is_ascii_digit());
        match (is_number, words.last()) {
            _ if word.contains('@') => words.push("user@host"),
            (true, Some(&"#")) => {}
            (true, _) => words.push("#"),
            _ => words.push(word),
        }
    }
    words.join(" ")
}
