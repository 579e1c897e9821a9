//! Ctrl-C, hangups and other signals at a terminal, where the command shares tasklock's process group.

use std::os::unix::process::ExitStatusExt;

use nix::sys::signal::Signal::{SIGCONT, SIGHUP, SIGINT, SIGKILL, SIGSTOP, SIGTERM, SIGUSR1};
use rstest::rstest;

use super::fixtures::{
    WRITE_PID_AND_KEEP_LOGGING_SIGNALS, let_job_finish, logged_signals, tasklock_supervising,
    wait_for_logged_signals,
};
use crate::support::process::{alive, group, helpers_of, send, wait_for_end};
use crate::support::pty::{CTRL_BACKSLASH, CTRL_C, Terminal};
use crate::support::{Host, LockFiles};

/// The terminal signals both tasklock and the command, so forwarding the signal would duplicate it.
#[rstest]
#[case::ctrl_c(CTRL_C, "INT")]
#[case::ctrl_backslash(CTRL_BACKSLASH, "QUIT")]
fn each_signal_from_the_keyboard_reaches_the_command_once(#[case] key: &str, #[case] signal: &str) {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .on_terminal();
    host.work.wait_for_pid("pid");

    for count in 1..=20 {
        terminal.type_keys(key);
        wait_for_logged_signals(&host, count);
    }

    let_job_finish(&host);
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(logged_signals(&host), [signal; 20]);
}

/// bash aborts a loop only if its child has died from SIGINT, so tasklock must not merely exit with
/// 130.
#[rstest]
fn ctrl_c_aborts_a_shell_loop_around_tasklock(#[values("bash", "sh")] shell: &str) {
    let host = Host::new(LockFiles);
    let script = "for i in 1 2 3; do
            tasklock --name job -- sh -c 'echo started; exec sleep 1000'; echo continued
        done";
    host.work.write("loop", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line(&format!("{shell} loop"));
    terminal.wait_for("started");

    terminal.type_keys(CTRL_C);

    assert_eq!(terminal.wait_for_exit_code(), 130);
    assert!(!terminal.screen().contains("continued"));
    host.expect_free("job");
}

#[test]
fn a_shell_loop_continues_if_the_command_handles_ctrl_c() {
    let host = Host::new(LockFiles);
    host.work.write(
        "script",
        "trap 'exit 0' INT; echo started; while :; do sleep 0.02; done",
    );
    host.work.write(
        "loop",
        "for i in 1 2; do tasklock --name job -- sh script; echo continued; done",
    );
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("bash loop");

    for _ in 0..2 {
        terminal.wait_for("started");
        terminal.type_keys(CTRL_C);
        terminal.wait_for("continued");
    }

    assert_eq!(terminal.wait_for_exit_code(), 0);
}

#[test]
fn a_hangup_reaches_the_command_if_tasklock_leads_the_session() {
    let host = Host::new(LockFiles);
    let script =
        "trap 'echo HUP >> signals; exit 5' HUP; echo $$ > pid; while :; do sleep 0.02; done";
    let mut terminal = host.tasklock("--name job").sh(script).on_terminal();
    host.work.wait_for_pid("pid");

    terminal.hang_up();

    assert_eq!(terminal.wait().code(), Some(5));
    assert_eq!(logged_signals(&host)[0], "HUP");
    host.expect_free("job");
}

#[test]
fn a_hangup_reaches_the_command_through_an_interactive_shell() {
    let host = Host::new(LockFiles);
    let script =
        "trap 'echo HUP >> signals; exit 5' HUP; echo $$ > pid; while :; do sleep 0.02; done";
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);

    terminal.hang_up();

    terminal.wait();
    wait_for_end(tasklock);
    assert!(!alive(command));
    assert_eq!(logged_signals(&host)[0], "HUP");
    host.expect_free("job");
}

#[test]
fn a_signal_to_tasklock_alone_reaches_the_command_once() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .on_terminal();
    let tasklock = terminal.pid();
    host.work.wait_for_pid("pid");

    for (index, signal) in [SIGTERM, SIGINT, SIGUSR1].into_iter().enumerate() {
        send(tasklock, signal);
        wait_for_logged_signals(&host, index + 1);
    }

    let_job_finish(&host);
    assert_eq!(terminal.wait().signal(), Some(SIGTERM as i32));
    assert_eq!(logged_signals(&host), ["TERM", "INT", "USR1"]);
}

/// CI agents cancel a step in this way. At a terminal, the command is in tasklock's process group and
/// gets the signal directly, so tasklock must not forward it.
#[test]
fn a_signal_to_the_whole_process_group_reaches_the_command_once() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .on_terminal();
    let tasklock = terminal.pid();
    let process_group = -tasklock;
    host.work.wait_for_pid("pid");

    // Suspend tasklock, so that it reads two signals at once and out of order, as on a busy machine.
    send(tasklock, SIGSTOP);
    send(process_group, SIGTERM);
    wait_for_logged_signals(&host, 1);
    send(process_group, SIGINT);
    wait_for_logged_signals(&host, 2);
    send(tasklock, SIGCONT);
    send(process_group, SIGHUP);
    wait_for_logged_signals(&host, 3);

    let_job_finish(&host);
    assert_eq!(terminal.wait().signal(), Some(SIGTERM as i32));
    assert_eq!(logged_signals(&host), ["TERM", "INT", "HUP"]);
}

#[test]
fn sigterm_reaches_the_children_of_the_command_but_no_daemon() {
    let host = Host::new(LockFiles);
    let script =
        "setsid sh -c 'echo $$ > daemon; exec sleep 1000' & sleep 1000 & echo $! > child; wait";
    let mut terminal = host.tasklock("--name job").sh(script).on_terminal();
    let daemon = host.work.wait_for_pid("daemon");
    let child = host.work.wait_for_pid("child");

    send(terminal.pid(), SIGTERM);

    assert_eq!(terminal.wait().signal(), Some(SIGTERM as i32));
    wait_for_end(child);
    host.expect_free("job");
    assert!(alive(daemon));
    send(daemon, SIGKILL);
}

/// Only the terminal's foreground process group can read from /dev/tty, as a password prompt does even
/// if all streams are redirected.
#[test]
fn a_command_with_redirected_streams_stays_in_the_process_group_of_tasklock() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    host.work
        .write("script", "echo $$ > pid; read _ < gate; exit 4");
    let mut terminal = Terminal::bash_on(&host);

    terminal.type_line("tasklock --name job -- sh script < /dev/null > /dev/null 2>&1");

    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);
    assert_eq!(group(command), Some(tasklock));
    gate.open();
    assert_eq!(terminal.wait_for_exit_code(), 4);
}

/// The terminal sends SIGWINCH to both tasklock and the command, so forwarding the signal would
/// duplicate it.
#[test]
fn each_window_resize_reaches_the_command_once() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .on_terminal();
    host.work.wait_for_pid("pid");

    for (index, columns) in (101..=105).enumerate() {
        terminal.resize(40, columns);
        wait_for_logged_signals(&host, index + 1);
    }

    let_job_finish(&host);
    assert_eq!(terminal.wait().code(), Some(0));
    assert_eq!(logged_signals(&host), ["WINCH"; 5]);
}

#[test]
#[ignore = "slow"]
fn the_terminal_settings_are_restored_after_tasklock_has_killed_the_command() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", "stty raw -icrnl; trap '' TERM; sleep 1000");
    let mut terminal = Terminal::bash_on(&host);
    let settings = terminal.shell("stty -g");

    terminal.type_line("tasklock --name job --max-runtime 300ms --kill-after 100ms -- sh script");

    assert_eq!(terminal.wait_for_exit_code(), 124);
    assert_eq!(terminal.shell("stty -g"), settings);
}

/// `pkill -P PID` signals tasklock's children, which are only its helper processes.
#[test]
fn a_signal_to_all_children_of_tasklock_reaches_the_command() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh("echo $$ > pid; exec sleep 1000")
        .on_terminal();
    host.work.wait_for_pid("pid");

    for helper in helpers_of(terminal.pid()).into_iter().rev() {
        send(helper, SIGTERM);
    }

    assert_eq!(terminal.wait().signal(), Some(SIGTERM as i32));
}
