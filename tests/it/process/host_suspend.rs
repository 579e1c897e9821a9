//! A lease keeps expiring while tasklock, or its whole host, is suspended.

use std::process::Command;
use std::{env, fs};

use rstest::rstest;
use tasklock::sys::Tick;

use super::fixtures::{NO_PROCESSES, has_lock_key};
use crate::support::process::{self, freeze, thaw};
use crate::support::rights::needs;
use crate::support::{Host, Job, Redis, wait_for_some, wait_until};

/// What /proc says about the timerfd of a process.
fn timerfd_info(pid: i32) -> Option<String> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fdinfo")).unwrap();
    descriptors
        .filter_map(|entry| fs::read_to_string(entry.ok()?.path()).ok())
        .find(|info| info.contains("clockid:"))
}

/// A lease keeps expiring in Redis while the host sleeps, so the timer that stops the job has to count
/// that time.
#[test]
fn the_deadline_timer_uses_a_clock_that_counts_suspend() {
    needs!(SuspendTimer, LinuxHost);
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job"));

    let info = wait_for_some!(timerfd_info(job.running.pid()));

    assert!(info.contains("clockid: 7"), "not CLOCK_BOOTTIME: {info}");
}

/// A suspend puts CLOCK_BOOTTIME ahead of CLOCK_MONOTONIC, and so does a time namespace, in which
/// this test runs itself again.
#[test]
fn leases_use_a_clock_that_counts_suspend() {
    if env::var_os("IN_TIME_NAMESPACE").is_some() {
        // /proc/uptime shows CLOCK_BOOTTIME, and `Tick` is the clock of leases.
        let uptime = fs::read_to_string("/proc/uptime").unwrap();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        assert!((Tick::now().0.as_secs_f64() - uptime).abs() < 60.0);
        return;
    }

    needs!(Namespaces);
    let this_test = "process::host_suspend::leases_use_a_clock_that_counts_suspend";
    let unshare = process::pid_one();
    let one_day_ahead = ["--time", "--boottime", "86400"];

    let output = Command::new(&unshare[0])
        .args(one_day_ahead)
        .args(&unshare[1..])
        .arg(env::current_exe().unwrap())
        .args(["--exact", this_test])
        .env("IN_TIME_NAMESPACE", "1")
        .output()
        .unwrap();

    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(summary.contains("1 passed"), "{output:?}");
}

#[rstest]
#[ignore = "slow"]
fn a_run_that_slept_through_its_lease_kills_the_command_when_it_wakes(
    #[values(false, true)] has_new_holder: bool,
) {
    let host = Host::new(Redis);
    let run = host
        .tasklock("--name job --ttl 4s --kill-after 100ms")
        .sh("trap '' TERM; echo $$ > pid; exec sleep 1000")
        .start();
    host.work.wait_for_pid("pid");

    freeze(run.pid());
    wait_until!(!has_lock_key(host.redis()));
    let new_holder = has_new_holder.then(|| Job::start(host.tasklock("--name job")));
    thaw(run.pid());

    let finished = run.wait();
    finished.expect_code(79).expect_in_stderr("lost \"job\"");
    assert_eq!(finished.survivors(), NO_PROCESSES);
    if let Some(new_holder) = new_holder {
        new_holder.succeed().expect_silent();
    }
}
