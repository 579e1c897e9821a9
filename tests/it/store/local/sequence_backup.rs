//! Lock files keep a backup of the numbers of `--sequence`, in case the state file loses them.

use std::fs;

use serde_json::Value;

use crate::support::{Host, LockFiles, Scratch};

/// Compacts the state file of the lock `job`, and leaves out its numbers.
fn drop_numbers(locks: &Scratch) {
    let content = locks.read("job.tasklock");
    let mut state: Value = serde_json::from_str(content.lines().last().unwrap()).unwrap();

    state.as_object_mut().unwrap().remove("sequences").unwrap();
    locks.write("job.tasklock", format!("{state}\n"));
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
#[test]
#[ignore = "slow"]
fn the_numbers_survive_a_state_file_that_was_rewritten_without_them() {
    let host = Host::new(LockFiles);
    let deploy = |build: u32| {
        host.tasklock(&format!("--name job --sequence shop:{build} true"))
            .run()
    };

    // The numbers have a backup file.
    for build in 8..14 {
        deploy(build).expect_code(0);
        drop_numbers(&host.locks);

        let status = host
            .tasklock("status --json job")
            .run()
            .expect_silent()
            .json();
        assert_eq!(status["sequences"][0]["number"], build);
        deploy(build - 1).expect_code(79);
    }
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

#[test]
fn the_backup_stays_within_one_page() {
    let host = Host::new(LockFiles);
    for number in 1..=30 {
        host.tasklock(&format!("--name job --sequence {number} true"))
            .run()
            .expect_code(0);
        assert!(host.locks.read("job.tasklock-sequences").len() <= 4096);
    }
}
