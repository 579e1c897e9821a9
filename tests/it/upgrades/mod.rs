//! Hosts are upgraded one at a time, so earlier releases use the same locks for weeks.
//!
//! `release-0.1`, `release-0.7` and `release-0.8` contain records that releases 0.1, 0.7 and 0.8 have written,
//! both as Redis commands and as lock files, together with what those releases printed about them.

use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::docs::file;
use crate::support::redis::Server;
use crate::support::store::{open, status};
use crate::support::{Cmd, Finished, Scratch};

mod exclusion;
mod history;
mod interface;
mod pause_and_replace;
mod pipelines;
mod records_0_7;
mod records_0_8;
mod sequences;
mod versions;
mod waiters;

/// The program of version 1, which `tests/release-checks` builds.
pub(crate) fn version_1() -> Option<String> {
    std::env::var("TASKLOCK_VERSION_1").ok()
}

/// The earlier release that `tests/release-checks` has built.
fn earlier_program() -> String {
    version_1().expect("TASKLOCK_VERSION_1 does not name an earlier program")
}

/// The major and minor version of [`earlier_program`].
fn earlier_version() -> (u32, u32) {
    let printed = Cmd::new(&earlier_program()).arg("--version").run();
    let version = printed.stdout.trim_start_matches("tasklock ");
    let mut numbers = version.split('.').map(|number| number.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

/// A store with the records of an earlier release.
struct Old {
    url: String,
    /// What that release printed with `history --json`, one line for each lock.
    history: String,
    _server: Option<Server>,
    _locks: Option<Scratch>,
}

/// Reads a file that an earlier release has written, such as `release-0.1/redis.jsonl`.
fn fixture(path: &str) -> String {
    fs::read_to_string(file(&format!("tests/it/upgrades/{path}"))).unwrap()
}

/// Starts a server with the records from this directory.
fn redis(directory: &str) -> Old {
    let server = Server::start();
    for line in fixture(&format!("{directory}/redis.jsonl")).lines() {
        let command: Vec<String> = serde_json::from_str(line).unwrap();
        server.command(&command.iter().map(String::as_str).collect::<Vec<_>>());
    }

    Old {
        url: server.url(),
        history: fixture(&format!("{directory}/redis-history.jsonl")),
        _server: Some(server),
        _locks: None,
    }
}

/// Copies the lock files from this directory.
fn local(directory: &str) -> Old {
    let locks = Scratch::new();
    // The copies get the current time. Otherwise the clean-up would delete them in an old checkout.
    let copied = Command::new("cp")
        .arg("-R")
        .arg(file(&format!("tests/it/upgrades/{directory}/locks/.")))
        .arg(locks.path())
        .status();
    assert!(copied.unwrap().success());

    Old {
        url: format!("local:{}", locks.path().display()),
        history: fixture(&format!("{directory}/local-history.jsonl")),
        _server: None,
        _locks: Some(locks),
    }
}

impl Old {
    fn run(&self, name: &str, words: &str) -> Finished {
        let run = Cmd::lock(name, &self.url).args(words.split_whitespace());
        run.sh("echo ran $TASKLOCK_FENCE").run()
    }

    fn subcommand(&self, words: &str) -> Finished {
        Cmd::tasklock()
            .args(words.split(' '))
            .env("TASKLOCK_URL", &self.url)
            .run()
    }
}

/// Whether `new` has everything that `old` has. There may be more fields.
fn contains(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => old
            .iter()
            .all(|(name, old)| new.get(name).is_some_and(|new| contains(new, old))),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| contains(new, old))
        }
        _ => new == old,
    }
}

/// Checks that a subcommand still prints everything that an earlier release printed about each lock.
fn expect_same_json(old: &Old, subcommand: &str, printed: &str) {
    for line in printed.lines() {
        let expected: Value = serde_json::from_str(line).unwrap();
        let name = expected["name"].as_str().unwrap();

        let run = Cmd::tasklock().args([subcommand, "--json", name]);
        let run = run.url(&old.url).run();

        // `status` exits with 75 for a lock that is not free.
        let code = if expected["free"] == false { 75 } else { 0 };
        run.expect_code(code).expect_silent();
        let shown = serde_json::from_str(&run.stdout).unwrap();
        assert!(contains(&shown, &expected), "{name}: {run}{line}");
    }
}

#[test]
fn the_histories_of_earlier_releases_are_complete() {
    for directory in ["release-0.1", "release-0.7", "release-0.8"] {
        for old in [redis(directory), local(directory)] {
            expect_same_json(&old, "history", &old.history);

            let list = old.subcommand("list --json");
            list.expect_code(0).expect_silent();
            let listed = list.stdout.lines().count();
            assert_eq!(listed, old.history.lines().count(), "{list}");
        }
    }
}

#[test]
fn the_failures_that_earlier_releases_have_recorded_count_as_failures_in_a_row() {
    for old in [redis("release-0.1"), local("release-0.1")] {
        let failures = || status(open(&old.url).admin(), "failing").failures_in_a_row;
        assert_eq!(failures(), 2);

        Cmd::lock("failing", &old.url)
            .arg("false")
            .run()
            .expect_code(1);
        assert_eq!(failures(), 3);
    }
}

#[test]
fn the_records_of_version_1_still_prevent_runs() {
    for old in [redis("release-0.1"), local("release-0.1")] {
        for (name, options, words) in [
            ("nightly", "--once-per 36600d", "is done"),
            ("failing", "--once-per 36600d", "failed 2 times"),
            ("release", "--once-key 1.4", "is done"),
            ("short", "", "stays locked"),
        ] {
            old.run(name, options)
                .expect_code(75)
                .expect_exact_stdout("")
                .expect_in_stderr(words);
        }
        old.run("release", "--once-key 1.5").expect_code(0);
        let history: Value = serde_json::from_str(old.history.lines().next().unwrap()).unwrap();
        let last = history["runs"].as_array().unwrap().last().unwrap();
        let next = old.run("backup", "");
        let fence: u64 = next
            .stdout
            .trim_start_matches("ran ")
            .trim()
            .parse()
            .unwrap();
        assert!(fence > last["fence"].as_u64().unwrap(), "{next}");
    }
}

#[test]
fn a_lock_that_version_1_has_acquired_is_held_until_its_token_releases_it() {
    let old = redis("release-0.1");
    for name in ["steps", "asked"] {
        old.run(name, "")
            .expect_code(75)
            .expect_in_stderr("held by root@ci pid ");
    }
    old.run("pool", "--slots 2")
        .expect_code(75)
        .expect_in_stderr("all 2 slots");
    old.run("pool", "--slots 3").expect_code(0);
    assert!(
        old.subcommand("status asked")
            .stdout
            .contains("asked to stop by root@adm")
    );
    old.subcommand("check --token 12345678 steps")
        .expect_code(0);
    old.subcommand("refresh --token 12345678 steps")
        .expect_code(0);
    old.subcommand("release --token 12345678 steps")
        .expect_code(0);
    old.run("steps", "").expect_code(0);
    // Released by version 1. A step and a trap may both do it.
    old.subcommand("release --token 12345678 backup")
        .expect_code(0);
}
