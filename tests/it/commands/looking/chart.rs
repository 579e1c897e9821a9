//! `tasklock history` without a name. The records of past runs are written into a lock directory.

use std::time::{SystemTime, UNIX_EPOCH};

use jiff::{Timestamp, ToSpan};
use serde_json::{Value, json};
use tasklock::output::width::width;

use super::Site;
use crate::support::Cmd;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// A run: when it started, how long it took (0: unknown), how it ended, and where.
type Run<'a> = (u64, u64, Value, &'a str);

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as u64
}

/// Writes the records that these runs have left.
fn record(site: &Site, name: &str, runs: &[Run]) {
    let ended = runs.iter().map(|(age, took, outcome, who)| {
        let started = now() - age;
        let holder = json!({"id": "1", "who": who, "pid": 42, "command": "/usr/local/bin/job.sh"});
        let mut run = json!({"slot": 0, "fence": started.to_string(), "started": started,
            "outcome": outcome, "holder": holder, "skips": 0});
        if *took > 0 {
            run["ms"] = (*took).into();
        }
        run
    });
    let state = json!({"name": name, "limit": 1, "ended": ended.collect::<Vec<_>>()});
    site.work
        .write(&format!("locks/{name}.tasklock"), format!("{state}\n"));
}

fn ok() -> Value {
    json!({"exit": 0})
}

/// A night with all kinds of runs.
fn night() -> Site {
    let site = Site::local();
    // No run starts or ends near the border of a column.
    record(
        &site,
        "backup",
        &[(6 * HOUR, 90 * MINUTE, ok(), "root@web3.example.com")],
    );
    let failed = (5 * HOUR, 12 * MINUTE, json!({"exit": 3}), "root@web4");
    record(
        &site,
        "import",
        &[failed, (3 * HOUR, 2 * HOUR, ok(), "root@web1")],
    );
    record(
        &site,
        "深夜バックアップ",
        &[(9 * HOUR, 4 * HOUR, json!("timeout"), "root@web2")],
    );
    record(
        &site,
        "reindex",
        &[(8 * HOUR, 0, json!("vanished"), "root@web2")],
    );
    let polls: Vec<_> = (0..100)
        .rev()
        .map(|n| (n * 5 * MINUTE + MINUTE, 20_000, ok(), "a@b"))
        .collect();
    record(&site, "poll", &polls);
    record(
        &site,
        "weekly-audit-of-all-accounts",
        &[(75 * HOUR, HOUR, ok(), "root@web1")],
    );
    site
}

/// The chart without what depends on the time of day: the axis, its grid, and when a run failed.
fn chart(site: &Site, columns: usize) -> String {
    let chart = site
        .subcommand("history --format chart")
        .env("COLUMNS", columns.to_string())
        .run();
    chart.expect_code(0).expect_silent();
    let mut rows = String::new();
    for line in chart.stdout.replace('·', " ").lines().skip(1) {
        assert!(width(line) <= columns, "{line}");
        let line = match line.split_once("running ") {
            Some((row, _)) if line.starts_with("sync") => format!("{row}running"),
            _ if line.starts_with(['✗', '?']) => {
                line.chars().take(1).chain(line.chars().skip(21)).collect()
            }
            _ => line.trim_end().to_owned(),
        };
        rows += &(line + "\n");
    }
    rows
}

#[test]
fn the_chart_has_a_row_for_each_lock_and_fits_the_terminal() {
    let site = night();
    let _running = site.hold("sync", "--holder root@web5");
    for columns in [70, 80, 200] {
        let path = crate::docs::file(&format!("tests/it/commands/looking/chart-{columns}.txt"));
        let expected = std::fs::read_to_string(&path).unwrap_or_default();
        let chart = chart(&site, columns);
        if std::env::var_os("CHART").is_some_and(|it| it == "write") {
            std::fs::write(path, chart).unwrap();
        } else {
            assert!(
                chart == expected,
                "{columns} columns:\n{chart}\nexpected:\n{expected}"
            );
        }
    }
}

#[test]
fn a_terminal_gets_colours_that_it_can_show() {
    let site = night();
    for (options, variables, has_color) in [
        ("", &[("TERM", "xterm")][..], true),
        ("", &[("TERM", "dumb")], false),
        ("", &[("TERM", "xterm"), ("NO_COLOR", "1")], false),
        ("--color never", &[("TERM", "xterm")], false),
        (
            "--color always",
            &[("TERM", "dumb"), ("NO_COLOR", "1")],
            true,
        ),
    ] {
        let history = site.subcommand(&format!("history {options}"));
        let set = |history: Cmd, (name, value): &(&str, &str)| history.env(name, *value);
        let mut terminal = variables.iter().fold(history, set).on_terminal();
        let screen = terminal.wait_for("exit 3 after 12m on web4");
        assert_eq!(
            screen.contains("\x1b[31m"),
            has_color,
            "{options} {variables:?}: {screen}"
        );
    }
}

#[test]
fn a_pipe_gets_a_line_for_each_run() {
    let site = night();
    let _running = site.hold("sync", "--holder root@web5");
    let lines = site.ask("history --since 10h");
    lines.expect_code(0).expect_silent();
    let words = |line: &str| {
        line.split_whitespace()
            .skip(2)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let others: Vec<_> = lines
        .stdout
        .lines()
        .skip(1)
        .map(words)
        .filter(|line| !line.starts_with("poll"))
        .collect();
    assert_eq!(
        others[..5],
        [
            "深夜バックアップ 4h timed out root@web2 - -",
            "reindex - no result (killed or cut off) root@web2 - -",
            "backup 1h30m ok root@web3.example.com - -",
            "import 12m exit 3 root@web4 - -",
            "import 2h ok root@web1 - -",
        ]
    );
    assert!(others[5].starts_with("sync ") && others[5].contains(" running root@web5 - "));
    assert_eq!(
        lines
            .stdout
            .lines()
            .filter(|line| line.contains(" poll "))
            .count(),
        100
    );

    let time_of_day = (Timestamp::now() - 4.hours()).strftime("%H:%M").to_string();
    for since in ["4h", &time_of_day] {
        let history = site.subcommand(&format!("history --json --since {since}"));
        let json = history.env("TZ", "UTC0").run().stdout;
        let locks: Vec<Value> = json
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let runs = |name: &str| {
            let lock = locks.iter().find(|lock| lock["name"] == name).unwrap();
            (
                lock["runs"].as_array().unwrap().len(),
                lock["holders"].as_array().unwrap().len(),
            )
        };
        assert_eq!(
            (runs("import"), runs("backup"), runs("sync")),
            ((1, 0), (0, 0), (0, 1))
        );
    }
}

#[test]
fn an_empty_store_has_no_history() {
    let site = Site::local();
    site.ask("history")
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
    site.ask("history --json")
        .expect_code(0)
        .expect_exact_stdout("");
}
