//! Signals that tasklock forwards to its command when there is no terminal.

use std::thread;

use nix::sys::signal::Signal::{
    self, SIGALRM, SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGQUIT, SIGTERM, SIGTSTP,
    SIGTTIN, SIGTTOU, SIGUSR1, SIGUSR2, SIGXCPU, SIGXFSZ,
};
use rstest::rstest;

use super::fixtures::{
    DUPLICATE_WINDOW, WRITE_PID_AND_KEEP_LOGGING_SIGNALS, let_job_finish, logged_signals,
    request_count, wait_for_logged_signals, wait_for_signal_delivery,
};
use crate::support::process::{self, freeze, group, send, stopped, thaw};
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::{Cmd, Host, LockFiles, Redis, Running, wait_until};

#[test]
#[ignore = "slow"]
fn each_signal_to_tasklock_or_its_process_group_reaches_the_command_once() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    let command = host.work.wait_for_pid("pid");
    assert_eq!(
        group(command),
        Some(command),
        "the command leads its own group"
    );

    let mut sent = Vec::new();
    for send_signal in [Running::signal, Running::signal_group] {
        for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM] {
            send_signal(&run, signal);
            sent.push(signal.as_str().trim_start_matches("SIG"));
            wait_for_logged_signals(&host, sent.len());
        }
        thread::sleep(DUPLICATE_WINDOW);
    }

    let_job_finish(&host);
    run.wait().expect_signal(SIGTERM).expect_silent();
    assert_eq!(logged_signals(&host), sent);
}

#[test]
fn with_foreground_the_command_shares_the_process_group_and_still_gets_signals() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job --foreground")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    let command = host.work.wait_for_pid("pid");
    assert_eq!(group(command), Some(run.pid()));

    run.signal(SIGTERM);

    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);
    run.wait().expect_signal(SIGTERM);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// The lease may have expired while tasklock was suspended, so tasklock doesn't wait for the next
/// regular renewal.
#[test]
fn a_resumed_run_renews_its_lease_at_once_and_forwards_sigcont() {
    let host = Host::new(Redis);
    let monitor = host.redis().monitor();
    // The first renewal is due after a second, and the second only after ten.
    let mut run = host
        .tasklock("--name job --ttl 600s -vv")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    host.work.wait_for_pid("pid");
    run.wait_for_stderr("renewed");
    let before = request_count(&monitor);

    freeze(run.pid());
    thaw(run.pid());

    wait_until!(request_count(&monitor) == before + 1);
    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);
    run.wait().expect_code(0);
    assert_eq!(logged_signals(&host), ["CONT"]);
}

#[test]
#[ignore = "slow"]
fn the_lease_is_renewed_while_only_the_command_is_suspended() {
    let host = Host::new(Redis);
    let monitor = host.redis().monitor();
    let run = host
        .tasklock("--name job --ttl 6s")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    let command = host.work.wait_for_pid("pid");

    freeze(command);

    let before = request_count(&monitor);
    wait_until!(request_count(&monitor) >= before + 3);
    assert!(stopped(command) && !stopped(run.pid()));

    // The command logs the SIGCONT that resumes it.
    thaw(command);
    wait_for_logged_signals(&host, 1);
    let_job_finish(&host);
    run.wait().expect_code(0);
}

#[rstest]
fn signals_suspend_and_resume_the_command_and_its_children(
    #[values(SIGTSTP, SIGTTIN, SIGTTOU)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh("sleep 1000 & echo $! > child; echo $$ > command; wait")
        .start();
    let command = host.work.wait_for_pid("command");
    let child = host.work.wait_for_pid("child");

    run.signal(signal);
    wait_until!(stopped(command) && stopped(child));

    run.signal(SIGCONT);
    wait_until!(!stopped(command) && !stopped(child));

    run.signal(SIGTERM);
    run.wait().expect_signal(SIGTERM);
}

/// Some container images use these as their stop signal.
#[rstest]
fn rare_signals_are_forwarded_too(#[values(false, true)] is_pid_one: bool) {
    needs!(Namespaces);
    let host = Host::new(LockFiles);
    let wrapper = if is_pid_one {
        process::pid_one()
    } else {
        Vec::new()
    };
    let run = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .under(wrapper)
        .start();
    host.work.wait_for_pid("pid");
    let tasklock = if is_pid_one {
        run.pid_of_container_init()
    } else {
        run.pid()
    };

    // The numbers are SIGURG, SIGIO, SIGPWR and SIGRTMIN+3.
    // The portable build (for macOS) has no real-time signals.
    let mut signals = vec!["WINCH", "23", "29", "30"];
    if !IS_PORTABLE {
        signals.push("37");
    }
    for (index, signal) in signals.iter().enumerate() {
        host.shell(&format!("kill -{signal} {tasklock}"))
            .run()
            .expect_code(0);
        wait_for_logged_signals(&host, index + 1);
    }

    let_job_finish(&host);
    run.wait().expect_code(0).expect_silent();
    assert_eq!(logged_signals(&host), signals);
}

#[test]
fn signals_about_tasklock_itself_are_neither_forwarded_nor_fatal() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    host.work.wait_for_pid("pid");

    for signal in [SIGCHLD, SIGPIPE, SIGXFSZ, SIGXCPU] {
        run.signal(signal);
    }
    wait_for_signal_delivery(run.pid());

    // The script has no traps for these signals, so all but SIGCHLD would have killed it.
    let_job_finish(&host);
    run.wait().expect_code(0);
    assert_eq!(host.work.read("signals"), "");
}

/// SIGKILL follows only if tasklock itself stops the job. Otherwise, the signal's sender decides how
/// long to wait.
#[test]
#[ignore = "slow"]
fn kill_after_does_not_apply_to_a_forwarded_signal() {
    let host = Host::new(LockFiles);
    let mut run = host
        .tasklock("--name job --kill-after 10ms")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    let command = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);
    wait_for_logged_signals(&host, 1);
    thread::sleep(DUPLICATE_WINDOW); // This is much longer than --kill-after.

    assert!(run.is_running());
    run.signal(SIGTERM);
    wait_for_logged_signals(&host, 2);

    send(command, SIGKILL);
    run.wait().expect_signal(SIGKILL);
}

/// Each SIGCONT makes tasklock read all of the job's processes.
#[test]
#[ignore = "slow"]
fn a_flood_of_signals_does_not_keep_the_lease_from_being_renewed() {
    let host = Host::new(Redis);
    let monitor = host.redis().monitor();
    let script = "for i in $(seq 40); do sleep 1000 & done; echo $$ > pid; wait";
    let mut run = host.tasklock("--name job --ttl 6s").sh(script).start();
    host.work.wait_for_pid("pid");

    // Perl sends SIGCONT every 0.5 ms.
    let flood = "select undef, undef, undef, 0.0005 while kill 'CONT', $ARGV[0]";
    let _flood = Cmd::new("perl")
        .args(["-e", flood, &run.pid().to_string()])
        .start();

    // A renewal is only sent once the reply to the previous one has been read.
    let before = request_count(&monitor);
    wait_until!(!run.is_running() || request_count(&monitor) > before + 30);
    assert!(run.is_running());
    assert_eq!(run.stderr(), "");
}
