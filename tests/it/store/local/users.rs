//! Users who share a lock directory don't damage each other by accident.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::PathBuf;

use nix::sys::signal::Signal;

use super::lost_files::{replace_with_empty_directory, suspended_reader_in_slot_2};
use super::queue::queue_files;
use super::unreadable::IoFault;
use super::{
    ANN, BOB, ROOT, as_user, chmod, expect_run_skipped, host_with_lock_directory, is_locked,
    set_age_in_days,
};
use crate::support::process::{freeze, thaw};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, wait_until};

#[test]
#[ignore = "slow"]
fn the_killed_waiters_of_another_user_do_not_upset_the_queue() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ROOT, 0o1777);
    chmod(host.work.path(), 0o777);
    let waiter = |uid, number: u32| {
        let run = host.tasklock("--name job --wait 1h").under(as_user(uid));
        run.sh(&format!("umask 0; printf {number} >> log"))
            .start_waiting()
    };

    // Ann's waiters are suspended before they are killed, so that none cleans up after another.
    let holder = Job::start(host.tasklock("--name job").under(as_user(BOB)));
    let batch: Vec<_> = (0..25).map(|_| waiter(ANN, 0)).collect();
    for run in &batch {
        freeze(run.pid());
    }
    for run in batch {
        run.signal(Signal::SIGKILL);
        run.wait();
    }
    holder.succeed();

    let holder = Job::start(host.tasklock("--name job").under(as_user(BOB)));
    let waiters = [(BOB, 1), (BOB, 2), (BOB, 3), (ANN, 4), (BOB, 5)];
    let waiters = waiters.map(|(uid, number)| waiter(uid, number));
    holder.succeed();
    for run in waiters {
        run.wait().expect_code(0);
    }
    assert_eq!(host.work.read("log"), "12345");

    // Only Ann can delete the leftover files, which her next daily cleanup does.
    let is_ticket = |path: &&PathBuf| path.to_string_lossy().contains(".wait.");
    for ticket in queue_files(&host).iter().filter(is_ticket) {
        set_age_in_days(ticket, 2);
    }
    set_age_in_days(&host.locks.file(".tasklock-cleaned"), 2);
    host.tasklock("--name other true")
        .under(as_user(ANN))
        .run()
        .expect_code(0);
    assert!(queue_files(&host).len() <= 1, "{:?}", queue_files(&host));
}

/// Files that root creates are given to the directory's owner. `--wait` and `--sequence` make root
/// create the queue's files and the backup of the sequence numbers too, and Ann has to be able to
/// use them all.
#[test]
fn runs_of_root_do_not_lock_out_the_owner_of_the_directory() {
    needs!(LinuxHost, Root);
    for mode in [0o755, 0o700] {
        let host = host_with_lock_directory(ANN, mode);
        let run_by = |uid| {
            host.tasklock("--name job --wait 1h --sequence 1")
                .under(as_user(uid))
        };
        let holder = Job::start(run_by(ROOT));

        let waiters = [ROOT, ANN].map(|uid| run_by(uid).arg("true").start_waiting());
        assert!(waiters[1].stderr().contains("position 2"));

        holder.succeed();
        for run in waiters {
            run.wait().expect_code(0);
        }
    }
}

/// The file is an error (77) if `doctor` is asked about that lock, and a warning (1) if it checks
/// the whole directory.
#[test]
fn doctor_finds_a_state_file_that_the_user_cannot_write() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ANN, 0o755);
    host.tasklock("--name job true")
        .under(as_user(ROOT))
        .run()
        .expect_code(0);
    let doctor = |args| host.tasklock(args).under(as_user(ANN)).run();
    doctor("doctor job").expect_code(0);

    // Another program has left the file to root.
    chown(host.locks.file("job.tasklock"), Some(0), None).unwrap();

    doctor("doctor job")
        .expect_code(77)
        .expect_in_stdout("job.tasklock");
    doctor("doctor")
        .expect_code(1)
        .expect_in_stdout("job.tasklock");
    doctor("doctor other").expect_code(0);
}

/// State files expire after 100 days, but in a sticky directory users can only delete their own.
/// `.tasklock-cleaned` lists the users who have cleaned up, and starts afresh when it is a day old.
#[test]
fn every_user_deletes_their_own_old_state_files_once_a_day() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ROOT, 0o1777);
    let run = |uid, name| {
        host.tasklock("--name")
            .arg(name)
            .arg("true")
            .under(as_user(uid))
            .run()
            .expect_code(0);
    };
    let old_locks = [(ANN, "a"), (BOB, "b")];
    for (uid, name) in old_locks {
        run(uid, name);
    }
    let state_file = |name| host.locks.file(&format!("{name}.tasklock"));
    for (_, name) in old_locks {
        set_age_in_days(&state_file(name), 200);
    }

    run(BOB, "new");
    assert!(state_file("b").exists(), "Bob has already swept today");

    set_age_in_days(&host.locks.file(".tasklock-cleaned"), 2);
    for (uid, name) in old_locks {
        run(uid, "new");
        assert!(!state_file(name).exists(), "{name}");
    }
}

/// A run that can't write its state shortens other locks' histories, but only its own user's files
/// count towards a quota. The run is root's, and still exits with 69 because the simulated quota
/// stays full.
#[test]
#[ignore = "slow"]
fn a_user_whose_quota_is_full_leaves_the_files_of_other_users_alone() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ROOT, 0o1777);
    // Root and Bob each have a history that is long enough to be shortened.
    let histories = [(ROOT, "own"), (BOB, "other")].map(|(uid, name)| {
        let run = host
            .tasklock("--name")
            .arg(name)
            .args(["--once-key", "1", "true"])
            .under(as_user(uid));
        run.run().expect_code(0);
        let file = format!("{name}.tasklock");
        let history = host.locks.read(&file).repeat(20);
        let state_file = File::options().write(true).open(host.locks.file(&file));
        state_file.unwrap().write_all(history.as_bytes()).unwrap();
        history
    });

    let full_quota = IoFault::new("quota", &host.locks.file("job.tasklock"));
    full_quota.start();
    let run = host.tasklock("--name job --store-timeout 1s true");
    run.under(&full_quota.wrapper).run().expect_code(69);

    assert!(host.locks.read("own.tasklock").len() < histories[0].len());
    assert_eq!(host.locks.read("other.tasklock"), histories[1]);
}

/// A holder also locks a byte of the directory, so Bob's run sees Ann's even without the lock file.
/// Once resumed, Ann's run restores the file and says that it keeps the lock.
#[test]
fn another_user_does_not_get_in_through_a_deleted_lock_file() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ROOT, 0o1777);
    let mut holder = Job::start(host.tasklock("--name job").under(as_user(ANN)));
    freeze(holder.running.pid());
    fs::remove_file(host.locks.file("job.lock")).unwrap();

    host.tasklock("--name job true")
        .under(as_user(BOB))
        .run()
        .expect_code(75);

    thaw(holder.running.pid());
    holder.running.wait_for_stderr("keeps it");
    holder.succeed();
}

/// Bob isn't allowed to stop Ann's job, so her run only warns when his flock(1) gets in through a
/// new lock file.
#[test]
fn a_holder_warns_if_another_user_locks_a_new_file_and_locks_that_file_afterwards() {
    needs!(LinuxHost, Root);
    let host = host_with_lock_directory(ROOT, 0o1777);
    let mut holder = Job::start(host.tasklock("--name job -q").under(as_user(ANN)));
    freeze(holder.running.pid());
    fs::remove_file(host.locks.file("job.lock")).unwrap();
    let flock = host.command("flock").arg(host.locks.file("job.lock"));
    let intruder = Job::start(flock.under(as_user(BOB)));

    thaw(holder.running.pid());
    holder
        .running
        .wait_for_stderr("a second job may be running");
    intruder.succeed();

    wait_until!(is_locked(&host, "job.lock"));
    expect_run_skipped(&host, "job", "is held by");
    holder.succeed();
}

/// A reader (`--slots`) normally stops with 79 if a writer (no `--slots`) got in while its files
/// were gone. Ann's run trusts her own files, but Bob could have forged his in order to stop her
/// job.
#[test]
fn a_reader_whose_record_was_lost_yields_only_to_a_trusted_user() {
    needs!(LinuxHost, HiddenProcesses, Root);
    for writer_uid in [ANN, BOB] {
        let host = host_with_lock_directory(ROOT, 0o1777);
        let mut reader =
            suspended_reader_in_slot_2(&host, host.tasklock("--name job").under(as_user(ANN)));
        replace_with_empty_directory(&host);
        let writer = Job::start(host.tasklock("--name job").under(as_user(writer_uid)));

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

#[test]
fn users_of_a_sticky_directory_exclude_each_other() {
    needs!(LinuxHost, Root);
    let host = Host::new(LockFiles);
    chmod(host.locks.path(), 0o1777);

    for (name, first_user, second_user) in [("a", BOB, ANN), ("b", ROOT, BOB), ("c", BOB, ROOT)] {
        let run = host.tasklock("--name").arg(name);
        let holder = Job::start(run.clone().under(as_user(first_user)));
        let second = run.arg("true").under(as_user(second_user));

        second.clone().run().expect_code(75).expect_in_stderr("pid");
        holder.succeed();
        second.run().expect_code(0).expect_silent();
    }

    // Each of the three locks has two files, and the directory has a marker of its last cleanup.
    let files = host.locks.path().read_dir().unwrap();
    let modes: Vec<u32> = files
        .map(|file| file.unwrap().metadata().unwrap().mode() & 0o777)
        .collect();
    assert_eq!(modes, [0o666; 7]);
}

#[test]
fn a_group_shares_its_directory_even_without_the_setgid_bit() {
    needs!(LinuxHost, Root);
    const GROUP: u32 = 65521;

    for mode in [0o770, 0o775] {
        let host = host_with_lock_directory(GROUP, mode);
        for uid in [ANN, BOB, ANN] {
            let [setpriv, user, primary_group, _] = as_user(uid);
            let member = [setpriv, user, primary_group, format!("--groups={GROUP}")];

            let run = host.tasklock("--name job true").under(member).run();
            run.expect_code(0).expect_silent();
        }
    }
}
