//! `pause` and `--replace` in Redis, beside runs of an earlier release.

use super::versions::earlier_tasklock;
use crate::support::{Host, Job, Redis};

/// A pause blocks new runs. It occupies the lock's Redis key, so it also blocks programs that know
/// nothing about pauses.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_pause_keeps_out_an_earlier_version_and_a_plain_set_nx_lock() {
    let host = Host::new(Redis);
    let set_nx_succeeds = || host.redis().number(&["SETNX", "task_lock:job", "1"]) == 1;
    let holder = Job::start(earlier_tasklock(&host, "--name job"));
    host.tasklock("pause job 1h").run().expect_code(0);

    let waiter = earlier_tasklock(&host, "--name job --wait 1h touch ran").start_waiting();
    holder.succeed();

    host.tasklock("--name job true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused by ");
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(75);
    earlier_tasklock(&host, "--name job --min-hold 1s true")
        .run()
        .expect_code(75);
    assert!(!set_nx_succeeds());
    assert!(!host.work.file("ran").exists());

    host.tasklock("resume job").run().expect_code(0);
    waiter.wait().expect_code(0);
    assert!(host.work.file("ran").exists());
    assert!(set_nx_succeeds());
}

/// A pause blocks new runs for a time. The earlier version must not erase it when its stopped job
/// (exit code 79) releases the lock.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_pause_outlives_a_job_of_an_earlier_version_and_still_expires() {
    let host = Host::new(Redis);
    let job = Job::start(earlier_tasklock(&host, "--name job --ttl 6s"));
    host.tasklock("pause job 1h").run().expect_code(0);

    host.tasklock("stop job").run().expect_code(0);
    job.wait().expect_code(79);

    let status = host.tasklock("status --json job").run().json();
    assert!(status["pause"]["until"].is_string(), "{status}");

    // Shorten the pause, so that it expires during the wait.
    host.tasklock("pause job 1500ms").run().expect_code(0);
    earlier_tasklock(&host, "--name job --wait 1m true")
        .run()
        .expect_code(0);
}

/// `--replace running` stops the holder, which exits with 79, and displaces the waiters.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn replace_running_displaces_the_holder_and_the_waiter_of_an_earlier_version() {
    let host = Host::new(Redis);
    let holder = Job::start(earlier_tasklock(&host, "--name job --ttl 6s"));
    let waiter =
        earlier_tasklock(&host, "--name job --ttl 6s --wait 1h -- sleep 1000").start_waiting();

    let newest = host
        .tasklock("--name job --wait 1h --replace running -- echo ran")
        .run();

    newest.expect_code(0).expect_exact_stdout("ran\n");
    holder.wait().expect_code(79);
    waiter.wait().expect_code(75);
}
