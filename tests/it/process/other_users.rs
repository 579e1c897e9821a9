//! A command that becomes another user, as with sudo, so that tasklock can't signal it.

use nix::sys::signal::Signal::{self, SIGKILL, SIGTERM, SIGTSTP};
use rstest::rstest;

use super::fixtures::{AS_NOBODY, install_fake_sudo, tasklock_supervising, wait_until_idle};
use crate::support::process::{alive, freeze, guard_of, has_ended, send, stopped};
use crate::support::pty::Terminal;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// tasklock runs as nobody, so it can't kill a command that has become root when `--max-runtime` is up
/// (exit code 124).
#[test]
#[ignore = "slow"]
fn a_process_that_cannot_be_killed_is_reported_and_keeps_the_lock() {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(Redis);
    let sudo = install_fake_sudo(&host);
    let script = format!("exec {sudo} sh -c 'echo $$ > pid; exec sleep 1000'");
    let mut run = host
        .tasklock("--name job --ttl 6s --max-runtime 1s --kill-after 100ms")
        .sh(&script)
        .under(AS_NOBODY)
        .start();
    let root_process = host.work.wait_for_pid("pid");

    run.wait_for_stderr(&format!("pid {root_process} survived SIGKILL"));
    host.redis().wait_for_renewal();
    host.tasklock("--name job -- true").run().expect_code(75);
    assert!(alive(root_process));

    send(root_process, SIGKILL);
    run.wait().expect_code(124);
    host.expect_free("job");
}

/// tasklock runs as nobody, so it can't signal a process that has become root. The run finally dies
/// from the same signal as its command: the test's SIGKILL if the command is that process, and
/// otherwise the forwarded SIGTERM.
#[rstest]
#[case::to_the_command("exec", SIGKILL)]
#[case::to_a_child_of_the_command("", SIGTERM)]
fn a_signal_that_cannot_be_delivered_is_reported_at_once(
    #[case] exec: &str,
    #[case] command_dies_from: Signal,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(LockFiles);
    let sudo = install_fake_sudo(&host);
    let script = format!("{exec} {sudo} sh -c 'echo $$ > pid; exec sleep 1000'; true");
    let mut run = host
        .tasklock("--name job --kill-after 20s")
        .sh(&script)
        .under(AS_NOBODY)
        .start();
    let root_process = host.work.wait_for_pid("pid");

    run.signal(SIGTERM);

    run.wait_for_stderr(&format!("cannot send TERM to pid {root_process} ("));
    host.tasklock("--name job -- true")
        .under(AS_NOBODY)
        .run()
        .expect_code(75);
    assert!(alive(root_process) && run.is_running());

    send(root_process, SIGKILL);
    let finished = run.wait();
    finished.expect_signal(command_dies_from);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
}

/// With `hidepid`, /proc doesn't show the processes of other users. tasklock then depends on the guard,
/// the command's parent, to report that the command is suspended.
#[test]
fn a_command_that_proc_hides_can_be_suspended_and_resumed() {
    needs!(Root, SetuidPrograms, Namespaces);
    let host = Host::new(Redis);
    let sudo = install_fake_sudo(&host);
    let as_nobody = AS_NOBODY.join(" ");
    let script = format!(
        "mount -t proc -o hidepid=2 proc /proc
        exec {as_nobody} tasklock -vv --name job --ttl 1h -- {sudo} sh -c 'echo $$ > pid; exec sleep 1000'"
    );
    host.work.write("script", script);
    let mut terminal = Terminal::bash_on(&host);
    terminal.type_line("unshare -m sh script");
    let command = host.work.wait_for_pid("pid");
    let tasklock = tasklock_supervising(command);

    // Until tasklock has handled the SIGCONT of `fg`, it takes any report from the guard for outdated, and
    // would miss a Ctrl-Z. No person is that quick, but this test is, so it waits for the renewal that follows.
    let resume = |terminal: &mut Terminal| {
        terminal.type_line("fg");
        terminal.wait_for("renewed \"job\"");
        wait_until!(!stopped(tasklock) && !stopped(command));
    };

    // Suspend the command while tasklock is frozen, so that the guard's report is outdated after `fg`.
    freeze(tasklock);
    terminal.wait_for_prompt();
    send(command, SIGTSTP);
    wait_until!(stopped(command));
    wait_until_idle(guard_of(command).unwrap());
    resume(&mut terminal);

    for _ in 0..3 {
        terminal.suspend_with_ctrl_z();
        wait_until!(stopped(tasklock) && stopped(command));
        resume(&mut terminal);
    }
    send(command, SIGKILL);
    terminal.wait_for_prompt();
}

/// Otherwise whoever reads the output, such as cron, would wait for as long as the process lives.
#[rstest]
fn a_guard_that_cannot_kill_the_job_keeps_the_lock_but_closes_its_pipes(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(store);
    let sudo = install_fake_sudo(&host);
    let script = format!("exec {sudo} sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1");
    host.work.write("script", script);
    let mut pipeline = host
        .shell("tasklock --name job -- sh script | cat; echo pipe closed")
        .under(AS_NOBODY)
        .start();
    let root_process = host.work.wait_for_pid("pid");
    let guard = guard_of(root_process).unwrap();

    send(tasklock_supervising(root_process), SIGKILL);

    pipeline.wait_for_stdout("pipe closed");
    assert!(alive(root_process));
    host.tasklock("--name job -- true").run().expect_code(75);

    send(root_process, SIGKILL);
    host.tasklock("--name job --wait 10s -- true")
        .run()
        .expect_code(0);
    wait_until!(has_ended(guard));
}
