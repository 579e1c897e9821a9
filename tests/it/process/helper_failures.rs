//! If a helper process or the event loop fails, the job never runs without its lock, and the run never hangs.

use nix::sys::signal::Signal::{self, SIGKILL, SIGSTOP, SIGTERM, SIGWINCH};
use rstest::rstest;
use std::os::unix::process::ExitStatusExt;

use super::fixtures::{
    WRITE_PID_AND_KEEP_LOGGING_SIGNALS, find_named, let_job_finish, logged_signals,
    wait_for_logged_signals,
};
use crate::support::process::{alive, has_ended, helpers_of, send};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_for_some, wait_until};

#[track_caller]
fn wait_for_helper(tasklock: i32, name: &str) -> i32 {
    wait_for_some!(find_named(helpers_of(tasklock), name))
}

#[rstest]
fn a_guard_that_dies_during_the_wait_is_replaced(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job"));
    let mut run = host
        .tasklock("--name job --ttl 10m --wait 1m")
        .sh("sleep 1000 & echo $! > pid; wait")
        .start_waiting();
    let guard = helpers_of(run.pid())[0];

    send(guard, SIGKILL);
    wait_until!(has_ended(guard));
    holder.succeed();

    let step = host.work.wait_for_pid("pid");
    run.wait_for_stderr("lock-guard has died; a new one has taken its place");

    // When tasklock dies, the new guard kills the job and frees the lock.
    run.signal(SIGKILL);
    host.tasklock("--name job --wait 30s -- true")
        .run()
        .expect_code(0);
    assert!(!alive(step));
}

/// The helpers are the guard and the process that captures the output. tasklock resumes them itself.
#[test]
fn a_suspended_helper_does_not_hang_the_run() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    // The output is larger than the pipe, so the command depends on the output reader.
    let script = "echo $$ > pid; read _ < gate; head -c 3000000 /dev/zero >&2; exit 7";
    let run = host
        .tasklock("--name job --output-on-failure --record-last-line")
        .sh(script)
        .start();
    host.work.wait_for_pid("pid");

    for helper in helpers_of(run.pid()) {
        send(helper, SIGSTOP);
    }
    gate.open();

    run.wait().expect_code(7);
    host.expect_free("job");
}

/// The helper `lock-output` would have captured the output, and hidden it because the job succeeds.
#[test]
fn output_is_passed_through_if_the_output_reader_dies_during_the_wait() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let run = host
        .tasklock("--name job --output-on-failure --wait 1m")
        .sh("echo progress >&2")
        .start_waiting();
    let reader = wait_for_helper(run.pid(), "lock-output");

    send(reader, SIGKILL);
    wait_until!(has_ended(reader));
    holder.succeed();

    run.wait().expect_code(0).expect_in_stderr("progress");
}

/// `--record-last-line` captures the output in a helper named `lock-output`. Its death causes a warning
/// even with `-q`, and the job carries on.
#[test]
fn an_output_reader_that_dies_during_the_job_is_reported() {
    let host = Host::new(LockFiles);
    let mut job = Job::start(host.tasklock("--name job -q --record-last-line"));

    send(wait_for_helper(job.running.pid(), "lock-output"), SIGKILL);

    job.running.wait_for_stderr("lock-output");
    job.exit_with(7).expect_code(7);
    host.expect_free("job");
}

/// At a terminal, the witness is the helper that tells whether a signal went to the whole process group.
#[rstest]
fn a_signal_is_forwarded_even_if_the_witness_is_dead_or_suspended(
    #[values(SIGKILL, SIGSTOP)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .on_terminal();
    host.work.wait_for_pid("pid");
    // Only the witness has exactly this name, because the guard's name has a suffix.
    let witness = wait_for_helper(terminal.pid(), "lock-guard");
    send(witness, signal);

    send(terminal.pid(), SIGTERM);

    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);
    assert_eq!(terminal.wait().signal(), Some(SIGTERM as i32));
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// tasklock can no longer supervise the job, so it exits with 71 (system error).
#[rstest]
fn an_error_in_the_event_loop_kills_the_job_unless_it_may_run_without_the_lock(
    #[values(LockFiles, Redis)] store: Store,
    #[values("stop", "continue")] on_lost: &str,
) {
    needs!(LinuxHost);
    let host = Host::new(store);
    let run = host
        .tasklock(&format!("--name job -q --ttl 10m --on-lost {on_lost}"))
        .sh("setsid sleep 1000 & echo $! > pid; wait")
        .start();
    let daemon = host.work.wait_for_pid("pid");

    // poll(2) fails if it is given more descriptors than the limit allows. The harmless signal
    // makes tasklock call it again.
    host.shell(&format!("prlimit --nofile=1 --pid={}", run.pid()))
        .run()
        .expect_code(0);
    run.signal(SIGWINCH);

    let finished = run.wait();
    finished
        .expect_code(71)
        .expect_in_stderr("cannot wait for events");
    if on_lost == "stop" {
        host.tasklock("--name job --wait 30s -- true")
            .run()
            .expect_code(0);
    }
    assert_eq!(alive(daemon), on_lost == "continue", "{finished}");
}

/// The guard starts the command after the lock has been acquired, so the lease is already running.
#[test]
#[ignore = "slow"]
fn the_lease_is_renewed_while_the_guard_hangs() {
    needs!(LinuxHost, Subreaper);
    let host = Host::new(Redis);
    // This wrapper blocks the guard in setsid(2), writes `delayed`, and waits for the file `go`.
    let wrapper = host.work.compile("late");
    let run = host
        .tasklock("--name job --ttl 6s --foreground -- echo ran")
        .under([wrapper])
        .start();
    host.work.wait_for_line("delayed");

    host.redis().wait_for_renewal();

    host.work.write("go", "");
    run.wait().expect_code(0).expect_exact_stdout("ran\n");
}

#[rstest]
#[ignore = "slow"]
fn a_signal_cancels_a_run_whose_guard_hangs(#[values(LockFiles, Redis)] store: Store) {
    needs!(LinuxHost, Subreaper);
    let host = Host::new(store);
    // This wrapper blocks the guard in setsid(2), writes `delayed`, and waits for the file `go`.
    let wrapper = host.work.compile("late");
    let run = host
        .tasklock("--name job --ttl 6s --foreground -- echo ran")
        .under([wrapper])
        .start();
    host.work.wait_for_line("delayed");
    let tasklock = find_named(run.processes(), "tasklock").unwrap();

    send(tasklock, SIGTERM);

    wait_until!(has_ended(tasklock));
    host.work.write("go", "");
    run.wait().expect_exact_stdout("");
    host.expect_free("job");
}
