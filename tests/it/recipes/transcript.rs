//! Checks transcripts, which are code blocks that show `$ COMMAND` and then the command's output.

use super::shell::{adapt, bash, run_bash};
use crate::support::Host;

/// Runs a transcript's command, and expects output of the same [`shape`] as in the transcript.
#[track_caller]
pub(super) fn expect_transcript(host: &Host, transcript: &str) {
    compare_output(host, transcript, |command| run_bash(host, command).stdout);
}

/// Like [`expect_transcript`], for a command whose output is different in a pipe.
#[track_caller]
pub(super) fn expect_terminal_transcript(host: &Host, transcript: &str) {
    compare_output(host, transcript, |command| {
        let script = format!("stty cols 200; {command}; echo finished");
        let screen = bash(host, &script).on_terminal().wait_for("finished");
        screen.trim_end_matches("finished").to_owned()
    });
}

#[track_caller]
fn compare_output(host: &Host, transcript: &str, run: impl Fn(&str) -> String) {
    let (command, expected) = transcript.split_once('\n').unwrap();
    let printed = run(command.strip_prefix("$ ").unwrap());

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
