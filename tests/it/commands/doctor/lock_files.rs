//! What `doctor` says about a lock directory.

use std::fs;

use super::{doctor, finding};
use crate::support::rights::needs;
use crate::support::{Host, LockFiles};

/// `doctor` takes a trial lock in the lock directory, and has to delete its files afterwards.
#[test]
fn the_directory_has_to_exist_and_is_left_empty() {
    let host = Host::new(LockFiles);

    let existing = host.tasklock("doctor").run();
    let missing = host
        .tasklock("doctor")
        .url(&format!("{}/missing", host.url))
        .run();

    existing.expect_code(0);
    missing.expect_code(78);
    assert!(
        missing.stdout.starts_with("error    directory "),
        "{missing}"
    );
    assert_eq!(fs::read_dir(host.locks.path()).unwrap().count(), 0);
}

#[test]
fn a_directory_in_memory_is_ok_but_gets_advice_about_reboots() {
    needs!(FileSystemTypes, LinuxHost);

    let directory = finding(&doctor("local:/dev/shm", "--json"), "directory");

    directory
        .expect_level("ok")
        .expect_in_text("a reboot deletes");
    assert!(
        directory.advice.contains("a directory on disk"),
        "{directory:?}"
    );
}

#[test]
#[ignore = "slow"]
fn a_file_system_without_flock_is_an_error() {
    needs!(LinuxHost);
    let host = Host::new(LockFiles);
    // This wrapper imitates a network share, on which NO_LOCKS makes flock(2) fail.
    let share = host.work.compile("share");

    let report = host
        .tasklock("doctor --store-timeout 1s")
        .under([share])
        .env("NO_LOCKS", "1")
        .run();

    report
        .expect_code(69)
        .expect_in_stdout("/doctor.tasklock: no locks available");
}

#[test]
fn a_corrupt_state_file_is_an_error_for_its_own_lock() {
    let host = Host::new(LockFiles);
    host.locks.write("job.tasklock", "half a line\n");

    let report = host.tasklock("doctor job").run();

    report.expect_code(78).expect_in_stdout("job.tasklock");
    host.tasklock("doctor other").run().expect_code(0);
}
