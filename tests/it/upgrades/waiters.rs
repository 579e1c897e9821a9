//! Waiters of two versions for one lock.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use super::versions::Version::{Current, Earlier};
use super::versions::{Version, earlier_tasklock};
use crate::support::process::freeze;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_holder_excludes_the_other_version_and_hands_over_to_the_waiters_of_both(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);
    let holder = Job::start(version.command(&host, "--name job"));
    version
        .other()
        .command(&host, "--name job true")
        .run()
        .expect_code(75)
        .expect_in_stderr("held by ");
    let arrivals = [(1, version.other()), (2, version), (3, version.other())];
    let waiters = arrivals.map(|(position, version)| {
        version
            .command(&host, "--name job --wait 10m")
            .sh(&format!("echo {position} >> log"))
            .start_waiting()
    });

    holder.succeed();

    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
    assert_eq!(host.work.read("log"), "1\n2\n3\n");
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_frozen_waiter_in_redis_delays_the_next_waiter_only_briefly(
    #[values(Earlier, Current)] holder_version: Version,
    #[values(Earlier, Current)] frozen_version: Version,
    #[values(Earlier, Current)] next_version: Version,
) {
    let host = Host::new(Redis);
    let holder = Job::start(holder_version.command(&host, "--name job"));
    let frozen = frozen_version
        .command(&host, "--name job --wait 10m true")
        .start_waiting();
    let next = next_version
        .command(&host, "--name job --wait 10m true")
        .start_waiting();

    freeze(frozen.pid());
    holder.succeed();
    let released_at = Instant::now();

    // If the frozen waiter got the lock, the delay would be a whole lease of 60 seconds.
    next.wait().expect_code(0);
    let delay = released_at.elapsed();
    assert!(delay < Duration::from_secs(10), "{delay:?}");
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_killed_waiter_for_a_lock_file_blocks_nobody(
    #[values(Earlier, Current)] killed_version: Version,
    #[values(Earlier, Current)] next_version: Version,
) {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let killed = killed_version
        .command(&host, "--name job --wait 1h true")
        .start_waiting();
    let next = next_version
        .command(&host, "--name job --wait 1h true")
        .start_waiting();

    killed.signal(Signal::SIGKILL);
    killed.wait();
    holder.succeed();

    next.wait().expect_code(0);
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);
    host.tasklock("--name job true").run().expect_code(0);
}

/// The earlier version rewrites the lock's records when it skips a run and when it releases the
/// lock.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn waiters_keep_their_order_when_an_earlier_version_updates_the_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(earlier_tasklock(&host, "--name job"));
    let waiters = [1, 2, 3].map(|number| {
        let run = host.tasklock("--name job --wait 1h");
        run.sh(&format!("echo {number} >> log")).start_waiting()
    });

    earlier_tasklock(&host, "--name job -- true")
        .run()
        .expect_code(75);
    holder.succeed();

    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
    assert_eq!(host.work.read("log"), "1\n2\n3\n");
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn status_shows_a_waiter_of_an_earlier_version_until_it_is_killed() {
    let host = Host::new(LockFiles);
    let waiting = || -> Value {
        host.tasklock("status --json job")
            .run()
            .expect_silent()
            .json()["waiting"]
            .clone()
    };

    let _holder = Job::start(host.tasklock("--name job"));
    let earlier =
        earlier_tasklock(&host, "--name job --holder old@web1 --wait 1h -- true").start_waiting();
    let _current = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    wait_until!(waiting() == 2);
    let status = host.tasklock("status job").run();
    status.expect_in_stdout("old@web1");

    earlier.signal(Signal::SIGKILL);
    wait_until!(waiting() == 1);
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_earlier_version_reads_the_record_of_a_run_that_waits_for_replicas() {
    let host = Host::new(Redis);
    let run = host.tasklock("--name job --holder web1 --replicas 1 --wait 1h true");
    let mut run = run.start();
    run.wait_for_stderr("0 of 1 replicas");

    let status = earlier_tasklock(&host, "status job --json").run();

    status.expect_code(0).expect_silent();
    assert_eq!(status.json()["participants"][0]["who"], "web1");
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);
}
