//! Pauses and `--replace` beside runs of earlier versions.

use serde_json::Value;

use super::version_1;
use crate::support::redis::Server;
use crate::support::{Cmd, Finished, Job, Running};

struct Site(Server);

impl Site {
    /// A command of this version.
    fn run(&self, words: &str) -> Finished {
        Cmd::tasklock()
            .args(words.split(' '))
            .env("TASKLOCK_URL", self.0.url())
            .run()
    }

    /// A run of the earlier one.
    fn old(&self, words: &str) -> Cmd {
        let old = version_1().expect("TASKLOCK_VERSION_1 does not name an earlier program");
        Cmd::lock("job", &self.0.url())
            .with_binary(&old)
            .args(words.split(' '))
    }

    fn waiting(run: Cmd) -> Running {
        let mut waiter = run.start();
        waiter.wait_for_stderr("waiting for");
        waiter
    }
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_pause_keeps_out_earlier_versions_and_the_common_recipe() {
    let site = Site(Server::start());
    let job = Job::start(site.old("--"));
    site.run("pause job 1h").expect_code(0);
    let waiter = Site::waiting(site.old("--wait 1h -- echo ran"));
    job.succeed();
    // The next request of this version sets the key. So does the end of one of its runs.
    site.run("--name job -- true")
        .expect_code(75)
        .expect_in_stderr("paused by ");
    site.old("-- true").run().expect_code(75);
    site.old("--min-hold 1s -- true").run().expect_code(75);
    let take_key = || site.0.number(&["SETNX", "task_lock:job", "1"]);
    assert_eq!(take_key(), 0);
    site.run("resume job").expect_code(0);
    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
    assert_eq!(take_key(), 1);
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn a_pause_outlives_runs_of_earlier_versions() {
    let site = Site(Server::start());
    let job = Job::start(site.old("--ttl 6s --"));
    site.run("pause job 1h").expect_code(0);
    site.run("unlock job").expect_code(0);
    job.wait().expect_code(79);
    let status: Value = serde_json::from_str(&site.run("status --json job").stdout).unwrap();
    assert!(status["pause"]["until"].is_string(), "{status}");
    site.run("pause job 1500ms").expect_code(0);
    site.old("--wait 1m -- true").run().expect_code(0);
}

#[test]
#[ignore = "needs version 1: tests/release-checks"]
fn the_newest_run_stops_an_earlier_version_that_was_ahead_of_it() {
    let site = Site(Server::start());
    let job = Job::start(site.old("--ttl 6s --"));
    let ahead = Site::waiting(site.old("--ttl 6s --wait 1h -- sleep 1000"));
    let newest = site.run("--name job --wait 1h --replace running -- echo ran");
    newest.expect_code(0).expect_exact_stdout("ran\n");
    job.wait().expect_code(79);
    // 0.3.0 gives up its place in the queue. Earlier ones get the lock, and are then stopped.
    let ahead = ahead.wait();
    assert!(matches!(ahead.code, Some(75 | 79)), "{ahead}");
}
