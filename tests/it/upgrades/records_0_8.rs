//! The records that release 0.8 has added: sequence numbers, finished pipelines, waiting times, failures
//! in a row, and its queue for lock files.
//!
//! The files in `release-0.8` are as that release wrote and printed them, with two exceptions. JSON fields
//! that change with the time of the request were removed. And since that release couldn't see who was waiting
//! for a lock file, `waiting` is 0 instead of null, and killed waiters are `interrupted` instead of `waiting`.
//!
//! The lock `abandoned` has two waiters that were killed with SIGKILL. Their named pipes are missing, because
//! Git can't store those.

use serde_json::Value;

use super::{Old, expect_same_json, fixture, local, redis};
use crate::support::store::{open, status};

const DIRECTORY: &str = "release-0.8";

fn both_stores() -> [Old; 2] {
    [redis(DIRECTORY), local(DIRECTORY)]
}

#[test]
fn the_status_and_the_statistics_of_each_lock_are_the_same() {
    for (old, store) in both_stores().iter().zip(["redis", "local"]) {
        for subcommand in ["status", "stats"] {
            let printed = fixture(&format!("{DIRECTORY}/{store}-{subcommand}.jsonl"));
            expect_same_json(old, subcommand, &printed);
        }
    }
}

#[test]
fn the_records_decide_which_runs_may_start() {
    for old in both_stores() {
        for (name, options, code) in [
            ("ordered", "--sequence 6", 79),
            ("ordered", "--sequence shop:41", 79),
            ("ordered", "--sequence 7", 0),
            ("ordered", "--sequence shop:43", 0),
            ("reserved", "", 75),
            ("reserved", "--step-of 4712", 75),
            ("reserved", "--step-of 4711 --keep 0", 0),
            ("cancelled", "--step-of 4711", 79),
            ("finished", "--step-of 4711 --keep 0", 0),
            ("abandoned", "--wait 1m", 0),
        ] {
            println!("{name} {options} on {}", old.url);
            old.run(name, options).expect_code(code);
        }
    }
}

#[test]
fn the_failures_in_a_row_keep_counting() {
    for old in both_stores() {
        old.subcommand("--name failing -- false").expect_code(1);

        let failures = status(open(&old.url).admin(), "failing").failures_in_a_row;
        assert_eq!(failures, 4);
    }
}

#[test]
fn a_run_removes_the_killed_waiters_from_the_state_file() {
    let old = local(DIRECTORY);
    let path = format!("{}/abandoned.tasklock", &old.url["local:".len()..]);
    let queue_length = || {
        let lines = std::fs::read_to_string(&path).unwrap();
        let state: Value = serde_json::from_str(lines.lines().last().unwrap()).unwrap();
        state["queue"].as_object().map_or(0, |queue| queue.len())
    };
    assert_eq!(queue_length(), 2);

    old.run("abandoned", "").expect_code(0);

    assert_eq!(queue_length(), 0);
}
