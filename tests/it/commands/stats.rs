//! `tasklock stats`, and the waits and failures in `history` and in the metrics.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::support::store::{Client, SUCCEEDED, claim, location};
use crate::support::{Host, Job, on_both_stores};

/// Long enough for `history` to show the wait.
const WAIT: Duration = Duration::from_millis(700);

fn stats(host: &Host, args: &str) -> Vec<Value> {
    let run = host.tasklock(&format!("stats --json {args}")).run();
    let lines = run.expect_code(0).expect_silent().stdout.lines();
    lines
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn names(host: &Host, args: &str) -> Vec<String> {
    let name = |lock: &Value| lock["name"].as_str().unwrap().to_owned();
    stats(host, args).iter().map(name).collect()
}

/// Leaves the lock `queued` with three runs and one skip. The last run had to wait.
fn run_with_a_wait(host: &Host) {
    host.tasklock("--name queued true").run();
    let holder = Job::start(host.tasklock("--name queued"));
    host.tasklock("--name queued true").run().expect_code(75);

    let mut waiter = host.tasklock("--name queued --wait 1m true").start();
    waiter.wait_for_stderr("waiting for");
    thread::sleep(WAIT);
    holder.succeed();
    waiter.wait().expect_code(0);
}

#[test]
fn each_lock_is_summed_up_and_the_worst_can_come_first() {
    on_both_stores(|host| {
        for command in ["false", "true", "false", "./missing"] {
            host.tasklock("--name flaky").arg(command).run();
        }
        host.tasklock("--name slow sleep 1.5").run();
        run_with_a_wait(host);

        let [flaky, queued, slow] = &stats(host, "")[..] else {
            panic!("{:?}", stats(host, ""));
        };
        let counts = |lock: &Value| {
            ["runs", "failures", "failures_in_a_row", "skips"]
                .map(|key| lock[key].as_u64().unwrap())
        };
        assert_eq!(counts(flaky), [4, 3, 2, 0]);
        assert_eq!(counts(queued), [3, 0, 0, 1]);
        assert!(queued["max_waited_ms"].as_u64() >= Some(700), "{queued}");
        assert!(slow["median_ms"].as_u64() >= Some(1500), "{slow}");
        assert_eq!(slow["median_ms"], slow["last_ms"]);
        assert_eq!(flaky["last_ms"], Value::Null);

        for (order, worst) in [
            ("failures", "flaky"),
            ("duration", "slow"),
            ("wait", "queued"),
        ] {
            assert_eq!(names(host, &format!("--sort {order}"))[0], worst);
        }
        assert_eq!(names(host, "slow s* fl?ky"), ["flaky", "slow"]);

        let with_typo = host.tasklock("stats slow tpyo").run();
        with_typo.expect_code(0).expect_in_stdout("slow");
        with_typo.expect_in_stderr("tpyo: no lock found");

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

        let [recent] = &stats(host, "--since 1ms flaky")[..] else {
            panic!("a lock without recent runs is missing");
        };
        assert_eq!(recent["runs"], 0);
        assert_eq!(recent["median_ms"], Value::Null);
    });
}

#[test]
fn the_period_is_shorter_than_requested_if_the_history_is_full() {
    on_both_stores(|host| {
        let period = || {
            let table = host.tasklock("stats --since 7d").run();
            table.stdout.split_whitespace().last().unwrap().to_owned()
        };
        host.tasklock("--name job true").run();
        assert_eq!(period(), "7d");

        let store = location(&host.url, &Default::default(), "task_lock:");
        for _ in 0..110 {
            let mut run = Client::with(&store, claim("job", "root@web1"));
            run.acquire();
            run.finish(SUCCEEDED);
        }
        assert_eq!(stats(host, "")[0]["runs"], 100);
        assert!(!period().contains('d'), "{}", period());
    });
}

#[test]
fn a_terminal_gets_a_sparkline_that_marks_failures_and_fits() {
    on_both_stores(|host| {
        for command in ["true", "false", "sleep 1"] {
            host.tasklock(&format!("--name job {command}")).run();
        }
        let mut terminal = host.tasklock("stats").on_terminal();
        terminal.wait();
        let screen = terminal.screen();
        assert!(screen.contains("TREND"), "{screen}");
        assert!(screen.trim_end().ends_with("✗▇"), "{screen}");
    });
}

#[test]
fn an_empty_store_has_no_statistics() {
    on_both_stores(|host| {
        let table = host.tasklock("stats").run();
        table.expect_code(0).expect_exact_stdout("no lock found\n");
        assert!(stats(host, "").is_empty());
    });
}

#[test]
fn the_history_and_the_metrics_show_waits_and_failures_in_a_row() {
    on_both_stores(|host| {
        run_with_a_wait(host);
        let table = host.tasklock("history queued").run();
        table.expect_in_stdout("WAITED");

        let json = host.tasklock("history --json queued").run();
        let history: Value = serde_json::from_str(&json.stdout).unwrap();
        let runs = history["runs"].as_array().unwrap();
        let waits = runs.iter().map(|run| run["waited_ms"].as_u64().unwrap());
        let longest = waits.max().unwrap();
        assert!(longest >= 700, "{history}");

        for _ in 0..2 {
            host.tasklock("--name failing false").run();
        }
        let seconds = Duration::from_millis(longest).as_secs_f64();
        let metrics = host.tasklock("list --format prometheus").run();
        for sample in [
            &format!("tasklock_last_run_wait_seconds{{name=\"queued\"}} {seconds}\n"),
            "tasklock_failures_in_a_row{name=\"queued\"} 0\n",
            "tasklock_failures_in_a_row{name=\"failing\"} 2\n",
        ] {
            metrics.expect_in_stdout(sample);
        }
    });
}
