//! A tasklock, or a host, that was stopped or suspended.

use std::process::Command;
use std::{env, fs};

use tasklock::sys::Tick;

use super::Bench;
use crate::support::process::{freeze, pid_one, thaw};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Job, wait_for_some, wait_until};

#[test]
fn the_deadline_is_on_a_clock_that_counts_suspend() {
    needs!(SuspendTimer, LinuxHost);
    let server = Server::start();
    let bench = Bench::on(server.url());
    let job = Job::start(bench.tasklock());
    let timer = wait_for_some!({
        let mut fds = fs::read_dir(format!("/proc/{}/fd", job.running.pid()))
            .unwrap()
            .flatten();
        fds.find(|fd| fs::read_link(fd.path()).is_ok_and(|it| it.ends_with("anon_inode:[timerfd]")))
    });
    let path = format!(
        "/proc/{}/fdinfo/{}",
        job.running.pid(),
        timer.file_name().display()
    );
    let info = fs::read_to_string(path).unwrap();
    assert!(info.contains("clockid: 7"), "not CLOCK_BOOTTIME: {info}");
}

/// A suspend puts CLOCK_BOOTTIME ahead of CLOCK_MONOTONIC, and so does a time namespace, in which
/// this test runs itself again.
#[test]
fn leases_are_on_a_clock_that_counts_suspend() {
    if env::var_os("DAYS_AHEAD").is_some() {
        let uptime = fs::read_to_string("/proc/uptime").unwrap();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        assert!((Tick::now().0.as_secs_f64() - uptime).abs() < 60.0);
        return;
    }
    needs!(Namespaces);
    let name = "process::host_suspend::leases_are_on_a_clock_that_counts_suspend";
    let mut namespace = pid_one();
    namespace.splice(1..1, ["--time", "--boottime", "86400"].map(str::to_owned));
    let inside = Command::new(&namespace[0])
        .args(&namespace[1..])
        .arg(env::current_exe().unwrap())
        .args(["--exact", name])
        .env("DAYS_AHEAD", "1")
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&inside.stdout).contains("1 passed"),
        "{inside:?}"
    );
}

#[test]
fn a_run_that_slept_through_its_lease_kills_the_command_when_it_wakes() {
    for is_taken in [false, true] {
        let server = Server::start();
        let bench = Bench::on(server.url());
        let run = bench.tasklock().args(["--ttl", "4s", "-k", "100ms"]);
        let run = run
            .sh("trap '' TERM; echo $$ > pid; while :; do read _ < gate; done")
            .start();
        bench.child();
        freeze(run.pid());
        wait_until!(server.text(&["GET", "task_lock:job"]).is_none());
        let next = is_taken.then(|| Job::start(bench.tasklock()));
        thaw(run.pid());
        let finished = run.wait();
        finished.expect_code(79).expect_in_stderr("lost \"job\"");
        assert_eq!(finished.survivors(), [0; 0], "{finished}");
        if let Some(next) = next {
            next.succeed().expect_silent();
        }
    }
}
