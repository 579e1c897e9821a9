//! `--record-output` and `tasklock logs`.

use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::{Value, json};
use tasklock::model::{Fence, OutputChange, SavedOutput, StoreTime};

use super::MINUTE;
use crate::support::store::{FAILED, SUCCEEDED, TIMEOUT, name};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store, wait_until};

fn logs_json(host: &Host) -> Value {
    host.tasklock("logs job --json").run().json()
}

#[rstest]
fn the_latest_failure_is_shown_even_after_a_success_until_the_lock_is_forgotten(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let run = |script| {
        host.tasklock("--name job --record-output --holder me@web1")
            .sh(script)
            .run()
    };

    run("echo old >&2; exit 2").expect_code(2);
    let failed = run("echo data; echo No space left >&2; echo cleaning up >&2; exit 3");
    run("echo fine >&2").expect_code(0);

    // Recording doesn't change what the job prints.
    failed.expect_code(3).expect_exact_stdout("data\n");
    assert_eq!(failed.stderr, "No space left\ncleaning up\n");

    let logs = host.tasklock("logs job").run();
    let (heading, text) = logs.expect_code(0).stdout.split_once('\n').unwrap();
    assert!(
        heading.starts_with("== failed on me@web1: exit 3 after "),
        "{heading}"
    );
    assert!(heading.ends_with(" (standard error only) =="), "{heading}");
    assert_eq!(text, "No space left\ncleaning up\n");
    host.tasklock("history job")
        .run()
        .expect_in_stdout("cleaning up");

    // A later failure without --record-output is mentioned too.
    host.tasklock("--name job -- false").run().expect_code(1);
    host.tasklock("logs job")
        .run()
        .expect_in_stdout("; no output saved ==");

    host.tasklock("forget job").run().expect_code(0);
    host.tasklock("logs job")
        .run()
        .expect_code(1)
        .expect_exact_stdout("");
}

#[rstest]
#[ignore = "slow"]
fn the_output_of_a_running_job_is_shown_and_kept_as_a_failure_after_a_crash(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let start_job_that_prints = |text: &str| {
        let job = host
            .tasklock("--name job --record-output --holder me@web1 --wait 1m")
            .sh(&format!("echo {text} >&2; sleep 600"))
            .start();
        wait_until!(logs_json(&host)["running"]["output"] == text);
        job
    };

    let crashing = start_job_that_prints("first");
    host.tasklock("logs job")
        .run()
        .expect_in_stdout("== running on me@web1 for ")
        .expect_in_stdout(" ago (standard error only) ==\nfirst\n");

    crashing.signal(Signal::SIGKILL);
    crashing.wait();
    wait_until!(logs_json(&host)["failed"]["output"] == "first");

    let _next = start_job_that_prints("second");
    let failed = &logs_json(&host)["failed"];
    assert_eq!(failed["output"], "first");
    assert_eq!(failed["child_exit"], Value::Null);
    host.tasklock("logs job")
        .run()
        .expect_in_stdout("== failed on me@web1: no result");
}

#[rstest]
#[ignore = "slow"]
fn a_successful_run_deletes_its_saved_output(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    // The job runs until its output has reached the store.
    host.tasklock("--name job --record-output")
        .sh("echo busy >&2; until tasklock logs job >/dev/null 2>&1; do sleep 1; done")
        .run()
        .expect_code(0);

    let mut reader = host.client("reader");
    let saved = reader.store.admin().saved_output(&name("job"), TIMEOUT);
    assert_eq!(saved.unwrap(), Default::default());
}

/// `--output-on-failure` makes tasklock record standard output as well as standard error. "…" stands
/// for the dropped lines and for each secret.
#[rstest]
fn the_last_16_kb_of_output_are_saved_without_secrets_and_shown_as_plain_text(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    // The job prints 24 KB, then a colour, a progress bar, a bell, invalid UTF-8 and two secrets. The
    // release waits only two seconds for the last line, which is too short for a debug build on a busy
    // machine to search much more output.
    let script = r#"seq 5000; printf '\033[31mred\033[0m\n1%%\r99%%\n\a\377\n'
        echo "$TASKLOCK_TOKEN at ftp://user:hunter2@host"; exit 1"#;
    host.work.write("job.sh", script);

    let options = "--name job --record-output --output-on-failure";
    host.shell(&format!("tasklock {options} -- sh job.sh >/dev/null 2>&1"))
        .run()
        .expect_code(1);

    let logs = host.tasklock("logs job").run();
    logs.expect_not_printed("standard error only");
    assert_eq!(logs.stdout.lines().nth(1), Some("…"));
    let tail = "\n5000\nred\n99%\n\u{fffd}\n… at ftp://user:…@host\n";
    assert!(logs.stdout.ends_with(tail), "{logs}");
    host.tasklock("history job --json")
        .run()
        .expect_in_stdout(r#""last_line":"… at ftp://user:…@host""#);

    let mut reader = host.client("reader");
    let saved = reader.store.admin().saved_output(&name("job"), TIMEOUT);
    let size = serde_json::to_vec(&saved.unwrap().failed).unwrap().len();
    assert!((15_950..=16_000).contains(&size), "{size}");
}

#[rstest]
fn without_saved_output_logs_says_where_to_look(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --holder me@web1 --record-last-line")
        .sh("echo cleaning up >&2; exit 3")
        .run()
        .expect_code(3);

    let logs = host.tasklock("logs job").run();

    logs.expect_code(1)
        .expect_exact_stdout("")
        .expect_in_stderr("me@web1 (exit 3)")
        .expect_in_stderr("\"cleaning up\"")
        .expect_in_stderr("--record-output");
    assert_eq!(
        logs_json(&host),
        json!({"failed": null, "name": "job", "running": null})
    );
}

#[rstest]
fn logs_rejects_a_mistyped_or_missing_name(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.client("a").run_job(FAILED);

    host.tasklock("logs jobs")
        .run()
        .expect_code(1)
        .expect_in_stderr("did you mean");
    host.tasklock("logs").run().expect_code(64);
}

#[rstest]
fn a_failure_in_any_slot_is_saved(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let _in_slot_0 = host.client("other").slots(2).holding();

    host.tasklock("--name job --record-output --slots 2")
        .sh("echo in $TASKLOCK_SLOT >&2; exit 1")
        .run()
        .expect_code(1);

    assert_eq!(logs_json(&host)["failed"]["output"], "in 1");
    host.tasklock("logs job")
        .run()
        .expect_in_stdout("== running on other in slot 0 for ");
}

/// A store keeps two outputs for a lock: that of a running job (`live`) and that of the latest failure.
/// Each row makes a change on behalf of a numbered run, and says whose outputs are stored afterwards.
#[rstest]
fn the_output_of_an_older_run_never_replaces_that_of_a_newer_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut client = host.client("writer");
    let admin = client.store.admin();

    // Run N started N milliseconds after `start_ms`. A fence is a start time in microseconds.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let start_ms = (now - MINUTE).as_millis() as u64;
    let fence = |run: u64| Fence((start_ms + run) * 1000);
    let output = |run: u64| SavedOutput {
        fence: fence(run),
        saved_at: StoreTime::from_millis(start_ms + run),
        ..SavedOutput::default()
    };
    let upload = |run| OutputChange::Upload {
        record: output(run),
    };
    let fail = |run| OutputChange::Fail {
        record: output(run),
    };
    let succeed = |run| OutputChange::Succeed { fence: fence(run) };
    let future = 1_000_000_000;

    for (change, live_run, failed_run) in [
        (upload(2), Some(2), None),
        (upload(1), Some(2), None),
        (succeed(1), Some(2), None),
        (fail(1), Some(2), Some(1)),
        // Run 2 never reported a result, so it counts as failed once run 3 takes its place.
        (upload(3), Some(3), Some(2)),
        (fail(1), Some(3), Some(2)),
        (fail(4), Some(3), Some(4)),
        (upload(5), Some(5), Some(4)),
        (fail(5), None, Some(5)),
        // A record from the future stems from a wrong clock, and mustn't block later runs.
        (upload(future), Some(future), Some(5)),
        (upload(6), Some(6), Some(future)),
        (fail(6), None, Some(6)),
    ] {
        admin.change_output(&name("job"), &change, TIMEOUT).unwrap();

        let saved = admin.saved_output(&name("job"), TIMEOUT).unwrap();
        assert_eq!(saved.live, live_run.map(output), "{change:?}");
        assert_eq!(saved.failed, failed_run.map(output), "{change:?}");
    }
}

/// A running job uploads its output, and deletes it after a success. Leftover output normally means a
/// crash and becomes the latest failure, but these two runs are on record as successes.
#[rstest]
fn output_that_a_successful_run_failed_to_delete_does_not_replace_the_last_failure(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --record-output")
        .sh("echo broken >&2; exit 1")
        .run()
        .expect_code(1);

    // The second run's upload finds the output that the first run left behind.
    for who in ["first", "second"] {
        let mut run = host.client(who);
        let fence = run.acquire().fence;
        let record = SavedOutput {
            fence,
            saved_at: run.status().now,
            ..SavedOutput::default()
        };
        let upload = OutputChange::Upload { record };
        let admin = run.store.admin();
        admin.change_output(&name("job"), &upload, TIMEOUT).unwrap();
        run.finish(SUCCEEDED);

        assert_eq!(logs_json(&host)["failed"]["output"], "broken");
    }
}
