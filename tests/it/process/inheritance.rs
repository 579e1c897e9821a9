//! The command inherits what the caller passed on, and almost nothing of tasklock's own.

use std::collections::HashSet;

use nix::sys::signal::Signal::{
    self, SIGCHLD, SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2,
    SIGWINCH,
};
use rstest::rstest;

use super::fixtures::{calling_script, parse_signal_mask, pending_signals, signal_mask};
use crate::support::process::send;
use crate::support::rights::{IS_PORTABLE, needs, needs_tools};
use crate::support::{Cmd, Finished, Host, Job, LockFiles, Redis, Store, wait_until};

/// The mask of ignored signals in the output of `cat /proc/self/status`, without the signals that every
/// program of the tests ignores.
#[track_caller]
fn ignored_signals(status: &Finished) -> u64 {
    status.expect_code(0);
    let baseline = Cmd::new("cat").arg("/proc/self/status").run();
    parse_signal_mask(&status.stdout, "SigIgn") & !parse_signal_mask(&baseline.stdout, "SigIgn")
}

#[test]
fn a_command_starts_with_no_signal_ignored_blocked_or_caught() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let status = host.tasklock("--name job -- cat /proc/self/status").run();

    assert_eq!(ignored_signals(&status), 0);
    assert_eq!(parse_signal_mask(&status.stdout, "SigBlk"), 0);
    assert_eq!(parse_signal_mask(&status.stdout, "SigCgt"), 0);
}

#[rstest]
#[case::hup_and_pipe("trap '' HUP PIPE; exec \"$@\"", &[SIGHUP, SIGPIPE])]
#[case::int_and_quit("trap '' INT QUIT; exec \"$@\"", &[SIGINT, SIGQUIT])]
#[case::others("trap '' TERM USR1 TSTP; exec \"$@\"", &[SIGTERM, SIGUSR1, SIGTSTP])]
#[case::nohup("exec nohup \"$@\"", &[SIGHUP])]
#[case::background_job("\"$@\" & wait", &[SIGINT, SIGQUIT])]
fn signals_that_the_caller_ignores_stay_ignored(#[case] caller: &str, #[case] ignored: &[Signal]) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let status = host
        .tasklock("--name job -- cat /proc/self/status")
        .under(calling_script(caller))
        .run();

    assert_eq!(ignored_signals(&status), signal_mask(ignored));
}

#[test]
fn an_ignored_signal_kills_neither_tasklock_nor_the_command() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job").ignoring(SIGHUP));

    job.running.signal(SIGHUP);
    job.running.signal_group(SIGHUP);

    job.exit_with(6).expect_code(6);
}

#[test]
fn signals_that_the_caller_blocks_are_blocked_in_the_command() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let blocked = [SIGTERM, SIGINT, SIGUSR2, SIGCHLD, SIGWINCH];
    let mut tasklock = host.tasklock("--name job -- cat /proc/self/status");
    for signal in blocked {
        tasklock = tasklock.blocking(signal);
    }

    let status = tasklock.run();

    assert_eq!(
        parse_signal_mask(&status.stdout, "SigBlk"),
        signal_mask(&blocked)
    );
}

#[test]
#[ignore = "slow"]
fn max_runtime_kills_a_command_that_inherited_a_blocked_sigterm() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let finished = host
        .tasklock("--name job --max-runtime 50ms --kill-after 50ms -- sleep 1000")
        .blocking(SIGTERM)
        .run();

    finished.expect_code(124);
}

#[test]
fn tasklock_itself_receives_the_signals_that_the_caller_blocks() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh("echo $$ > pid; exec sleep 1000")
        .blocking(SIGCHLD)
        .blocking(SIGTERM)
        .start();
    let command = host.work.wait_for_pid("pid");

    // tasklock forwards SIGTERM, which stays pending because the command still blocks it.
    run.signal(SIGTERM);
    wait_until!(pending_signals(command) == signal_mask(&[SIGTERM]));

    send(command, SIGKILL);
    run.wait().expect_signal(SIGKILL);
}

/// The kernel discards the exit status of a process whose parent ignores SIGCHLD.
#[test]
fn an_ignored_sigchld_is_reset_for_tasklock_and_the_command() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let failed = host
        .tasklock("--name job")
        .sh("exit 3")
        .ignoring(SIGCHLD)
        .run();
    let status = host
        .tasklock("--name job -- cat /proc/self/status")
        .ignoring(SIGCHLD)
        .run();

    failed.expect_code(3);
    assert_eq!(ignored_signals(&status), 0);
}

#[rstest]
fn the_command_inherits_only_the_descriptors_of_the_caller_and_the_lock_file(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(LinuxHost);
    let host = Host::new(store);
    // In the portable build (for macOS), the command also gets a descriptor that marks its descendants.
    let extra_descriptors = usize::from(store == LockFiles) + usize::from(IS_PORTABLE);

    for redirections in ["", "7< /dev/null 9> /dev/null"] {
        let list = format!("ls /proc/self/fd {redirections}");
        let direct = host.shell(&list).run();
        let wrapped = host
            .shell(&format!("tasklock --name job --report report -- {list}"))
            .run();

        let direct: HashSet<&str> = direct.stdout.lines().collect();
        let wrapped: HashSet<&str> = wrapped.stdout.lines().collect();
        assert!(wrapped.is_superset(&direct));
        assert_eq!(wrapped.len(), direct.len() + extra_descriptors);
    }
}

#[test]
fn the_command_inherits_the_directory_the_umask_and_limits() {
    let host = Host::new(LockFiles);
    let script = "cd /; umask 027; ulimit -n 99
        tasklock --name job -- sh -c 'pwd; umask; ulimit -n'";

    let finished = host.shell(script).run();

    finished.expect_code(0).expect_exact_stdout("/\n0027\n99\n");
}

#[test]
fn the_command_inherits_the_standard_streams() {
    let host = Host::new(LockFiles);
    let text = "one\ntwo\n".repeat(50_000);

    let finished = host
        .tasklock("--name job")
        .sh("cat; echo warning >&2")
        .input(&text)
        .run();

    finished.expect_code(0).expect_exact_stdout(&text);
    assert_eq!(finished.stderr, "warning\n");
}

/// The command's parent is the guard, which was started before the wait and so missed the `renice`.
#[test]
fn the_command_inherits_a_renice_during_the_wait() {
    needs_tools!("ps");
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let waiter = host
        .tasklock("--name job --wait 1m")
        .sh("ps -o nice= -p $$")
        .start_waiting();

    host.shell(&format!("renice 19 -p {}", waiter.pid()))
        .run()
        .expect_code(0);
    holder.succeed();

    assert_eq!(waiter.wait().stdout.trim(), "19");
}
