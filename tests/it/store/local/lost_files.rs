//! Losing a file doesn't let a second job in for long.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal::SIGKILL;
use serde_json::Value;
use tasklock::model::{Refresh, Release, ReleaseReason};

use super::queue::{at, with_slots};
use super::{expect_free, expect_held, subcommand, url};
use crate::support::process::{freeze, thaw};
use crate::support::store::Client;
use crate::support::{Cmd, Job, Scratch, TASKLOCK, wait_until};

fn job(locks: &Scratch, options: &str) -> Cmd {
    Cmd::lock("job", &url(locks)).args(options.split_whitespace())
}

/// Starts a job that holds slot 2 of 3, while the lower slots are free. The job is suspended at a
/// moment when it isn't using the state file, so that it can't repair anything.
pub(super) fn suspended_reader(locks: &Scratch, run: Cmd) -> Job {
    let lower = [0, 1].map(|_| Job::start(job(locks, "--slots 3")));
    let reader = Job::start(run.args(["--slots", "3", "--holder", "reader"]));
    for job in lower {
        job.succeed();
    }
    freeze(reader.running.pid());
    reader
}

/// Puts an empty directory in the place of `locks`, so that nothing shows the holders any more.
pub(super) fn recreate_directory(locks: &Scratch) {
    let permissions = locks.path().metadata().unwrap().permissions();
    let trash = Scratch::new();
    fs::rename(locks.path(), trash.file("locks")).unwrap();
    fs::create_dir(locks.path()).unwrap();
    fs::set_permissions(locks.path(), permissions).unwrap();
}

#[test]
fn a_reader_keeps_a_writer_out_whichever_files_are_deleted() {
    let lock_files = ["job.lock", "job.lock.1", "job.lock.2"];
    let all = [&lock_files[..], &["job.tasklock"]].concat();

    for files in [&["job.tasklock"][..], &lock_files, &all] {
        let locks = Scratch::new();
        let reader = suspended_reader(&locks, job(&locks, ""));
        for file in files {
            fs::remove_file(locks.file(file)).unwrap();
        }

        job(&locks, "--slots 3 true").run().expect_code(0);
        expect_held(&locks, "job", "is held by");

        thaw(reader.running.pid());
        wait_until!({
            let status = subcommand(&locks, "status job").run();
            status.stdout.contains("held by reader") && locks.file("job.lock.2").exists()
        });
        // The reader is still running, so it must not be on record as crashed.
        let history = subcommand(&locks, "history --json job").run();
        let history: Value = serde_json::from_str(&history.stdout).unwrap();
        let runs = history["runs"].to_string();
        assert!(
            runs.contains("outcome") && !runs.contains("reader"),
            "{files:?}: {runs}"
        );

        subcommand(&locks, "stop job").run().expect_code(0);
        reader.wait().expect_code(79);
        expect_free(&locks, "job");
    }
}

/// The first run after a crash lists the directory, which must not remove that run's mark. The test suspends
/// the run, so that it can't restore the deleted files.
#[test]
fn a_holder_that_has_listed_the_directory_keeps_others_out_when_its_files_are_deleted() {
    let locks = Scratch::new();
    let crashed = Job::start(job(&locks, ""));
    crashed.running.signal(SIGKILL);
    crashed.wait();
    let holder = Job::start(job(&locks, "--wait 1m"));
    freeze(holder.running.pid());
    assert!(locks.file(".tasklock-cleaned").exists());

    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(locks.file(file)).unwrap();
    }

    expect_held(&locks, "job", "is held by");
    thaw(holder.running.pid());
    holder.succeed();
}

#[test]
fn a_reader_keeps_a_writer_out_if_the_state_file_has_lost_its_last_lines() {
    let locks = Scratch::new();
    let reader = suspended_reader(&locks, job(&locks, ""));
    let state = locks.read("job.tasklock");
    locks.write("job.tasklock", state.split_inclusive('\n').next().unwrap());

    expect_held(&locks, "job", "is held by");

    thaw(reader.running.pid());
    reader.succeed();
}

#[test]
fn a_reader_does_not_yield_to_the_record_of_a_writer_that_has_finished() {
    let locks = Scratch::new();
    let writer = Job::start(job(&locks, ""));
    let while_writing = locks.read("job.tasklock");
    writer.succeed();
    let zero = Job::start(job(&locks, "--slots 2"));
    let one = Job::start(job(&locks, "--slots 2 --holder one"));

    freeze(zero.running.pid());
    locks.write("job.tasklock", while_writing);

    wait_until!({
        subcommand(&locks, "status job")
            .run()
            .stdout
            .contains("held by one")
    });
    thaw(zero.running.pid());
    one.succeed();
    zero.succeed();
}

#[test]
fn a_lock_file_that_someone_has_created_again_lets_nobody_in() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, "--holder first"));
    freeze(holder.running.pid());

    fs::remove_file(locks.file("job.lock")).unwrap();
    locks.write("job.lock", "");

    expect_held(&locks, "job", "is held by first");
    thaw(holder.running.pid());
}

#[test]
fn a_waiter_lets_the_holder_go_first_if_the_directory_was_recreated() {
    let locks = Scratch::new();
    let [mut holder, mut waiter] = ["a", "b"].map(|who| Client::new(&at(&locks), who));
    holder.acquire();
    waiter.queue();

    recreate_directory(&locks);

    waiter.queue();
    assert_eq!(holder.refresh(), Refresh::Retaken);
    assert!(holder.holds(&waiter.queue().held.unwrap()));
}

#[test]
fn a_holder_that_was_freed_by_force_stays_out_if_lock_files_are_deleted() {
    for mode in [0o700, 0o1777] {
        let locks = Scratch::new();
        fs::set_permissions(locks.path(), Permissions::from_mode(mode)).unwrap();
        let holder = Job::start(job(&locks, ""));
        freeze(holder.running.pid());
        fs::remove_file(locks.file("job.lock")).unwrap();
        expect_held(&locks, "job", "is held by");

        let force = subcommand(&locks, "stop --force --yes job").run();
        force.expect_code(0);
        for _ in 0..2 {
            expect_free(&locks, "job");
            fs::remove_file(locks.file("job.lock")).unwrap();
        }

        // The holder must not mistake this for an accident, and take the lock back.
        thaw(holder.running.pid());
        holder.wait().expect_code(79).expect_in_stderr("lost");
    }
}

#[test]
fn forget_does_not_give_the_lock_back_to_a_holder_that_was_freed_by_force() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, ""));
    freeze(holder.running.pid());

    for args in ["stop --force job", "forget job"] {
        subcommand(&locks, args).run().expect_code(0);
    }

    expect_free(&locks, "job");
    thaw(holder.running.pid());
    holder.wait().expect_code(79);
}

#[test]
fn a_reader_whose_record_was_lost_stops_if_a_writer_has_started() {
    let locks = Scratch::new();
    let reader = suspended_reader(&locks, job(&locks, ""));
    recreate_directory(&locks);
    let writer = Job::start(job(&locks, "--holder writer"));

    thaw(reader.running.pid());

    reader.wait().expect_code(79).expect_in_stderr("writer");
    writer.succeed();
}

#[test]
fn a_nested_reader_and_its_writer_both_restore_their_records() {
    let locks = Scratch::new();
    let inner = job(&locks, "--holder inner --slots 2");
    let outer = [TASKLOCK, "--holder", "outer"];
    let outer = [&outer[..], &["--name", "job", "--"]].concat();
    let both = Job::start(inner.env("TASKLOCK_URL", url(&locks)).under(outer));

    fs::remove_file(locks.file("job.tasklock")).unwrap();

    wait_until!({
        let status = subcommand(&locks, "status job").run().stdout;
        status.contains("outer") && status.contains("inner")
    });
    both.succeed();
}

#[test]
fn a_step_that_has_restored_its_record_does_not_overtake_its_own_pipeline() {
    let locks = Scratch::new();
    job(&locks, "--step-of 1 true").run().expect_code(0);
    let before_second_step = locks.read("job.tasklock");
    let step = Job::start(job(&locks, "--step-of 1 --holder second"));

    locks.write("job.tasklock", before_second_step);

    wait_until!({
        let status = subcommand(&locks, "status job").run();
        status.stdout.contains("held by second")
    });
    step.succeed();
    job(&locks, "--step-of 1 true").run().expect_code(0);
}

#[test]
fn the_higher_sequence_number_counts_whichever_file_has_lost_its_last_lines() {
    for file in ["job.tasklock", "job.tasklock-sequences"] {
        let locks = Scratch::new();
        job(&locks, "--sequence 5 true").run().expect_code(0);
        let length = locks.file(file).metadata().unwrap().len();
        job(&locks, "--sequence 9 true").run().expect_code(0);

        let damaged = File::options().write(true).open(locks.file(file));
        damaged.unwrap().set_len(length).unwrap();
        expect_free(&locks, "job");

        job(&locks, "--sequence 7 true").run().expect_code(79);
    }
}

#[test]
fn check_waits_for_the_holder_to_restore_a_deleted_state_file() {
    let locks = Scratch::new();
    let state = locks.file("job.tasklock");
    let script = format!("rm {} && {TASKLOCK} check", state.display());

    job(&locks, "").sh(&script).run().expect_code(0);
}

#[test]
fn stop_and_pause_keep_waiting_for_a_holder_whose_record_is_deleted() {
    for (args, first_message) in [
        ("stop --wait 3s job", "waiting until"),
        ("pause --wait 3s job 1h", "ignore pauses"),
    ] {
        let locks = Scratch::new();
        let holder = Job::start(job(&locks, ""));
        freeze(holder.running.pid());
        let mut waiting = subcommand(&locks, args).start();
        waiting.wait_for_stderr(first_message);

        fs::remove_file(locks.file("job.tasklock")).unwrap();

        waiting.wait().expect_code(75).expect_in_stderr("is still");
        thaw(holder.running.pid());
    }
}

#[test]
fn pause_keeps_waiting_for_a_holder_that_restores_its_record() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, ""));
    freeze(holder.running.pid());
    fs::remove_file(locks.file("job.tasklock")).unwrap();
    let mut pause = subcommand(&locks, "pause --wait 3s job 1h").start();
    pause.wait_for_stderr("ignore pauses");

    thaw(holder.running.pid());

    pause.wait().expect_code(75).expect_in_stderr("is still");
    holder.succeed();
}

#[test]
fn a_waiter_lets_every_holder_of_a_semaphore_restore_its_files() {
    let locks = Scratch::new();
    let [mut quick, mut slow, mut waiter] =
        ["a", "b", "c"].map(|who| with_slots(&at(&locks), who, 2));
    quick.acquire();
    slow.acquire();
    waiter.queue();

    recreate_directory(&locks);

    assert_eq!(quick.refresh(), Refresh::Retaken);
    waiter.queue();
    assert_eq!(slow.refresh(), Refresh::Retaken);
}

#[test]
fn a_waiter_stays_out_if_flock_has_recreated_the_file_of_an_unrecorded_holder() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, ""));
    freeze(holder.running.pid());
    for file in ["job.lock", "job.tasklock"] {
        fs::remove_file(locks.file(file)).unwrap();
    }
    let flock = Job::start(Cmd::new("flock").arg(locks.file("job.lock")));
    let mut waiter = job(&locks, "--wait 2s echo ran").start();
    waiter.wait_for_stderr("waiting for");

    flock.succeed();

    waiter.wait().expect_code(75).expect_exact_stdout("");
    thaw(holder.running.pid());
}

fn replace_lock_file(locks: &Scratch) {
    fs::rename(locks.write("new", ""), locks.file("job.lock")).unwrap();
}

/// A run with a hook that appends each event to the file `sent`.
fn notifying(locks: &Scratch, options: &str) -> Cmd {
    let hook = format!("echo $TASKLOCK_EVENT >>{}", locks.file("sent").display());
    job(locks, options).env("TASKLOCK_NOTIFY", hook)
}

#[test]
fn a_run_whose_lock_file_is_replaced_calls_its_hook_and_uses_up_an_attempt() {
    // The run notices the loss either at its next check, or when it releases the lock.
    for end in [Job::wait, Job::finish] {
        let locks = Scratch::new();
        let once = "--once-per 1000d --once-attempts 1";
        let holder = Job::start(notifying(&locks, once));
        replace_lock_file(&locks);
        end(holder).expect_code(79);
        assert_eq!(locks.read("sent"), "failed\n");

        let next = notifying(&locks, once).args(["echo", "ran"]).run();
        next.expect_exact_stdout("");
        assert_eq!(locks.read("sent"), "failed\ncrashed\n");
    }
}

#[test]
fn a_run_that_is_killed_after_losing_its_lock_file_is_reported_by_the_next_run() {
    let locks = Scratch::new();
    let holder = Job::start(notifying(&locks, "--on-lost continue"));
    replace_lock_file(&locks);
    wait_until!(holder.running.stderr().contains("lost \"job\""));
    holder.running.signal(SIGKILL);
    holder.finish();

    notifying(&locks, "true").run().expect_code(0);
    assert_eq!(locks.read("sent"), "crashed\n");
}

#[test]
fn a_locked_state_file_does_not_keep_a_job_running_after_its_lock_is_lost() {
    let locks = Scratch::new();
    let holder = Job::start(job(&locks, "--store-timeout 10m --ttl 1h"));
    let state_file = File::open(locks.file("job.tasklock")).unwrap();
    state_file.lock().unwrap();

    replace_lock_file(&locks);

    holder.wait().expect_code(79);
}

#[test]
fn a_release_after_a_forced_stop_spares_the_new_holder_whose_lock_file_is_missing() {
    let locks = Scratch::new();
    let [mut freed, mut holder] = ["freed", "holder"].map(|who| Client::new(&at(&locks), who));
    freed.acquire();
    let name = freed.claim.name.to_string();
    let force = subcommand(&locks, &format!("stop --force --yes {name}")).run();
    force.expect_code(0);
    holder.acquire();
    fs::remove_file(locks.file(&format!("{name}.lock"))).unwrap();

    let reply = freed.release(ReleaseReason::Cancelled);

    assert!(matches!(reply, Release::Lost(_)), "{reply:?}");
    expect_held(&locks, &name, "is held by holder");
}

#[test]
fn a_reader_that_has_lost_its_lock_keeps_no_writer_out() {
    let locks = Scratch::new();
    let reader = suspended_reader(&locks, job(&locks, "--on-lost continue"));
    recreate_directory(&locks);
    let writer = Job::start(job(&locks, ""));
    thaw(reader.running.pid());
    wait_until!(reader.running.stderr().contains("lost \"job\""));

    writer.succeed();

    expect_free(&locks, "job");
    reader.finish();
}
