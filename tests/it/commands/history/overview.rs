//! `tasklock history` without a name: a chart at a terminal, and a table in a pipe.

use std::env;
use std::fs;
use std::time::UNIX_EPOCH;

use jiff::{Timestamp, ToSpan};
use rstest::rstest;
use serde_json::{Value, json};
use tasklock::output::width::width;

use crate::commands::json_lines;
use crate::support::{Host, Job, LockFiles};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

/// The stored record of a run that started `age_ms` ago.
fn past_run(age_ms: u64, duration_ms: Option<u64>, outcome: &Value, who: &str) -> Value {
    let started = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64 - age_ms;
    let holder = json!({"id": "1", "who": who, "pid": 42, "command": "/usr/local/bin/job.sh"});
    let mut run = json!({"slot": 0, "fence": started.to_string(), "started": started,
        "outcome": outcome, "holder": holder, "skips": 0});
    if let Some(duration_ms) = duration_ms {
        run["ms"] = duration_ms.into();
    }
    run
}

/// A host whose history has all kinds of runs, none of which starts or finishes near the border
/// between two columns of the chart.
fn host_after_a_busy_night() -> Host {
    let host = Host::new(LockFiles);
    let record = |lock: &str, runs: &[Value]| {
        let state = json!({"name": lock, "limit": 1, "ended": runs});
        host.locks
            .write(&format!("{lock}.tasklock"), format!("{state}\n"));
    };
    let ok = json!({"exit": 0});

    let backup = past_run(6 * HOUR, Some(90 * MINUTE), &ok, "root@web3.example.com");
    record("backup", &[backup]);

    let failed = past_run(
        5 * HOUR,
        Some(12 * MINUTE),
        &json!({"exit": 3}),
        "root@web4",
    );
    let retried = past_run(3 * HOUR, Some(2 * HOUR), &ok, "root@web1");
    record("import", &[failed, retried]);

    let timed_out = past_run(9 * HOUR, Some(4 * HOUR), &json!("timeout"), "root@web2");
    record("深夜バックアップ", &[timed_out]);

    let vanished = past_run(8 * HOUR, None, &json!("vanished"), "root@web2");
    record("reindex", &[vanished]);

    let every_five_minutes: Vec<_> = (0..100)
        .rev()
        .map(|n| past_run(n * 5 * MINUTE + MINUTE, Some(20_000), &ok, "a@b"))
        .collect();
    record("poll", &every_five_minutes);

    let days_ago = past_run(75 * HOUR, Some(HOUR), &ok, "root@web1");
    record("weekly-audit-of-all-accounts", &[days_ago]);
    host
}

/// The chart without what depends on the time of day: the axis, its grid, and when a run failed.
fn chart_without_times(host: &Host, columns: usize) -> String {
    let chart = host
        .tasklock("history --format chart")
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

/// Compares the chart of a prepared history and one running job with the files `chart-*.txt`. To
/// update those files, run this test with `CHART=write`.
#[test]
fn the_chart_has_a_row_for_each_lock_and_fits_the_terminal() {
    let host = host_after_a_busy_night();
    let _job = Job::start(host.tasklock("--name sync --holder root@web5"));

    for columns in [70, 80, 200] {
        let chart = chart_without_times(&host, columns);

        let path = format!("tests/it/commands/history/chart-{columns}.txt");
        if env::var_os("CHART").is_some_and(|mode| mode == "write") {
            fs::write(&path, &chart).unwrap();
        }
        let expected = fs::read_to_string(&path).unwrap();
        assert!(
            chart == expected,
            "{columns} columns:\n{chart}\nexpected:\n{expected}"
        );
    }
}

/// The prepared history has a failed import on web4. `\x1b[31m` switches the terminal to red.
#[rstest]
#[case::by_default("TERM=xterm tasklock history", true)]
#[case::dumb_terminal("TERM=dumb tasklock history", false)]
#[case::no_color("TERM=xterm NO_COLOR=1 tasklock history", false)]
#[case::never("TERM=xterm tasklock history --color never", false)]
#[case::always("TERM=dumb NO_COLOR=1 tasklock history --color always", true)]
fn a_failure_is_red_at_a_terminal_unless_colors_are_off(
    #[case] command: &str,
    #[case] is_red: bool,
) {
    let host = host_after_a_busy_night();

    let mut terminal = host.shell(command).on_terminal();

    let screen = terminal.wait_for("exit 3 after 12m on web4");
    assert_eq!(screen.contains("\x1b[31m"), is_red, "{screen}");
}

/// The prepared history has 100 runs of `poll` and five other runs in the last ten hours. The
/// columns after the start time are NAME, TOOK, OUTCOME, BY, SKIPPED and WAITED.
#[test]
fn a_pipe_gets_a_line_for_each_run() {
    let host = host_after_a_busy_night();
    let _job = Job::start(host.tasklock("--name sync --holder root@web5"));

    let history = host.tasklock("history --since 10h").run();

    history.expect_code(0).expect_silent();
    let without_date_and_time =
        |row: &str| Vec::from_iter(row.split_whitespace().skip(2)).join(" ");
    let rows = history.stdout.lines().skip(1).map(without_date_and_time);
    let (polls, others): (Vec<_>, Vec<_>) = rows.partition(|row| row.starts_with("poll "));
    assert_eq!(polls.len(), 100);
    assert_eq!(
        others[..5],
        [
            "深夜バックアップ 4h timed out root@web2 - -",
            "reindex - no result (killed or cut off) root@web2 - -",
            "backup 1h30m ok root@web3.example.com - -",
            "import 12m exit 3 root@web4 - -",
            "import 2h ok root@web1 - -"
        ]
    );
    assert!(others[5].starts_with("sync "), "{history}");
    assert!(others[5].contains(" running root@web5 - "), "{history}");
}

#[test]
fn since_takes_a_duration_or_a_time_of_day() {
    let host = host_after_a_busy_night();
    let _job = Job::start(host.tasklock("--name sync"));
    let four_hours_ago = (Timestamp::now() - 4.hours()).strftime("%H:%M").to_string();

    for since in ["4h", &four_hours_ago] {
        let history = host
            .tasklock("history --json --since")
            .arg(since)
            .env("TZ", "UTC0")
            .run();

        // The imports started five and three hours ago, and the backup six hours ago.
        let locks = json_lines(&history);
        for (name, runs, holders) in [("import", 1, 0), ("backup", 0, 0), ("sync", 0, 1)] {
            let lock = locks.iter().find(|lock| lock["name"] == name).unwrap();
            assert_eq!(lock["runs"].as_array().unwrap().len(), runs, "{lock}");
            assert_eq!(lock["holders"].as_array().unwrap().len(), holders, "{lock}");
        }
    }
}

#[test]
fn an_empty_store_has_no_history() {
    let host = Host::new(LockFiles);

    host.tasklock("history")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
    host.tasklock("history --json")
        .run()
        .expect_code(0)
        .expect_exact_stdout("");
}
