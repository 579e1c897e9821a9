//! Waiters of two versions for one lock file. Version 0.8 has a queue of its own, and the versions before
//! it have none.

use nix::sys::signal::Signal;
use serde_json::Value;

use super::earlier_version;
use super::versions::Hosts;
use crate::support::{Cmd, Job, Running, Scratch, wait_until};

type Version = fn(&Hosts, &str) -> Cmd;

const VERSIONS: [Version; 2] = [Hosts::earlier, Hosts::current];

fn start_waiting(run: Cmd) -> Running {
    let mut waiter = run.start();
    waiter.wait_for_stderr("waiting for");
    waiter
}

fn earlier_release_has_queue() -> bool {
    earlier_version() >= (0, 8)
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_waiters_of_both_versions_run_one_by_one_and_each_queue_keeps_its_order() {
    for holder_version in VERSIONS {
        let (locks, work) = (Scratch::new(), Scratch::new());
        let hosts = Hosts::in_directory(&locks);
        let holder = Job::start(holder_version(&hosts, "--name job"));

        let mut waiters = Vec::new();
        for number in 1..=3 {
            for (version, label) in VERSIONS.into_iter().zip(["earlier", "current"]) {
                // mkdir fails if another job is running.
                let script = format!("mkdir busy && echo {label} {number} >> log && rmdir busy");
                let run = version(&hosts, "--name job --wait 1h").directory(work.path());
                waiters.push(start_waiting(run.sh(&script)));
            }
        }
        holder.succeed();

        for waiter in waiters {
            waiter.wait().expect_code(0);
        }
        let log = work.read("log");
        let order = |label| -> Vec<_> {
            let lines = log.lines();
            lines.filter_map(|line| line.strip_prefix(label)).collect()
        };
        assert_eq!(order("current "), ["1", "2", "3"], "{log}");
        if earlier_release_has_queue() {
            assert_eq!(order("earlier "), ["1", "2", "3"], "{log}");
        }
    }
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_killed_waiter_of_either_version_blocks_nobody() {
    for killed_version in VERSIONS {
        for next_version in VERSIONS {
            let locks = Scratch::new();
            let hosts = Hosts::in_directory(&locks);
            let holder = Job::start(hosts.current("--name job"));
            let killed = start_waiting(killed_version(&hosts, "--name job --wait 1h -- true"));
            let next = start_waiting(next_version(&hosts, "--name job --wait 1h -- true"));

            killed.signal(Signal::SIGKILL);
            killed.wait();
            holder.succeed();

            next.wait().expect_code(0);
            for version in VERSIONS {
                version(&hosts, "--name job -- true").run().expect_code(0);
            }
        }
    }
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn status_shows_the_waiters_of_version_0_8_until_they_are_gone() {
    if !earlier_release_has_queue() {
        return;
    }
    let locks = Scratch::new();
    let hosts = Hosts::in_directory(&locks);
    let waiting = || -> Value { hosts.json("status --json job")["waiting"].clone() };

    let _holder = Job::start(hosts.current("--name job"));
    let earlier = start_waiting(hosts.earlier("--name job --holder old@web1 --wait 1h -- true"));
    let _current = start_waiting(hosts.current("--name job --wait 1h -- true"));

    wait_until!(waiting() == 2);
    let status = hosts.current("status job").run();
    status.expect_in_stdout("old@web1");

    earlier.signal(Signal::SIGKILL);
    wait_until!(waiting() == 1);
}
