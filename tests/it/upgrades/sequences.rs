//! No earlier release may erase the numbers of `--sequence`, because an outdated build could then deploy.

use std::fs;

use rstest::rstest;
use serde_json::Value;

use super::versions::{earlier_release, earlier_tasklock};
use crate::support::{Host, Job, LockFiles, Redis, Scratch, Store};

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

/// Compacts the state file of the lock `job` as version 0.1 would.
fn rewrite_like_0_1(locks: &Scratch) {
    let content = locks.read("job.tasklock");
    let mut state: Value = serde_json::from_str(content.lines().last().unwrap()).unwrap();

    let fields = state.as_object_mut().unwrap();
    fields.retain(|name, _| FIELDS_OF_0_1.contains(&name.as_str()));
    locks.write("job.tasklock", format!("{state}\n"));
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
/// Version 0.1 drops that number when it rewrites the state file.
#[test]
#[ignore = "slow"]
fn the_numbers_survive_a_state_file_that_was_rewritten_without_them() {
    let host = Host::new(LockFiles);
    let deploy = |build: u32| {
        host.tasklock(&format!("--name job --sequence shop:{build} true"))
            .run()
    };

    // The numbers have a backup file. It takes several builds until that file is compacted.
    for build in 8..14 {
        deploy(build).expect_code(0);
        rewrite_like_0_1(&host.locks);

        let status = host
            .tasklock("status --json job")
            .run()
            .expect_silent()
            .json();
        assert_eq!(status["sequences"][0]["number"], build);
        deploy(build - 1).expect_code(79);
    }
    assert!(host.locks.read("job.tasklock-sequences").lines().count() <= 3);
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
/// `job.tasklock-sequences` is a backup of that number.
#[test]
fn the_numbers_survive_a_deleted_state_file_until_the_lock_is_forgotten() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    fs::remove_file(host.locks.file("job.tasklock")).unwrap();
    assert_eq!(
        host.tasklock("list --json").run().expect_silent().json()["sequences"][0]["number"],
        5
    );
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(79);

    host.tasklock("forget job").run().expect_code(0);
    assert!(!host.locks.file("job.tasklock-sequences").exists());
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(0);
}

/// The file backs up the build numbers of `--sequence`, which this run doesn't use.
#[test]
fn a_lock_without_numbers_has_no_backup_file_for_them() {
    let host = Host::new(LockFiles);

    host.tasklock("--name job -- true").run().expect_code(0);

    assert!(!host.locks.file("job.tasklock-sequences").exists());
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_outdated_build_is_refused_after_many_runs_of_an_earlier_version(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    // This many runs replace the whole history, and make the earlier version compact a state file.
    for _ in 0..110 {
        earlier_tasklock(&host, "--name job -- true")
            .run()
            .expect_code(0);
    }

    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
    host.tasklock("--name job --sequence shop:6 true")
        .run()
        .expect_code(0);
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79. So
/// build 4 runs only if `forget` has deleted the 5.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn forget_in_a_version_before_0_8_deletes_the_numbers_only_in_redis(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    // Version 0.1 has no `forget`, and versions before 0.8 overlook the numbers' backup file.
    let has_forget = earlier_release() >= (0, 2);
    let forget = earlier_tasklock(&host, "forget job").run();
    forget.expect_code(if has_forget { 0 } else { 64 });

    let knows_backup = earlier_release() >= (0, 8);
    let is_forgotten = has_forget && (store == Redis || knows_backup);
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(if is_forgotten { 0 } else { 79 });
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
/// Releases before 0.8 lack the option (64).
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_refuses_a_build_that_the_other_has_outdated(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    if earlier_release() < (0, 8) {
        earlier_tasklock(&host, "--name job --sequence shop:4 true")
            .run()
            .expect_code(64);
        return;
    }
    earlier_tasklock(&host, "--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
    earlier_tasklock(&host, "--name job --sequence shop:7 true")
        .run()
        .expect_code(0);
    host.tasklock("--name job --sequence shop:6 true")
        .run()
        .expect_code(79);
}

/// This is the largest build number that `--sequence` accepts. An earlier version must not round it
/// when it rewrites the lock's records.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_a_large_number_exactly(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let sequences = || host.client("observer").status().sequences;
    let build = Job::start(host.tasklock("--name job --sequence shop:99999999999999"));
    let recorded = sequences();
    assert_eq!(recorded.len(), 1);

    // Both a skipped run and a successful run update the lock's records.
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(75);
    build.succeed();
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);

    assert_eq!(sequences(), recorded);
}
