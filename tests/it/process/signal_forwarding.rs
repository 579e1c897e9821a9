//! Signals without a terminal: each reaches the command once.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::other_users::AS_NOBODY;
use super::pid_one::first_process;
use super::{Bench, NOTE_SIGNALS, requests, wait_until_heard};
use crate::support::process::{
    self, Cgroup, descendants, freeze, group, guard_of, parent, send, stopped, thaw,
};
use crate::support::redis::Server;
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::{Cmd, Running, some_within, wait_until};

/// The same signal that comes earlier is the same request.
const SAME_REQUEST: Duration = Duration::from_millis(250);

const FORWARDED: [Signal; 7] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGTERM,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
];

fn names(signals: &[Signal]) -> Vec<&str> {
    let names = signals.iter().map(|signal| signal.as_str());
    names.map(|name| name.trim_start_matches("SIG")).collect()
}

#[test]
fn each_signal_to_the_run_or_its_group_reaches_the_command_once() {
    let bench = Bench::new();
    let run = bench.tasklock().sh(NOTE_SIGNALS).start();
    let child = bench.child();
    assert_eq!(group(child), Some(child), "the command leads its own group");
    let mut sent = Vec::new();
    for send in [Running::signal, Running::signal_group] {
        for signal in FORWARDED {
            send(&run, signal);
            sent.push(signal);
            bench.wait_for_signals(sent.len());
        }
        sleep(SAME_REQUEST);
    }
    bench.let_end();
    run.wait().expect_code(0).expect_silent();
    assert_eq!(bench.got(), names(&sent));
}

/// timeout(1) signals its child, and then its whole group.
#[test]
fn a_signal_from_timeout_reaches_the_command_once() {
    for _ in 0..10 {
        let bench = Bench::new();
        let run = bench
            .tasklock()
            .sh(NOTE_SIGNALS)
            .under(["timeout", "1000"])
            .start();
        bench.child();
        run.signal(Signal::SIGTERM);
        bench.wait_for_signals(1);
        bench.let_end();
        run.wait();
        assert_eq!(
            bench
                .got()
                .iter()
                .filter(|signal| *signal == "TERM")
                .count(),
            1
        );
    }
}

/// Writes each signal to `got`, also two that come at once. A shell would run its trap only once.
const COUNT: &str = "import os, signal
r, w = os.pipe()
os.set_blocking(w, False)
signal.set_wakeup_fd(w)
for number in 1, 2, 3, 10, 15: signal.signal(number, lambda *_: None)
open('pid', 'w').write(f'{os.getpid()}\\n')
while True: open('got', 'a').write(''.join(f'{number}\\n' for number in os.read(r, 64)))";

/// Signals each of these processes, as systemd does to stop a service. Only the name of the sender shows that it does so.
/// Returns the sender, which has to live until tasklock has read its name.
fn signal_each(bench: &Bench, pids: &[i32], signal: Signal) -> Running {
    let systemd = bench.scratch.file("systemd");
    symlink("/bin/bash", &systemd).unwrap();
    let sender = Cmd::new(systemd.to_str().unwrap()).directory(bench.scratch.path());
    let words = [
        "-c",
        "kill -s \"$@\"; read _ < gate",
        "systemd",
        &signal.as_str()[3..],
    ];
    sender
        .args(words)
        .args(pids.iter().map(i32::to_string))
        .start()
}

/// Signals for tasklock and for its guard are one request only if they come within a moment. On a busy machine, the
/// sender or the guard is sometimes later. So `got` has three attempts.
#[track_caller]
fn expect_once(expected: &[&str], mut got: impl FnMut() -> Vec<String>) {
    let is_once = (0..3)
        .map(|_| got())
        .inspect(|got| println!("{got:?}"))
        .any(|it| it == expected);
    assert!(is_once, "not {expected:?}");
}

/// As systemd does to stop a service, and pm2.
#[test]
fn a_signal_for_each_process_of_a_job_reaches_the_command_once() {
    needs!(SignalSender);
    let commands = [
        &["python3", "count"][..],
        &["sh", "-c", "exec python3 count"],
        &[
            "sh",
            "-c",
            "trap : HUP INT QUIT TERM USR1; python3 count; exit",
        ],
    ];
    for (command, is_upwards) in commands
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        // The others behave alike, whatever the command is.
        let has_shell = command.contains(&"-c");
        let others = [Signal::SIGINT, Signal::SIGHUP, Signal::SIGUSR1].into_iter();
        for signal in [Signal::SIGTERM]
            .into_iter()
            .chain(others.filter(|_| !has_shell))
        {
            println!("{command:?} {signal} {is_upwards}");
            expect_once(&[&(signal as i32).to_string(), "3"], || {
                let bench = Bench::new();
                bench.scratch.write("count", COUNT);
                let run = bench.tasklock().arg("--").args(command).start();
                let program = bench.child();
                let below = descendants(run.pid());
                let mut job = [&[run.pid(), guard_of(below[0]).unwrap()], &*below].concat();
                assert_eq!(job.last(), Some(&program));
                if is_upwards {
                    job.reverse();
                }
                let _sender = signal_each(&bench, &job, signal);
                bench.wait_for_signals(1);
                // What comes later was sent later.
                sleep(SAME_REQUEST);
                run.signal(Signal::SIGQUIT);
                bench.wait_for_signals(2);
                bench.got()
            });
        }
    }
}

/// systemd signals each process of a cgroup. su(1) and `systemd-run --scope` move to another one.
#[test]
fn a_signal_from_systemd_reaches_a_command_in_another_cgroup() {
    needs!(Cgroups);
    for script in ["exec python3 count", "trap : TERM; python3 count; exit"] {
        let (bench, cgroup) = (Bench::new(), Cgroup::new().unwrap());
        bench.scratch.write("count", COUNT);
        let su = format!("{}; exec python3 count", cgroup.enter());
        let run = bench
            .tasklock()
            .sh(&script.replace("python3 count", &format!("sh -c '{su}'")));
        let run = run.start();
        let program = bench.child();
        let mut others = descendants(run.pid());
        others.retain(|pid| *pid != program);
        let job = [
            &[run.pid(), guard_of(descendants(run.pid())[0]).unwrap()],
            &*others,
        ]
        .concat();
        let _sender = signal_each(&bench, &job, Signal::SIGTERM);
        bench.wait_for_signals(1);
        sleep(SAME_REQUEST);
        assert_eq!(bench.got(), ["15"], "{script}");
        send(program, Signal::SIGKILL);
        run.wait();
    }
}

/// `hidepid` and `ProtectProc` hide it from other users.
#[test]
fn a_signal_from_a_hidden_systemd_reaches_the_command_once() {
    needs!(SignalSender, Root, Namespaces);
    expect_once(&["15"], signals_from_a_hidden_systemd);
}

fn signals_from_a_hidden_systemd() -> Vec<String> {
    let bench = Bench::new();
    bench.scratch.write("count", COUNT);
    for path in [bench.scratch.path(), &bench.scratch.file("locks")] {
        fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
    }
    let script = format!(
        "mount -t proc -o hidepid=2 proc /proc
        {} {} python3 count &
        until [ -s pid ]; do sleep 0.02; done
        read command < pid; read guard < /proc/$!/task/$!/children
        kill $! $guard $command; wait",
        AS_NOBODY.join(" "),
        bench.words()
    );
    let first = Cmd::new("sh")
        .args(["-c", &script])
        .directory(bench.scratch.path());
    let _first = first.under(process::pid_one()).start();
    bench.wait_for_signals(1);
    sleep(SAME_REQUEST);
    bench.got()
}

/// `pgrep -P` shows only the guard. In the last case, two processes send the signals, as with `pkill -P PID; kill PID`.
#[test]
fn a_signal_from_a_script_for_tasklock_and_its_child_reaches_the_command() {
    for kill in [
        "kill $1 $2",
        "kill $1; kill $2",
        "kill $2; kill $1",
        "/bin/kill $1 $2",
        "/bin/kill $1; kill $2",
    ] {
        println!("{kill}");
        expect_once(&["TERM"], || {
            let bench = Bench::new();
            let run = bench.tasklock().sh(NOTE_SIGNALS).start();
            let guard = guard_of(bench.child()).unwrap().to_string();
            let tasklock = run.pid().to_string();
            let sent = Command::new("sh")
                .args(["-c", kill, "sh", &guard, &tasklock])
                .status()
                .unwrap();
            assert!(sent.success());
            bench.wait_for_signals(1);
            sleep(SAME_REQUEST);
            bench.let_end();
            run.wait().expect_code(0);
            bench.got()
        });
    }
}

#[test]
fn only_the_command_gets_signals_that_would_kill_others() {
    let bench = Bench::new();
    let script = "trap 'echo USR1 >> got' USR1; sleep 1000 & below=$!; echo $$ > pid
                  until [ -e got ]; do sleep 0.02; done; kill $below && exit 7";
    let run = bench.tasklock().sh(script).start();
    bench.child();
    run.signal(Signal::SIGUSR1);
    run.wait().expect_code(7);
    assert_eq!(bench.got(), ["USR1"]);
}

#[test]
fn a_command_that_handles_a_signal_decides_the_code() {
    let bench = Bench::new();
    for (handler, code) in [("exit 0", 0), ("exit 9", 9)] {
        let script = format!(
            "exec 2> /dev/null; trap '{handler}' TERM; echo $$ > pid; while :; do sleep 0.02; done"
        );
        let run = bench.tasklock().sh(&script).start();
        bench.child();
        run.signal(Signal::SIGTERM);
        run.wait().expect_code(code).expect_silent();
        fs::remove_file(bench.scratch.file("pid")).unwrap();
        bench.expect_free();
    }
}

#[test]
fn with_foreground_the_command_stays_in_our_group() {
    let bench = Bench::new();
    let run = bench
        .tasklock()
        .arg("--foreground")
        .sh(NOTE_SIGNALS)
        .start();
    let child = bench.child();
    assert_eq!(group(child), Some(run.pid()));
    run.signal(Signal::SIGTERM);
    bench.wait_for_signals(1);
    bench.let_end();
    run.wait().expect_code(0);
    assert_eq!(bench.got(), ["TERM"]);
}

#[test]
fn a_run_that_continues_refreshes_its_lease_and_wakes_the_command() {
    let server = Server::start();
    let monitor = server.monitor();
    let bench = Bench::on(server.url());
    // The first refresh is due after a second, the next one after ten.
    let run = bench.tasklock().args(["--ttl", "600s", "-vv"]);
    let mut run = run.sh(NOTE_SIGNALS).start();
    bench.child();
    run.wait_for_stderr("renewed");
    let before = requests(&monitor);
    freeze(run.pid());
    thaw(run.pid());
    wait_until!(requests(&monitor) == before + 1);
    bench.wait_for_signals(1);
    bench.let_end();
    run.wait().expect_code(0);
    assert_eq!(bench.got(), ["CONT"]);
}

#[test]
fn the_lease_of_a_stopped_command_is_refreshed() {
    let server = Server::start();
    let monitor = server.monitor();
    let bench = Bench::on(server.url());
    let run = bench.tasklock().args(["--ttl", "6s"]).sh(NOTE_SIGNALS);
    let run = run.start();
    let child = bench.child();
    freeze(child);
    let before = requests(&monitor);
    wait_until!(requests(&monitor) >= before + 3);
    assert!(stopped(child) && !stopped(run.pid()));
    thaw(child);
    bench.wait_for_signals(1);
    bench.let_end();
    run.wait().expect_code(0);
}

#[test]
fn a_job_can_be_suspended_and_resumed() {
    let bench = Bench::new();
    for signal in [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU] {
        let run = bench
            .tasklock()
            .sh("sleep 1000 & echo $! > below; echo $$ > pid; wait")
            .start();
        let job = [bench.child(), bench.scratch.wait_for_pid("below")];
        run.signal(signal);
        wait_until!(job.into_iter().all(stopped));
        run.signal(Signal::SIGCONT);
        wait_until!(!job.into_iter().any(stopped));
        run.signal(Signal::SIGTERM);
        run.wait().expect_signal(Signal::SIGTERM);
        for file in ["pid", "below"] {
            fs::remove_file(bench.scratch.file(file)).unwrap();
        }
    }
}

/// Images name some of them as their stop signal.
#[test]
fn rare_signals_are_forwarded_too() {
    needs!(Namespaces);
    const RTMIN_3: &str = "37";
    let as_pid_one = process::pid_one();
    for under in [&[][..], &as_pid_one] {
        let bench = Bench::new();
        let run = bench
            .tasklock()
            .sh(NOTE_SIGNALS)
            .under(under.to_vec())
            .start();
        bench.child();
        let tasklock = if under.is_empty() {
            run.pid()
        } else {
            first_process(&run)
        };
        let mut signals = vec!["23", "29", "30", RTMIN_3, "WINCH"];
        // macOS has no real-time signals, so portable mode doesn't know them.
        signals.retain(|&signal| signal != RTMIN_3 || !IS_PORTABLE);
        for (count, signal) in signals.iter().enumerate() {
            let kill = Command::new("kill")
                .args(["-s", signal, &tasklock.to_string()])
                .status();
            assert!(kill.unwrap().success());
            bench.wait_for_signals(count + 1);
        }
        bench.let_end();
        run.wait().expect_code(0).expect_silent();
        assert_eq!(bench.got(), signals);
    }
}

#[test]
fn signals_that_tasklock_causes_itself_are_not_forwarded_and_do_not_end_it() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let run = bench.tasklock().sh(NOTE_SIGNALS).start();
    bench.child();
    for signal in [
        Signal::SIGCHLD,
        Signal::SIGPIPE,
        Signal::SIGXFSZ,
        Signal::SIGXCPU,
    ] {
        run.signal(signal);
    }
    wait_until_heard(run.pid());
    bench.let_end();
    run.wait().expect_code(0);
    assert_eq!(bench.got(), [""; 0]);
}

#[test]
fn a_command_that_is_killed_directly_ends_the_run_in_the_same_way() {
    let bench = Bench::new();
    let run = bench
        .tasklock()
        .sh("echo $$ > pid; exec sleep 1000")
        .start();
    let child = bench.child();
    assert_eq!(parent(child), Some(run.pid()));
    send(child, Signal::SIGINT);
    run.wait().expect_signal(Signal::SIGINT).expect_silent();
    bench.expect_free();
}

#[test]
fn a_command_that_ignores_a_forwarded_signal_is_not_killed() {
    let bench = Bench::new();
    let script = "trap 'echo TERM >> got' TERM; echo $$ > pid; while :; do sleep 0.02; done";
    let mut run = bench.tasklock().args(["-k", "10ms"]).sh(script).start();
    bench.child();
    run.signal(Signal::SIGTERM);
    bench.wait_for_signals(1);
    // Much longer than --kill-after, which is only for stops by tasklock.
    let ended = some_within(SAME_REQUEST, || (!run.is_running()).then_some(()));
    assert_eq!(ended, None);
    run.signal(Signal::SIGTERM);
    bench.wait_for_signals(2);
    send(bench.child(), Signal::SIGKILL);
    run.wait().expect_signal(Signal::SIGKILL);
}

#[test]
fn a_signal_that_is_repeated_without_pause_gets_through_again() {
    let bench = Bench::new();
    let run = bench.tasklock().sh(NOTE_SIGNALS).start();
    bench.child();

    wait_until!({
        run.signal(Signal::SIGTERM);
        bench.got().len() >= 3
    });

    bench.let_end();
    run.wait().expect_code(0);
}

/// Each SIGCONT makes tasklock read all of the job's processes.
#[test]
fn a_stream_of_signals_does_not_keep_the_lease_from_being_renewed() {
    let server = Server::start();
    let monitor = server.monitor();
    let bench = Bench::on(server.url());
    let script = "for i in $(seq 40); do sleep 1000 & done; echo $$ > pid; wait";
    let mut run = bench.tasklock().args(["--ttl", "6s"]).sh(script).start();
    bench.child();

    let flood = "select undef, undef, undef, 0.0005 while kill 'CONT', $ARGV[0]";
    let _flood = Cmd::new("perl")
        .args(["-e", flood, &run.pid().to_string()])
        .start();

    // A renewal is only sent once the reply to the previous one has been read.
    let before = requests(&monitor);
    wait_until!(!run.is_running() || requests(&monitor) > before + 30);

    assert!(run.is_running(), "{}", run.stderr());
    assert_eq!(run.stderr(), "");
}
