//! What becomes of a pipeline's reservation, however its steps finish. `docs/design.md` has the rules.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Detail, EndReservation, Release, ReleaseReason, Replace, Skip};

use super::HOUR;
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, first_slot, name};
use crate::support::{Host, LockFiles, Redis, Store};

/// A run with `--step-of PIPELINE --keep 1h`.
fn reserving_step(host: &Host, pipeline: &str) -> Client {
    host.client(pipeline).step_of(pipeline).keep(HOUR)
}

/// A run with `--step-of PIPELINE --keep 0`.
fn last_step(host: &Host, pipeline: &str) -> Client {
    host.client(pipeline).step_of(pipeline)
}

/// Sends the request of `tasklock release --step-of PIPELINE`.
fn end_reservation(host: &Host, pipeline: &str) -> EndReservation {
    let mut client = host.client("admin");
    let admin = client.store.admin();
    admin
        .end_reservation(&name("job"), pipeline, TIMEOUT)
        .unwrap()
}

/// A successful step's release reserves the lock for its pipeline. If the reply is lost, the step sends
/// the release again.
#[rstest]
fn a_repeated_release_keeps_the_reservation(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut step = reserving_step(&host, "4711").holding();

    for _ in 0..2 {
        assert_eq!(step.release(SUCCEEDED), Release::Released);

        let slot = host.client("other").expect_skipped();
        assert_eq!(slot.reserved_for.as_deref(), Some("4711"));
    }
}

/// A pipeline is overtaken if another run gets the lock between its steps. Its retried step can't run,
/// so that step's `--replace waiting` mustn't make the waiter give up.
#[rstest]
fn an_overtaken_step_replaces_no_waiter(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    reserving_step(&host, "old").run_job(FAILED);
    let mut holder = reserving_step(&host, "current").holding();
    let mut waiter = reserving_step(&host, "newest").waiting();
    holder.wait_for_clock_tick();

    let mut retried = reserving_step(&host, "old").replace(Replace::Waiting);
    let reply = retried.first_attempt(Duration::ZERO);

    assert!(
        matches!(reply, Acquire::Skipped(Skip::Overtaken(_))),
        "{reply:?}"
    );
    waiter.expect_still_waiting();
}

/// Pipeline 1 keeps the lock reserved between its two steps, while four other pipelines queue up.
#[rstest]
#[ignore = "slow"]
fn waiters_keep_their_order_behind_a_reservation(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    reserving_step(&host, "1").run_job(SUCCEEDED);
    let [second, crashing, third, fourth] =
        ["2", "crashing", "3", "4"].map(|pipeline| last_step(&host, pipeline).waiting());
    crashing.crash();

    last_step(&host, "1").run_job(SUCCEEDED);

    let mut waiters = vec![second, third, fourth];
    while !waiters.is_empty() {
        let mut next = waiters.remove(0);
        for later in waiters.iter_mut().rev() {
            later.expect_still_waiting();
        }
        next.wait_for_grant();
        next.finish(SUCCEEDED);
    }
}

#[rstest]
fn only_the_last_step_of_a_pipeline_counts_as_a_success(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut observer = host.client("observer");
    let nightly = |step: Client| step.once_since_ago(HOUR);

    nightly(reserving_step(&host, "1")).run_job(SUCCEEDED);
    nightly(last_step(&host, "1")).run_job(FAILED);
    assert_eq!(observer.status().last_success, None);

    nightly(last_step(&host, "1")).run_job(SUCCEEDED);
    assert!(observer.status().last_success.is_some());
    let skip = nightly(reserving_step(&host, "2")).skip_reason();
    assert_eq!(skip, Some(Skip::DoneInPeriod(None)));
}

/// Only the earlier steps have `--once-per`, but the job counts as done when the last step succeeds.
#[rstest]
fn a_period_is_done_once_the_pipeline_of_its_step_has_finished(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    // Successful steps don't use up the period's two attempts.
    for _ in 0..3 {
        reserving_step(&host, "1").once_per(HOUR).run_job(SUCCEEDED);
    }
    last_step(&host, "1").run_job(SUCCEEDED);

    let skip = reserving_step(&host, "2").once_per(HOUR).skip_reason();
    assert_eq!(skip, Some(Skip::DoneInPeriod(None)));
}

/// A pipeline carries on after `--once-key` has skipped a step. Like a successful step, the skipped
/// step therefore extends its pipeline's reservation to `--keep`, or frees the lock if it is the last
/// step.
#[rstest]
fn a_step_that_is_skipped_as_done_still_applies_its_keep_to_the_reservation(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    reserving_step(&host, "1").once_key("v1").run_job(SUCCEEDED);
    let slot_after_skipping = |step: Client| {
        let mut step = step.once_key("v1");
        assert_eq!(step.request(TRY), Acquire::Skipped(Skip::DoneForKey));
        first_slot(step.store.admin(), "job")
    };

    // A step of another pipeline changes nothing.
    let slot = slot_after_skipping(last_step(&host, "2"));
    assert_eq!(slot.reserved_for.as_deref(), Some("1"));

    let slot = slot_after_skipping(reserving_step(&host, "1").keep(3 * HOUR));
    assert!(slot.lease_left() > Some(2 * HOUR));

    let slot = slot_after_skipping(last_step(&host, "1"));
    assert!(!slot.is_taken(slot.now), "{slot:?}");

    // A skipped step doesn't reserve a free lock, and isn't a success.
    let slot = slot_after_skipping(reserving_step(&host, "1"));
    assert!(!slot.is_taken(slot.now), "{slot:?}");
    assert_eq!(host.client("observer").status().last_success, None);
}

/// After a last or failed step, the lock is kept only to give a waiting step of that pipeline its turn.
/// If `--once-key` then skips the waiting step, the lock is freed despite that step's `--keep`.
#[rstest]
fn a_waiting_step_that_is_done_reserves_nothing_for_a_finished_or_failed_pipeline(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let mut running = last_step(&host, "finished").once_key("v1").holding();
    let mut waiter = reserving_step(&host, "finished").once_key("v1").waiting();
    running.finish(SUCCEEDED);
    assert_eq!(waiter.wait(), Acquire::Skipped(Skip::DoneForKey));
    assert!(waiter.status().is_free());

    // The key is done by now, so this waiter has to join the queue before it gets the key.
    let mut running = reserving_step(&host, "failed").holding();
    let mut waiter = reserving_step(&host, "failed").waiting().once_key("v1");
    running.finish(FAILED);
    assert_eq!(waiter.wait(), Acquire::Skipped(Skip::DoneForKey));
    assert!(waiter.status().is_free());
}

/// Once a pipeline has the lock, its waiting steps go before all other waiters, even earlier ones.
#[rstest]
#[case::killed(Client::kill)]
#[case::unlocked_by_force(|mut step: Client| drop(step.force_unlock()))]
#[case::cancelled(|mut step: Client| step.finish(ReleaseReason::Cancelled))]
#[ignore = "slow"]
fn waiting_steps_go_first_even_if_the_running_step_is_aborted(
    #[case] abort: fn(Client),
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let step = |who| host.client(who).step_of("4711");

    // One step arrives before its pipeline gets the lock, and one step afterwards.
    let mut blocker = host.client("blocker").holding();
    let mut first_step = step("first").waiting();
    let mut outsider = host.client("outsider").waiting();
    let early_step = step("early").waiting();
    blocker.finish(SUCCEEDED);
    first_step.wait_for_grant();
    let late_step = step("late").waiting();

    abort(first_step);

    for mut next in [early_step, late_step] {
        outsider.expect_still_waiting();
        next.wait_for_grant();
        next.finish(SUCCEEDED);
    }
    outsider.wait_for_grant();
    outsider.finish(SUCCEEDED);
}

/// The other run is ahead of `waiter` in the order of arrival.
#[rstest]
fn a_step_keeps_its_turn_when_another_step_stops_waiting(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let step = |who| host.client(who).step_of("4711");
    let mut running = step("running").holding();
    let mut other = host.client("other").waiting();
    let mut waiter = step("waiter").waiting();

    step("cancelled")
        .waiting()
        .release(ReleaseReason::Cancelled);
    running.finish(SUCCEEDED);

    other.expect_still_waiting();
    waiter.wait_for_grant();
}

/// Both steps join the queue before their pipeline has the lock, and the other run arrives between them.
#[rstest]
fn a_step_that_waited_behind_another_run_keeps_its_turn(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut outsider = host.client("outsider").holding();
    let mut first = host.client("first").step_of("4711").waiting();
    let mut other = host.client("other").waiting();
    let mut second = host.client("second").step_of("4711").waiting();

    outsider.finish(SUCCEEDED);
    first.wait_for_grant();
    first.finish(SUCCEEDED);

    other.expect_still_waiting();
    second.wait_for_grant();
}

/// A successful step reserves the lock for its pipeline. `tasklock release --step-of PIPELINE` ends
/// that reservation, which doesn't count as a success of the job.
#[rstest]
fn a_reservation_can_be_released_only_by_its_pipeline_and_only_between_steps(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    assert_eq!(end_reservation(&host, "1"), EndReservation::NotReserved);

    let mut running = reserving_step(&host, "1").holding();
    let reply = end_reservation(&host, "1");
    assert!(
        matches!(reply, EndReservation::StepRunning(ref slot) if running.holds(slot)),
        "{reply:?}"
    );
    assert_eq!(end_reservation(&host, "2"), EndReservation::NotReserved);

    running.finish(SUCCEEDED);
    assert_eq!(end_reservation(&host, "2"), EndReservation::NotReserved);
    let mut waiter = host.client("waiter").waiting();

    assert_eq!(end_reservation(&host, "1"), EndReservation::Ended);
    assert_eq!(end_reservation(&host, "1"), EndReservation::NotReserved);
    waiter.wait_for_grant();
    assert_eq!(waiter.status().last_success, None);
}

/// A pipeline is cancelled by ending its reservation before its last step. Once another pipeline has
/// run, continuing would overwrite a newer deployment.
#[rstest]
fn a_cancelled_pipeline_can_continue_only_until_another_run_starts(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    reserving_step(&host, "1").run_job(SUCCEEDED);
    end_reservation(&host, "1");

    reserving_step(&host, "1").run_job(SUCCEEDED);
    end_reservation(&host, "1");

    last_step(&host, "2").run_job(SUCCEEDED);
    let reply = reserving_step(&host, "1").request(TRY);
    assert!(
        matches!(reply, Acquire::Skipped(Skip::Overtaken(_))),
        "{reply:?}"
    );
}

/// A rollback reruns a step of an old pipeline. Such a step is refused as overtaken only if its
/// pipeline never finished, and a failed or cancelled rollback doesn't undo that finish.
#[rstest]
fn a_finished_pipeline_can_be_rolled_back_to_again_and_again(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    last_step(&host, "good").run_job(SUCCEEDED);

    for (newer, rollback_outcome) in [("2", SUCCEEDED), ("3", FAILED), ("4", SUCCEEDED)] {
        last_step(&host, newer).run_job(SUCCEEDED);

        // The rollback is granted the lock, although a newer pipeline has run.
        reserving_step(&host, "good").run_job(rollback_outcome);
        end_reservation(&host, "good");
    }
}

/// The store records the last request of each participant (a `user@host`), so that `status` can explain
/// why it was skipped.
#[rstest]
fn a_skip_names_the_pipeline_that_the_lock_is_reserved_for(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    reserving_step(&host, "4711").run_job(SUCCEEDED);
    let mut cron = host.client("cron");

    cron.expect_skipped();

    let participants = cron.status_with(Detail::Participants).participants;
    let skipped = participants.iter().find(|run| run.who == "cron").unwrap();
    assert_eq!(skipped.reserved_for.as_deref(), Some("4711"));
}

/// The next step is granted the reserved lock, but gives it back without running its command. The
/// reservation then continues with its original expiry time.
#[rstest]
fn a_cancelled_grant_restores_the_reservation(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    reserving_step(&host, "1").run_job(SUCCEEDED);
    let reserved_until = host.client("observer").status().slots[0].ends;

    last_step(&host, "1")
        .holding()
        .release(ReleaseReason::Cancelled);

    let reservation = last_step(&host, "2").expect_skipped();
    assert_eq!(reservation.reserved_for.as_deref(), Some("1"));
    assert_eq!(reservation.ends, reserved_until);
    last_step(&host, "1").acquire();
}

/// A run with `--slots` that a step's command starts may hold a slot beside that step. The next step
/// has no `--slots`, so it needs every slot to be free.
#[rstest]
fn the_next_step_waits_for_a_run_that_was_nested_in_the_previous_step(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut first = reserving_step(&host, "1").holding();
    let mut nested = host
        .client("nested")
        .slots(2)
        .min_hold(HOUR)
        .nested_in(&first)
        .holding();
    first.finish(SUCCEEDED);

    let mut second = last_step(&host, "1").waiting();

    // The step doesn't also wait for the nested run's minimum hold.
    nested.finish(SUCCEEDED);
    second.wait_for_grant();
}
