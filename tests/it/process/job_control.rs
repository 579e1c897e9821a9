//! Ctrl-Z and `fg`. A suspended tasklock can't renew its lease, so its whole job has to be suspended too.

use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal::{SIGCONT, SIGKILL, SIGTSTP};
use rstest::rstest;

use super::fixtures::{
    WRITE_PID_AND_KEEP_LOGGING_SIGNALS, command_of_job_containing, expect_ctrl_z_and_fg_to_reach,
    let_job_finish, parse_signal_mask, pending_signals, signal_mask, tasklock_supervising,
    wait_for_signal_delivery,
};
use crate::support::process::{
    self, alive, freeze, group, helpers_of, send, stopped, thaw, wait_for_end,
};
use crate::support::pty::{CTRL_C, CTRL_Z, Terminal};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, wait_for, wait_until};

#[test]
fn a_job_can_be_suspended_and_resumed_and_then_reads_from_the_terminal() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", "echo $$ > pid; read line; echo got $line; exit 9");
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);
    assert_eq!(group(command), group(tasklock));

    expect_ctrl_z_and_fg_to_reach(&mut terminal, &[tasklock, command]);

    terminal.type_line("hello");
    terminal.wait_for("got hello");
    assert_eq!(terminal.wait_for_exit_code(), 9);
}

#[test]
fn the_command_is_resumed_if_only_tasklock_gets_sigcont() {
    let host = Host::new(LockFiles);
    host.work.write("script", "echo $$ > pid; exec sleep 1000");
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);
    terminal.suspend_with_ctrl_z();
    wait_until!(stopped(tasklock) && stopped(command));

    send(tasklock, SIGCONT);

    wait_until!(!stopped(tasklock) && !stopped(command));
}

#[test]
fn an_interactive_shell_under_the_lock_can_be_suspended_and_resumed() {
    let host = Host::new(LockFiles);
    let mut terminal = Terminal::bash_on(&host);
    terminal.shell("tasklock --name job -- bash --norc --noprofile --noediting -i");
    terminal.shell("echo $$ > pid");
    let inner_shell = host.work.wait_for_pid("pid");
    let outer_shell = terminal.pid();
    assert_ne!(inner_shell, outer_shell);

    for _ in 0..3 {
        assert!(terminal.shell("suspend").contains("Stopped"));
        assert!(stopped(inner_shell));
        assert_eq!(terminal.shell("echo $$").trim(), outer_shell.to_string());

        terminal.shell("fg");
        assert_eq!(terminal.shell("echo $$").trim(), inner_shell.to_string());
    }

    terminal.type_line("exit 9");
    assert_eq!(terminal.wait_for_exit_code(), 9);
    host.expect_free("job");
}

/// cpulimit(1) throttles a process with SIGSTOP and SIGCONT. If tasklock suspended itself too, as it
/// does after Ctrl-Z, nobody would resume it.
#[test]
fn tasklock_keeps_running_while_only_its_command_gets_sigstop() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    host.work
        .write("script", WRITE_PID_AND_KEEP_LOGGING_SIGNALS);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);

    for _ in 0..3 {
        freeze(command);
        wait_for_signal_delivery(tasklock);
        assert!(!stopped(tasklock));

        thaw(command);
        wait_until!(!stopped(command));
    }

    let_job_finish(&host);
    assert_eq!(terminal.wait_for_exit_code(), 0);
}

/// timeout(1) leaves the process group that the terminal signals. tasklock forwards Ctrl-C, but doesn't
/// suspend itself while the command is running, because nothing would renew the lease.
#[test]
fn a_command_in_its_own_process_group_can_be_interrupted_but_not_suspended() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line(
        "tasklock --name job -vv -- timeout 1000 sh -c 'echo $$ > pid; exec sleep 1000'",
    );
    let step = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(step);
    assert_ne!(group(step), group(tasklock));

    // Wait for the log message, because Ctrl-C could otherwise overtake Ctrl-Z.
    terminal.type_keys(CTRL_Z);
    terminal.wait_for("received TSTP");
    assert!(!stopped(tasklock) && !stopped(step));

    terminal.type_keys(CTRL_C);
    assert!(!terminal.wait_for_prompt().contains("Stopped"));
    wait_for_end(step);
    host.expect_free("job");
}

/// Otherwise the step would keep running while nothing renews the lease.
#[rstest]
fn ctrl_z_also_suspends_a_step_in_another_process_group(
    #[values("timeout 1000", "setsid --wait")] wrapper: &str,
) {
    let host = Host::new(LockFiles);
    let script = format!("{wrapper} sh -c 'echo $$ > pid; exec sleep 1000'; exit 9");
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let step = host.work.wait_for_pid("pid");

    expect_ctrl_z_and_fg_to_reach(
        &mut terminal,
        &[
            tasklock_supervising(step),
            command_of_job_containing(step),
            step,
        ],
    );

    send(step, SIGKILL);
    assert_eq!(terminal.wait_for_exit_code(), 9);
}

#[rstest]
#[case::sent_to_tasklock(tasklock_supervising)]
#[case::sent_to_the_command(command_of_job_containing)]
fn fg_resumes_a_step_in_another_process_group_after_sigtstp(#[case] find_receiver: fn(i32) -> i32) {
    let host = Host::new(LockFiles);
    // timeout(1) starts a process group of its own, which `fg` doesn't signal.
    let script = "timeout 1000 sh -c 'echo $$ > pid; exec sleep 1000'; exit 9";
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let step = host.work.wait_for_pid("pid");

    send(find_receiver(step), SIGTSTP);
    assert!(terminal.wait_for_prompt().contains("Stopped"));
    wait_until!(stopped(step));

    terminal.type_line("fg");
    wait_until!(!stopped(step));
}

/// Under `ssh -t` and `docker run -it`, tasklock leads the terminal's session.
#[test]
fn ctrl_z_is_ignored_if_no_shell_could_resume_the_run() {
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh("echo ready; read line; echo got $line")
        .on_terminal();
    terminal.wait_for("ready");

    terminal.type_keys(CTRL_Z);

    terminal.type_line("hello");
    terminal.wait_for("got hello");
    assert_eq!(terminal.wait().code(), Some(0));
}

/// Whether SIGTSTP is pending for any descendant of `pid`, including helper processes.
fn is_sigtstp_pending_below(pid: i32) -> bool {
    helpers_of(pid).into_iter().any(|child| {
        pending_signals(child) & signal_mask(&[SIGTSTP]) != 0 || is_sigtstp_pending_below(child)
    })
}

/// The kernel only ignores Ctrl-Z in a session without a shell once the guard has left that session.
#[test]
fn ctrl_z_during_the_start_is_ignored_if_no_shell_could_resume_the_run() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    // This wrapper blocks the guard in setsid(2), writes `delayed`, and waits for the file `go`.
    let wrapper = host.work.compile("late");
    let mut terminal = host
        .tasklock("--name job")
        .sh("read line; echo got $line")
        .under([wrapper])
        .on_terminal();
    host.work.wait_for_line("delayed");

    terminal.type_keys(CTRL_Z);
    wait_until!(is_sigtstp_pending_below(terminal.pid()));
    host.work.write("go", "");

    terminal.type_line("hello");
    terminal.wait_for("got hello");
}

/// After Ctrl-Z, tasklock suspends the step itself. `fg` doesn't reach another session, so tasklock
/// also has to resume the step.
#[test]
fn a_step_in_another_session_does_not_stay_suspended_if_the_command_dies() {
    let host = Host::new(LockFiles);
    let script = "setsid --wait sh -c 'echo $$ > pid; exec sleep 1000'; exit 9";
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let step = host.work.wait_for_pid("pid");
    terminal.suspend_with_ctrl_z();
    wait_until!(stopped(step));

    send(command_of_job_containing(step), SIGKILL);
    terminal.shell("fg");

    wait_until!(!stopped(step));
    send(step, SIGKILL);
}

/// ls(1) and pv(1) handle Ctrl-Z in this way.
#[test]
fn a_command_that_answers_ctrl_z_with_sigstop_suspends_the_run() {
    let host = Host::new(LockFiles);
    let script = "trap 'kill -STOP $$' TSTP; echo $$ > pid; until [ -e end ]; do :; done; exit 9";
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);

    expect_ctrl_z_and_fg_to_reach(&mut terminal, &[tasklock, command]);

    let_job_finish(&host);
    assert_eq!(terminal.wait_for_exit_code(), 9);
}

#[test]
fn a_waiting_run_can_be_suspended_and_resumed() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job --wait 10m -- expr 40 + 2");
    terminal.wait_for("waiting for");

    terminal.suspend_with_ctrl_z();
    terminal.type_line("fg");
    holder.succeed();

    terminal.wait_for("42\r\n");
    assert_eq!(terminal.wait_for_exit_code(), 0);
}

#[test]
fn a_background_job_that_reads_from_the_terminal_is_suspended_until_fg() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", "echo $$ > pid; read line; echo got $line");
    let mut terminal = Terminal::bash_on(&host);

    terminal.shell("tasklock --name job -- sh script &");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);
    wait_until!(stopped(command) && stopped(tasklock));

    terminal.type_line("fg");
    terminal.wait_for("sh script"); // bash prints the command that it resumes.
    terminal.type_line("hello");
    terminal.wait_for("got hello");
    terminal.wait_for_prompt();
}

/// Sidekiq, for example, takes SIGTSTP as a request to finish its current tasks. The process must not
/// keep working, because a suspended tasklock can't renew its lease.
#[test]
fn a_process_that_handles_ctrl_z_is_suspended_anyway() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    host.work
        .write("worker", "trap : TSTP; echo $$ > pid; while :; do :; done");
    host.work.write("script", "sh worker; exit 9");
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    let worker = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(worker);

    for _ in 0..3 {
        terminal.suspend_with_ctrl_z();
        wait_until!(stopped(worker));

        // tasklock is ready for the next Ctrl-Z once it has reinstalled its handler.
        terminal.type_line("fg");
        wait_until!(!stopped(worker) && process::catches(tasklock, SIGTSTP));
    }

    send(worker, SIGKILL);
    assert_eq!(terminal.wait_for_exit_code(), 9);
}

/// The step's SIGSTOP comes after the SIGCONT from `fg`, so the job would hang unless tasklock resumed
/// it again.
#[test]
fn a_step_that_suspends_itself_only_after_fg_is_resumed() {
    let host = Host::new(LockFiles);
    // The step's handler for Ctrl-Z is slow: it sends SIGSTOP only once the file `go` exists.
    let step = "trap 'until [ -e go ]; do :; done; kill -STOP $$; exit' TSTP
        echo $$ > pid; while :; do :; done";
    host.work.write("step", step);
    host.work.write("script", "sh step; exit 9");
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script");
    host.work.wait_for_pid("pid");

    terminal.suspend_with_ctrl_z();
    host.work.write("go", "");
    terminal.type_line("fg");

    assert_eq!(terminal.wait_for_exit_code(), 9);
}

/// Ctrl-Z suspends the job's daemons too. Here, `fg` comes after `--kill-after` has passed, so tasklock
/// exits at once, but it must resume the daemon first.
#[test]
#[ignore = "slow"]
fn a_daemon_is_resumed_even_if_the_run_is_over_by_then() {
    let host = Host::new(LockFiles);
    // Exit code 124 makes tasklock wait for the background sleep until --kill-after has passed.
    let script = "setsid -f sh -c 'echo $$ > pid; exec sleep 1000'
        sleep 1000 & exit 124";
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job --kill-after 5s -v -- sh script");
    let daemon = host.work.wait_for_pid("pid");
    // Wait until tasklock knows that the command has exited. Before that, tasklock would assume that
    // the command has ignored Ctrl-Z, and keep running.
    terminal.wait_for("stays locked for up to");

    terminal.suspend_with_ctrl_z();
    wait_until!(stopped(daemon));
    terminal.shell("sleep 5; fg");

    wait_until!(!stopped(daemon));
    assert!(alive(daemon));
}

/// tasklock polls for processes that stop late only if it has interrupted their SIGTSTP handlers.
#[test]
#[ignore = "slow"]
fn a_run_at_a_terminal_sleeps_between_renewals() {
    needs!(LinuxHost, Subreaper, SuspendTimer);
    let host = Host::new(Redis);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh -c 'echo $$ > pid; read line'");
    let tasklock = tasklock_supervising(host.work.wait_for_pid("pid"));

    let sleeps_for_a_second = || {
        let wakes = process::count_context_switches(tasklock);
        thread::sleep(Duration::from_secs(1));
        process::count_context_switches(tasklock) == wakes
    };

    assert!((0..15).any(|_| sleeps_for_a_second()));
    assert!(alive(tasklock));
}

/// The main thread blocks SIGTSTP while it has a state file locked, which only helps if no other thread
/// accepts that signal.
#[rstest]
fn only_the_main_thread_of_a_waiting_subcommand_accepts_ctrl_z(
    #[values("stop --wait 10m job", "pause --wait 10m job 1h")] args: &str,
) {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    process::freeze(holder.running.pid());
    let subcommand = host.tasklock(args).start();
    let threads = || {
        let entries = fs::read_dir(format!("/proc/{}/task", subcommand.pid())).unwrap();
        entries.filter_map(|entry| fs::read_to_string(entry.ok()?.path().join("status")).ok())
    };

    // The thread names itself once it has its final signal mask.
    let status = wait_for("the thread for Ctrl-C", || {
        threads().find(|status| status.starts_with("Name:\tctrl-c\n"))
    });

    assert_ne!(
        parse_signal_mask(&status, "SigBlk") & signal_mask(&[SIGTSTP]),
        0
    );
}
