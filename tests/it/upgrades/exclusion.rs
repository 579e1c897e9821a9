//! Runs of version 1 and of this version on the same locks.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::version_1;
use crate::support::process::freeze;
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, Job, Scratch, TASKLOCK};

/// Two versions on one store.
pub(super) struct Site {
    url: String,
    /// The programs of two hosts.
    hosts: [String; 2],
}

impl Site {
    pub(super) fn run(&self, host: usize, words: &str) -> Cmd {
        let run = Cmd::lock("job", &self.url).with_binary(&self.hosts[host]);
        run.args(words.split_whitespace())
    }

    pub(super) fn subcommand(&self, host: usize, words: &str) -> Finished {
        let run = Cmd::tasklock()
            .with_binary(&self.hosts[host])
            .args(words.split(' '));
        run.env("TASKLOCK_URL", &self.url).run()
    }

    fn is_redis(&self) -> bool {
        self.url.starts_with("redis")
    }
}

/// On each kind of store, each version comes first once.
pub(super) fn mix(test: impl Fn(&Site)) {
    let old = version_1().expect("TASKLOCK_VERSION_1 does not name the program of version 1");
    let new = TASKLOCK.to_owned();
    for hosts in [[old.clone(), new.clone()], [new, old]] {
        let (server, locks) = (Server::start(), Scratch::new());
        for url in [server.url(), format!("local:{}", locks.path().display())] {
            println!("{hosts:?} on {url}");
            test(&Site {
                url,
                hosts: hosts.clone(),
            });
        }
    }
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn both_versions_exclude_each_other_and_wait_for_each_other() {
    mix(|site| {
        let holder = Job::start(site.run(0, ""));
        site.run(1, "true")
            .run()
            .expect_code(75)
            .expect_in_stderr("held by ");
        // Through Redis, in the order of their arrival.
        let waiters = [1, 0, 1].map(|host| {
            let mut waiter = site.run(host, "--wait 10m").sh("date +%s%N").start();
            waiter.wait_for_stderr("waiting for");
            waiter
        });
        holder.succeed();
        let ran = waiters.map(|waiter| {
            let finished = waiter.wait();
            finished.expect_code(0);
            finished.stdout
        });
        assert!(!site.is_redis() || ran.is_sorted(), "{ran:?}");
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_frozen_run_of_either_version_delays_the_next_only_for_a_moment() {
    mix(|site| {
        if !site.is_redis() {
            return; // The kernel would give it the lock.
        }
        for hosts in [[0, 0], [0, 1], [1, 0], [1, 1]] {
            let holder = Job::start(site.run(0, ""));
            let [frozen, next] = hosts.map(|host| {
                let mut waiter = site.run(host, "--wait 10m true").start();
                waiter.wait_for_stderr("waiting for");
                waiter
            });
            freeze(frozen.pid());
            holder.succeed();
            let start = Instant::now();
            next.wait().expect_code(0);
            assert!(
                start.elapsed() < Duration::from_secs(10),
                "{hosts:?} {:?}",
                start.elapsed()
            );
        }
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn both_versions_share_slots() {
    mix(|site| {
        let jobs = [0, 1].map(|host| Job::start(site.run(host, "--slots 2")));
        assert_eq!(jobs.each_ref().map(|job| job.slot), [Some(0), Some(1)]);
        for host in [0, 1] {
            site.run(host, "--slots 2 true").run().expect_code(75);
        }
        for job in jobs {
            job.succeed();
        }
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_schedule_applies_to_both_versions() {
    mix(|site| {
        for (options, command, times) in [
            ("--name short --min-hold 1h", "true", 1),
            ("--name hourly --once-per 1h", "true", 1),
            ("--name failing --once-per 1h", "false", 2),
            ("--name daily --once-key today", "true", 1),
        ] {
            let run = |host| site.run(host, options).arg(command).run();
            for _ in 0..times {
                assert_ne!(run(0).code, Some(75), "{options}");
            }
            run(1).expect_code(75);
        }
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn each_version_can_unlock_the_other() {
    mix(|site| {
        for words in ["unlock job", "unlock --force job"] {
            let job = Job::start(site.run(0, "--ttl 6s"));
            site.subcommand(1, words).expect_code(0);
            job.wait().expect_code(79);
        }
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_token_is_valid_in_both_versions() {
    mix(|site| {
        if !site.is_redis() {
            return; // A file cannot hold a lock without a process.
        }
        site.subcommand(0, "acquire --ttl 1h --token 12345678 job")
            .expect_code(0);
        site.run(1, "true").run().expect_code(75);
        for words in ["check", "refresh --ttl 2h", "release", "release"] {
            site.subcommand(1, &format!("{words} --token 12345678 job"))
                .expect_code(0);
        }
        site.subcommand(0, "check --token 12345678 job")
            .expect_code(79);
        site.run(0, "true").run().expect_code(0);
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn each_version_reads_every_record_of_the_other() {
    mix(|site| {
        site.run(0, "/no/such/program").run().expect_code(127);
        site.run(0, "--max-runtime 0.1 sleep 1000")
            .run()
            .expect_code(124);
        site.run(0, "").sh("kill -9 $$").run();
        let killed = Job::start(site.run(0, "--ttl 4s"));
        killed.running.signal(Signal::SIGKILL);
        killed.wait();
        site.run(0, "--wait 1m true").run().expect_code(0);
        let job = Job::start(site.run(0, "--ttl 6s"));
        site.subcommand(0, "unlock job").expect_code(0);
        job.wait().expect_code(79);
        site.run(1, "true").run().expect_code(0);
        let _holder = Job::start(site.run(0, "--reason nightly"));
        site.subcommand(1, "list").expect_code(0).expect_silent();
        site.subcommand(1, "status job")
            .expect_code(75)
            .expect_silent();
        // Both see the same.
        let histories = [0, 1].map(|host| {
            let history = site.subcommand(host, "history --json job");
            history.expect_code(0).expect_silent();
            let history: Value = serde_json::from_str(&history.stdout).unwrap();
            let runs = history["runs"].as_array().unwrap().iter();
            let facts = runs.map(|run| ["outcome", "fence"].map(|field| run[field].to_string()));
            facts.collect::<Vec<_>>()
        });
        assert_eq!(histories[0], histories[1]);
    });
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_host_with_the_earlier_version_counts_if_it_has_run() {
    mix(|site| {
        for host in [0, 1] {
            let who = format!("--holder root@web{host} true");
            site.run(host, &who).run().expect_code(0);
        }
        for (hosts, code) in [("2", 0), ("3", 1)] {
            let probe = ["status", "--max-age", "1h", "--min-hosts", hosts, "job"];
            Cmd::tasklock()
                .args(probe)
                .env("TASKLOCK_URL", &site.url)
                .run()
                .expect_code(code);
        }
    });
}
