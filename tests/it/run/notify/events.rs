//! The event that a hook receives, what `--notify-all` adds, and how failures are counted.

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::json;

use super::{
    RECORDING_HOOK, expect_no_notification, expect_one_notification, leave_crashed_run,
    take_notifications, with_notify, with_notify_all,
};
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
fn the_environment_and_the_json_name_the_event_and_the_retry(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    // `retry` says whether a waiter will try again. It is only set if the failure has used up
    // an attempt, as both runs of "c" do.
    for (args, event, retry) in [
        ("--name a false", "failed", ""),
        ("--name b --once-per 1h ./missing", "failed", ""),
        ("--name c --once-per 1h false", "failed", "no"),
        ("--name c --once-per 1h false", "failed", "no"),
        ("--name d --url-file missing true", "misconfigured", ""),
    ] {
        let hook = format!("{RECORDING_HOOK}; echo $TASKLOCK_EVENT/$TASKLOCK_RETRY >variables");
        host.tasklock(args).env("TASKLOCK_NOTIFY", hook).run();

        let notification = expect_one_notification(&host, "");
        assert_eq!(notification["event"], event, "{args}");
        assert_eq!(
            notification["retry"].as_str().unwrap_or(""),
            retry,
            "{args}"
        );
        assert_eq!(host.work.read("variables"), format!("{event}/{retry}\n"));
    }
}

/// The failure and the crash make two failures in a row. The next run reports the crash, and then its
/// own recovery, for which `TASKLOCK_FAILURES` is the length of the series that has ended.
#[rstest]
fn only_the_success_that_ends_a_series_of_failures_is_a_recovery(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    with_notify_all(&host, "--name job true").run();
    expect_no_notification(&host);

    host.tasklock("--name job false").run();
    leave_crashed_run(&host, "job");
    with_notify_all(&host, "--name job true")
        .run()
        .expect_code(0);
    let notifications = take_notifications(&host);
    let events = Vec::from_iter(
        notifications
            .iter()
            .map(|notification| json!([notification["event"], notification["TASKLOCK_FAILURES"]])),
    );
    assert_eq!(events, [json!(["crashed", "2"]), json!(["recovered", "2"])]);

    with_notify_all(&host, "--name job true").run();
    expect_no_notification(&host);
}

/// A run that is stopped on purpose (exit code 79, or Ctrl-C) is neither a success nor a failure. Nor
/// is an `acquire` without a recorded exit code, or a successful `--step-of` step other than the
/// last.
#[rstest]
#[ignore = "slow"]
fn stopped_runs_and_unfinished_pipelines_neither_raise_nor_reset_the_failure_count(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let expect_still_one_failure = |after: &str| {
        host.wait_until_free("job");
        let statistics = host.tasklock("stats --json job").run().json();
        assert_eq!(statistics["failures_in_a_row"], 1, "after {after}");
        assert_eq!(statistics["failures"], 1, "after {after}");
        expect_no_notification(&host);
    };
    host.tasklock("--name job false").run();

    for request in [
        "stop job",
        "stop --force job",
        "--name job --wait 1m --replace running --step-of 1 --keep 1ms true",
    ] {
        let job = Job::start(with_notify_all(&host, "--name job --ttl 12s"));
        with_notify_all(&host, request).run().expect_code(0);
        job.wait().expect_code(79);
        expect_still_one_failure(request);
    }

    let job = Job::start(with_notify_all(&host, "--name job"));
    job.running.signal(Signal::SIGINT);
    job.wait().expect_signal(Signal::SIGINT);
    expect_still_one_failure("Ctrl-C");

    // Dropping the result would kill the background holder before it has released the lock.
    let script = host.tasklock("--name outer");
    let finished = script.sh("tasklock acquire job --while $$; true").run();
    finished.expect_code(0);
    expect_still_one_failure("acquire --while");

    // A successful step changes nothing, but the last step (--keep 0) gives the pipeline a result.
    let step = "--name job --step-of 2";
    with_notify_all(&host, &format!("{step} true")).run();
    with_notify_all(&host, &format!("{step} --keep 0 false")).run();
    let notification = expect_one_notification(&host, "failed");
    assert_eq!(notification["TASKLOCK_FAILURES"], "2");

    with_notify_all(&host, "--name job true").run();
    expect_one_notification(&host, "following 2 failures");
}

#[rstest]
fn notify_all_reports_and_counts_a_termination_by_a_signal(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for (signal, failures) in [(Signal::SIGTERM, "1"), (Signal::SIGHUP, "2")] {
        let job = Job::start(with_notify_all(&host, "--name job"));
        job.running.signal(signal);
        job.wait().expect_signal(signal);

        let notification =
            expect_one_notification(&host, &format!("was terminated by {signal} after "));
        assert_eq!(notification["event"], "terminated");
        assert_eq!(notification["TASKLOCK_FAILURES"], failures);
    }
}

/// For example, a server is told to reload, and exits because its new configuration is invalid.
#[rstest]
fn a_failure_right_after_a_signal_that_need_not_stop_the_job_is_reported(
    #[values(Signal::SIGHUP, Signal::SIGQUIT)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let server = "trap 'exit 2' HUP QUIT; ulimit -c 0; echo ready; while :; do sleep 0.02; done";
    let mut run = with_notify(&host, "--name job").sh(server).start();
    run.wait_for_stdout("ready");

    run.signal(signal);

    run.wait().expect_code(2);
    let notification = expect_one_notification(&host, "failed: exit 2");
    assert_eq!(notification["event"], "failed");
}

/// The field `retry` of a notification says whether a waiting run will try the failed work again.
#[rstest]
fn only_a_waiter_with_the_same_key_counts_as_a_retry(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for (key, retry) in [("b", "no"), ("a", "yes")] {
        let job = Job::start(with_notify(&host, "--name job --once-key a"));
        let args = format!("--name job --once-key {key} --wait 1h /bin/sh -c true");
        let waiter = host.tasklock(&args).start_waiting();

        job.exit_with(7);

        let notification = expect_one_notification(&host, "failed");
        assert_eq!(notification["retry"], retry, "{key}");
        waiter.wait().expect_code(0);
    }
}

/// After an OOM kill, systemd's SIGTERM can reach tasklock before the job's exit does.
#[rstest]
#[case::killed("kill -KILL $$", "failed")]
#[case::step_killed("exit 137", "failed")]
#[case::stopped("exit 143", "terminated")]
#[case::failed_cleanup("exit 1", "terminated")]
fn a_job_that_sigkill_has_ended_has_failed_in_spite_of_sigterm(
    #[case] end: &str,
    #[case] event: &str,
) {
    let host = Host::new(LockFiles);
    let script = format!("trap '{end}' TERM; echo ready; while :; do sleep 0.05; done");
    let mut run = with_notify_all(&host, "--name job").sh(&script).start();
    run.wait_for_stdout("ready");

    run.signal(Signal::SIGTERM);

    run.wait();
    assert_eq!(expect_one_notification(&host, "")["event"], event);
}
