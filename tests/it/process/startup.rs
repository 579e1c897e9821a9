//! A signal at any moment of the start.

use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::Signal;

use super::{Bench, NAME};
use crate::run::wait_for_refresh;
use crate::support::redis::Server;
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::store::{holder, open};
use crate::support::{Cmd, Job, wait_until};

const MOMENTS: u32 = 40;

#[test]
fn a_signal_at_any_moment_of_the_start_leaves_nothing_behind() {
    let server = Server::start();
    for bench in [Bench::new(), Bench::on(server.url())] {
        let mut store = open(&bench.url);
        let start = Instant::now();
        bench.tasklock().args(["--", "true"]).run().expect_code(0);
        // Somewhat longer than a start, so that the last runs have started their command.
        let span = start.elapsed().max(Duration::from_millis(8)) * 3 / 2;
        let log = bench.scratch.file("log");
        let written = || fs::metadata(&log).map_or(0, |it| it.len());
        for moment in 0..MOMENTS {
            let run = bench
                .tasklock()
                .sh("echo started >> log; exec sleep 1000")
                .start();
            thread::sleep(span * moment / MOMENTS);
            run.signal(Signal::SIGTERM);
            let finished = run.wait();
            finished.expect_signal(Signal::SIGTERM).expect_silent();
            let at_the_end = written();
            assert_eq!(finished.survivors(), [0; 0], "at {moment}: {finished}");
            wait_until!(holder(store.admin(), NAME).is_none());
            assert_eq!(written(), at_the_end, "at {moment} a command ran on");
        }
    }
}

const TOO_OLD: &str = "this kernel is too old: tasklock needs Linux 3.17 or later";

#[test]
fn what_the_kernel_does_not_have_is_said() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let without = bench.scratch.compile("without");
    for (missing, text) in [
        ("timerfd", TOO_OLD),
        // It is no fault of the program.
        (
            "setpgid",
            "cannot start a process for true: operation not permitted",
        ),
    ] {
        // Portable mode doesn't use a timerfd.
        if missing == "timerfd" && IS_PORTABLE {
            continue;
        }
        let run = bench
            .tasklock()
            .args(["--", "true"])
            .under([&without, missing])
            .run();
        run.expect_code(71).expect_in_stderr(text);
        assert_eq!(run.stderr.lines().count(), 1, "{run}");
    }
}

/// A dynamically linked build falls back on /dev/urandom, and a static build has no fallback.
#[test]
fn a_kernel_without_getrandom_is_too_old_only_for_a_static_build() {
    needs!(LinuxHost);
    let bench = Bench::new();
    let without = bench.scratch.compile("without");
    let run = bench.tasklock().sh("exit 7").under([&without, "getrandom"]);

    let finished = run.run();

    let is_static = option_env!("PROGRAM_UNDER_TEST").is_some();
    if is_static {
        finished.expect_code(71).expect_in_stderr(TOO_OLD);
        assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    } else {
        finished.expect_code(7).expect_silent();
    }
}

/// A write lease on the program's file blocks exec, as a file server that hangs would.
#[test]
fn a_blocked_exec_delays_neither_renewals_nor_signals() {
    needs!(LinuxHost);
    let server = Server::start();
    let bench = Bench::on(server.url());
    bench.scratch.program("job", "#!/bin/sh\necho ran\n");
    let take_lease = "$SIG{IO} = sub { open B, '>blocked'; print B qq(\\n); close B };
        open F, 'job'; fcntl(F, 1024, 1) or die $!;
        open P, '>leased'; print P qq(\\n); close P; sleep 1 while 1";
    let lease = Cmd::new("perl").args(["-e", take_lease]);
    let _lease = lease.directory(bench.scratch.path()).start();
    bench.scratch.wait_for_line("leased");

    let run = bench.tasklock().args(["--ttl", "6s", "./job"]).start();
    bench.scratch.wait_for_line("blocked");
    wait_for_refresh(&server);
    run.signal(Signal::SIGTERM);

    run.wait()
        .expect_signal(Signal::SIGTERM)
        .expect_exact_stdout("");
    bench.expect_free();
}

#[test]
fn a_renice_during_the_wait_reaches_the_command() {
    let bench = Bench::new();
    let holder = Job::start(bench.tasklock().arg("--"));
    let run = bench.tasklock().args(["--wait", "1m"]);
    let mut run = run.sh("ps -o nice= -p $$").start();
    run.wait_for_stderr("waiting");

    let renice = Cmd::new("renice").args(["19", "-p", &run.pid().to_string()]);
    renice.run().expect_code(0);
    holder.succeed();

    assert_eq!(run.wait().stdout.trim(), "19");
}
