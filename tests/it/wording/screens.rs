//! What the site's operator sees at a terminal, and what a script gets through a pipe.

use insta::assert_snapshot;
use rstest::rstest;

use super::{Site, replace_after};
use crate::support::Cmd;
use crate::support::rights::needs;

const EVERYDAY: [&str; 8] = [
    "tasklock list",
    "tasklock status --late",
    "tasklock status --max-age 1h backup import poll",
    "tasklock status import export billing",
    "tasklock logs import",
    "tasklock history",
    "tasklock history import",
    "tasklock stats",
];

/// A script that shows each command with its output and its exit code.
fn transcript(commands: &[&str]) -> String {
    let steps = commands
        .iter()
        .map(|command| format!("echo \"$ {command}\"; {command}; echo \"[$?]\"; echo; "));
    steps.collect()
}

fn at_terminal(site: &Site, columns: u16, commands: &[&str]) -> Cmd {
    site.shell(&format!(
        "stty cols {columns} rows 50; {} echo THE-END",
        transcript(commands)
    ))
}

fn screen(site: &Site, script: Cmd) -> String {
    let shown = script.on_terminal().wait_for("THE-END");
    site.anonymize(shown.trim_end_matches("THE-END"))
}

#[rstest]
#[ignore = "slow"]
fn everyday_screens(#[values(80, 120)] columns: u16) {
    needs!(SettableClock);
    let site = Site::on_a_bad_night();

    let shown = screen(&site, at_terminal(&site, columns, &EVERYDAY));

    assert_snapshot!(format!("{columns}_columns"), shown);
}

/// Scripts and Nagios read this output, so `list`, `history`, `stats` and the checks must not change.
#[test]
#[ignore = "slow"]
fn in_a_pipe() {
    needs!(SettableClock);
    let site = Site::on_a_bad_night();

    assert_snapshot!(site.shell(&transcript(&EVERYDAY)).run().stdout);
}

#[test]
#[ignore = "slow"]
fn setting_up() {
    needs!(SettableClock);
    let site = Site::empty();
    let commands = [
        "tasklock",
        "tasklock config | grep -v '^# /etc/'",
        "tasklock --name poll --cron '*/5 * * * *' --dry-run /bin/sh",
        "tasklock --name job --no-wait true",
        "tasklock --name job --webhook https://chat.example.com/sesame true",
        "tasklock --name job --redis=redis://:sesame@redis.example.com true",
        "tasklock --name job --ping https://ping.example.com/sesame true",
        "tasklock pause job --for 2h",
        "tasklock history --failed",
    ];

    assert_snapshot!(screen(&site, at_terminal(&site, 80, &commands)));
}

#[test]
#[ignore = "slow"]
fn doctor() {
    needs!(SettableClock);
    let site = Site::on_a_bad_night();
    site.host
        .redis()
        .command(&["CONFIG", "SET", "appendonly", "yes"]);

    // The path of a temporary file would decide where the lines break.
    let script = at_terminal(&site, 80, &["tasklock doctor"]).env("TASKLOCK_NOTIFY", "true");
    let shown = screen(&site, script);

    let mut shown = shown.replace("Valkey", "Redis");
    for (marker, word) in [
        ("  Redis ", "8.0"),
        ("replies in ", "1ms"),
        ("host's by ", "0ms"),
    ] {
        shown = replace_after(&shown, marker, word);
    }
    assert_snapshot!(shown);
}

#[rstest]
#[ignore = "slow"]
fn a_terminal_only_adds_colour(
    #[values(
        "",
        "-h",
        "status --help",
        "--oops",
        "doctor --url local:/missing",
        "status --late"
    )]
    args: &str,
) {
    needs!(SettableClock);
    let site = Site::empty();
    let show = |end: &str, term: &str, no_color: &str| {
        let script = at_terminal(&site, 80, &[&format!("tasklock {args} {end}")]);
        screen(&site, script.env("TERM", term).env("NO_COLOR", no_color))
    };

    let coloured = show("", "xterm", "");

    let (start, rest) = coloured.split_once('\x1b').unwrap();
    let texts = rest
        .split('\x1b')
        .map(|part| part.split_once('m').unwrap().1);
    let plain = String::from_iter([start].into_iter().chain(texts));
    assert_eq!(show("", "xterm", "1"), plain);
    assert_eq!(show("", "dumb", ""), plain);
    assert!(!show("2>&1 | cat", "xterm", "").contains('\x1b'));
}
