//! The next run reports a crash, and runs that hook alongside its own job.

use std::fs;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{
    RECORDING_HOOK, crash, expect_one_notification, leave_crashed_run, take_notifications,
    wait_for_notification, with_notify,
};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store, process, wait_until};

/// Writes the hook's pid to `hook-pid`, and keeps the hook running until the file `go` exists.
const WRITE_PID_AND_WAIT_FOR_GO: &str = "echo $$ >hook-pid; until [ -e go ]; do sleep 0.02; done";

/// A killed tasklock can't notify anyone, so the next run reports the crash as soon as it has the
/// lock. `TASKLOCK_FAILURES` is the number of failures in a row.
#[rstest]
fn a_job_that_crashes_every_time_is_reported_every_time(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let crashing = Job::start(host.tasklock("--name job --holder root@web3"));
    crash(&host, "job", crashing);

    for failures in ["1", "2", "3"] {
        let job = Job::start(with_notify(&host, "--name job --holder root@web3"));
        wait_for_notification(&host);
        let notification = expect_one_notification(&host, "on web3 crashed");
        assert_eq!(notification["event"], "crashed");
        assert_eq!(notification["outcome"], "crashed");
        assert_eq!(notification["TASKLOCK_FAILURES"], failures);

        // With Redis, a crash can't be told from a lost connection.
        let text = notification["text"].as_str().unwrap();
        let is_unsure = text.contains("crashed or lost contact with Redis");
        assert_eq!(is_unsure, store == Redis, "{text}");
        assert!(text.contains(" (started "), "{text}");

        crash(&host, "job", job);
    }
}

/// The run that finds a crash starts the hook alongside its own job.
#[rstest]
fn the_hook_for_a_crash_delays_neither_the_start_nor_the_release(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    leave_crashed_run(&host, "job");
    let hook = format!("env >environment; {WRITE_PID_AND_WAIT_FOR_GO}; {RECORDING_HOOK}");
    let run = host.tasklock("--name job").args(["--notify", &hook]);
    let mut run = run.sh("echo $TASKLOCK_TOKEN >token").start();

    // The job runs and releases its lock while tasklock is still waiting for the hook.
    host.work.wait_for_pid("hook-pid");
    let token = host.work.wait_for_line("token");
    host.wait_until_free("job");
    assert!(run.is_running());

    host.work.write("go", "");
    run.wait().expect_code(0).expect_silent();
    let notification = expect_one_notification(&host, " crashed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");

    // The hook isn't part of the job, so it gets no access to the lock.
    let environment = host.work.read("environment");
    assert!(!environment.contains(token.trim()), "{environment}");
    assert!(!environment.contains("TASKLOCK_CHAIN"), "{environment}");
}

/// With `--on-lost continue` there is no guard process, and tasklock itself adopts the job's orphans.
#[rstest]
fn the_hook_for_a_crash_shares_neither_signals_nor_descriptors_with_the_job(
    #[values("stop", "continue")] on_lost: &str,
) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    leave_crashed_run(&host, "job");
    let hook = format!(
        "(sleep 600 & echo $! >orphan-pid); ls -l /proc/$$/fd >fds; {WRITE_PID_AND_WAIT_FOR_GO}"
    );
    let args = format!("--name job --output-on-failure --on-lost {on_lost}");
    let job = Job::start(host.tasklock(&args).args(["--notify", &hook]));
    let hook_pid = host.work.wait_for_pid("hook-pid");
    let orphan_pid = host.work.wait_for_pid("orphan-pid");

    job.running.signal(Signal::SIGINT);
    host.wait_until_free("job");
    assert!(process::alive(hook_pid));
    assert!(process::alive(orphan_pid));

    // The hook has no lock file open, and only those pipes that it has inherited from this test.
    let hook_fds = host.work.read("fds");
    assert!(!hook_fds.contains(".lock"), "{hook_fds}");
    let test_fds = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let test_fds = Vec::from_iter(test_fds.flat_map(|entry| fs::read_link(entry.path())));
    for target in hook_fds.split_whitespace() {
        if target.starts_with("pipe:") {
            assert!(test_fds.contains(&target.into()), "{hook_fds}");
        }
    }

    host.work.write("go", "");
    job.wait().expect_signal(Signal::SIGINT);
}

#[rstest]
fn a_crash_is_reported_again_after_the_job_if_the_hook_failed(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    leave_crashed_run(&host, "job");

    // mkdir only succeeds once, so only the hook's first call fails.
    let hook = format!("mkdir first && exit 22; {RECORDING_HOOK}");
    let run = host
        .tasklock("--name job")
        .args(["--notify", &hook, "true"]);
    run.run().expect_code(0).expect_in_stderr("exited with 22");

    let notification = expect_one_notification(&host, " crashed");
    assert_eq!(notification["event"], "crashed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");
}

/// The next run reports a crash. Here, that run is killed too while its hook is still running.
#[test]
fn a_crash_is_reported_even_if_tasklock_is_killed_meanwhile() {
    let host = Host::new(LockFiles);
    leave_crashed_run(&host, "job");
    let hook = format!("{WRITE_PID_AND_WAIT_FOR_GO}; {RECORDING_HOOK}");
    let job = Job::start(host.tasklock("--name job").args(["--notify", &hook]));
    host.work.wait_for_pid("hook-pid");

    job.running.signal(Signal::SIGKILL);
    host.wait_until_free("job");
    host.work.write("go", "");

    wait_for_notification(&host);
    expect_one_notification(&host, " crashed");
}

/// If the hook that reports a crash fails, tasklock normally calls it again after the job.
#[test]
fn a_hook_that_ctrl_c_has_killed_is_not_started_again() {
    let host = Host::new(LockFiles);
    leave_crashed_run(&host, "job");

    // The hook's first call blocks. Another call would create the file `second`.
    let hook = format!("mkdir first || exec touch second; {WRITE_PID_AND_WAIT_FOR_GO}");
    let run = host.tasklock("--name job --report report");
    let run = run.args(["--notify", &hook, "true"]).start();
    host.work.wait_for_pid("hook-pid");
    host.work.wait_for_line("report"); // The job has finished.

    run.signal(Signal::SIGINT);

    run.wait();
    assert!(!host.work.file("second").exists());
}

#[rstest]
fn only_one_of_many_waiters_reports_a_crash(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let crashing = Job::start(with_notify(&host, "--name job --holder root@web3"));
    let waiters = [(); 4].map(|()| with_notify(&host, "--name job --wait 1m true").start_waiting());

    crashing.running.signal(Signal::SIGKILL);
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }

    let notification = expect_one_notification(&host, "on web3 crashed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");
}

/// A run reports the previous run's crash, and then its own failure as the second failure in a row.
#[rstest]
fn a_crash_and_a_failure_are_two_incidents(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    leave_crashed_run(&host, "job");
    with_notify(&host, "--name job false").run().expect_code(1);

    let notifications = take_notifications(&host);
    let events = Vec::from_iter(
        notifications
            .iter()
            .map(|notification| [&notification["event"], &notification["TASKLOCK_FAILURES"]]),
    );
    assert_eq!(events, [["crashed", "1"], ["failed", "2"]]);
}

/// The first skipped run reports the crash. The two later runs must not report it again.
#[rstest]
fn a_crash_that_uses_up_the_attempts_is_reported_once(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    // --once-per allows two attempts.
    let first = host.tasklock("--name job --once-per 1h false").run();
    first.expect_code(1);
    let crashing = Job::start(host.tasklock("--name job --once-per 1h"));
    crash(&host, "job", crashing);

    for _ in 0..2 {
        let skipped = with_notify(&host, "--name job --once-per 1h true").run();
        skipped.expect_code(75);
    }
    with_notify(&host, "--name job true").run().expect_code(0);

    let notification = expect_one_notification(&host, "gave up after 2 attempts");
    assert_eq!(notification["TASKLOCK_FAILURES"], "2");
}

#[rstest]
fn ending_the_minimum_hold_of_a_crashed_run_does_not_hide_the_crash(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let job = Job::start(host.tasklock("--name job --min-hold 1h"));
    job.running.signal(Signal::SIGKILL);
    job.wait();
    let history = || host.tasklock("history job").run().stdout;
    wait_until!(history().contains("no result"));
    host.tasklock("--name job true").run().expect_code(75);

    host.tasklock("stop --force job").run().expect_code(0);

    with_notify(&host, "--name job true").run().expect_code(0);
    assert_eq!(
        expect_one_notification(&host, "crashed")["event"],
        "crashed"
    );
    assert_eq!(history().matches("no result").count(), 1);
    assert!(!history().contains("lost"));
}
