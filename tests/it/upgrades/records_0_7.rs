//! The records of release 0.7, which has many that 0.1 lacks: reservations, pipelines, pauses, participants
//! and the details of past runs.
//!
//! The files in `release-0.7` are as that release wrote and printed them, with three exceptions. Its pauses,
//! which last at most 30 days, were extended by 100 years. JSON fields that change with the time of the
//! request were removed. And `waiting` is 0 instead of null for lock files, whose waiters that release
//! couldn't count.

use super::{Old, expect_same_json, fixture, local, redis};

const DIRECTORY: &str = "release-0.7";

fn both_stores() -> [Old; 2] {
    [redis(DIRECTORY), local(DIRECTORY)]
}

#[test]
fn the_status_of_each_lock_is_the_same() {
    for (old, store) in [(redis(DIRECTORY), "redis"), (local(DIRECTORY), "local")] {
        let printed = fixture(&format!("{DIRECTORY}/{store}-status.jsonl"));
        expect_same_json(&old, "status", &printed);
    }
}

#[test]
fn the_records_still_prevent_runs() {
    for old in both_stores() {
        for (name, options, code, cause) in [
            ("reserved", "", 75, "held"),
            ("reserved", "--step-of 4712", 75, "held"),
            ("overtaken", "--step-of 4711", 79, "overtaken"),
            ("paused", "", 75, "paused"),
            ("nightly", "--once-per 36500d", 75, "done_in_period"),
            ("failing", "--once-per 36500d", 75, "failed_in_period"),
            ("release", "--once-key 1.4", 75, "done_for_key"),
        ] {
            let skipped = old.run(name, &format!("{options} --report /dev/stdout"));
            skipped.expect_code(code);
            skipped.expect_in_stdout(&format!("\"cause\":\"{cause}\""));
        }
    }
}

#[test]
fn the_records_prevent_no_other_runs() {
    for old in both_stores() {
        old.subcommand("resume paused").expect_code(0);

        for (name, options) in [
            ("reserved", "--step-of 4711 --keep 0"),
            ("reserved", ""),
            ("overtaken", "--step-of 4712"),
            ("paused", ""),
            ("resumed", ""),
            ("release", "--once-key 1.5"),
            ("stopped", "--wait 1m"),
            ("killed", ""),
        ] {
            let run = old.run(name, options);
            run.expect_code(0).expect_in_stdout("ran ");
        }
    }
}
