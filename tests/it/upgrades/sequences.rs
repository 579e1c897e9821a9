//! Releases before 0.8 don't know `--sequence`, but no release may erase the numbers, because an outdated
//! deployment could then run.

use std::fs;

use serde_json::Value;

use super::earlier_version;
use super::versions::{Hosts, on_both_stores};
use crate::support::Scratch;

/// The only fields that version 0.1 writes to a state file.
const FIELDS_OF_0_1: [&str; 7] = [
    "name",
    "slots",
    "limit",
    "once",
    "last_success",
    "skips",
    "ended",
];

/// Runs the build with this number, and checks its exit code.
#[track_caller]
fn deploy(hosts: &Hosts, build: u32, code: i32) {
    let args = format!("--name job --sequence shop:{build} -- true");
    hosts.current(&args).run().expect_code(code);
}

/// Compacts the state file of the lock `job` as version 0.1 would.
fn rewrite_like_0_1(locks: &Scratch) {
    let content = locks.read("job.tasklock");
    let mut state: Value = serde_json::from_str(content.lines().last().unwrap()).unwrap();

    let fields = state.as_object_mut().unwrap();
    fields.retain(|name, _| FIELDS_OF_0_1.contains(&name.as_str()));
    locks.write("job.tasklock", format!("{state}\n"));
}

#[test]
fn the_numbers_survive_a_state_file_that_was_rewritten_without_them() {
    let locks = Scratch::new();
    let hosts = Hosts::in_directory(&locks);

    // It takes several builds to make the backup go through both appending and compaction.
    for build in 8..14 {
        deploy(&hosts, build, 0);
        rewrite_like_0_1(&locks);

        let status = hosts.json("status --json job");
        assert_eq!(status["sequences"][0]["number"], build);
        deploy(&hosts, build - 1, 79);
    }
    assert!(locks.read("job.tasklock-sequences").lines().count() <= 3);
}

#[test]
fn the_numbers_survive_a_deleted_state_file_until_the_lock_is_forgotten() {
    let locks = Scratch::new();
    let hosts = Hosts::in_directory(&locks);
    deploy(&hosts, 5, 0);

    fs::remove_file(locks.file("job.tasklock")).unwrap();
    assert_eq!(hosts.json("list --json")["sequences"][0]["number"], 5);
    deploy(&hosts, 4, 79);

    hosts.current("forget job").run().expect_code(0);
    assert!(!locks.file("job.tasklock-sequences").exists());
    deploy(&hosts, 4, 0);
}

#[test]
fn a_lock_without_numbers_has_no_backup() {
    let locks = Scratch::new();
    let hosts = Hosts::in_directory(&locks);

    hosts.current("--name job -- true").run().expect_code(0);

    assert!(!locks.file("job.tasklock-sequences").exists());
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_outdated_build_is_refused_after_many_runs_of_an_earlier_version() {
    on_both_stores(|hosts| {
        deploy(hosts, 5, 0);

        // This many runs replace the whole history, and make the earlier version compact a state file.
        for _ in 0..110 {
            hosts.earlier("--name job -- true").run().expect_code(0);
        }

        deploy(hosts, 4, 79);
        deploy(hosts, 6, 0);
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn forget_in_a_version_before_0_8_deletes_the_numbers_only_in_redis() {
    on_both_stores(|hosts| {
        deploy(hosts, 5, 0);

        let has_forget = earlier_version() >= (0, 2);
        let forget = hosts.earlier("forget job").run();
        forget.expect_code(if has_forget { 0 } else { 64 });

        let knows_backup = earlier_version() >= (0, 8);
        let is_forgotten = has_forget && (hosts.is_redis() || knows_backup);
        deploy(hosts, 4, if is_forgotten { 0 } else { 79 });
    });
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_refuses_a_build_that_the_other_has_outdated() {
    on_both_stores(|hosts| {
        let deploy_with_earlier = |build: u32| {
            let args = format!("--name job --sequence shop:{build} -- true");
            hosts.earlier(&args).run()
        };
        deploy(hosts, 5, 0);

        if earlier_version() < (0, 8) {
            deploy_with_earlier(4).expect_code(64);
            return;
        }
        deploy_with_earlier(4).expect_code(79);
        deploy_with_earlier(7).expect_code(0);
        deploy(hosts, 6, 79);
    });
}
