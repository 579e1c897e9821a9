//! `--record-output` and `tasklock logs`.

use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tasklock::model::{Fence, OutputChange, SavedOutput};
use tasklock::store::Location;

use super::pausing::{at_store, tasklock};
use crate::support::store::{Client, SUCCEEDED, TIMEOUT};
use crate::support::{Cmd, Finished, TASKLOCK, wait_until};

promises! { [local redis redis_cluster]
    the_latest_failure_is_shown_after_a_success_until_it_is_forgotten
}

promises_of_redis! {
    a_live_record_that_a_success_has_left_behind_is_no_failure
}

promises_of_every_store! {
    a_running_job_is_shown_and_a_crash_becomes_the_failure
    a_success_deletes_its_live_record
    the_end_is_saved_without_secrets_and_printed_as_text
    without_saved_output_logs_says_where_to_look
    a_failure_in_any_slot_is_saved
    an_older_record_never_replaces_a_newer_one
}

const RECORDING: &str = "--name job --record-output --holder me@web1";

fn recording(at: &Location, options: &str, script: &str) -> Cmd {
    tasklock(at, &format!("{RECORDING} {options}")).sh(script)
}

fn logs(at: &Location) -> Finished {
    tasklock(at, "logs job").run()
}

fn logs_json(at: &Location) -> Value {
    serde_json::from_str(&tasklock(at, "logs job --json").run().stdout).unwrap()
}

fn the_latest_failure_is_shown_after_a_success_until_it_is_forgotten(at: &Location) {
    recording(at, "", "echo old >&2; exit 2").run();
    let script = "echo data; echo No space left >&2; echo cleaning up >&2; exit 3";
    let failed = recording(at, "", script).run();
    recording(at, "", "echo fine >&2").run().expect_code(0);

    failed.expect_code(3).expect_exact_stdout("data\n");
    assert_eq!(failed.stderr, "No space left\ncleaning up\n");
    let shown = logs(at);
    shown.expect_code(0);
    let (heading, text) = shown.stdout.split_once('\n').unwrap();
    assert!(heading.starts_with("== failed on me@web1: exit 3 after "));
    assert!(heading.ends_with(" (standard error only) =="), "{heading}");
    assert_eq!(text, "No space left\ncleaning up\n");
    let history = tasklock(at, "history job").run();
    history.expect_in_stdout("cleaning up");

    tasklock(at, "--name job -- false").run();
    logs(at).expect_in_stdout("; no output saved ==");

    tasklock(at, "forget job").run().expect_code(0);
    logs(at).expect_code(1).expect_exact_stdout("");
}

fn a_running_job_is_shown_and_a_crash_becomes_the_failure(at: &Location) {
    let start = |text: &str| {
        let job = recording(at, "--wait 1m", &format!("echo {text} >&2; sleep 600")).start();
        wait_until!(logs_json(at)["running"]["output"] == text);
        job
    };
    let crashing = start("first");
    let shown = logs(at);
    shown.expect_in_stdout("== running on me@web1 for ");
    shown.expect_in_stdout(" ago (standard error only) ==\nfirst\n");

    crashing.signal(Signal::SIGKILL);
    crashing.wait();
    wait_until!(logs_json(at)["failed"]["output"] == "first");
    let _next = start("second");

    let failed = &logs_json(at)["failed"];
    assert_eq!(failed["output"], "first");
    assert_eq!(failed["child_exit"], json!(null));
    logs(at).expect_in_stdout("== failed on me@web1: no result");
}

fn a_success_deletes_its_live_record(at: &Location) {
    let script =
        format!("echo busy >&2; until {TASKLOCK} logs job >/dev/null 2>&1; do sleep 1; done");

    recording(at, "", &script).run().expect_code(0);

    let mut run = Client::new(at, "reader");
    let saved = run.store.admin().saved_output(&run.claim.name, TIMEOUT);
    assert_eq!(saved.unwrap(), Default::default());
}

fn the_end_is_saved_without_secrets_and_printed_as_text(at: &Location) {
    let script = r#"seq 100000; printf '\033[31mred\033[0m\n1%%\r99%%\n\a\377\n'
        echo "$TASKLOCK_TOKEN at ftp://user:hunter2@host"; exit 1"#;
    let line =
        format!("exec {TASKLOCK} {RECORDING} --output-on-failure -- sh -c \"$0\" >/dev/null 2>&1");
    let job = Cmd::new("/bin/sh").args(["-c", &line, script]);

    at_store(job, at).run().expect_code(1);

    let shown = logs(at);
    assert!(!shown.stdout.contains("standard error only"), "{shown}");
    let end = "\n100000\nred\n99%\n\u{fffd}\n… at ftp://user:…@host\n";
    assert!(shown.stdout.ends_with(end), "{shown}");
    assert_eq!(shown.stdout.lines().nth(1), Some("…"));
    let history = tasklock(at, "history job --json").run();
    history.expect_in_stdout(r#""last_line":"… at ftp://user:…@host""#);

    let mut run = Client::new(at, "reader");
    let saved = run.store.admin().saved_output(&run.claim.name, TIMEOUT);
    let size = serde_json::to_vec(&saved.unwrap().failed).unwrap().len();
    assert!((15_950..=16_000).contains(&size), "{size}");
}

fn without_saved_output_logs_says_where_to_look(at: &Location) {
    let job = tasklock(at, "--name job --holder me@web1 --record-last-line");
    job.sh("echo cleaning up >&2; exit 3").run();

    let shown = logs(at);

    shown.expect_code(1).expect_exact_stdout("");
    for part in ["me@web1 (exit 3)", "\"cleaning up\"", "--record-output"] {
        shown.expect_in_stderr(part);
    }
    let nothing = json!({"failed": null, "name": "job", "running": null});
    assert_eq!(logs_json(at), nothing);
    let mistyped = tasklock(at, "logs jobs").run();
    mistyped.expect_code(1).expect_in_stderr("did you mean");
    tasklock(at, "logs").run().expect_code(64);
}

fn a_failure_in_any_slot_is_saved(at: &Location) {
    let mut other = Client::new(at, "other");
    other.claim.slots = 2;
    other.acquire();

    recording(at, "--slots 2", "echo in $TASKLOCK_SLOT >&2; exit 1").run();

    assert_eq!(logs_json(at)["failed"]["output"], "in 1");
    logs(at).expect_in_stdout("== running on other in slot 0 for ");
}

fn an_older_record_never_replaces_a_newer_one(at: &Location) {
    use OutputChange::{Fail, Succeed, Upload};

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let start = now.as_millis() as u64 - 60_000;
    let fence = |run: u64| Fence((start + run) * 1000);
    let of = |run: u64| SavedOutput {
        fence: fence(run),
        saved_at: start + run,
        ..SavedOutput::default()
    };
    let future = 1_000_000_000;

    let mut run = Client::new(at, "writer");
    let (store, name) = (run.store.admin(), &run.claim.name);
    for (change, live, failed) in [
        (Upload { record: of(2) }, Some(2), None),
        (Upload { record: of(1) }, Some(2), None),
        (Succeed { fence: fence(1) }, Some(2), None),
        (Fail { record: of(1) }, Some(2), Some(1)),
        (Upload { record: of(3) }, Some(3), Some(2)),
        (Fail { record: of(1) }, Some(3), Some(2)),
        (Fail { record: of(4) }, Some(3), Some(4)),
        (Upload { record: of(5) }, Some(5), Some(4)),
        (Fail { record: of(5) }, None, Some(5)),
        (Upload { record: of(future) }, Some(future), Some(5)),
        (Upload { record: of(6) }, Some(6), Some(future)),
        (Fail { record: of(6) }, None, Some(6)),
    ] {
        store.change_output(name, &change, TIMEOUT).unwrap();

        let saved = store.saved_output(name, TIMEOUT).unwrap();
        let expected = (live.map(of), failed.map(of));
        assert_eq!((saved.live, saved.failed), expected, "{change:?}");
    }
}

fn a_live_record_that_a_success_has_left_behind_is_no_failure(at: &Location) {
    recording(at, "", "echo broken >&2; exit 1").run();

    for who in ["first", "second"] {
        let mut run = Client::new(at, who);
        let fence = run.acquire().fence;
        let record = SavedOutput {
            fence,
            saved_at: fence.0 / 1000,
            ..SavedOutput::default()
        };
        let upload = OutputChange::Upload { record };
        let store = run.store.admin();
        store
            .change_output(&run.claim.name, &upload, TIMEOUT)
            .unwrap();
        run.finish(SUCCEEDED);

        assert_eq!(logs_json(at)["failed"]["output"], "broken");
    }
}
