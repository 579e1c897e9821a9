//! Sandboxes that refuse system calls, deny reading /proc, or lack /proc or /dev/tty.

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use rstest::rstest;

use super::fixtures::{
    SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS, calling_script, command_of_job_containing,
    expect_lock_held_then_let_step_finish, let_job_finish, queue_next_run, wait_for_logged_signals,
};
use crate::support::process::{alive, group, parent, send, wait_for_end};
use crate::support::rights::{leave_out, needs, needs_tools};
use crate::support::{Host, Job, LockFiles, wait_until};

/// The network calls that tasklock can do without.
const UNNEEDED_CALLS: &str = "accept,accept4,bind,connect,getpeername,getsockname,getsockopt,listen,\
    recvfrom,recvmmsg,sendmmsg,sendto,setsockopt,shutdown,socket";

const WITH_OUTPUT_READER: &str = "--name job --record-output --output-on-failure";

/// A script whose step writes its pid to `pid`, and dies from SIGTERM.
const SCRIPT_WITH_STEP: &str = "sh -c 'echo $$ > pid; exec sleep 1000'; true";

/// For `Cmd::under`: makes the system `calls` fail with EPERM.
fn refusing(host: &Host, calls: &str) -> [String; 2] {
    [host.work.compile("refuse"), calls.to_owned()]
}

/// For `Cmd::under`: denies reading the entries in /proc of `all` processes, or of the `others`.
fn denying_proc(host: &Host, entries: &str) -> Option<[String; 2]> {
    let sandbox = [host.work.compile("deny_proc"), entries.to_owned()];
    if host.command("true").under(&sandbox).run().code == Some(125) {
        leave_out("Landlock");
        return None;
    }
    Some(sandbox)
}

#[test]
fn if_any_network_call_is_refused_a_run_works_or_fails_with_a_message() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let refuse = host.work.compile("refuse");

    for call in UNNEEDED_CALLS
        .split(',')
        .chain(["sendmsg", "recvmsg", "socketpair"])
    {
        let run = host
            .tasklock(WITH_OUTPUT_READER)
            .args(["--notify", &format!("printenv TASKLOCK_OUTPUT > {call}")])
            .sh(&format!("echo without {call} >&2; exit 7"))
            .under([&refuse, call])
            .run();

        host.expect_free("job");
        if call == "socketpair" {
            run.expect_code(71)
                .expect_in_stderr("operation not permitted")
                .expect_not_printed("without socketpair");
            continue;
        }

        let output = format!("without {call}");
        run.expect_code(7).expect_in_stderr(&output);
        assert!(host.work.read(call).contains(&output));

        let has_guard = !run.stderr.contains("running the command without it");
        assert_eq!(has_guard, !["sendmsg", "recvmsg"].contains(&call), "{run}");
    }
}

#[test]
fn without_a_network_runs_take_turns_and_get_their_signals() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let sandbox = refusing(&host, UNNEEDED_CALLS);
    let tasklock = |args| host.tasklock(args).under(&sandbox);

    let holder = Job::start(tasklock("--name job"));
    tasklock("--name job -- true").run().expect_code(75);
    let waiter = tasklock("--name job --wait 10m -- echo ran").start_waiting();
    assert_eq!(waiter.stdout(), "");

    holder.running.signal(SIGTERM);

    holder.wait().expect_signal(SIGTERM);
    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
}

#[test]
fn without_a_network_a_missing_command_is_reported() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    host.tasklock("--name job -- no-such-program")
        .under(refusing(&host, UNNEEDED_CALLS))
        .run()
        .expect_error(127, "no-such-program");
}

#[test]
fn without_a_network_a_script_acquires_and_releases_a_lock() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let script = "tasklock acquire job --while $$ || exit
        tasklock status job > /dev/null; echo $?
        tasklock release job";

    host.shell(script)
        .under(refusing(&host, UNNEEDED_CALLS))
        .run()
        .expect_code(0)
        .expect_exact_stdout("75\n");
    host.expect_free("job");
}

#[test]
fn without_a_network_the_guard_kills_the_job_of_a_killed_tasklock() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(SCRIPT_WITH_STEP)
        .under(refusing(&host, UNNEEDED_CALLS))
        .start();
    let step = host.work.wait_for_pid("pid");

    run.signal(SIGKILL);

    wait_for_end(step);
    host.wait_until_free("job");
}

/// A guard that merely saw tasklock exit would stay, and keep trying to kill the daemon.
#[test]
fn without_kill_a_run_exits_and_leaves_nothing_but_its_daemon() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    let script = "setsid sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1 &
        until [ -s pid ]; do sleep 0.02; done; exit 7";

    let run = host
        .tasklock(WITH_OUTPUT_READER)
        .args(["--notify", "touch alerted"])
        .sh(script)
        .under(refusing(&host, "kill"))
        .run();

    run.expect_code(7);
    assert!(host.work.file("alerted").exists());
    host.expect_free("job");
    let daemon = host.work.wait_for_pid("pid");
    wait_until!(run.survivors() == [daemon]);
}

#[test]
fn without_kill_a_run_at_a_terminal_exits() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let mut terminal = host
        .tasklock("--name job")
        .sh("exit 7")
        .under(refusing(&host, "kill"))
        .on_terminal();

    assert_eq!(terminal.wait().code(), Some(7));
}

#[test]
fn without_kill_a_command_that_cannot_get_its_process_group_is_reported() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job -- touch ran")
        .under(refusing(&host, "kill,setpgid"))
        .run();

    run.expect_error(71, "cannot start a process for touch");
    wait_until!(run.survivors().is_empty());
    assert!(!host.work.file("ran").exists());
}

#[rstest]
fn if_proc_is_denied_a_signal_reaches_the_children_of_the_job(
    #[values("all", "others")] entries: &str,
    #[values("SIGTERM", "SIGKILL")] signal: &str,
) {
    needs!(HiddenProcesses);
    let host = Host::new(LockFiles);
    let Some(sandbox) = denying_proc(&host, entries) else {
        return;
    };
    let run = host.tasklock("--name job").sh(SCRIPT_WITH_STEP);
    let run = run.under(sandbox).start();
    let step = host.work.wait_for_pid("pid");

    run.signal(signal.parse().unwrap());

    wait_for_end(step);
    run.wait().expect_silent();
    host.wait_until_free("job");
}

#[test]
fn if_proc_is_denied_the_step_of_a_cancelled_script_keeps_the_lock() {
    needs!(HiddenProcesses);
    let host = Host::new(LockFiles);
    let Some(sandbox) = denying_proc(&host, "all") else {
        return;
    };
    let run = host.tasklock("--name job").under(sandbox);
    let run = run.sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS).start();
    let command = command_of_job_containing(host.work.wait_for_pid("pid"));
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait();
}

/// Without a guard, the helper processes are siblings of the job's orphans.
#[rstest]
#[case::with_guard("")]
#[case::beside_the_output_reader("--on-lost continue --record-output")]
#[case::beside_the_messenger("--on-lost continue --notify true")]
#[ignore = "slow"]
fn if_proc_is_denied_a_time_limit_stops_the_step_and_waits_for_it(#[case] options: &str) {
    needs!(HiddenProcesses);
    let host = Host::new(LockFiles);
    let Some(sandbox) = denying_proc(&host, "all") else {
        return;
    };
    let limits = "--max-runtime 2s --kill-after 1h";
    let run = host.tasklock(&format!("--name job {limits} {options}"));
    let run = run.sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS);
    let run = run.under(sandbox).start();
    host.work.wait_for_pid("pid");
    let next_run = queue_next_run(&host);

    wait_for_logged_signals(&host, 1);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_code(124);
}

/// The scripts that make /dev/tty unusable, in a mount namespace.
const MISSING_TTY: &str = "mkdir dev && touch dev/null && mount --bind /dev/null dev/null &&
    mount --rbind dev /dev";
const DENIED_TTY: &str = "mount --bind /dev/tty /dev/tty && mount -o remount,bind,nodev /dev/tty";
const NULL_AS_TTY: &str = "mount --bind /dev/null /dev/tty";

/// For `Cmd::under`: runs `setup` in a mount namespace, and then tasklock with `redirections`.
fn with_mounts(setup: &str, redirections: &str) -> Vec<String> {
    let script = calling_script(&format!("{setup} && exec \"$@\" {redirections}"));
    let unshare = ["unshare", "--mount"].map(str::to_owned);
    [&unshare[..], &script].concat()
}

#[rstest]
#[case::missing(MISSING_TTY, "", 0)]
#[case::denied(DENIED_TTY, "", 0)]
#[case::no_terminal(NULL_AS_TTY, "", 0)]
#[case::only_on_stderr(NULL_AS_TTY, "< /dev/null > /dev/null", 2)]
fn without_dev_tty_a_job_can_read_the_terminal(
    #[case] setup: &str,
    #[case] redirections: &str,
    #[case] fd: u8,
) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(&format!("read answer <&{fd}; echo \"got $answer\" >&2"))
        .under(with_mounts(setup, redirections))
        .on_terminal();

    terminal.type_line("yes");

    terminal.wait_for("got yes");
    assert_eq!(terminal.wait().code(), Some(0));
}

/// The pty is the controlling terminal of another session, so it has a foreground process group.
#[rstest]
fn another_session_s_pty_on_a_standard_stream_is_not_our_terminal(
    #[values("master", "slave")] side: &str,
) {
    needs!(Root, Namespaces);
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    let with_pty = format!(
        "import fcntl, os, subprocess, sys, termios
master, slave = os.openpty()
take_terminal = lambda: fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
subprocess.Popen(['sleep', '1000'], start_new_session=True, preexec_fn=take_terminal, pass_fds=[master])
os.dup2({side}, 0)
os.execvp(sys.argv[1], sys.argv[1:])"
    );
    let python = ["python3", "-c", &with_pty].map(str::to_owned);
    let sandbox = [python.to_vec(), with_mounts(NULL_AS_TTY, "")].concat();

    let job = Job::start(host.tasklock("--name job").under(sandbox));

    assert_eq!(group(job.child), Some(job.child));
    job.succeed();
}

const MISSING_PROC: &str = "mount -t tmpfs none /proc";

#[rstest]
#[case::with_guard("")]
#[case::without_guard("--on-lost continue")]
#[case::beside_the_messenger("--on-lost continue --notify true")]
fn without_proc_the_step_of_a_cancelled_script_keeps_the_lock(#[case] options: &str) {
    needs!(Root, Namespaces, HiddenProcesses);
    let host = Host::new(LockFiles);
    let run = host
        .tasklock(&format!("--name job {options}"))
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .under(with_mounts(MISSING_PROC, ""))
        .start();
    let command = parent(host.work.wait_for_pid("pid")).unwrap();
    let next_run = queue_next_run(&host);

    run.signal(SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, run.pid(), next_run);
    run.wait().expect_signal(SIGTERM);
}

#[test]
fn without_proc_a_script_that_is_cancelled_at_a_terminal_keeps_the_lock_for_its_step() {
    needs!(Root, Namespaces, HiddenProcesses);
    let host = Host::new(LockFiles);
    let mut terminal = host
        .tasklock("--name job")
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .under(with_mounts(&format!("{MISSING_PROC} && {MISSING_TTY}"), ""))
        .on_terminal();
    let command = parent(host.work.wait_for_pid("pid")).unwrap();
    let next_run = queue_next_run(&host);

    send(terminal.pid(), SIGTERM);
    wait_for_end(command);

    expect_lock_held_then_let_step_finish(&host, terminal.pid(), next_run);
    terminal.wait();
}

#[rstest]
fn without_proc_the_daemon_of_a_finished_job_does_not_keep_the_lock(
    #[values("stop", "continue")] on_lost: &str,
    #[values(0, 1)] code: i32,
) {
    needs!(Root, Namespaces, HiddenProcesses);
    let host = Host::new(LockFiles);

    let run = host
        .tasklock(&format!("--name job --on-lost {on_lost}"))
        .sh(&format!(
            "sleep 1000 > /dev/null 2>&1 & echo $! > pid; exit {code}"
        ))
        .under(with_mounts(MISSING_PROC, ""))
        .run();

    run.expect_code(code).expect_silent();
    host.expect_free("job");
    assert!(alive(host.work.wait_for_pid("pid")));
}

#[test]
#[ignore = "slow"]
fn a_process_that_proc_does_not_show_is_not_said_to_have_survived_sigkill() {
    needs!(Root, Namespaces, HiddenProcesses);
    let host = Host::new(LockFiles);
    let mut run = host
        .tasklock("--name job --kill-after 100ms")
        .sh(SCRIPT_WHOSE_STEP_LOGS_AND_SURVIVES_SIGNALS)
        .under(with_mounts(MISSING_PROC, ""))
        .start();
    host.work.wait_for_pid("pid");
    run.signal(SIGTERM);
    run.wait_for_stderr("is still running");

    let stop = host.tasklock("stop job").start();

    run.wait_for_stderr("because /proc does not show it");
    host.expect_held("job");
    let_job_finish(&host);
    run.wait().expect_not_printed("survived");
    stop.wait().expect_code(0);
}
