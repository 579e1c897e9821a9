//! A cancelled job keeps its lock until its last process has exited.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM};
use rstest::rstest;

use super::fixtures::{
    NO_PROCESSES, SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS, command_of_job_containing,
    expect_ctrl_z_and_fg_to_reach, expect_lock_held_then_let_step_finish, find_named,
    let_job_finish, logged_signals, queue_next_run, tasklock_supervising, wait_for_logged_signals,
};
use crate::support::process::{
    self, alive, alive_in_shell, descendants, freeze, group, helpers_of, send, wait_for_end,
};
use crate::support::pty::{CTRL_C, Terminal};
use crate::support::rights::{IS_PORTABLE, needs, needs_tools};
use crate::support::{Cmd, Host, LockFiles, Redis, Running, Store, wait_for_some};

#[derive(Debug)]
enum SendTo {
    Tasklock,
    ProcessGroup,
    Command,
}

/// A signal can kill a script while its current step, a child process, keeps working. The next run must
/// not overlap with that step.
#[rstest]
#[case::plain("-- sh script")]
#[case::foreground("--foreground -- sh script")]
#[case::under_timeout("-- timeout 20 sh script")]
#[case::under_a_script_with_timeout("-- sh -c 'timeout 20 sh script; true'")]
#[case::under_job_control("-- bash -c 'set -m; sh script; true'")]
fn the_lock_is_held_until_the_step_of_a_cancelled_script_has_finished(#[case] args: &str) {
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        for receiver in [SendTo::Tasklock, SendTo::ProcessGroup, SendTo::Command] {
            println!("{signal} to {receiver:?}");
            let host = Host::new(LockFiles);
            host.work
                .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
            let run = host
                .shell(&format!("exec tasklock --name job {args}"))
                .start();
            let step = host.work.wait_for_pid("pid");
            let next_run = queue_next_run(&host);

            match receiver {
                SendTo::Tasklock => run.signal(signal),
                SendTo::ProcessGroup => run.signal_group(signal),
                SendTo::Command => send(command_of_job_containing(step), signal),
            }

            expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
            run.wait();
        }
    }
}

/// tasklock doesn't wait for daemons, which it recognizes by their own session. This step has its own
/// session too, but the job was waiting for it, so it is unfinished work.
#[rstest]
#[case::as_the_command("exec setsid --wait sh script")]
#[case::in_a_script("setsid --wait sh script; true")]
fn a_foreground_step_in_another_session_keeps_the_lock(
    #[case] command: &str,
    #[values(SIGTERM, SIGINT, SIGHUP)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = host.tasklock("--name job").sh(command).start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    run.signal(signal);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
}

/// A command that dies from any signal counts as cancelled, so tasklock terminates its remaining
/// processes and waits for them.
#[rstest]
fn the_step_of_a_script_that_is_killed_directly_gets_sigterm_and_keeps_the_lock(
    #[values(SIGKILL, SIGQUIT)] signal: Signal,
) {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(&format!(
            "ulimit -c 0; {SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS}"
        ))
        .start();
    let step = host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    send(command_of_job_containing(step), signal);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// The shell of `-c` outlives the script, and turns its death into exit code 137.
#[test]
#[ignore = "slow"]
fn the_step_of_a_script_that_is_killed_under_c_gets_sigterm_and_keeps_the_lock() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = host.tasklock("--name job --kill-after 10ms -c");
    let run = run.arg("sh script; exit $?").start();
    let step = host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    send(process::parent(step).unwrap(), SIGKILL);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_code(137);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// timeout(1) passes the signal on to its whole process group, so tasklock must not send another.
#[test]
fn a_step_under_timeout_gets_sigterm_once() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = host
        .tasklock("--name job")
        .sh("timeout 20 sh script; true")
        .start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(command);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// su(1) exits two seconds after a signal, even if processes remain in the session that it started.
#[test]
fn a_step_that_outlives_su_gets_sigterm_and_keeps_the_lock() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    fs::set_permissions(host.work.path(), Permissions::from_mode(0o777)).unwrap();
    host.work
        .program("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = host
        .tasklock("--name job -- su -m nobody -s /bin/sh -c")
        .arg("sh script; true")
        .start();
    let su = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(su);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
    assert_eq!(logged_signals(&host), ["TERM"]);
}

#[test]
fn a_suspended_step_is_resumed_so_that_it_can_clean_up() {
    let host = Host::new(LockFiles);
    // In the portable build (for macOS), the shell's exit orphans its process group. If that happens
    // before tasklock has resumed the subshell, the kernel resumes it with SIGHUP.
    let signals = if IS_PORTABLE { "TERM HUP" } else { "TERM" };
    let script = format!(
        "(trap 'echo cleaned up; exit' {signals}; sh -c 'echo $PPID' > pid
        while :; do sleep 0.02; done); true"
    );
    let run = host.tasklock("--name job").sh(&script).start();
    let step = host.work.wait_for_pid("pid");
    freeze(step);

    run.signal(SIGTERM);

    run.wait()
        .expect_signal(SIGTERM)
        .expect_exact_stdout("cleaned up\n");
}

#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn a_step_that_ignores_sigterm_keeps_the_lock(#[case] store: Store) {
    let host = Host::new(store);
    let step = "trap '' TERM; echo $$ > pid
        until [ -e end ]; do sleep 0.02; done; echo finished > done";
    host.work.write("step", step);
    let run = host.tasklock("--name job").sh("sh step; true").start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_signal(SIGTERM).expect_silent();
}

/// The first SIGTERM kills the script and leaves its step (a child process) running. tasklock forwards
/// later signals to the step, and finally dies from the signal that killed the script.
#[test]
fn a_leftover_step_gets_each_further_signal_once() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);
    run.signal(SIGTERM);
    wait_for_end(command);
    wait_for_logged_signals(&host, 1);

    run.signal(SIGINT);
    wait_for_logged_signals(&host, 2);
    run.signal(SIGTERM);
    wait_for_logged_signals(&host, 3);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_signal(SIGTERM);
    assert_eq!(logged_signals(&host), ["TERM", "INT", "TERM"]);
}

/// `--kill-after` leads to SIGKILL only if tasklock itself stops the job, not after a forwarded signal.
/// If the step has outlived its script (a leftover), tasklock merely warns once that it is still
/// running.
#[rstest]
#[case::of_the_command("exec sh step", false)]
#[case::of_a_leftover_step("sh step; true", true)]
#[ignore = "slow"]
fn a_cleanup_may_start_programs_and_outlast_kill_after(
    #[case] command: &str,
    #[case] is_leftover: bool,
) {
    let host = Host::new(LockFiles);
    let step =
        "trap 'until [ -e end ]; do sleep 0.02; done; sh -c \"echo finished >> done\"; exit' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    host.work.write("step", step);
    let mut run = host
        .tasklock("--name job --kill-after 50ms")
        .sh(command)
        .start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    if is_leftover {
        run.wait_for_stderr("is still running");
    }

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    let finished = run.wait();
    if is_leftover {
        finished.expect_signal(SIGTERM);
        assert_eq!(finished.stderr.matches("tasklock: ").count(), 1);
    }
}

/// At a terminal, the job shares its process group with `cat`, so tasklock must not signal the whole
/// group.
#[test]
fn sigterm_at_a_terminal_reaches_the_step_but_not_the_rest_of_the_pipeline() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script | cat");
    let tasklock = tasklock_supervising(host.work.wait_for_pid("pid"));
    let cat = wait_for_some!(find_named(descendants(terminal.pid()), "cat"));
    let next_run = queue_next_run(&host);

    send(tasklock, SIGTERM);

    wait_for_logged_signals(&host, 1);
    assert!(alive(cat));
    expect_lock_held_then_let_step_finish(&host, tasklock, next_run);
    // A pipeline has the exit code of its last command, so cat wasn't killed later either.
    assert_eq!(terminal.wait_for_exit_code(), 0);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

#[test]
fn ctrl_c_kills_the_rest_of_the_pipeline_while_the_step_keeps_the_lock() {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh script | cat");
    let tasklock = tasklock_supervising(host.work.wait_for_pid("pid"));
    let cat = wait_for_some!(find_named(descendants(terminal.pid()), "cat"));
    let next_run = queue_next_run(&host);

    terminal.type_keys(CTRL_C);

    wait_for_logged_signals(&host, 1);
    wait_for_end(cat);
    expect_lock_held_then_let_step_finish(&host, tasklock, next_run);
    terminal.wait_for_prompt();
    assert_eq!(logged_signals(&host), ["INT"]);
}

/// SIGTERM kills the script but not its step, which tasklock then waits for. After a forwarded signal,
/// `--kill-after` kills nothing, and only sets the time of the warning that the step is still running.
#[test]
#[ignore = "slow"]
fn a_leftover_step_can_be_suspended_and_resumed() {
    let host = Host::new(LockFiles);
    // The step doesn't poll, because a shell that is starting a child doesn't show as stopped.
    host.work
        .write("step", "trap '' TERM; echo $$ > pid; exec sleep 1000");
    host.work.write("script", "sh step; true");
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job --kill-after 10ms -- sh script");
    let step = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(step);
    send(tasklock, SIGTERM);
    terminal.wait_for("is still running");

    expect_ctrl_z_and_fg_to_reach(&mut terminal, &[tasklock, step]);
    assert!(alive(step));

    send(step, SIGKILL);
    terminal.wait_for_prompt();
    assert!(!alive(tasklock));
}

/// A process that a script starts with `&` ignores SIGINT, and a shell can't trap an ignored signal.
/// Ctrl-C therefore kills only the command, and tasklock has to terminate the rest of the job.
#[test]
fn after_ctrl_c_a_background_step_gets_sigterm_and_keeps_the_lock() {
    let host = Host::new(LockFiles);
    host.work
        .write("background", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh -c 'sh background & wait'");
    let tasklock = tasklock_supervising(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    terminal.type_keys(CTRL_C);

    wait_for_logged_signals(&host, 1);
    expect_lock_held_then_let_step_finish(&host, tasklock, next_run);
    assert_eq!(terminal.wait_for_exit_code(), 130);
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// timeout(1) starts a process group of its own, which the terminal doesn't signal.
#[test]
fn ctrl_c_is_forwarded_to_a_leftover_step_in_another_process_group() {
    let host = Host::new(LockFiles);
    host.work.write(
        "script",
        format!("trap : INT; {SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS}"),
    );
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("tasklock --name job -- sh -c 'timeout 20 sh script; true'");
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    // The command's death makes the step a leftover, which gets SIGTERM.
    send(command, SIGKILL);
    wait_for_logged_signals(&host, 1);

    terminal.type_keys(CTRL_C);

    wait_for_logged_signals(&host, 2);
    let_job_finish(&host);
    terminal.wait_for_prompt();
    assert_eq!(logged_signals(&host), ["TERM", "INT"]);
}

#[rstest]
fn a_calling_script_in_the_same_process_group_gets_no_signal(
    #[values("", "--foreground")] options: &str,
) {
    let host = Host::new(LockFiles);
    host.work
        .write("script", SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let caller = format!(
        "sleep 1000 & echo $! > bystander
        tasklock --name job {options} -- sh script; echo $?"
    );
    let caller = host.shell(&caller).start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let tasklock = tasklock_supervising(command);
    assert_eq!(group(tasklock), Some(caller.pid()));
    let next_run = queue_next_run(&host);

    send(tasklock, SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, tasklock, next_run);
    let finished = caller.wait();
    finished.expect_exact_stdout("143\n");
    assert!(alive(host.work.wait_for_pid("bystander")));
    assert_eq!(logged_signals(&host), ["TERM"]);
}

/// If PID 1 exited together with the script, the kernel would kill the step in the middle of its work.
/// PID 1 can't kill itself with the script's signal, so it exits with 128 plus the signal's number.
#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn as_pid_one_the_lock_is_held_until_the_step_has_finished(
    #[case] store: Store,
    #[values(SIGTERM, SIGINT, SIGHUP)] signal: Signal,
) {
    needs!(Namespaces);
    let host = Host::new(store);
    let container = host
        .tasklock("--name job")
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .under(process::pid_one())
        .start();
    host.work.wait_for_pid("pid");
    let tasklock = container.pid_of_container_init();
    let next_run = queue_next_run(&host);

    send(tasklock, signal);

    expect_lock_held_then_let_step_finish(&host, tasklock, next_run);
    container.wait().expect_code(128 + signal as i32);
}

/// Starts `run` with a script and cancels it. Returns the run and the pid of the step that it still waits for.
#[track_caller]
fn start_and_cancel_script_whose_step_survives(host: &Host, run: Cmd) -> (Running, i32) {
    let run = run.sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS).start();
    let step = host.work.wait_for_pid("pid");
    let command = command_of_job_containing(step);

    run.signal(SIGTERM);
    wait_for_end(command);
    assert!(alive(step));
    (run, step)
}

/// A step that outlives its cancelled script keeps the lock, but the time limit (exit code 124) still
/// applies.
#[test]
#[ignore = "slow"]
fn max_runtime_kills_a_leftover_step() {
    let host = Host::new(LockFiles);
    let run = host.tasklock("--name job --max-runtime 3s --kill-after 100ms");
    let (run, step) = start_and_cancel_script_whose_step_survives(&host, run);

    let finished = run.wait();

    finished
        .expect_code(124)
        .expect_in_stderr(&format!("pid {step}"));
    assert_eq!(finished.survivors(), NO_PROCESSES);
    host.expect_free("job");
}

/// A step that outlives its cancelled script keeps the lock, and `--kill-after` only triggers a
/// warning. `unlock`, another name for `stop`, does kill the step, and the stopped run exits with 79.
#[rstest]
#[ignore = "slow"]
fn unlock_kills_a_leftover_step(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let run = host.tasklock("--name job --ttl 6s --kill-after 100ms");
    let (mut run, step) = start_and_cancel_script_whose_step_survives(&host, run);
    run.wait_for_stderr("is still running");

    host.tasklock("unlock job").run();

    let finished = run.wait();
    finished
        .expect_code(79)
        .expect_in_stderr(&format!("pid {step}"));
    assert_eq!(finished.survivors(), NO_PROCESSES);
    host.expect_free("job");
}

#[rstest]
#[ignore = "slow"]
fn killing_tasklock_kills_a_leftover_step_before_the_next_run_starts(
    #[values(LockFiles, Redis)] store: Store,
) {
    if IS_PORTABLE {
        needs_tools!("ps");
    }
    let host = Host::new(store);
    let (run, step) =
        start_and_cancel_script_whose_step_survives(&host, host.tasklock("--name job --ttl 4s"));
    let step_is_dead = format!("! {}", alive_in_shell(step));
    let next_run = host
        .tasklock("--name job --wait 10m")
        .sh(&step_is_dead)
        .start_waiting();
    assert!(alive(step));

    run.signal(SIGKILL);

    next_run.wait().expect_code(0);
    run.wait().expect_signal(SIGKILL);
}

/// zsh answers SIGHUP by running its EXIT trap and exiting with 1 in the middle of its step. The trap
/// takes more than the second within which tasklock attributes an exit to SIGHUP, but the lock must
/// still wait for the step.
#[test]
#[ignore = "slow"]
fn the_step_of_a_zsh_script_keeps_the_lock_after_a_hangup() {
    needs_tools!("zsh");
    let host = Host::new(LockFiles);
    let step = "trap 'sleep 3; echo finished > done; exit' HUP
        echo $$ > pid; while :; do sleep 0.02; done";
    host.work.write("step", step);
    let run = host
        .tasklock("--name job -- zsh -fc")
        .arg("trap 'sleep 1.5' EXIT; sh step; :")
        .start();
    host.work.wait_for_pid("pid");
    let next_run = host
        .tasklock("--name job --wait 10m -- cat done")
        .start_waiting();

    run.signal(SIGHUP);

    next_run
        .wait()
        .expect_code(0)
        .expect_exact_stdout("finished\n");
}

#[test]
fn the_debug_log_follows_a_signal_from_its_arrival_to_the_release() {
    let host = Host::new(LockFiles);
    let mut run = host
        .tasklock("--name job -vv")
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .start();
    let step = host.work.wait_for_pid("pid");
    let guard = helpers_of(run.pid())[0];

    run.signal(SIGTERM);
    run.wait_for_stderr(&format!("keeping the lock for pid {step} "));
    let_job_finish(&host);

    run.wait()
        .expect_in_stderr(&format!(" as pid {guard}\n"))
        .expect_in_stderr("received TERM from ")
        .expect_in_stderr("sent TERM to pid ");
}
