//! Waiters that exit without the lock.

use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;

use crate::run::expect_skipped;
use crate::support::rights::IS_LINUX;
use crate::support::{Host, Job, LockFiles, Redis, Store, TASKLOCK, process, wait_until};

#[rstest]
fn a_signal_cancels_the_wait_and_nothing_is_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job"));

    for signal in [
        Signal::SIGINT,
        Signal::SIGTERM,
        Signal::SIGHUP,
        #[cfg(target_os = "linux")]
        Signal::SIGPWR,
    ] {
        let waiter = host
            .tasklock("--name job --wait 10m")
            .sh("echo ran")
            .start_waiting();

        waiter.signal(signal);

        let finished = waiter.wait();
        finished.expect_signal(signal).expect_exact_stdout("");
        assert_eq!(finished.stderr.lines().count(), 1);
    }

    // No waiter has kept its place in the queue.
    holder.succeed();
    host.tasklock("--name job echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n");
}

/// `--jitter` delays a run by up to the given time before it requests the lock.
#[test]
fn a_signal_cancels_the_jitter_and_nothing_is_run() {
    let host = Host::new(LockFiles);
    let delayed = host.tasklock("--name job --jitter 30d echo ran").start();
    if IS_LINUX {
        // Any earlier, the signal would kill tasklock before the delay has begun.
        wait_until!(process::catches(delayed.pid(), Signal::SIGTERM));
    }

    delayed.signal(Signal::SIGTERM);

    delayed
        .wait()
        .expect_signal(Signal::SIGTERM)
        .expect_exact_stdout("")
        .expect_silent();
}

#[rstest]
#[ignore = "slow"]
fn a_run_is_skipped_when_its_wait_is_over(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --holder root@web3"));

    let waited = expect_skipped(host.tasklock("--name job --wait 300ms"));
    waited
        .expect_in_stderr("skipped: \"job\" was not free within ")
        .expect_in_stderr("held by root@web3 pid ");
    assert!(waited.elapsed >= Duration::from_millis(300), "{waited}");

    let zero_wait = host.tasklock("--name job --wait 0 -E 3 echo ran").run();
    zero_wait
        .expect_code(3)
        .expect_exact_stdout("")
        .expect_not_printed("waiting");

    holder.succeed();
}

/// `-q` normally hides a skip. But if a run with both `--wait` and a `--once-*` option gives up
/// because of a pause, no host has done the job, and the pause may have been forgotten.
#[rstest]
#[ignore = "slow"]
fn quiet_still_reports_that_a_pause_has_kept_a_waiting_once_job_from_running(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let skip_quietly =
        |options: &str| expect_skipped(host.tasklock(&format!("--name job -q {options}")));
    let holder = Job::start(host.tasklock("--name job"));
    host.tasklock("pause job 1h").run().expect_code(0);

    // As long as the holder is running, it may yet do the job.
    skip_quietly("--once-key a --wait 300ms").expect_silent();
    holder.exit_with(7);

    for once in [
        "--once-key a",
        "--once-per 1d",
        "--once-since 00:00 --once-key b",
    ] {
        skip_quietly(&format!("{once} --wait 300ms"))
            .expect_error(75, "tasklock: skipped: \"job\" was not free within ")
            .expect_in_stderr(": paused by ")
            .expect_in_stderr("; \"tasklock resume job\" ends the pause\n");
    }

    // With only one of the two options, the skip stays silent.
    skip_quietly("--wait 300ms").expect_silent();
    skip_quietly("--once-key a").expect_silent();
}

#[rstest]
fn a_nested_run_of_the_same_lock_reports_a_deadlock_instead_of_waiting(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for (wrapper, options) in [
        ("", ""),
        ("", "--wait forever"),
        ("tasklock --name other --", "--wait forever"),
        // Like sudo and su, `env -i` drops TASKLOCK_CHAIN, which lists the outer locks.
        ("env -i", "--wait forever"),
        ("env -i", "--wait forever --replace running"),
    ] {
        let inner = format!(
            "{TASKLOCK} --name job --url {} {options} echo inner",
            host.url
        );

        let outer = host
            .tasklock("--name job")
            .sh(&format!("exec {wrapper} {inner}"))
            .run();

        outer
            .expect_code(64)
            .expect_exact_stdout("")
            .expect_in_stderr("deadlock: a parent tasklock or script already holds");
        host.tasklock("--name job echo ran")
            .run()
            .expect_code(0)
            .expect_exact_stdout("ran\n");
    }
}

#[test]
#[ignore = "slow"]
fn an_outage_that_outlasts_the_wait_gives_one_warning_and_exit_code_69() {
    let host = Host::new(Redis);
    let _holder = Job::start(host.tasklock("--name job"));
    let run = || host.tasklock("--name job --wait 6s --store-timeout 400ms");
    let waiter = run().sh("echo ran").start_waiting();

    host.redis().kill();
    let quiet_latecomer = run().arg("-q").sh("echo ran").start();

    for finished in [waiter.wait(), quiet_latecomer.wait()] {
        finished
            .expect_code(69)
            .expect_exact_stdout("")
            .expect_in_stderr("(nothing was run)");
        assert!(finished.elapsed >= Duration::from_secs(6), "{finished}");
        assert_eq!(finished.stderr.matches("; trying again").count(), 1);
    }
}

#[test]
fn the_command_that_ends_a_pause_keeps_the_runs_own_store() {
    let host = Host::new(Redis);
    let url = format!("local:{}", host.locks.path().display());
    let run = |args: &str| host.tasklock(&args.replace("URL", &url)).run();
    let job = "--url URL --name job --once-key k --wait 10ms true";
    run("pause job 1h --url URL").expect_code(0);

    let skipped = run(job);
    let (_, advice) = skipped.stderr.split_once("; \"tasklock ").unwrap();
    let (advice, _) = advice.split_once('"').unwrap();
    // A URL could be masked on its way to the reader, so the advice has the placeholder URL too.
    run(advice).expect_code(0);

    run(job).expect_code(0);
}
