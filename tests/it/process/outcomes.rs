//! What follows from the way a job ends: whether the lock waits for its leftover processes, whether the
//! job is done, and who is told.

use nix::sys::signal::Signal::{self, SIGABRT, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGSEGV, SIGTERM};
use rstest::rstest;

use crate::support::process::{alive, send};
use crate::support::{Host, LockFiles, Redis, Running, Store};

/// Reports SIGTERM, and keeps working until the file `end` exists.
const WORKER: &str = "trap 'echo terminating' TERM; echo $$ > worker
    until [ -e end ]; do sleep 0.02; done";

/// Starts a script that runs `worker.sh`, and waits until the worker is running.
fn start_job(host: &Host, script: &str) -> Running {
    host.work.write("worker.sh", WORKER);
    let run = host
        .tasklock("--name job --once-key v1 --notify-all")
        .arg("echo $TASKLOCK_EVENT >> events")
        .sh(&format!("ulimit -c 0; echo $$ > script; {script}"))
        .start();
    host.work.wait_for_pid("worker");
    run
}

#[track_caller]
fn is_done(host: &Host) -> bool {
    let retry = host.tasklock("--name job --once-key v1 echo ran").run();
    retry.stdout.is_empty()
}

#[rstest]
#[case(SIGINT, 0, "")]
#[case(SIGINT, 1, "")]
#[case(SIGQUIT, 1, "")]
#[case(SIGHUP, 0, "terminated\n")]
#[case(SIGHUP, 2, "terminated\n")]
#[case(SIGTERM, 0, "terminated\n")]
fn a_trap_that_exits_cancels_the_job(
    #[values(LockFiles, Redis)] store: Store,
    #[case] signal: Signal,
    #[case] code: i32,
    #[case] events: &str,
) {
    let host = Host::new(store);
    let script = format!("trap 'exit {code}' HUP INT QUIT TERM; sh worker.sh & wait");
    let mut run = start_job(&host, &script);

    run.signal(signal);

    run.wait_for_stdout("terminating");
    host.expect_held("job");
    host.work.write("end", "");
    run.wait().expect_code(code);
    assert_eq!(host.work.read("events"), events);
    assert!(!is_done(&host));
}

#[rstest]
fn a_script_that_crashes_keeps_the_lock_for_its_step_and_has_failed(
    #[values(SIGSEGV, SIGABRT, SIGPIPE)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let mut run = start_job(&host, "sh worker.sh; true");

    send(host.work.wait_for_pid("script"), signal);

    run.wait_for_stdout("terminating");
    host.expect_held("job");
    host.work.write("end", "");
    run.wait();
    assert_eq!(host.work.read("events"), "failed\n");
}

#[test]
fn sigterm_during_the_wait_for_leftovers_does_not_hide_a_crash() {
    let host = Host::new(LockFiles);
    let mut run = start_job(&host, "sh worker.sh; true");
    send(host.work.wait_for_pid("script"), Signal::SIGKILL);
    run.wait_for_stdout("terminating");

    run.signal(SIGTERM);

    run.wait_for_stdout("terminating\nterminating");
    host.work.write("end", "");
    run.wait();
    assert_eq!(host.work.read("events"), "failed\n");
}

#[rstest]
#[case(SIGHUP, true)]
#[case(SIGQUIT, true)]
#[case(SIGINT, false)]
fn a_job_that_carries_on_after_a_signal_keeps_its_background_processes(
    #[case] signal: Signal,
    #[case] counts_as_done: bool,
) {
    let host = Host::new(LockFiles);
    // A job has carried on if it outlives the signal by a second.
    let script = "trap 'got=1' HUP INT QUIT; sh worker.sh &
        until [ $got ]; do sleep 0.02; done; sleep 1.1";
    let run = start_job(&host, script);

    run.signal(signal);

    let finished = run.wait();
    finished.expect_code(0).expect_exact_stdout("");
    assert!(alive(host.work.wait_for_pid("worker")));
    assert_eq!(host.work.read("events"), "");
    assert_eq!(is_done(&host), counts_as_done);
}
