//! The holders and waiters that `--replace` leaves alone.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, ReleaseReason, Replace};

use super::{HOUR, MINUTE};
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

/// `--replace running` stops the holder (exit code 79) only when the newer run can start in its place.
#[rstest]
#[ignore = "slow"]
fn the_holder_of_a_paused_lock_is_not_stopped_until_resume(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --ttl 6s"));
    host.tasklock("pause job 1h").run().expect_code(0);

    let newer = host
        .tasklock("--name job --wait 1h --replace running -- true")
        .start_waiting();
    host.tasklock("status --json job")
        .run()
        .expect_in_stdout("\"stop_requested_by\":null");

    host.tasklock("resume job").run().expect_code(0);
    holder.wait().expect_code(79);
    newer.wait().expect_code(0);
}

#[rstest]
#[ignore = "slow"]
fn a_nested_run_reports_a_deadlock_instead_of_replacing_its_parent(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let parent = host
        .tasklock("--name job --ttl 6s")
        .sh("tasklock --name job --wait 1h --replace running -- true; echo $?")
        .run();

    parent
        .expect_code(0)
        .expect_exact_stdout("64\n")
        .expect_in_stderr("deadlock");
}

/// A nested run can't get its parent's lock, so it exits with 64 and must leave the waiter alone.
/// Without the environment variable `TASKLOCK_CHAIN`, it has to recognize its parent in the store.
#[rstest]
fn a_deadlocked_nested_run_replaces_no_waiter_even_without_tasklock_chain(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut gate = host.work.gate("gate");
    // sudo(8) removes TASKLOCK_CHAIN in the same way.
    let script = "echo started; read _ <gate; unset TASKLOCK_CHAIN
        tasklock --name job --wait 1h --replace waiting -- true; echo $?";
    let mut parent = host.tasklock("--name job").sh(script).start();
    parent.wait_for_stdout("started\n");
    let waiter = host
        .tasklock("--name job --wait 1h -- echo ran")
        .start_waiting();

    gate.open();

    parent
        .wait()
        .expect_exact_stdout("started\n64\n")
        .expect_in_stderr("deadlock");
    waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
}

#[rstest]
#[case::minimum_hold("--min-hold 1h", false)]
#[case::pause("", true)]
#[ignore = "slow"]
fn a_run_that_will_time_out_before_it_can_start_replaces_nobody(
    #[case] holder_options: &str,
    #[case] is_paused: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock(&format!("--name job {holder_options}")));
    let mut waiter = host.client("waiter").waiting();
    if is_paused {
        host.client("admin").pause(2 * HOUR);
    }

    let mut newer = host
        .tasklock("--name job --wait 1s --replace running -- true")
        .start();
    // Keep repeating the waiter's request. Otherwise its record could expire on a busy machine, and the
    // newer run wouldn't know that there is a waiter to spare.
    wait_until!({
        waiter.expect_still_waiting();
        !newer.is_running()
    });

    newer.wait().expect_code(75);
    waiter.expect_still_waiting();
    assert_eq!(waiter.status().slots[0].stop_requested_by, None);
    waiter.release(ReleaseReason::Cancelled);
    holder.succeed();
}

/// `--replace` goes by when a run started, not by when its request arrives. The holder is a pipeline
/// step, whose success leaves the lock reserved for the next step.
#[rstest]
fn a_delayed_request_replaces_no_newer_holder_waiter_or_reservation(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").step_of("newer").keep(HOUR).holding();
    let mut waiter = host.client("waiter").waiting();
    let send_request_of_minute_old_run = || {
        let mut delayed = host.client("delayed").replace(Replace::Running);
        let reply = delayed.first_attempt(MINUTE);
        assert!(matches!(reply, Acquire::Queued(_)), "{reply:?}");
    };

    send_request_of_minute_old_run();
    holder.renew();

    holder.finish(SUCCEEDED);
    send_request_of_minute_old_run();
    let slot = waiter.queue().held.unwrap();
    assert_eq!(slot.reserved_for.as_deref(), Some("newer"));
}

#[rstest]
fn a_step_replaces_no_step_of_its_own_pipeline(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let step = || host.tasklock("--name job --step-of 1 --wait 1h --replace running");
    let first = Job::start(step());

    let second = step().arg("true").start_waiting();
    let third = step().arg("true").start_waiting();

    first.succeed();
    second.wait().expect_code(0);
    third.wait().expect_code(0);
}

/// Both modes make the outsider give up (75). `--replace waiting` spares the pipeline's waiting step,
/// so that no deployment is left half done. `--replace running` replaces that step too, and stops the
/// running step (79).
#[rstest]
fn only_replace_running_interrupts_the_pipeline_that_holds_the_lock(
    #[values("waiting", "running")] mode: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let running_step = Job::start(host.tasklock("--name job --step-of 1 --wait 1h"));
    let waiting_step = host
        .tasklock("--name job --step-of 1 --wait 1h --keep 0 -- true")
        .start_waiting();
    let outsider = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    let newer = host
        .tasklock(&format!("--name job --wait 1h --replace {mode} -- true"))
        .start();

    outsider.wait().expect_code(75);
    if mode == "waiting" {
        running_step.succeed();
        waiting_step.wait().expect_code(0);
    } else {
        running_step.wait().expect_code(79);
        waiting_step.wait().expect_code(75);
    }
    newer.wait().expect_code(0);
}

/// `--replace` affects only older runs. A nested run and a later pipeline step belong to the holder,
/// which is older than the waiter.
#[rstest]
fn neither_a_nested_run_nor_the_next_step_of_the_holder_replaces_a_waiter(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut first_step = host.client("step").step_of("older").keep(HOUR).holding();
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    let mut nested = host
        .client("nested")
        .slots(2)
        .replace(Replace::Running)
        .nested_in(&first_step);
    let reply = nested.first_attempt(Duration::ZERO);
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
    nested.finish(SUCCEEDED);
    first_step.finish(SUCCEEDED);

    host.tasklock("--name job --step-of older --keep 0 --wait 1h --replace running -- true")
        .run()
        .expect_code(0);

    waiter.wait().expect_code(0);
}

/// `--replace running` stops either all the holders in its way or none, because stopping only some
/// would waste their work. The writer has no `--slots`, so it needs the whole lock.
#[rstest]
#[ignore = "slow"]
fn no_holder_is_stopped_if_another_holder_would_still_keep_the_run_out(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut other_reader = host.client("other").slots(2).holding();
    let own_reader = host.client("own").slots(2).holding();
    // The writer needs both slots, but never stops the reader that has the same token.
    let mut writer = host
        .client("writer")
        .token(&own_reader.claim.token)
        .replace(Replace::Running);
    // A run only replaces holders that are clearly older.
    thread::sleep(Duration::from_millis(50));

    let reply = writer.first_attempt(Duration::ZERO);

    assert!(matches!(reply, Acquire::Queued(_)), "{reply:?}");
    other_reader.renew();
    let status = other_reader.status();
    assert_eq!(status.held().count(), 2);
    assert!(status.held().all(|slot| slot.stop_requested_by.is_none()));
}
