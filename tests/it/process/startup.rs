//! Signals that arrive while tasklock is still starting the command.

use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};
use std::{env, thread};

use nix::sys::signal::Signal::{SIGINT, SIGKILL, SIGTERM};
use rstest::rstest;

use super::fixtures::NO_PROCESSES;
use crate::support::pty::CTRL_C;
use crate::support::rights::needs;
use crate::support::store::{holder, open};
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// Returns `count` evenly spaced delays, from zero to somewhat more than a whole run takes on this machine.
fn delays_across_startup(host: &Host, count: u32) -> Vec<Duration> {
    let started_at = Instant::now();
    host.tasklock("--name job -- true").run().expect_code(0);
    let span = started_at.elapsed().max(Duration::from_millis(8)) * 3 / 2;

    (0..count).map(|index| span * index / count).collect()
}

#[rstest]
#[ignore = "slow"]
fn sigterm_at_any_moment_of_the_start_leaves_no_process_and_no_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut client = open(&host.url);

    for delay in delays_across_startup(&host, 40) {
        let run = host
            .tasklock("--name job")
            .sh("echo started; exec sleep 1000")
            .start();

        thread::sleep(delay);
        run.signal(SIGTERM);

        let finished = run.wait();
        finished.expect_signal(SIGTERM).expect_silent();
        assert_eq!(finished.survivors(), NO_PROCESSES);
        wait_until!(holder(client.admin(), "job").is_none());
        assert_eq!(
            finished.stdout_now(),
            finished.stdout,
            "the command started after tasklock had exited"
        );
    }
}

/// For a longer search, set `KILLS` to the total number of runs on both stores, for example 400.
#[rstest]
#[ignore = "slow"]
fn sigkill_at_any_moment_of_the_start_leaves_no_process(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let kills: u32 = env::var("KILLS").map_or(40, |text| text.parse().unwrap());

    for delay in delays_across_startup(&host, kills / 2) {
        // Each run has its own lock, because the previous lock may not be free yet.
        let run = host
            .tasklock(&format!("--name job{}", delay.as_nanos()))
            .sh("setsid sleep 1000 & (sleep 1000 &); sleep 1000")
            .start();

        thread::sleep(delay);
        run.signal(SIGKILL);

        let finished = run.wait();
        wait_until!(finished.survivors().is_empty());
    }
}

#[test]
#[ignore = "slow"]
fn ctrl_c_at_any_moment_of_the_start_cancels_the_run() {
    let host = Host::new(LockFiles);
    let started_at = Instant::now();
    host.tasklock("--name job -- true").on_terminal().wait();
    let whole_run = started_at.elapsed();

    let moments = 200;
    for moment in 0..moments {
        let mut terminal = host.tasklock("--name job -- sleep 1000").on_terminal();

        thread::sleep(whole_run * moment / moments);
        terminal.type_keys(CTRL_C);

        assert_eq!(terminal.wait().signal(), Some(SIGINT as i32));
    }
}

#[test]
#[ignore = "slow"]
fn a_blocked_exec_delays_neither_renewals_nor_signals() {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    host.work.program("job", "#!/bin/sh\necho ran\n");
    // fcntl(F_SETLEASE, F_WRLCK) on the program blocks exec, as a file server that hangs would. Perl
    // gets SIGIO when a process starts to wait.
    let block_exec = "$SIG{IO} = sub { warn 'exec is blocked' };
        open F, 'job'; fcntl(F, 1024, 1) or die $!;
        warn 'ready'; sleep 1 while 1";
    let mut blocker = host.command("perl").args(["-e", block_exec]).start();
    blocker.wait_for_stderr("ready");
    let run = host.tasklock("--name job --ttl 6s ./job").start();
    blocker.wait_for_stderr("exec is blocked");

    host.redis().wait_for_renewal();
    run.signal(SIGTERM);

    run.wait().expect_signal(SIGTERM).expect_exact_stdout("");
    host.expect_free("job");
}
