//! The lock of a cancelled command is free when its work has ended, and not before.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use crate::support::rights::{IS_PORTABLE, needs};
use nix::sys::signal::Signal::{self, SIGHUP, SIGINT, SIGKILL, SIGTERM};

use super::pid_one::first_process;
use super::terminal::{bash, suspend_and_resume};
use super::{Bench, NAME};
use crate::support::process::{
    self, alive, descendants, freeze, group, parent, send, wait_for_end,
};
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, Running, some_within, wait_until};

/// A script that dies from a signal, and work of it that goes on until [`Bench::let_end`].
pub(super) const SCRIPT: &str = "(
    trap 'echo HUP >> got' HUP; trap 'echo INT >> got' INT; trap 'echo TERM >> got' TERM
    exec 2> /dev/null; sh -c 'echo $PPID' > pid
    until [ -e end ]; do sleep 0.02; done; echo x >> done
); true";

#[track_caller]
pub(super) fn on_both(check: impl Fn(&Bench)) {
    let server = Server::start();
    check(&Bench::new());
    check(&Bench::on(server.url()));
}

/// A run that starts when the lock is free, and notes what was done by then.
pub(super) fn waiter(bench: &Bench) -> Running {
    let run = bench
        .tasklock()
        .args(["--wait", "10m"])
        .sh("cat done > seen");
    let mut run = run.start();
    run.wait_for_stderr("waiting");
    run
}

/// Cancels a run, and expects that its lock is held until the work has ended.
#[track_caller]
pub(super) fn cancel(bench: &Bench, run: Cmd, cancel: impl FnOnce(&Running, i32)) -> Finished {
    let mut run = run.start();
    let work = bench.child();
    let waiter = waiter(bench);
    // In portable mode, the work is no longer a descendant if the command has already exited.
    let topmost = descendants(run.pid()).first().copied().unwrap_or(work);
    cancel(&run, topmost);
    expect_held(bench, || !run.is_running());
    bench.let_end();
    expect_done(bench, waiter);
    run.wait()
}

#[track_caller]
fn expect_held(bench: &Bench, mut has_ended: impl FnMut() -> bool) {
    let early = some_within(Duration::from_millis(150), || has_ended().then_some(()));
    assert!(
        early.is_none() && alive(bench.child()),
        "the run or its work has ended"
    );
    assert!(
        !bench.scratch.file("seen").exists(),
        "the next run works beside it"
    );
}

#[track_caller]
fn expect_done(bench: &Bench, waiter: Running) {
    waiter.wait().expect_code(0);
    assert_eq!(bench.scratch.read("seen"), "x\n");
}

#[track_caller]
fn every_way(options: &[&str], wrapper: &[&str]) {
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        for to in ["tasklock", "group", "script"] {
            println!("{signal} to {to}");
            let bench = Bench::new();
            let run = bench.tasklock().args(options).arg("--").args(wrapper);
            cancel(
                &bench,
                run.args(["sh", "-c", SCRIPT]),
                |run, script| match to {
                    "tasklock" => run.signal(signal),
                    "group" => run.signal_group(signal),
                    _ => send(script, signal),
                },
            );
        }
    }
}

#[test]
fn the_lock_is_held_until_the_work_has_ended() {
    every_way(&[], &[]);
}

#[test]
fn in_our_group() {
    every_way(&["--foreground"], &[]);
}

#[test]
fn below_timeout() {
    every_way(&[], &["timeout", "20"]);
}

#[test]
fn below_a_script_with_timeout() {
    every_way(&[], &["sh", "-c", "timeout 20 \"$@\"; true", "sh"]);
}

#[test]
fn below_a_shell_with_job_control() {
    every_way(&[], &["bash", "-c", "set -m; \"$@\"; true", "bash"]);
}

#[test]
fn in_another_session() {
    for wrapper in [
        &["setsid", "--wait"][..],
        &["sh", "-c", "setsid --wait \"$@\"; true", "sh"],
    ] {
        for signal in [SIGTERM, SIGINT, SIGHUP] {
            on_both(|bench| {
                let run = bench.tasklock().arg("--").args(wrapper.iter().copied());
                cancel(bench, run.args(["sh", "-c", SCRIPT]), |run, _| {
                    run.signal(signal)
                });
            });
        }
    }
}

#[test]
fn killed_without_a_word() {
    for signal in [SIGKILL, Signal::SIGQUIT] {
        on_both(|bench| {
            let run = bench.tasklock().sh(&format!("ulimit -c 0; {SCRIPT}"));
            cancel(bench, run, |_, script| {
                send(script, signal);
                bench.wait_for_signals(1);
            });
            assert_eq!(bench.got(), ["TERM"]);
        });
    }
}

/// timeout(1) signals its whole group.
#[test]
fn work_below_timeout_gets_term_once() {
    on_both(|bench| {
        let script = "timeout 20 sh script; true";
        bench.scratch.write("script", SCRIPT);
        cancel(bench, bench.tasklock().sh(script), |run, script| {
            run.signal(SIGTERM);
            wait_for_end(script);
            bench.wait_for_signals(1);
        });
        assert_eq!(bench.got(), ["TERM"]);
    });
}

/// su(1) ends two seconds after a signal, whatever its session does.
#[test]
fn below_su() {
    needs!(LinuxHost, Root);
    on_both(|bench| {
        for path in [bench.scratch.path(), &bench.scratch.write("script", SCRIPT)] {
            fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
        }
        let su = [
            "--",
            "su",
            "-m",
            "nobody",
            "-s",
            "/bin/sh",
            "-c",
            "sh script; true",
        ];
        cancel(bench, bench.tasklock().args(su), |run, su| {
            run.signal(SIGTERM);
            wait_for_end(su);
            bench.wait_for_signals(1);
        });
        assert_eq!(bench.got(), ["TERM"]);
    });
}

#[test]
fn what_is_stopped_is_resumed() {
    on_both(|bench| {
        // Without a subreaper, the shell's exit orphans its process group. If that happens before
        // tasklock has resumed the subshell, the kernel resumes it with SIGHUP.
        let signals = if IS_PORTABLE { "TERM HUP" } else { "TERM" };
        let script = format!(
            "(trap 'echo x > done; exit' {signals}; sh -c 'echo $PPID' > pid
            while :; do sleep 0.02; done); true"
        );
        let run = bench.tasklock().sh(&script).start();
        freeze(bench.child());
        run.signal(SIGTERM);
        run.wait().expect_signal(SIGTERM);
        assert_eq!(bench.scratch.read("done"), "x\n");
    });
}

#[test]
fn what_ignores_term_is_waited_for() {
    on_both(|bench| {
        let script =
            "(trap '' TERM; sh -c 'echo $PPID' > pid; until [ -e end ]; do sleep 0.02; done
            echo x >> done); true";
        let run = cancel(bench, bench.tasklock().sh(script), |run, script| {
            run.signal(SIGTERM);
            wait_for_end(script);
        });
        run.expect_signal(SIGTERM).expect_silent();
    });
}

#[test]
fn the_work_gets_each_signal_once() {
    on_both(|bench| {
        let run = cancel(bench, bench.tasklock().sh(SCRIPT), |run, script| {
            run.signal(SIGTERM);
            wait_for_end(script);
            bench.wait_for_signals(1);
            run.signal(SIGINT);
            bench.wait_for_signals(2);
            run.signal(SIGTERM);
            bench.wait_for_signals(3);
        });
        run.expect_signal(SIGTERM);
        assert_eq!(bench.got(), ["TERM", "INT", "TERM"]);
    });
}

#[test]
fn a_cleanup_is_not_disturbed() {
    // The second script starts a program for its cleanup, when the first one is dead.
    let inner = "trap 'until [ -e end ]; do sleep 0.02; done; sh -c \"echo x >> done\"; exit' TERM
        echo $$ > pid; while :; do sleep 0.02; done";
    on_both(|bench| {
        bench.scratch.write("inner", inner);
        for script in ["exec sh inner", "sh inner; true"] {
            let run = bench.tasklock().args(["--kill-after", "50ms"]).sh(script);
            let leaves_work_behind = script.ends_with("true");
            let run = cancel(bench, run, |run, _| {
                run.signal(SIGTERM);
                wait_until!(!leaves_work_behind || !run.stderr().is_empty());
            });
            if leaves_work_behind {
                run.expect_signal(SIGTERM)
                    .expect_in_stderr("is still running");
                assert_eq!(run.stderr.matches("tasklock: ").count(), 1, "{run}");
            }
            for file in ["pid", "end", "done", "seen"] {
                fs::remove_file(bench.scratch.file(file)).unwrap();
            }
        }
    });
}

#[test]
fn at_a_terminal_and_before_a_pipe() {
    for key in [None, Some("\x03")] {
        on_both(|bench| {
            bench.scratch.write("script", SCRIPT);
            let mut terminal = bash(bench);
            terminal.type_line(&format!("{} sh script | cat", bench.words()));
            let work = bench.child();
            let script = parent(work).unwrap();
            let run = parent(script).unwrap();
            let waiter = waiter(bench);
            let others = descendants(terminal.pid());
            let cat = others
                .into_iter()
                .find(|&pid| process::name(pid).as_deref() == Some("cat"));
            match key {
                Some(key) => terminal.type_keys(key),
                None => send(run, SIGTERM),
            }
            // dash waits for its child after ^C.
            bench.wait_for_signals(1);
            expect_held(bench, || !alive(run));
            // ^C is for cat, too.
            assert_eq!(alive(cat.unwrap()), key.is_none());
            bench.let_end();
            expect_done(bench, waiter);
            terminal.wait_for_prompt();
            assert_eq!(bench.got(), [if key.is_some() { "INT" } else { "TERM" }]);
        });
    }
}

#[test]
fn the_rest_can_be_suspended_and_resumed() {
    let bench = Bench::new();
    // It starts nothing: a shell that is doing so does not count as stopped until its child runs.
    let script = "(trap '' TERM; sh -c 'echo $PPID' > pid; exec sleep 1000); true";
    bench.scratch.write("script", script);
    let mut terminal = bash(&bench);
    let words = bench
        .words()
        .replace(" --name", " --kill-after 10ms --name");
    terminal.type_line(&format!("{words} sh script"));
    let work = bench.child();
    let script = parent(work).unwrap();
    let run = parent(script).unwrap();
    send(run, SIGTERM);
    terminal.wait_for("is still running");
    suspend_and_resume(&mut terminal, [run, work]);
    assert!(alive(work));
    send(work, SIGKILL);
    terminal.wait_for_prompt();
    assert!(!alive(run));
}

/// ^C does not reach a command that a script has started with `&`.
#[test]
fn what_has_not_heard_the_terminal_gets_term() {
    on_both(|bench| {
        bench
            .scratch
            .write("work", SCRIPT.replace("trap 'echo INT >> got' INT;", ""));
        bench.scratch.write("script", "sh work & wait");
        let mut terminal = bash(bench);
        terminal.type_line(&format!("{} sh script", bench.words()));
        let (work, waiter) = (bench.child(), waiter(bench));
        let run = parent(parent(parent(work).unwrap()).unwrap()).unwrap();
        terminal.type_keys("\x03");
        bench.wait_for_signals(1);
        expect_held(bench, || !alive(run));
        bench.let_end();
        expect_done(bench, waiter);
        terminal.wait_for_prompt();
        assert_eq!(terminal.shell("echo $?").trim(), "130");
        assert_eq!(bench.got(), ["TERM"]);
    });
}

/// timeout(1) has a group of its own, which ^C does not reach either.
#[test]
fn the_terminal_is_heard_in_every_group_that_is_left() {
    let bench = Bench::new();
    bench.scratch.write("work", format!("trap : INT; {SCRIPT}"));
    bench.scratch.write("script", "timeout 20 sh work; true");
    let mut terminal = bash(&bench);
    terminal.type_line(&format!("{} sh script", bench.words()));
    let work = bench.child();
    let timeout = parent(parent(work).unwrap()).unwrap();
    let script = parent(timeout).unwrap();
    send(script, SIGKILL);
    bench.wait_for_signals(1);
    terminal.type_keys("\x03");
    bench.wait_for_signals(2);
    bench.let_end();
    terminal.wait_for_prompt();
    assert_eq!(bench.got(), ["TERM", "INT"]);
}

#[test]
fn a_calling_script_in_our_group_is_left_alone() {
    for options in ["", "--foreground"] {
        on_both(|bench| {
            let words = bench
                .words()
                .replace(" --name", &format!(" {options} --name"));
            bench.scratch.write("script", SCRIPT);
            let caller = format!("sleep 1000 & echo $! > other; {words} sh script; echo $? > code");
            let mut caller = Cmd::new("sh").arg("-c").arg(caller);
            caller = caller.directory(bench.scratch.path());
            let mut caller = caller.start();
            let script = parent(bench.child()).unwrap();
            let (run, waiter) = (parent(script).unwrap(), waiter(bench));
            assert_eq!(group(run), Some(caller.pid()));
            send(run, SIGTERM);
            wait_for_end(script);
            expect_held(bench, || !caller.is_running());
            bench.let_end();
            expect_done(bench, waiter);
            assert_eq!(bench.scratch.wait_for_line("code"), "143");
            assert!(alive(bench.scratch.wait_for_pid("other")));
            assert_eq!(bench.got(), ["TERM"]);
        });
    }
}

#[test]
fn daemons_live_on_without_the_lock() {
    for (program, signal, lives) in [
        ("setsid", None, true),
        ("setsid", Some(SIGTERM), true),
        ("setsid", Some(SIGHUP), true),
        ("nohup", None, true),
        ("nohup", Some(SIGTERM), false),
        ("nohup", Some(SIGHUP), true),
    ] {
        on_both(|bench| {
            println!("{program} {signal:?}");
            let end = if signal.is_some() {
                "sleep 1000"
            } else {
                "exit 0"
            };
            let script = format!(
                "{program} sh -c 'echo $$ > pid; exec sleep 1000' > /dev/null 2>&1 &
                until [ -s pid ]; do sleep 0.02; done; echo > ready; {end}"
            );
            let run = bench.tasklock().sh(&script).start();
            bench.scratch.wait_for_line("ready");
            if let Some(signal) = signal {
                run.signal(signal);
            }
            let run = run.wait();
            run.expect_silent();
            bench.tasklock().args(["--", "true"]).run().expect_code(0);
            assert_eq!(alive(bench.child()), lives);
        });
    }
}

#[test]
fn as_pid_one() {
    needs!(Namespaces);
    for signal in [SIGTERM, SIGINT, SIGHUP] {
        on_both(|bench| {
            let run = bench.tasklock().sh(SCRIPT).under(process::pid_one());
            let mut run = run.start();
            bench.child();
            let waiter = waiter(bench);
            let tasklock = first_process(&run);
            send(tasklock, signal);
            let early = some_within(Duration::from_millis(150), || {
                (!run.is_running()).then_some(())
            });
            assert!(early.is_none() && !bench.scratch.file("seen").exists());
            bench.let_end();
            expect_done(bench, waiter);
            run.wait().expect_code(128 + signal as i32);
        });
    }
}

#[test]
fn a_forced_stop_ends_what_is_waited_for() {
    type Stop = (
        &'static [&'static str],
        i32,
        Option<&'static [&'static str]>,
    );
    let stops: [Stop; 2] = [
        (&["--max-runtime", "3s"], 124, None),
        (&["--ttl", "6s"], 79, Some(&["unlock", NAME])),
    ];
    for (options, code, command) in stops {
        on_both(|bench| {
            let run = bench
                .tasklock()
                .args(options)
                .args(["--kill-after", "100ms"]);
            let run = run.sh(SCRIPT).start();
            let work = bench.child();
            let script = descendants(run.pid())[0];
            run.signal(SIGTERM);
            wait_for_end(script);
            assert!(alive(work));
            if let Some(command) = command {
                wait_until!(run.stderr().contains("is still running"));
                Cmd::tasklock()
                    .args(command.iter().copied())
                    .url(&bench.url)
                    .run();
            }
            let run = run.wait();
            run.expect_code(code)
                .expect_in_stderr(&format!("pid {work}"));
            assert_eq!(run.survivors(), [0; 0]);
            bench.expect_free();
        });
    }
}

#[test]
fn kill_9_ends_what_is_waited_for() {
    on_both(|bench| {
        let run = bench.tasklock().args(["--ttl", "4s"]).sh(SCRIPT).start();
        let work = bench.child();
        let script = descendants(run.pid())[0];
        run.signal(SIGTERM);
        wait_for_end(script);
        let look = format!(
            "{} 2> /dev/null; echo $? > seen",
            process::alive_in_shell(work)
        );
        let mut next = bench.tasklock().args(["--wait", "10m"]).sh(&look).start();
        next.wait_for_stderr("waiting");
        assert!(alive(work));
        run.signal(SIGKILL);
        run.wait().expect_signal(SIGKILL);
        next.wait().expect_code(0);
        assert_eq!(bench.scratch.read("seen"), "1\n");
    });
}

#[test]
fn a_signal_that_the_command_survives_changes_nothing() {
    for signal in [SIGINT, SIGHUP, Signal::SIGQUIT] {
        let bench = Bench::new();
        let script = "exec 2> /dev/null; trap 'echo it >> got' HUP INT QUIT
            (trap '' HUP INT QUIT; sh -c 'echo $PPID' > pid; exec sleep 1000) &
            until [ -e end ]; do sleep 0.02 || :; done";
        let run = bench.tasklock().sh(script).start();
        let left = bench.child();
        run.signal(signal);
        bench.wait_for_signals(1);
        bench.let_end();
        let run = run.wait(); // a drop would kill it
        run.expect_code(0).expect_silent();
        assert!(alive(left));
    }
}

#[test]
fn the_step_of_a_zsh_script_keeps_the_lock_after_a_hangup() {
    let bench = Bench::new();
    let step =
        "trap 'sleep 3; echo x > done; exit' HUP; echo $$ > pid; while :; do sleep 0.02; done";
    bench.scratch.write("step", step);
    let run = bench
        .tasklock()
        .args(["--", "zsh", "-fc", "trap 'sleep 1.5' EXIT; sh step; :"])
        .start();
    bench.child();
    let next = waiter(&bench);

    run.signal(Signal::SIGHUP);

    next.wait().expect_code(0);
    assert_eq!(bench.scratch.read("seen"), "x\n");
}
