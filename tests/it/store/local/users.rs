//! Users who share a lock directory don't damage each other by accident.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::sys::signal::Signal;

use super::lost_files::{recreate_directory, suspended_reader};
use super::queue::queue_files;
use super::{as_user, expect_held, start_waiting, subcommand, url};
use crate::support::process::{freeze, thaw};
use crate::support::rights::needs;
use crate::support::{Cmd, Job, Scratch, wait_until};

const ANN: u32 = 65533;
const BOB: u32 = 65534;

fn directory(owner: u32, mode: u32) -> Scratch {
    let locks = Scratch::new();
    chown(locks.path(), Some(owner), Some(owner)).unwrap();
    fs::set_permissions(locks.path(), Permissions::from_mode(mode)).unwrap();
    locks
}

fn run_as(uid: u32, name: &str, locks: &Scratch) -> Cmd {
    Cmd::lock(name, &url(locks)).under(as_user(uid))
}

fn backdate(path: &Path, days: u64) {
    let time = SystemTime::now() - Duration::from_hours(24 * days);
    File::open(path).unwrap().set_modified(time).unwrap();
}

#[test]
fn the_killed_waiters_of_another_user_do_not_upset_the_queue() {
    needs!(LinuxHost, Root);
    let (locks, log) = (directory(0, 0o1777), directory(0, 0o777));
    let waiter = |uid, number: u32| {
        let run = run_as(uid, "job", &locks).args(["--wait", "1h"]);
        let script = format!("umask 0; printf {number} >> log");
        start_waiting(run.directory(log.path()).sh(&script))
    };
    let holder = Job::start(run_as(BOB, "job", &locks));
    let batch: Vec<_> = (0..25).map(|_| waiter(ANN, 0)).collect();
    for run in &batch {
        freeze(run.pid());
    }
    for run in batch {
        run.signal(Signal::SIGKILL);
        run.wait();
    }
    holder.succeed();

    let holder = Job::start(run_as(BOB, "job", &locks));
    let waiters = [(BOB, 1), (BOB, 2), (BOB, 3), (ANN, 4), (BOB, 5)];
    let waiters = waiters.map(|(uid, number)| waiter(uid, number));
    holder.succeed();
    for run in waiters {
        run.wait().expect_code(0);
    }
    assert_eq!(log.read("log"), "12345");

    // Only their owner can delete the leftover files.
    let is_ticket = |path: &&PathBuf| path.to_string_lossy().contains(".wait.");
    for ticket in queue_files(&locks).iter().filter(is_ticket) {
        backdate(ticket, 2);
    }
    backdate(&locks.file(".tasklock-cleaned"), 2);
    run_as(ANN, "other", &locks)
        .arg("true")
        .run()
        .expect_code(0);
    assert!(queue_files(&locks).len() <= 1, "{:?}", queue_files(&locks));
}

#[test]
fn runs_of_root_do_not_lock_out_the_owner_of_the_directory() {
    needs!(LinuxHost, Root);
    for mode in [0o755, 0o700] {
        let locks = directory(ANN, mode);
        let options = ["--wait", "1h", "--sequence", "1"];
        let holder = Job::start(run_as(0, "job", &locks).args(options));
        let waiters =
            [0, ANN].map(|uid| start_waiting(run_as(uid, "job", &locks).args(options).arg("true")));
        assert!(waiters[1].stderr().contains("position 2"));

        holder.succeed();
        for run in waiters {
            run.wait().expect_code(0);
        }
    }
}

#[test]
fn doctor_finds_a_state_file_that_the_user_cannot_write() {
    needs!(LinuxHost, Root);
    let locks = directory(ANN, 0o755);
    run_as(0, "job", &locks).arg("true").run().expect_code(0);
    let doctor = |args| subcommand(&locks, args).under(as_user(ANN)).run();
    doctor("doctor job").expect_code(0);

    // As earlier versions have left it.
    chown(locks.file("job.tasklock"), Some(0), None).unwrap();

    doctor("doctor job")
        .expect_code(77)
        .expect_in_stdout("job.tasklock");
    doctor("doctor")
        .expect_code(1)
        .expect_in_stdout("job.tasklock");
    doctor("doctor other").expect_code(0);
}

#[test]
fn every_user_sweeps_once_a_day() {
    needs!(LinuxHost, Root);
    let locks = directory(0, 0o1777);
    let run = |uid, name| run_as(uid, name, &locks).arg("true").run().code;
    let old_locks = [(ANN, "a"), (BOB, "b")];
    for (uid, name) in old_locks {
        assert_eq!(run(uid, name), Some(0));
    }
    let state_file = |name| locks.file(&format!("{name}.tasklock"));
    for (_, name) in old_locks {
        backdate(&state_file(name), 200);
    }

    run(BOB, "new");
    assert!(state_file("b").exists(), "Bob has already swept today");

    backdate(&locks.file(".tasklock-cleaned"), 2);
    for (uid, name) in old_locks {
        run(uid, "new");
        assert!(!state_file(name).exists(), "{name}");
    }
}

#[test]
fn a_user_whose_quota_is_full_leaves_the_files_of_other_users_alone() {
    needs!(LinuxHost, Root);
    let (locks, scratch) = (directory(0, 0o1777), Scratch::new());
    let histories = [(0, "own"), (BOB, "other")].map(|(uid, name)| {
        let run = run_as(uid, name, &locks).args(["--once-key", "1", "true"]);
        run.run().expect_code(0);
        let file = format!("{name}.tasklock");
        let history = locks.read(&file).repeat(20);
        let state_file = File::options().write(true).open(locks.file(&file));
        state_file.unwrap().write_all(history.as_bytes()).unwrap();
        history
    });

    let state_file = locks.file("job.tasklock").display().to_string();
    let switch = scratch.path().display().to_string();
    let full_quota = [
        scratch.compile("faulty"),
        "quota".to_owned(),
        state_file,
        switch,
    ];
    let run = Cmd::lock("job", &url(&locks)).args(["--store-timeout", "1s", "true"]);
    run.under(full_quota).run().expect_code(69);

    assert!(locks.read("own.tasklock").len() < histories[0].len());
    assert_eq!(locks.read("other.tasklock"), histories[1]);
}

#[test]
fn another_user_does_not_get_in_through_a_deleted_lock_file() {
    needs!(LinuxHost, Root);
    let locks = directory(0, 0o1777);
    let mut holder = Job::start(run_as(ANN, "job", &locks));
    freeze(holder.running.pid());
    fs::remove_file(locks.file("job.lock")).unwrap();

    run_as(BOB, "job", &locks).arg("true").run().expect_code(75);

    thaw(holder.running.pid());
    holder.running.wait_for_stderr("keeps it");
    holder.succeed();
}

#[test]
fn a_holder_warns_if_another_user_locks_a_new_file_and_locks_that_file_afterwards() {
    needs!(LinuxHost, Root);
    let locks = directory(0, 0o1777);
    let mut holder = Job::start(run_as(ANN, "job", &locks).arg("-q"));
    freeze(holder.running.pid());
    fs::remove_file(locks.file("job.lock")).unwrap();
    let flock = Cmd::new("flock").arg(locks.file("job.lock"));
    let intruder = Job::start(flock.under(as_user(BOB)));

    thaw(holder.running.pid());
    holder
        .running
        .wait_for_stderr("a second job may be running");
    intruder.succeed();

    let is_locked = || {
        File::open(locks.file("job.lock"))
            .unwrap()
            .try_lock_shared()
            .is_err()
    };
    wait_until!(is_locked());
    expect_held(&locks, "job", "is held by");
    holder.succeed();
}

#[test]
fn a_reader_whose_record_was_lost_yields_only_to_a_trusted_user() {
    needs!(LinuxHost, HiddenProcesses, Root);
    for writer_uid in [ANN, BOB] {
        let locks = directory(0, 0o1777);
        let mut reader = suspended_reader(&locks, run_as(ANN, "job", &locks));
        recreate_directory(&locks);
        let writer = Job::start(run_as(writer_uid, "job", &locks));

        thaw(reader.running.pid());

        if writer_uid == ANN {
            reader.wait().expect_code(79);
        } else {
            reader.running.wait_for_stderr("keeps running beside it");
            reader.succeed();
        }
        writer.succeed();
    }
}
