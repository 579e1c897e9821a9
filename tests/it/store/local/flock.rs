//! Sharing a lock file with flock(1).

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{expect_run_skipped, is_locked};
use crate::support::process::{guard_of, wait_for_end};
use crate::support::rights::{IS_PORTABLE, needs};
use crate::support::store::wait_for_wake;
use crate::support::{Host, Job, LockFiles, wait_until};

#[rstest]
#[case::plain_name("nightly backup.v2", "nightly backup.v2.lock")]
#[case::escaped_name("a/b%", "a%2Fb%25.lock")]
fn a_run_and_flock_exclude_each_other(#[case] name: &str, #[case] file: &str) {
    let host = Host::new(LockFiles);
    let tasklock = host.tasklock("--name").arg(name);
    let flock = |option| host.command("flock").arg(option).arg(host.locks.file(file));

    let holder = Job::start(tasklock.clone());
    flock("--nonblock").arg("true").run().expect_code(1);
    let waiter = flock("--exclusive").arg("true").start();
    holder.succeed().expect_silent();
    waiter.wait().expect_code(0);

    let holder = Job::start(flock("--exclusive"));
    expect_run_skipped(&host, name, "is held by a program other than tasklock");
    let waiter = tasklock.args(["--wait", "1m", "true"]).start_waiting();
    holder.succeed();
    waiter.wait().expect_code(0);
}

/// A waiter behind flock(1) blocks in flock(2), except in the portable build (as on macOS), which
/// polls and gets no wakeup. A waiter that kept the file during a pause would block other users of
/// flock(1).
#[test]
fn a_waiter_that_gets_the_file_from_flock_unlocks_it_if_it_cannot_start() {
    let host = Host::new(LockFiles);
    let flock = Job::start(host.command("flock").arg(host.locks.file("job.lock")));
    let mut waiter = host.client("waiter");
    waiter.queue();
    host.tasklock("pause job 1h").run().expect_code(0);
    waiter.queue();

    // The kernel hands the file to the waiter, which may not start because of the pause.
    flock.succeed();
    if !IS_PORTABLE {
        wait_for_wake(&*waiter.store);
    }
    waiter.queue();

    wait_until!(!is_locked(&host, "job.lock"));
}

#[test]
fn a_waiter_does_not_get_the_lock_through_a_file_that_was_replaced() {
    let host = Host::new(LockFiles);
    let [mut waiter, mut admin] = ["waiter", "admin"].map(|who| host.client(who));
    let flock = || Job::start(host.command("flock").arg(host.locks.file("job.lock")));
    let old_holder = flock();
    waiter.queue();

    // A forced unlock replaces the lock file, while the waiter is still blocked on the old file.
    admin.force_unlock();
    let new_holder = flock();

    old_holder.succeed();
    wait_for_wake(&*waiter.store);
    let blocked_by = waiter.queue().held;
    assert!(blocked_by.is_some());

    new_holder.succeed();
    waiter.wait_for_grant();
}

/// flock(1) wakes nobody, so a waiter behind it has to block in flock(2), even if the state file
/// still names an earlier run. A waiter that only polled would never get its turn among several
/// users of flock(1).
#[test]
fn the_kernel_wakes_a_waiter_even_if_the_records_do_not_show_flock() {
    needs!(Subreaper);
    for is_after_crash in [false, true] {
        let host = Host::new(LockFiles);
        let mut waiter = host.client("waiter");

        // The records show a crashed holder, or a reservation for the waiter's own pipeline.
        if is_after_crash {
            let crashed = Job::start(host.tasklock("--name job"));
            let guard = guard_of(crashed.child).unwrap();
            crashed.running.signal(Signal::SIGKILL);
            wait_for_end(guard);
        } else {
            host.tasklock("--name job --step-of 1 true")
                .run()
                .expect_code(0);
            waiter.claim.holder.step_of = Some("1".to_owned());
        }
        let flock = Job::start(host.command("flock").arg(host.locks.file("job.lock")));
        waiter.queue();

        flock.succeed();

        wait_for_wake(&*waiter.store);
        waiter.wait_for_grant();
    }
}
