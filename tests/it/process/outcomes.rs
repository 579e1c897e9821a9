//! Whether a job that got a signal counts as cancelled, failed or done.

use nix::sys::signal::Signal::{
    self, SIGABRT, SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGQUIT, SIGSEGV, SIGTERM,
};
use rstest::rstest;

use super::fixtures::{command_of_job_containing, let_job_finish};
use crate::support::process::{alive, send};
use crate::support::{Host, LockFiles};

/// Prints "terminating" for each SIGTERM, and keeps working until the file `end` exists.
const WORKER_THAT_ONLY_PRINTS_ON_SIGTERM: &str = "trap 'echo terminating' TERM; echo $$ > pid
    until [ -e end ]; do sleep 0.02; done";

/// After a cancellation, the remaining worker gets SIGTERM and keeps the lock until it exits. SIGINT
/// and SIGQUIT cause no notification, because they come from a person at a keyboard. After SIGHUP or
/// SIGQUIT, which need not stop a job, an error code that doesn't name the signal is still a failure.
#[rstest]
#[case::sigint_exit_0(SIGINT, 0, "")]
#[case::sigint_exit_1(SIGINT, 1, "")]
#[case::sigquit_exit_0(SIGQUIT, 0, "")]
#[case::sigquit_exit_1(SIGQUIT, 1, "failed\n")]
#[case::sighup_exit_0(SIGHUP, 0, "terminated\n")]
#[case::sighup_exit_2(SIGHUP, 2, "failed\n")]
#[case::sighup_exit_129(SIGHUP, 129, "terminated\n")]
#[case::sigterm_exit_0(SIGTERM, 0, "terminated\n")]
fn a_trap_that_exits_cancels_the_job(
    #[case] signal: Signal,
    #[case] code: i32,
    #[case] notified_events: &str,
) {
    let host = Host::new(LockFiles);
    host.work
        .write("worker", WORKER_THAT_ONLY_PRINTS_ON_SIGTERM);
    let script = format!("ulimit -c 0; trap 'exit {code}' HUP INT QUIT TERM; sh worker & wait");
    let mut run = host
        .tasklock("--name job --once-key v1 --notify-all")
        .arg("echo $TASKLOCK_EVENT >> events")
        .sh(&script)
        .start();
    host.work.wait_for_pid("pid");

    run.signal(signal);

    run.wait_for_stdout("terminating");
    host.expect_held("job");
    let_job_finish(&host);
    let status = if signal == SIGTERM { 143 } else { code };
    assert_eq!(run.wait().shell_status(), status);
    assert_eq!(host.work.read("events"), notified_events);

    // A cancelled job doesn't count as done, even after exit 0.
    host.tasklock("--name job --once-key v1 -- echo ran")
        .run()
        .expect_exact_stdout("ran\n");
}

/// A job that outlives SIGHUP or SIGQUIT by a second can still succeed, but SIGINT always cancels it.
/// The remaining worker therefore gets SIGTERM, and keeps the lock until it exits.
#[test]
#[ignore = "slow"]
fn a_slow_trap_that_exits_with_0_after_sigint_keeps_the_lock_for_its_worker() {
    let host = Host::new(LockFiles);
    host.work
        .write("worker", WORKER_THAT_ONLY_PRINTS_ON_SIGTERM);
    let script = "trap 'sleep 1.1; exit 0' INT; sh worker & wait";
    let mut run = host.tasklock("--name job").sh(script).start();
    host.work.wait_for_pid("pid");

    run.signal(SIGINT);

    run.wait_for_stdout("terminating");
    host.expect_held("job");
    let_job_finish(&host);
    run.wait().expect_code(0);
}

/// If the command dies from any signal, its remaining processes get SIGTERM and keep the lock until
/// they exit.
#[rstest]
fn a_script_that_crashes_keeps_the_lock_for_its_step_and_has_failed(
    #[values(SIGSEGV, SIGABRT, SIGPIPE)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    host.work
        .write("worker", WORKER_THAT_ONLY_PRINTS_ON_SIGTERM);
    let mut run = host
        .tasklock("--name job --notify-all")
        .arg("echo $TASKLOCK_EVENT >> events")
        .sh("ulimit -c 0; sh worker; true")
        .start();
    let script = command_of_job_containing(host.work.wait_for_pid("pid"));

    send(script, signal);

    run.wait_for_stdout("terminating");
    host.expect_held("job");
    let_job_finish(&host);
    run.wait();
    assert_eq!(host.work.read("events"), "failed\n");
}

/// The outcome is decided when the script dies, so a later SIGTERM doesn't turn the event `failed` into
/// `terminated`. The worker gets one SIGTERM because of the crash, and then the forwarded one.
#[test]
fn sigterm_during_the_wait_for_leftovers_does_not_hide_a_crash() {
    let host = Host::new(LockFiles);
    host.work
        .write("worker", WORKER_THAT_ONLY_PRINTS_ON_SIGTERM);
    let mut run = host
        .tasklock("--name job --notify-all")
        .arg("echo $TASKLOCK_EVENT >> events")
        .sh("sh worker; true")
        .start();
    let script = command_of_job_containing(host.work.wait_for_pid("pid"));
    send(script, SIGKILL);
    run.wait_for_stdout("terminating");

    run.signal(SIGTERM);

    run.wait_for_stdout("terminating\nterminating");
    let_job_finish(&host);
    run.wait();
    assert_eq!(host.work.read("events"), "failed\n");
}

/// SIGHUP and SIGQUIT may only request a reload or a thread dump, so the job can still succeed. SIGINT
/// always cancels the job, without a notification, and spares only services under nohup or setsid.
#[rstest]
#[case::sighup(SIGHUP, "", true)]
#[case::sigquit(SIGQUIT, "", true)]
#[case::sigint_with_nohup(SIGINT, "nohup", false)]
#[case::sigint_with_setsid(SIGINT, "setsid", false)]
#[ignore = "slow"]
fn a_job_that_carries_on_after_a_signal_keeps_its_services(
    #[case] signal: Signal,
    #[case] launcher: &str,
    #[case] counts_as_done: bool,
) {
    let host = Host::new(LockFiles);
    host.work
        .write("worker", WORKER_THAT_ONLY_PRINTS_ON_SIGTERM);
    // A job has carried on if it outlives the signal by a second.
    let script = format!(
        "ulimit -c 0; trap 'signalled=1' HUP INT QUIT; {launcher} sh worker &
        until [ $signalled ]; do sleep 0.02; done; sleep 1.1"
    );
    let run = host
        .tasklock("--name job --once-key v1 --notify-all")
        .arg("echo $TASKLOCK_EVENT >> events")
        .sh(&script)
        .start();
    let worker = host.work.wait_for_pid("pid");

    run.signal(signal);

    let finished = run.wait();
    finished.expect_code(0).expect_exact_stdout("");
    assert!(alive(worker));
    assert_eq!(host.work.read("events"), "");

    let retry = host.tasklock("--name job --once-key v1 -- echo ran").run();
    retry.expect_exact_stdout(if counts_as_done { "" } else { "ran\n" });
}
