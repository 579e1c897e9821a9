//! `tasklock stats`, and the waits and failures in `history` and in the metrics.

use std::thread::sleep;
use std::time::Duration;

use rstest::rstest;
use serde_json::Value;

use super::{json_lines, run_job_exiting_with};
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// Long enough for `history` to show the wait.
const WAIT_MS: u64 = 700;

fn stats_as_json(host: &Host, args: &str) -> Vec<Value> {
    let stats = host.tasklock(&format!("stats --json {args}")).run();
    json_lines(stats.expect_code(0).expect_silent())
}

fn names_in_stats(host: &Host, args: &str) -> Vec<Value> {
    let locks = stats_as_json(host, args);
    locks.iter().map(|lock| lock["name"].clone()).collect()
}

/// Records three runs and one skip. The last run has waited for at least [`WAIT_MS`].
fn record_three_runs_with_a_skip_and_a_wait(host: &Host, lock: &str) {
    run_job_exiting_with(host, lock, 0);
    let holder = Job::start(host.tasklock("--name").arg(lock));
    host.tasklock(&format!("--name {lock} true"))
        .run()
        .expect_code(75);

    let waiter = host
        .tasklock(&format!("--name {lock} --wait 1m true"))
        .start_waiting();
    sleep(Duration::from_millis(WAIT_MS));
    holder.succeed();
    waiter.wait().expect_code(0);
}

/// Without `--sort`, the locks are listed by name. A command that can't be started counts as a
/// failure.
#[rstest]
#[ignore = "slow"]
fn each_lock_is_summed_up_and_sort_puts_the_worst_first(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    for command in ["false", "true", "false", "./missing"] {
        host.tasklock("--name flaky").arg(command).run();
    }
    host.tasklock("--name slow sleep 2").run();
    record_three_runs_with_a_skip_and_a_wait(&host, "queued");

    let [flaky, queued, slow]: [Value; 3] = stats_as_json(&host, "").try_into().unwrap();

    let counters = ["runs", "failures", "failures_in_a_row", "skips"];
    assert_eq!(counters.map(|key| flaky[key].clone()), [4, 3, 2, 0]);
    assert_eq!(counters.map(|key| queued[key].clone()), [3, 0, 0, 1]);
    assert!(
        queued["max_waited_ms"].as_u64() >= Some(WAIT_MS),
        "{queued}"
    );
    assert!(slow["median_ms"].as_u64() >= Some(1500), "{slow}");
    assert_eq!(slow["median_ms"], slow["last_ms"]);
    // A command that never started has no duration.
    assert_eq!(flaky["last_ms"], Value::Null);

    assert_eq!(names_in_stats(&host, "--sort failures")[0], "flaky");
    assert_eq!(names_in_stats(&host, "--sort duration")[0], "slow");
    assert_eq!(names_in_stats(&host, "--sort wait")[0], "queued");

    let table = host.tasklock("stats").run();
    let rows: Vec<Vec<&str>> = table
        .stdout
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!(
        rows[0].join(" "),
        "NAME RUNS FAILED SKIPPED MEDIAN LAST MAX WAIT PERIOD"
    );
    assert_eq!(rows[1][..4], ["flaky", "4", "3", "0"]);
    assert_eq!(rows.len(), 4);
    assert!(rows[1..].iter().all(|row| row.len() == 8), "{table}");
}

#[test]
fn names_and_patterns_select_each_lock_once_and_a_typo_is_reported() {
    let host = Host::new(LockFiles);
    for lock in ["flaky", "other", "slow"] {
        run_job_exiting_with(&host, lock, 0);
    }

    assert_eq!(names_in_stats(&host, "slow s* fl?ky"), ["flaky", "slow"]);
    host.tasklock("stats slow tpyo")
        .run()
        .expect_code(0)
        .expect_in_stdout("slow")
        .expect_in_stderr("tpyo: no lock found");
}

#[rstest]
fn a_lock_without_runs_in_the_period_is_still_listed(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "job", 0);
    sleep(Duration::from_millis(10));

    let locks = stats_as_json(&host, "--since 1ms job");

    assert_eq!(locks.len(), 1);
    assert_eq!(locks[0]["runs"], 0);
    assert_eq!(locks[0]["median_ms"], Value::Null);
}

/// The last column, PERIOD, says how much time the statistics cover. Once older runs have been
/// dropped, it must not claim the whole seven days.
#[rstest]
fn the_period_is_shorter_than_requested_if_the_history_is_full(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let period_column = || {
        let table = host.tasklock("stats --since 7d").run();
        table.stdout.split_whitespace().last().unwrap().to_owned()
    };
    run_job_exiting_with(&host, "job", 0);
    assert_eq!(period_column(), "7d");

    // The history keeps 100 runs.
    for _ in 0..110 {
        let mut client = host.client("root@web1");
        client.acquire();
        client.finish(SUCCEEDED);
    }

    assert_eq!(stats_as_json(&host, "")[0]["runs"], 100);
    let period = period_column();
    assert!(!period.contains('d'), "{period} is still counted in days");
}

/// The sparkline has one character for each run: `✗` for a failure, and `▇` for the longest run.
#[test]
#[ignore = "slow"]
fn a_terminal_gets_a_sparkline_of_durations_that_marks_failures() {
    let host = Host::new(LockFiles);
    for command in ["true", "false", "sleep 1"] {
        host.tasklock(&format!("--name job {command}")).run();
    }

    let mut terminal = host.tasklock("stats").on_terminal();
    terminal.wait();

    let screen = terminal.screen();
    assert!(screen.contains("TREND"), "{screen}");
    assert!(screen.trim_end().ends_with("✗▇"), "{screen}");
}

#[rstest]
fn an_empty_store_has_no_statistics(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    host.tasklock("stats")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
    host.tasklock("stats --json")
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("");
}

#[rstest]
#[ignore = "slow"]
fn the_history_and_the_metrics_show_how_long_a_run_waited(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    record_three_runs_with_a_skip_and_a_wait(&host, "job");

    host.tasklock("history job")
        .run()
        .expect_in_stdout("WAITED");

    let history = host.tasklock("history --json job").run().json();
    let runs = history["runs"].as_array().unwrap();
    let waits = runs.iter().map(|run| run["waited_ms"].as_u64().unwrap());
    let longest = waits.max().unwrap();
    assert!(longest >= WAIT_MS, "{history}");

    let seconds = Duration::from_millis(longest).as_secs_f64();
    let sample = format!("tasklock_last_run_wait_seconds{{name=\"job\"}} {seconds}\n");
    host.tasklock("list --format prometheus")
        .run()
        .expect_in_stdout(&sample);
}

#[rstest]
fn the_metrics_count_failures_in_a_row(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "healthy", 0);
    run_job_exiting_with(&host, "failing", 1);
    run_job_exiting_with(&host, "failing", 1);

    let metrics = host.tasklock("list --format prometheus").run();

    metrics.expect_in_stdout("tasklock_failures_in_a_row{name=\"healthy\"} 0\n");
    metrics.expect_in_stdout("tasklock_failures_in_a_row{name=\"failing\"} 2\n");
}
