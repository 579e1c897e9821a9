//! What someone who can write to the store can put into a notification, or keep out of it.

use rstest::rstest;
use serde_json::json;

use super::planted_records::{lock_records, plant};
use crate::support::{Host, Job, LockFiles, Redis};

/// The job crashes and leaves a process that ignores SIGTERM, so the hook is told while the lock is held.
#[rstest]
#[case::silent_job("", false)]
#[case::job_with_output("disk full", false)]
#[case::in_a_later_slot("disk full", true)]
#[ignore = "slow"]
fn a_hook_gets_the_output_of_the_job_and_not_that_in_the_store(
    #[case] output: &str,
    #[case] is_second: bool,
) {
    let host = Host::new(Redis);
    let _first = is_second.then(|| Job::start(host.tasklock("--name job --slots 2")));
    let mut crash = host.work.gate("crash");
    let script = format!(
        "trap '' TERM; sleep 600 & echo $TASKLOCK_FENCE >fence
        printf '{output}' >&2; read _ <crash; kill -KILL $$"
    );
    let run = host.tasklock("--name job --slots 2 --kill-after 1s --record-output --notify");
    let _run = run
        .arg("echo \"[$TASKLOCK_OUTPUT]\" >output")
        .sh(&script)
        .start();

    let forged =
        json!({"fence": host.work.wait_for_line("fence").trim(), "text": "~!touch marker"});
    host.redis()
        .command(&["SET", "{task_lock:job}:output:live", &forged.to_string()]);
    crash.open();

    assert_eq!(
        host.work.wait_for_line("output").trim(),
        format!("[{output}]")
    );
}

#[rstest]
fn a_name_that_looks_like_a_secret_is_masked_and_hides_no_other_late_job(
    #[values("TASKLOCK_TOKEN=hunter2", "redis://:hunter2@host", "redis://:")] name: &str,
) {
    let host = Host::new(LockFiles);
    for name in [name, "victim"] {
        plant(&host, name, &lock_records(false));
    }

    let hook = host.own_hook("printenv TASKLOCK_MESSAGE >message");
    host.tasklock("status --late --alert")
        .env("TASKLOCK_NOTIFY", hook)
        .run();

    let message = host.work.read("message");
    assert!(message.contains("\"victim\" is late"), "{message}");
    assert!(!message.contains("hunter2"), "{message}");
}
