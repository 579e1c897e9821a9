//! One event gives one notification, even if it affects several nested runs.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{
    expect_no_notification, expect_one_notification, leave_crashed_run, take_notifications,
    with_notify, with_notify_all,
};
use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, Store};

#[test]
#[ignore = "slow"]
fn a_failure_is_reported_by_the_innermost_run_that_has_a_hook() {
    let host = Host::new(LockFiles);

    // Each script runs under the lock "a", and its runs inherit the hook.
    for (script, reporters) in [
        (
            "exec tasklock --name b -- tasklock --name c false",
            &["c"][..],
        ),
        ("exec tasklock --name b sh -c 'kill -SEGV $$'", &["b"]),
        // The script may have tolerated the failure, and then failed by itself.
        ("tasklock --name b false; false", &["b", "a"]),
        // The script only passes on the exit code of a skip.
        (
            "tasklock --name b --once-key k true; tasklock --name b --once-key k true; exit $?",
            &[],
        ),
        ("exec tasklock --name b --max-runtime 0.1 sleep 600", &["b"]),
        ("tasklock --name b false || true", &["b"]),
        // The inner run has no hook, or its hook fails.
        ("tasklock --name b --notify '' false", &["a"]),
        ("tasklock --name b --notify false false", &["a"]),
        ("tasklock --name b true; false", &["a"]),
        ("tasklock --name b false; exit 9", &["b", "a"]),
    ] {
        with_notify(&host, "--name a").sh(script).run();
        let notifications = take_notifications(&host);
        let names = Vec::from_iter(
            notifications
                .iter()
                .map(|notification| notification["name"].as_str().unwrap()),
        );
        assert_eq!(names, reporters, "{script}");
    }
}

#[test]
#[ignore = "slow"]
fn a_timeout_of_the_outer_run_is_only_reported_by_that_run() {
    let host = Host::new(LockFiles);
    let outer = with_notify(&host, "--name a --max-runtime 1");

    outer
        .sh("tasklock --name b sleep 600")
        .run()
        .expect_code(124);

    let notification = expect_one_notification(&host, "timed out");
    assert_eq!(notification["name"], "a");
}

/// The outer runs only pass on the inner run's 75 (skipped) or 79 (stopped), which is no failure.
#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn a_nested_run_that_is_skipped_or_stopped_is_not_reported(#[case] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(with_notify(&host, "--name a -- tasklock --name b"));

    with_notify(&host, "--name other -- tasklock --name b true")
        .run()
        .expect_code(75);

    host.tasklock("stop b").run().expect_code(0);
    holder.wait().expect_code(79);
    expect_no_notification(&host);
}

#[rstest]
fn each_nested_lock_reports_its_own_crash_and_recovery(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    leave_crashed_run(&host, "a");
    leave_crashed_run(&host, "b");

    let run = with_notify_all(&host, "--name a").sh("exec tasklock --name b true");
    run.run().expect_code(0);

    let notifications = take_notifications(&host);
    for name in ["a", "b"] {
        let own = notifications
            .iter()
            .filter(|notification| notification["name"] == name);
        let events = Vec::from_iter(own.map(|notification| &notification["event"]));
        assert_eq!(events, ["crashed", "recovered"], "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn nested_runs_without_their_locks_report_the_outage_once() {
    let host = Host::with_url(NO_SERVER);
    let options = "--store-timeout 0.1 --on-unavailable run";
    let unlocked = with_notify(&host, &format!("--name a {options}"));
    let unlocked = unlocked.sh(&format!("tasklock --name b {options} true"));

    unlocked.run().expect_code(0);

    expect_one_notification(&host, "ran without the lock");
}

#[test]
#[ignore = "slow"]
fn nested_runs_that_lose_their_locks_report_the_outage_once() {
    let host = Host::new(Redis);
    let job = Job::start(with_notify(
        &host,
        "--name a --ttl 6s -- tasklock --name b --ttl 6s",
    ));

    host.redis().kill();

    job.wait().expect_code(79);
    expect_one_notification(&host, "lost its lock");
}

#[test]
fn a_run_inside_a_hook_does_not_start_the_hook_again() {
    let host = Host::new(LockFiles);
    // The limit on the calls ends the recursion if this test fails.
    let config =
        "notify = 'echo >>calls; [ $(wc -l <calls) -gt 3 ] || tasklock --name inner false'";
    let run = host.tasklock("--name job false");
    let run = run.env("TASKLOCK_CONFIG", host.work.write("config.toml", config));

    run.run().expect_code(1);

    assert_eq!(host.work.read("calls").lines().count(), 1);
}

/// A nested run tells the outer run what it has reported through the path in `TASKLOCK_NOTIFIED`.
#[test]
fn an_unrelated_file_in_tasklock_notified_is_not_written_to() {
    let host = Host::new(LockFiles);
    let unrelated = host.work.write("unrelated", "");
    let run = with_notify(&host, "--name job false");

    run.env("TASKLOCK_NOTIFIED", unrelated).run().expect_code(1);

    expect_one_notification(&host, "failed");
    assert_eq!(host.work.read("unrelated"), "");
}

/// `--notify` reports failures, whereas `--notify-all` also reports a job that SIGTERM has cut short.
#[test]
fn a_termination_that_a_script_passes_on_is_no_failure() {
    let host = Host::new(LockFiles);
    // The script sends SIGTERM to the inner run, and exits with that run's status, 128 + 15.
    let script = "rm -f started
        tasklock --name b sh -c 'echo >started; exec sleep 600' &
        until [ -e started ]; do sleep 0.02; done
        kill $!; wait $!";

    with_notify(&host, "--name a")
        .sh(script)
        .run()
        .expect_code(143);
    expect_no_notification(&host);

    with_notify_all(&host, "--name a").sh(script).run();
    let notification = expect_one_notification(&host, "was terminated");
    assert_eq!(notification["name"], "a");
}

#[rstest]
fn the_outer_run_reports_that_its_job_has_no_attempts_left(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("pause b 1h").run().expect_code(0);
    let run = || {
        with_notify(&host, "--name a --once-per 1d")
            .sh("exec tasklock --name b true")
            .run()
    };

    // Each skip of the inner run uses up one of the outer job's two attempts.
    run().expect_code(75);
    expect_no_notification(&host);

    run().expect_code(75);
    let notification = expect_one_notification(&host, "gave up after 2 attempts");
    assert_eq!(notification["name"], "a");
}

/// `--notify-all` reports a job that SIGTERM has cut short, but not a deliberate `tasklock stop`.
#[test]
fn only_the_outer_run_reports_a_sigterm_and_neither_reports_a_stop() {
    let host = Host::new(LockFiles);
    let nested = with_notify_all(&host, "--name outer -- tasklock --name inner");

    let job = Job::start(nested.clone());
    job.running.signal(Signal::SIGTERM);
    job.wait();
    let notification = expect_one_notification(&host, "was terminated");
    assert_eq!(notification["name"], "outer");

    // The outer run stops the inner run with SIGTERM.
    let job = Job::start(nested);
    host.tasklock("stop outer").run().expect_code(0);
    job.wait().expect_code(79);
    expect_no_notification(&host);
}

/// Other hosts would wait for the outer lock, where the inner run can't see them.
#[rstest]
fn a_nested_run_does_not_claim_that_nobody_will_retry(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let job = "--name b --once-key k --print-failure false";

    let nested = with_notify(&host, &format!("--name a -- tasklock {job}")).run();
    nested
        .expect_in_stderr("failed")
        .expect_not_printed("retry");
    let notification = expect_one_notification(&host, "exit");
    assert!(notification["retry"].is_null(), "{notification}");
    assert!(!notification["text"].as_str().unwrap().contains("retry"));

    with_notify(&host, job)
        .run()
        .expect_in_stderr("no other host");
    assert_eq!(
        expect_one_notification(&host, "no host is waiting")["retry"],
        "no"
    );
}

#[rstest]
fn a_nested_run_says_when_it_has_given_up(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let args = "--name a -- tasklock --name b --once-per 1000d false";
    host.tasklock(args).run().expect_code(1);

    with_notify(&host, args).run().expect_code(1);

    let notification = expect_one_notification(&host, "gave up after 2 attempts");
    assert_eq!(notification["retry"], "no");
}
