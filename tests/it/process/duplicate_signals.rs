//! A signal that is sent to several processes of a run reaches the command only once.

use std::os::unix::fs::symlink;
use std::thread;

use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGKILL, SIGQUIT, SIGTERM, SIGUSR1};
use rstest::rstest;

use super::fixtures::{
    AS_NOBODY, DUPLICATE_WINDOW, WRITE_PID_AND_KEEP_LOGGING_SIGNALS, let_job_finish,
    logged_signals, open_to_all_users, wait_for_logged_signals,
};
use crate::support::process::{self, Cgroup, descendants, guard_of, send};
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, Running, wait_until};

/// Like [`WRITE_PID_AND_KEEP_LOGGING_SIGNALS`], but also logs two signals that arrive together, for
/// which a shell would run its trap only once.
const WRITE_PID_AND_KEEP_LOGGING_SIGNALS_PY: &str = "import os, signal
reader, writer = os.pipe()
os.set_blocking(writer, False)
signal.set_wakeup_fd(writer)
for name in 'SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGTERM':
    signal.signal(signal.Signals[name], lambda *_: None)
open('pid', 'w').write(f'{os.getpid()}\\n')
while True:
    names = [signal.Signals(number).name for number in os.read(reader, 64)]
    open('signals', 'a').write(''.join(f'{name}\\n' for name in names))";

/// Signals each of `pids` from a process called systemd. Returns that process, which has to live until
/// tasklock has read its name.
fn signal_as_systemd(host: &Host, pids: &[i32], signal: Signal) -> Running {
    let systemd = host.work.file("systemd");
    symlink("/bin/bash", &systemd).unwrap();

    host.command(systemd.to_str().unwrap())
        .args([
            "-c",
            "kill -s \"$@\"; sleep 1000; exit",
            "systemd",
            signal.as_str(),
        ])
        .args(pids.iter().map(i32::to_string))
        .start()
}

/// tasklock, its guard, and the job's processes, with each parent before its children.
fn run_processes_parents_first(run: &Running) -> Vec<i32> {
    let job = descendants(run.pid());
    let guard = guard_of(job[0]).unwrap();
    [vec![run.pid(), guard], job].concat()
}

/// Signals for tasklock and for its guard are duplicates only if they arrive within a moment. On a busy
/// machine, the sender or the guard is sometimes too slow for that.
#[track_caller]
fn expect_within_three_attempts(expected: &[&str], attempt: impl Fn() -> Vec<String>) {
    for _ in 0..2 {
        if attempt() == expected {
            return;
        }
    }
    assert_eq!(attempt(), expected);
}

/// timeout(1) signals its child, and then its whole process group.
#[test]
fn a_signal_from_timeout_reaches_the_command_once() {
    // The kernel often merges the two signals, so one round would prove little.
    for _ in 0..10 {
        let host = Host::new(LockFiles);
        let timeout = host
            .tasklock("--name job")
            .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
            .under(["timeout", "1000"])
            .start();
        host.work.wait_for_pid("pid");

        timeout.signal(SIGTERM);

        wait_for_logged_signals(&host, 1);
        let_job_finish(&host);
        timeout.wait();
        assert_eq!(host.work.read("signals").matches("TERM").count(), 1);
    }
}

/// systemd stops a service by signalling each of its processes, and so does pm2. tasklock recognizes
/// systemd as the sender, and doesn't forward a signal that the program already has.
#[rstest]
#[case::sigterm(&["python3", "log.py"], SIGTERM)]
#[case::sigint(&["python3", "log.py"], SIGINT)]
#[case::sighup(&["python3", "log.py"], SIGHUP)]
#[case::sigusr1(&["python3", "log.py"], SIGUSR1)]
#[case::after_exec(&["sh", "-c", "exec python3 log.py"], SIGTERM)]
#[case::in_a_script(&["sh", "-c", "trap : HUP INT QUIT TERM USR1; python3 log.py; exit"], SIGTERM)]
#[ignore = "slow"]
fn a_signal_from_systemd_to_each_process_reaches_the_program_once(
    #[case] command: &[&str],
    #[case] signal: Signal,
    #[values(false, true)] children_first: bool,
) {
    needs!(SignalSender);
    needs_tools!("python3");
    expect_within_three_attempts(&[signal.as_str(), "SIGQUIT"], || {
        let host = Host::new(LockFiles);
        host.work
            .write("log.py", WRITE_PID_AND_KEEP_LOGGING_SIGNALS_PY);
        let run = host.tasklock("--name job --").args(command).start();
        let program = host.work.wait_for_pid("pid");
        let mut receivers = run_processes_parents_first(&run);
        assert_eq!(receivers.last(), Some(&program));
        if children_first {
            receivers.reverse();
        }

        let _systemd = signal_as_systemd(&host, &receivers, signal);
        wait_for_logged_signals(&host, 1);

        // SIGQUIT marks the end of the log: a duplicate would arrive before it.
        thread::sleep(DUPLICATE_WINDOW);
        run.signal(SIGQUIT);
        wait_for_logged_signals(&host, 2);
        logged_signals(&host)
    });
}

/// tasklock normally doesn't forward a signal that systemd sends to each process of a service. But
/// systemd signals only the service's cgroup, which su(1) and `systemd-run --scope` leave.
#[rstest]
#[case::as_the_command("exec sh leave-cgroup")]
#[case::in_a_script("trap : TERM; sh leave-cgroup; exit")]
#[ignore = "slow"]
fn a_signal_from_systemd_is_forwarded_to_a_program_in_another_cgroup(#[case] script: &str) {
    needs!(Cgroups);
    needs_tools!("python3");
    let host = Host::new(LockFiles);
    let cgroup = Cgroup::new().unwrap();
    host.work
        .write("log.py", WRITE_PID_AND_KEEP_LOGGING_SIGNALS_PY);
    host.work.write(
        "leave-cgroup",
        format!("{}; exec python3 log.py", cgroup.enter()),
    );
    let run = host.tasklock("--name job").sh(script).start();
    let program = host.work.wait_for_pid("pid");
    let mut receivers = run_processes_parents_first(&run);
    receivers.retain(|&pid| pid != program);

    let _systemd = signal_as_systemd(&host, &receivers, SIGTERM);

    wait_for_logged_signals(&host, 1);
    thread::sleep(DUPLICATE_WINDOW);
    assert_eq!(logged_signals(&host), ["SIGTERM"]);

    send(program, SIGKILL);
    run.wait();
}

/// systemd signals each process of a service, so tasklock must not forward the signal too. It has to
/// recognize systemd even if `hidepid` or `ProtectProc` hides the name of PID 1.
#[test]
#[ignore = "slow"]
fn a_signal_from_a_hidden_systemd_reaches_the_command_once() {
    needs!(SignalSender, Root, Namespaces);
    needs_tools!("python3");
    let as_nobody = AS_NOBODY.join(" ");
    let fake_systemd = format!(
        "mount -t proc -o hidepid=2 proc /proc
        {as_nobody} tasklock --name job -- python3 log.py & tasklock=$!
        until [ -s pid ]; do sleep 0.02; done
        read command < pid; read guard < /proc/$tasklock/task/$tasklock/children
        kill $tasklock $guard $command; wait"
    );

    expect_within_three_attempts(&["SIGTERM"], || {
        let host = Host::new(LockFiles);
        open_to_all_users(&host);
        host.work
            .write("log.py", WRITE_PID_AND_KEEP_LOGGING_SIGNALS_PY);

        let _systemd = host.shell(&fake_systemd).under(process::pid_one()).start();

        wait_for_logged_signals(&host, 1);
        thread::sleep(DUPLICATE_WINDOW);
        logged_signals(&host)
    });
}

/// A script that looks for the command with `pgrep -P` finds the guard instead. A signal to either
/// process is forwarded, so tasklock has to drop the duplicate.
#[rstest]
#[case::together("kill $GUARD $RUN")]
#[case::guard_first("kill $GUARD; kill $RUN")]
#[case::tasklock_first("kill $RUN; kill $GUARD")]
#[case::short_lived_sender("/bin/kill $GUARD $RUN")]
#[case::two_senders("/bin/kill $GUARD; kill $RUN")]
#[ignore = "slow"]
fn a_signal_to_both_tasklock_and_its_guard_reaches_the_command_once(#[case] kill: &str) {
    expect_within_three_attempts(&["TERM"], || {
        let host = Host::new(LockFiles);
        let run = host
            .tasklock("--name job")
            .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
            .start();
        let guard = guard_of(host.work.wait_for_pid("pid")).unwrap();

        host.shell(kill)
            .env("GUARD", guard.to_string())
            .env("RUN", run.pid().to_string())
            .run()
            .expect_code(0);

        wait_for_logged_signals(&host, 1);
        thread::sleep(DUPLICATE_WINDOW);
        let_job_finish(&host);
        run.wait().expect_signal(SIGTERM);
        logged_signals(&host)
    });
}

/// tasklock drops a signal that is repeated within 250 ms as a duplicate. A dropped signal must not
/// restart that period.
#[test]
fn a_signal_that_is_repeated_without_pause_is_not_dropped_forever() {
    let host = Host::new(LockFiles);
    let run = host
        .tasklock("--name job")
        .sh(WRITE_PID_AND_KEEP_LOGGING_SIGNALS)
        .start();
    host.work.wait_for_pid("pid");

    wait_until!({
        run.signal(SIGTERM);
        logged_signals(&host).len() >= 3
    });

    let_job_finish(&host);
    run.wait().expect_signal(SIGTERM);
}
