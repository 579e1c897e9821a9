//! Losing a file doesn't let a second job in for long.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal::SIGKILL;
use rstest::rstest;
use tasklock::model::{Refresh, Release, ReleaseReason};

use super::{expect_run_skipped, expect_run_succeeds};
use crate::support::process::{freeze, thaw};
use crate::support::{Cmd, Finished, Host, Job, LockFiles, Scratch, wait_until};

/// Starts a job that holds slot 2 of 3, while the lower slots are free. The job is suspended at a
/// moment when it isn't using the state file, so that it can't repair anything.
pub(super) fn suspended_reader_in_slot_2(host: &Host, run: Cmd) -> Job {
    let lower = [0, 1].map(|_| Job::start(host.tasklock("--name job --slots 3")));
    let reader = Job::start(run.args(["--slots", "3", "--holder", "reader"]));
    for job in lower {
        job.succeed();
    }
    freeze(reader.running.pid());
    reader
}

/// Replaces the lock directory with an empty one, so that nothing shows the holders any more.
pub(super) fn replace_with_empty_directory(host: &Host) {
    let permissions = host.locks.path().metadata().unwrap().permissions();
    let trash = Scratch::new();
    fs::rename(host.locks.path(), trash.file("locks")).unwrap();
    fs::create_dir(host.locks.path()).unwrap();
    fs::set_permissions(host.locks.path(), permissions).unwrap();
}

/// A reader is a run with `--slots`, and a writer is a run without, which needs every slot to be
/// free. A holder also locks a byte of the directory, so it stays visible without its files. It
/// restores the files once it is resumed.
#[test]
#[ignore = "slow"]
fn a_reader_keeps_a_writer_out_whichever_files_are_deleted() {
    let lock_files = ["job.lock", "job.lock.1", "job.lock.2"];
    let all = [&lock_files[..], &["job.tasklock"]].concat();

    for files in [&["job.tasklock"][..], &lock_files, &all] {
        let host = Host::new(LockFiles);
        let reader = suspended_reader_in_slot_2(&host, host.tasklock("--name job"));
        for file in files {
            fs::remove_file(host.locks.file(file)).unwrap();
        }

        // Another reader rewrites the files, which must not hide the first reader from a writer.
        host.tasklock("--name job --slots 3 true")
            .run()
            .expect_code(0);
        expect_run_skipped(&host, "job", "is held by");

        thaw(reader.running.pid());
        wait_until!({
            let status = host.tasklock("status job").run();
            status.stdout.contains("held by reader") && host.locks.file("job.lock.2").exists()
        });
        // The reader is still running, so it must not be on record as crashed.
        let history = host.tasklock("history --json job").run().json();
        let runs = history["runs"].to_string();
        assert!(
            runs.contains("outcome") && !runs.contains("reader"),
            "{files:?}: {runs}"
        );

        host.tasklock("stop job").run().expect_code(0);
        reader.wait().expect_code(79);
        expect_run_succeeds(&host, "job");
    }
}

/// A holder also locks a byte of the directory. The first run after a crash lists the directory, which
/// must not drop that lock. The test suspends the holder, so that it can't restore the deleted files.
#[test]
fn a_holder_that_has_listed_the_directory_keeps_others_out_when_its_files_are_deleted() {
    let host = Host::new(LockFiles);
    let crashed = Job::start(host.tasklock("--name job"));
    crashed.running.signal(SIGKILL);
    crashed.wait();
    let holder = Job::start(host.tasklock("--name job --wait 1m"));
    freeze(holder.running.pid());
    assert!(host.locks.file(".tasklock-cleaned").exists());

    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(host.locks.file(file)).unwrap();
    }

    expect_run_skipped(&host, "job", "is held by");
    thaw(holder.running.pid());
    holder.succeed();
}

/// The reader (a run with `--slots`) is suspended, so it can't restore its record. A writer (a run
/// without `--slots`) needs every slot to be free, and must notice the reader anyway.
#[test]
fn a_reader_keeps_a_writer_out_if_the_state_file_has_lost_its_last_lines() {
    let host = Host::new(LockFiles);
    let reader = suspended_reader_in_slot_2(&host, host.tasklock("--name job"));
    let state = host.locks.read("job.tasklock");
    host.locks
        .write("job.tasklock", state.split_inclusive('\n').next().unwrap());

    expect_run_skipped(&host, "job", "is held by");

    thaw(reader.running.pid());
    reader.succeed();
}

/// A reader (a run with `--slots`) stops if a writer (a run without) has taken the lock. This
/// writer's record is only stale, so the reader restores its own record and carries on.
#[test]
fn a_reader_does_not_yield_to_the_record_of_a_writer_that_has_finished() {
    let host = Host::new(LockFiles);
    let writer = Job::start(host.tasklock("--name job"));
    let while_writing = host.locks.read("job.tasklock");
    writer.succeed();
    let first_reader = Job::start(host.tasklock("--name job --slots 2"));
    let second_reader = Job::start(host.tasklock("--name job --slots 2 --holder one"));

    // The state file goes back to showing the writer, and only the second reader can react.
    freeze(first_reader.running.pid());
    host.locks.write("job.tasklock", while_writing);

    wait_until!({
        host.tasklock("status job")
            .run()
            .stdout
            .contains("held by one")
    });
    thaw(first_reader.running.pid());
    second_reader.succeed();
    first_reader.succeed();
}

/// The new file isn't locked, and the suspended holder can't repair anything. But a holder also
/// locks a byte of the directory, which shows that it is still alive.
#[test]
fn a_lock_file_that_someone_has_created_again_lets_nobody_in() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job --holder first"));
    freeze(holder.running.pid());

    fs::remove_file(host.locks.file("job.lock")).unwrap();
    host.locks.write("job.lock", "");

    expect_run_skipped(&host, "job", "is held by first");
    thaw(holder.running.pid());
}

/// A waiter whose own files have vanished holds back for two seconds, so that the holder can
/// restore its files with its next renewal.
#[test]
fn a_waiter_lets_the_holder_go_first_if_the_directory_was_recreated() {
    let host = Host::new(LockFiles);
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| host.client(who));
    holder.acquire();
    waiter.queue();

    replace_with_empty_directory(&host);

    // The lock looks free now, but the waiter stays in the queue.
    waiter.expect_still_waiting();
    assert_eq!(holder.refresh(), Refresh::Retaken);
    assert!(holder.holds(&waiter.queue().held.unwrap()));
}

/// A holder normally restores a deleted lock file and carries on, but after `stop --force` it has
/// to stop. The two modes are a private directory and a directory that all users share.
#[test]
fn a_holder_that_was_freed_by_force_stays_out_if_lock_files_are_deleted() {
    for mode in [0o700, 0o1777] {
        let host = Host::new(LockFiles);
        fs::set_permissions(host.locks.path(), Permissions::from_mode(mode)).unwrap();
        let holder = Job::start(host.tasklock("--name job"));
        freeze(holder.running.pid());
        fs::remove_file(host.locks.file("job.lock")).unwrap();
        expect_run_skipped(&host, "job", "is held by");

        let force = host.tasklock("stop --force --yes job").run();
        force.expect_code(0);

        // New runs get the lock, even after the new lock file has been deleted too.
        for _ in 0..2 {
            expect_run_succeeds(&host, "job");
            fs::remove_file(host.locks.file("job.lock")).unwrap();
        }

        // The holder must not mistake this for an accident, and take the lock back.
        thaw(holder.running.pid());
        holder.wait().expect_code(79).expect_in_stderr("lost");
    }
}

/// `forget` clears a lock's records, and a holder normally restores a missing record. This holder
/// was suspended during the forced stop, and must still find that it has lost the lock (79).
#[test]
fn forget_does_not_give_the_lock_back_to_a_holder_that_was_freed_by_force() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    freeze(holder.running.pid());

    for args in ["stop --force job", "forget job"] {
        host.tasklock(args).run().expect_code(0);
    }

    expect_run_succeeds(&host, "job");
    thaw(holder.running.pid());
    holder.wait().expect_code(79);
}

/// A writer (no `--slots`) must not overlap with a reader (`--slots`). The writer gets in because
/// the new directory shows no holder, so the reader stops its job as soon as it notices.
#[test]
fn a_reader_whose_record_was_lost_stops_if_a_writer_has_started() {
    let host = Host::new(LockFiles);
    let reader = suspended_reader_in_slot_2(&host, host.tasklock("--name job"));
    replace_with_empty_directory(&host);
    let writer = Job::start(host.tasklock("--name job --holder writer"));

    thaw(reader.running.pid());

    reader.wait().expect_code(79).expect_in_stderr("writer");
    writer.succeed();
}

/// A run without `--slots` (a writer) excludes runs with `--slots` (readers), except those that its
/// own command starts. When the two restore the deleted state file, neither may take the other for
/// a rival and stop.
#[test]
fn a_nested_reader_and_its_writer_both_restore_their_records() {
    let host = Host::new(LockFiles);
    let nested = "--name job --holder outer -- tasklock --name job --holder inner --slots 2";
    let both = Job::start(host.tasklock(nested));

    fs::remove_file(host.locks.file("job.tasklock")).unwrap();

    wait_until!({
        let status = host.tasklock("status job").run().stdout;
        status.contains("outer") && status.contains("inner")
    });
    both.succeed();
}

/// A pipeline (the runs with the same `--step-of`) is overtaken if another run holds the lock
/// between its steps. Here the state file loses the second step's record, and the restored record
/// must not look like such a run.
#[test]
fn a_step_that_has_restored_its_record_does_not_overtake_its_own_pipeline() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --step-of 1 true")
        .run()
        .expect_code(0);
    let before_second_step = host.locks.read("job.tasklock");
    let step = Job::start(host.tasklock("--name job --step-of 1 --holder second"));

    host.locks.write("job.tasklock", before_second_step);

    wait_until!({
        let status = host.tasklock("status job").run();
        status.stdout.contains("held by second")
    });

    // If the pipeline counted as overtaken, its next step would exit with 79.
    step.succeed();
    host.tasklock("--name job --step-of 1 true")
        .run()
        .expect_code(0);
}

/// A run exits with 79 if a run with a higher `--sequence` has had the lock. The highest number is
/// kept both in the state file and in a backup, so 9 still counts after either file has gone back
/// to 5.
#[test]
fn the_higher_sequence_number_counts_whichever_file_has_lost_its_last_lines() {
    for file in ["job.tasklock", "job.tasklock-sequences"] {
        let host = Host::new(LockFiles);
        host.tasklock("--name job --sequence 5 true")
            .run()
            .expect_code(0);
        let length = host.locks.file(file).metadata().unwrap().len();
        host.tasklock("--name job --sequence 9 true")
            .run()
            .expect_code(0);

        let damaged = File::options().write(true).open(host.locks.file(file));
        damaged.unwrap().set_len(length).unwrap();
        expect_run_succeeds(&host, "job");

        host.tasklock("--name job --sequence 7 true")
            .run()
            .expect_code(79);
    }
}

/// Inside a job, `tasklock check` exits with 0 if the job still holds its lock. It needs the state
/// file for that, which the holder checks and restores once a second.
#[test]
fn check_waits_for_the_holder_to_restore_a_deleted_state_file() {
    let host = Host::new(LockFiles);
    let state = host.locks.file("job.tasklock");
    let script = format!("rm {} && tasklock check", state.display());

    host.tasklock("--name job").sh(&script).run().expect_code(0);
}

/// With `--wait`, both subcommands wait for the holder to finish, and exit with 75 if it doesn't in
/// time. Their first message only tells the test that they have made their request.
#[test]
#[ignore = "slow"]
fn stop_and_pause_keep_waiting_for_a_holder_whose_record_is_deleted() {
    for (args, first_message) in [
        ("stop --wait 3s job", "waiting until"),
        ("pause --wait 3s job 1h", "ignore pauses"),
    ] {
        let host = Host::new(LockFiles);
        let holder = Job::start(host.tasklock("--name job"));
        freeze(holder.running.pid());
        let mut waiting = host.tasklock(args).start();
        waiting.wait_for_stderr(first_message);

        fs::remove_file(host.locks.file("job.tasklock")).unwrap();

        waiting.wait().expect_code(75).expect_in_stderr("is still");
        thaw(holder.running.pid());
    }
}

/// `pause --wait` waits for the current holder to finish, and exits with 75 if it doesn't in time.
/// Its notice that other programs "ignore pauses" tells the test that the pause is in place.
#[test]
#[ignore = "slow"]
fn pause_keeps_waiting_for_a_holder_that_restores_its_record() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    freeze(holder.running.pid());
    fs::remove_file(host.locks.file("job.tasklock")).unwrap();
    let mut pause = host.tasklock("pause --wait 3s job 1h").start();
    pause.wait_for_stderr("ignore pauses");

    thaw(holder.running.pid());

    pause.wait().expect_code(75).expect_in_stderr("is still");
    holder.succeed();
}

#[test]
fn a_waiter_lets_every_holder_of_a_semaphore_restore_its_files() {
    let host = Host::new(LockFiles);
    let [mut quick, mut slow, mut waiter] =
        ["quick", "slow", "waiter"].map(|who| host.client(who).slots(2));
    quick.acquire();
    slow.acquire();
    waiter.queue();

    replace_with_empty_directory(&host);

    // The second slot looks free, but the waiter leaves it to the slow holder.
    assert_eq!(quick.refresh(), Refresh::Retaken);
    waiter.expect_still_waiting();
    assert_eq!(slow.refresh(), Refresh::Retaken);
}

/// When flock(1) exits, the waiter can lock the new file. It must still notice the suspended
/// holder, which also has a lock on a byte of the directory.
#[test]
#[ignore = "slow"]
fn a_waiter_stays_out_if_flock_has_recreated_the_file_of_an_unrecorded_holder() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job"));
    freeze(holder.running.pid());
    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(host.locks.file(file)).unwrap();
    }
    let flock = Job::start(host.command("flock").arg(host.locks.file("job.lock")));
    let waiter = host
        .tasklock("--name job --wait 2s echo ran")
        .start_waiting();

    flock.succeed();

    waiter.wait().expect_code(75).expect_exact_stdout("");
    thaw(holder.running.pid());
}

fn replace_lock_file(host: &Host) {
    fs::rename(host.locks.write("new", ""), host.locks.file("job.lock")).unwrap();
}

/// Adds a hook that appends each event to the file `events`.
fn with_hook_writing_events_file(run: Cmd) -> Cmd {
    run.env("TASKLOCK_NOTIFY", "echo $TASKLOCK_EVENT >>events")
}

/// A run whose lock file is replaced has lost its lock, so it exits with 79 and records no result.
/// The next run therefore reports a crash, and is skipped because the last attempt is used up.
#[rstest]
#[case::noticed_while_running(Job::wait)]
#[case::noticed_at_release(Job::finish)]
fn a_run_whose_lock_file_is_replaced_calls_its_hook_and_uses_up_an_attempt(
    #[case] wait_for_exit: fn(Job) -> Finished,
) {
    let host = Host::new(LockFiles);
    let run = with_hook_writing_events_file(host.tasklock("--name job --once-per 1000d"));
    host.tasklock("--name job --once-per 1000d false")
        .run()
        .expect_code(1);
    let holder = Job::start(run.clone());

    replace_lock_file(&host);

    wait_for_exit(holder).expect_code(79);
    assert_eq!(host.work.read("events"), "failed\n");

    run.args(["echo", "ran"]).run().expect_exact_stdout("");
    assert_eq!(host.work.read("events"), "failed\ncrashed\n");
}

/// With `--on-lost continue`, the job outlives the loss of its lock. The run is killed before it
/// can call its hook, so the only event is the crash that the next run reports.
#[test]
fn a_run_that_is_killed_after_losing_its_lock_file_is_reported_by_the_next_run() {
    let host = Host::new(LockFiles);
    let holder = Job::start(with_hook_writing_events_file(
        host.tasklock("--name job --on-lost continue"),
    ));
    replace_lock_file(&host);
    holder
        .running
        .wait_until(|| holder.running.stderr().contains("lost \"job\""));
    holder.running.signal(SIGKILL);
    holder.finish();

    with_hook_writing_events_file(host.tasklock("--name job true"))
        .run()
        .expect_code(0);
    assert_eq!(host.work.read("events"), "crashed\n");
}

/// A holder whose lock file is replaced has lost its lock. It must stop its job and exit with 79 at
/// once, instead of waiting up to ten minutes for the state file.
#[test]
fn a_locked_state_file_does_not_keep_a_job_running_after_its_lock_is_lost() {
    let host = Host::new(LockFiles);
    let holder = Job::start(host.tasklock("--name job --store-timeout 10m --ttl 1h"));
    let state_file = File::open(host.locks.file("job.tasklock")).unwrap();
    state_file.lock().unwrap();

    replace_lock_file(&host);

    holder.wait().expect_code(79);
}

#[test]
fn a_release_after_a_forced_stop_spares_the_new_holder_whose_lock_file_is_missing() {
    let host = Host::new(LockFiles);
    let [mut freed, mut holder] = ["freed", "holder"].map(|who| host.client(who));
    freed.acquire();
    let force = host.tasklock("stop --force --yes job").run();
    force.expect_code(0);
    holder.acquire();
    fs::remove_file(host.locks.file("job.lock")).unwrap();

    let reply = freed.release(ReleaseReason::Cancelled);

    assert!(matches!(reply, Release::Lost(_)), "{reply:?}");
    expect_run_skipped(&host, "job", "is held by holder");
}

/// The reader (a run with `--slots`) loses its lock to a writer (a run without), but keeps running
/// because of `--on-lost continue`. It must give up its slot, since the next writer needs every
/// slot to be free.
#[test]
fn a_reader_that_has_lost_its_lock_keeps_no_writer_out() {
    let host = Host::new(LockFiles);
    let reader = suspended_reader_in_slot_2(&host, host.tasklock("--name job --on-lost continue"));
    replace_with_empty_directory(&host);
    let writer = Job::start(host.tasklock("--name job"));
    thaw(reader.running.pid());
    reader
        .running
        .wait_until(|| reader.running.stderr().contains("lost \"job\""));

    writer.succeed();

    expect_run_succeeds(&host, "job");
    reader.finish();
}

#[test]
fn a_run_takes_its_lock_back_when_someone_deletes_the_files() {
    let host = Host::new(LockFiles);
    let mut holder = Job::start(host.tasklock("--name job"));

    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(host.locks.file(file)).unwrap();
    }

    holder
        .running
        .wait_for_stderr("tasklock: the lock file of \"job\" had been deleted; no other run");
    expect_run_skipped(&host, "job", "is held by");
    holder.succeed();
    expect_run_succeeds(&host, "job");
}
