//! What a failed `--once-since` or `--once-per` job says about the next attempt.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::expect_skipped;
use crate::support::proxy::{Loss, Proxy};
use crate::support::script::RELEASE;
use crate::support::{Host, Job, LockFiles, Redis, Running, Store, process};

const WILL_RETRY: &str = "; another host is waiting and will retry\n";
const NOBODY_RETRIES: &str = "; no other host is waiting to retry\n";
const ONCE_SINCE_WITH_WAIT: &str = "--name job --once-since 00:00 --wait 10m --print-failure";

/// A waiter only counts as a retry if it runs the same program, which for a `Job` is /bin/sh.
#[rstest]
#[case::retry_succeeds("", &["/bin/sh", "-c", "exit 0"], WILL_RETRY)]
#[case::retry_fails("", &["/bin/sh", "-c", "exit 3"], WILL_RETRY)]
#[case::another_program("", &["/bin/echo"], NOBODY_RETRIES)]
#[case::minimum_hold_outlasts_the_wait("--min-hold 1h", &["/bin/sh", "-c", "exit 0"], NOBODY_RETRIES)]
fn a_failed_run_says_whether_a_waiter_will_retry(
    #[case] options: &str,
    #[case] waiting_command: &[&str],
    #[case] message: &str,
) {
    let host = Host::new(Redis);
    let first =
        Job::start(host.tasklock(&format!("{ONCE_SINCE_WITH_WAIT} --holder a@web1 {options}")));
    let waiter = host.tasklock(&format!("{ONCE_SINCE_WITH_WAIT} --holder a@web2"));
    let waiter = waiter.args(waiting_command).start_waiting();

    let failed = first.exit_with(7);

    assert!(failed.stderr.ends_with(message));
    waiter.wait();
}

/// Starts a job with these `options` whose release has to be repeated, and a waiter with this command.
fn job_and_waiter(host: &Host, proxy: &Proxy, options: &str, command: &[&str]) -> (Job, Running) {
    let first = host.tasklock(&format!(
        "{ONCE_SINCE_WITH_WAIT} --ttl 12s --holder a@web1 {options}"
    ));
    let first = Job::start(first.url(&proxy.url()));
    let waiter = host.tasklock(&format!("{ONCE_SINCE_WITH_WAIT} --ttl 12s --holder a@web2"));
    let waiter = waiter.args(command).start_waiting();

    proxy.lose_reply_to(&RELEASE, Loss::Silent);
    (first, waiter)
}

/// By the time that the release is repeated, the waiter may have left the queue and started its job.
/// A waiter only counts as a retry if it runs the same program, which for a `Job` is /bin/sh.
#[rstest]
#[case::retry_is_running(&["/bin/sh", "-c", "exec sleep 1000"], WILL_RETRY)]
#[case::retry_has_finished(&["/bin/sh", "-c", "exit 0"], WILL_RETRY)]
#[case::another_program(&["/bin/echo"], NOBODY_RETRIES)]
#[ignore = "slow"]
fn a_failed_run_says_whether_a_waiter_will_retry_even_if_its_release_is_repeated(
    #[case] waiting_command: &[&str],
    #[case] message: &str,
) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let (first, _waiter) = job_and_waiter(&host, &proxy, "", waiting_command);

    let failed = first.exit_with(7);

    assert!(failed.stderr.ends_with(message));
}

/// The waiter is frozen, because it would otherwise give up before the release is repeated. If its turn has run
/// out by then, the release drops it, and says nothing about retries instead of denying one.
#[test]
#[ignore = "slow"]
fn a_repeated_release_announces_no_retry_during_a_minimum_hold() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let (first, waiter) = job_and_waiter(&host, &proxy, "--min-hold 1h", &["/bin/sh", "-c", ":"]);
    process::freeze(waiter.pid());

    let failed = first.exit_with(7);

    failed
        .expect_in_stderr("failed: exit 7")
        .expect_not_printed(WILL_RETRY);
}

/// A failed `--once-since` run ends its message by saying whether a waiter will retry the job.
#[test]
fn a_retry_is_announced_at_once_even_if_another_job_is_ahead_in_the_queue() {
    let host = Host::new(Redis);
    let nightly_as = |holder| {
        host.tasklock(ONCE_SINCE_WITH_WAIT)
            .args(["--holder", holder])
    };
    let mut gate = host.work.gate("gate");
    let first = Job::start(nightly_as("a@web1"));
    // This waiter is no retry, because it runs another program. It blocks until the gate opens.
    let other_job = nightly_as("a@web4")
        .args(["head", "-n1", "gate"])
        .start_waiting();
    let retry = nightly_as("a@web2").sh("exit 3").start_waiting();

    let failed = first.exit_with(7);

    assert!(failed.stderr.ends_with(WILL_RETRY));
    gate.open();
    other_job.wait().expect_code(0);
    retry.wait();
}

/// A waiter gives up after two failures, but only counts the failures since its own start.
#[test]
fn a_waiter_that_arrived_after_the_first_failure_retries_after_the_second() {
    let host = Host::new(Redis);
    let nightly_as = |holder| {
        host.tasklock(ONCE_SINCE_WITH_WAIT)
            .args(["--holder", holder])
    };
    let mut gate = host.work.gate("gate");
    let first = Job::start(nightly_as("a@web1"));
    let mut second = nightly_as("a@web2")
        .sh("echo started; read _ <gate; exit 3")
        .start_waiting();
    first.exit_with(7);
    second.wait_for_stdout("started");
    let third = nightly_as("a@web3").sh("exit 0").start_waiting();

    gate.open();

    let second = second.wait();
    assert!(second.stderr.ends_with(WILL_RETRY));
    second.expect_not_printed("2 times");
    third.wait().expect_code(0);
}

/// `--once-per` allows two attempts, so the third run would be skipped if these runs counted.
#[rstest]
fn a_command_that_cannot_start_uses_no_attempt_and_starts_no_minimum_hold(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = || host.tasklock("--name job --once-per 1h --min-hold 1h");

    for _ in 0..3 {
        hourly().arg("/nonexistent/job").run().expect_code(127);
    }

    hourly()
        .sh("echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n");
    expect_skipped(hourly());
}

/// cron sends an email for every run that prints anything.
#[rstest]
fn with_quiet_only_the_last_attempt_says_that_none_is_left(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let fail_quietly = || host.tasklock("--name job --once-per 1h -q false").run();

    fail_quietly().expect_code(1).expect_silent();
    fail_quietly().expect_error(
        1,
        "failed 2 times, so it will not be retried in this period",
    );
    fail_quietly().expect_code(75).expect_silent();

    let not_quiet = host.tasklock("--name job --once-per 1h false").run();
    not_quiet.expect_error(75, "skipped: \"job\" failed 2 times\n");
}

/// A plain run is skipped once another host has succeeded, whereas `--rerun` would repeat that work.
#[rstest]
#[case::once_since("--once-since 00:00", "fix the job and run it by hand\n", 0)]
#[case::once_per("--once-per 1d", "fix the job and run it by hand with --rerun\n", 75)]
fn after_two_failures_a_rerun_is_advised_only_if_a_plain_run_would_be_skipped(
    #[case] option: &str,
    #[case] advice: &str,
    #[case] code_of_plain_run: i32,
    #[values(false, true)] is_last_attempt_killed: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let run = || host.tasklock(&format!("--name job {option} --wait 10m"));
    let mut gate = host.work.gate("gate");
    let first = Job::start(run());
    let mut second = run().sh("echo up; read _ <gate; exit 1").start_waiting();
    let third = run().arg("true").start_waiting();

    first.exit_with(1);
    second.wait_for_stdout("up\n");
    if is_last_attempt_killed {
        second.signal(Signal::SIGKILL);
        third.wait().expect_code(75).expect_in_stderr(advice);
    } else {
        gate.open();
        second.wait().expect_code(1).expect_in_stderr(advice);
        third.wait().expect_code(75);
    }

    host.client("clock").wait_for_clock_tick();
    run().arg("true").run().expect_code(code_of_plain_run);
}

#[rstest]
#[case::once_since("--once-since 00:00", "to try again, repeat the command")]
#[case::once_per("--once-per 1d", "to run it anyway, add --rerun")]
fn a_waiter_at_a_terminal_says_how_to_go_on_after_two_failures(
    #[case] option: &str,
    #[case] advice: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let run = || host.tasklock(&format!("--name job {option} --wait 10m"));
    let first = Job::start(run());
    let _second = run().arg("false").start_waiting();
    let mut terminal = run().arg("true").on_terminal();
    host.wait_for_waiters("job", 2);

    first.exit_with(1);

    terminal.wait();
    let screen = terminal.screen();
    let expected = format!("failed 2 times; {advice}");
    assert!(screen.trim_end().ends_with(&expected), "{screen}");
}
