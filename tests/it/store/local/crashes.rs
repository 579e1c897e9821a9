//! Runs that are killed while they hold a lock file.

use std::fs::File;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tasklock::model::{Acquire, Attempt, Release, ReleaseReason, Skip};

use super::{expect_run_skipped, expect_run_succeeds};
use crate::support::process::{alive, send, wait_for_end};
use crate::support::store::FAILED;
use crate::support::{Host, LockFiles, wait_until};

/// With `--on-lost continue`, the job's processes survive when tasklock is killed. They have
/// inherited the lock file, so they keep the lock held.
#[test]
fn the_leftovers_of_a_killed_run_hold_its_lock_until_they_exit() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --on-lost continue")
        .sh("sh -c 'echo $$ > pid; exec sleep 1000'; true")
        .start();
    let survivor = host.work.wait_for_pid("pid");
    let run_pid = run.pid();

    run.signal(Signal::SIGKILL);
    // Dropping the result would kill the survivor.
    let _killed = run.wait();

    expect_run_skipped(&host, "job", &format!("pid {run_pid} (/bin/sh)"));
    expect_run_skipped(
        &host,
        "job",
        "; that run was killed, but its leftover processes",
    );
    for (args, output) in [
        ("status job", "that run was killed"),
        ("list", "job   killed"),
        ("list --json", "\"killed\":true"),
    ] {
        host.tasklock(args).run().expect_in_stdout(output);
    }
    host.tasklock("unlock job")
        .run()
        .expect_code(75)
        .expect_in_stderr("kill them yourself, or free the lock");
    assert!(alive(survivor));

    send(survivor, Signal::SIGKILL);
    wait_for_end(survivor);
    expect_run_succeeds(&host, "job");
}

/// `--once-per` and `--once-since` allow two attempts, and here one fails and one crashes. The
/// test's shared lock lets the bystander see the crash but not take the file, as if another program
/// had locked the file between those two steps. The crash must be counted anyway.
#[test]
fn a_crash_uses_up_an_attempt_even_if_another_program_locks_the_file_next() {
    let hour = Some(Duration::from_hours(1));
    for (once_per, once_since) in [(hour, None), (None, hour)] {
        let host = Host::new(LockFiles);
        let run = |who| {
            let mut run = host.client(who);
            run.claim.once_per = once_per;
            run.claim.once_since = once_since;
            run
        };
        let mut failing = run("failing");
        failing.acquire();
        failing.finish(FAILED);

        // Dropping a client closes its lock file without a release, as a crash does.
        let mut crashing = run("crashing");
        crashing.wait_for_grant();
        drop(crashing);
        let file = File::open(host.locks.file("job.lock")).unwrap();
        file.lock_shared().unwrap();
        wait_until!(failing.status().held().count() == 0);
        host.client("bystander").expect_skipped();

        // Both attempts are used up. Only the first waiter reports the crash.
        let after_a_wait = Attempt {
            waits: true,
            waited: Duration::from_mins(1),
            follows_failure: false,
        };
        for skip in [Skip::CrashedInPeriod(2), Skip::FailedInPeriod(2)] {
            assert_eq!(run("waiter").request(after_a_wait), Acquire::Skipped(skip));
        }
    }
}

/// With `--once-since`, a run gives up after two failures since its own start. The store works out
/// that start from the time that the run has `waited`, which varies slightly between requests. That
/// must not make an earlier crash count.
#[test]
#[ignore = "slow"]
fn a_crash_from_before_a_run_started_does_not_use_up_that_runs_retry() {
    let host = Host::new(LockFiles);
    let run = |who| {
        let mut run = host.client(who);
        run.claim.once_since = Some(Duration::from_hours(1));
        run
    };
    let mut crashing = run("crashing");
    crashing.acquire();
    let crashed_at = Instant::now();
    drop(crashing);
    wait_until!(crashed_at.elapsed() > Duration::from_millis(500));

    // This run started well after the crash. Its failure is therefore the first that counts for it, and
    // the reply is not `OutOfAttempts`.
    let started_at = Instant::now() - Duration::from_millis(20);
    let mut failing = run("failing");
    failing.wait_for_grant();
    let ReleaseReason::Ran(mut result) = FAILED else {
        unreachable!("a failure has a result");
    };
    result.elapsed = started_at.elapsed();

    assert_eq!(
        failing.release(ReleaseReason::Ran(result)),
        Release::Released
    );
}
