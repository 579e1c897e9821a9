//! `tasklock history`.

mod outcomes;
mod overview;
mod views;

use rstest::rstest;
use serde_json::Value;

use super::run_job_exiting_with;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[rstest]
fn without_a_finished_run_only_the_state_of_the_lock_is_shown(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("history job")
        .run()
        .expect_code(0)
        .expect_exact_stdout("job: free; no run has finished yet\n");

    let _job = Job::start(host.tasklock("--name job"));
    let history = host.tasklock("history job").run();

    assert!(history.stdout.starts_with("job: held by "), "{history}");
    assert!(
        history.stdout.ends_with("; no run has finished yet\n"),
        "{history}"
    );
}

#[rstest]
#[ignore = "slow"]
fn skipped_runs_are_shown_beside_the_run_that_blocked_them(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let blocker = Job::start(host.tasklock("--name job"));
    host.tasklock("--name job -q true").run().expect_code(75);
    host.tasklock("--name job -q --holder pod-7 --wait 10ms true")
        .run()
        .expect_code(75);
    // A waiter that gives up may exit before the store has recorded the skip.
    wait_until!(host.tasklock("status --json job").run().json()["skips"] == 2);
    blocker.succeed();
    run_job_exiting_with(&host, "job", 3);

    // `blocked` counts the skips during a run, and `skips` counts those before it.
    let history = host.tasklock("history --json job").run().json();
    let [first, second] = &history["runs"].as_array().unwrap()[..] else {
        panic!("expected two runs: {history}");
    };
    assert_eq!(first["child_exit"], 0);
    assert_eq!(first["skips"], 0);
    assert_eq!(first["blocked"]["count"], 2);
    assert_eq!(first["blocked"]["last_who"], "pod-7");
    assert_eq!(second["child_exit"], 3);
    assert_eq!(second["skips"], 2);
    assert_eq!(second["blocked"], Value::Null);

    let table = host.tasklock("history job").run();
    let rows: Vec<_> = table.stdout.lines().skip(1).collect();
    assert!(rows[0].contains("  ok "), "{table}");
    assert!(rows[0].contains("  2, last pod-7  "), "{table}");
    assert!(rows[1].contains("  exit 3  "), "{table}");
    assert!(!rows[1].contains("pod-7"), "{table}");
}

#[test]
fn the_runs_of_several_locks_are_sorted_by_their_start() {
    let host = Host::new(LockFiles);
    for lock in ["job-2", "import", "job-1"] {
        run_job_exiting_with(&host, lock, 0);
    }

    for (args, expected) in [
        ("history job-*", ["job-2", "job-1"]),
        ("history job-1 import", ["import", "job-1"]),
    ] {
        let history = host.tasklock(args).run();

        // In each row, the name follows the date and the time.
        let rows = history.expect_code(0).stdout.lines().skip(1);
        let names: Vec<_> = rows
            .filter_map(|row| row.split_whitespace().nth(2))
            .collect();
        assert_eq!(names, expected);
    }

    host.tasklock("history nosuch*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("no lock found\n");
}

#[test]
fn the_reason_is_shown_at_a_terminal_but_not_in_a_pipe() {
    let host = Host::new(LockFiles);
    for reason in ["rollback", "deployment"] {
        let run = host.tasklock(&format!("--name job --reason {reason} true"));
        run.run().expect_code(0);
    }

    for args in ["history job", "history --format table"] {
        let mut terminal = host.tasklock(args).on_terminal();
        for text in ["REASON", "  rollback", "  deployment"] {
            terminal.wait_for(text);
        }

        let piped = host.tasklock(args).run();
        piped
            .expect_code(0)
            .expect_not_printed("REASON")
            .expect_not_printed("rollback");
    }
}
