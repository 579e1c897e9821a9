//! `--notify` and `--notify-all`: when the hook runs, and what it receives.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{Cmd, Finished, Host, Job};

mod configuration;
mod content;
mod copied_entry;
mod crashes;
mod data_loss;
mod events;
mod hook_process;
mod late_signal;
mod mistakes;
mod nested;
mod outages;
mod repeats;
mod stale_cron;
mod status_alert;
mod triggers;
mod webhook;

/// A hook that appends its JSON input to the file `sent`. It adds `TASKLOCK_FAILURES` as a field, which
/// is the number of failures in a row, or empty if that number is unknown.
const RECORDING_HOOK: &str = r#"sed "s/^{/{\"TASKLOCK_FAILURES\":\"$TASKLOCK_FAILURES\",/" >>sent"#;

/// Like [`Host::tasklock`], with the recording hook in `TASKLOCK_NOTIFY`, which nested runs inherit.
fn with_notify(host: &Host, args: &str) -> Cmd {
    host.tasklock(args).env("TASKLOCK_NOTIFY", RECORDING_HOOK)
}

fn with_notify_all(host: &Host, args: &str) -> Cmd {
    host.tasklock(args)
        .env("TASKLOCK_NOTIFY_ALL", RECORDING_HOOK)
}

/// Removes and returns the notifications that have been recorded so far.
fn take_notifications(host: &Host) -> Vec<Value> {
    let sent = host.work.read("sent");
    let _ = fs::remove_file(host.work.file("sent"));

    let parse = |line| serde_json::from_str(line).unwrap();
    sent.lines().map(parse).collect()
}

/// Takes the only new notification, whose text has to contain `fragment`.
#[track_caller]
fn expect_one_notification(host: &Host, fragment: &str) -> Value {
    let mut sent = take_notifications(host);
    assert_eq!(sent.len(), 1, "{sent:?}");

    let text = sent[0]["text"].as_str().unwrap();
    assert!(text.contains(fragment), "{text}");
    sent.remove(0)
}

#[track_caller]
fn expect_no_notification(host: &Host) {
    assert_eq!(take_notifications(host), Vec::<Value>::new());
}

#[track_caller]
fn wait_for_notification(host: &Host) {
    host.work.wait_for_line("sent");
}

/// Kills the tasklock of `job` with SIGKILL, and waits until its `lock` is free. Dropping the result
/// kills any hook that the run has started.
#[track_caller]
fn crash(host: &Host, lock: &str, job: Job) -> Finished {
    job.running.signal(Signal::SIGKILL);
    let killed = job.wait();
    host.wait_until_free(lock);
    killed
}

/// Makes the latest run of `lock` a crash that nobody has reported yet. Its program is /bin/sh.
#[track_caller]
fn leave_crashed_run(host: &Host, lock: &str) {
    crash(host, lock, Job::start(host.tasklock("--name").arg(lock)));
}
