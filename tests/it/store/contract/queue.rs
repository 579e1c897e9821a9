//! `--wait`: runs get the lock in the order in which they arrived.

use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, ReleaseReason, RunOutcome, Skip};

use super::HOUR;
use crate::support::store::{Client, FAILED, QUEUE, TIMEOUT, wait_for_wake, wakes_within};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store};

#[rstest]
fn a_waiter_learns_its_position_and_who_holds_the_lock(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let holder = host.client("holder").holding();
    let mut waiters = ["a", "b", "c"].map(|who| host.client(who));

    for (waiter, position) in waiters.iter_mut().zip(1..) {
        let queued = waiter.queue();

        assert_eq!(queued.position, Some(position));
        assert!(queued.retry_in > Duration::ZERO && queued.retry_in < TIMEOUT);
        assert!(holder.holds(&queued.held.unwrap()));
    }
}

#[rstest]
fn a_release_wakes_the_waiter(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();

    // In the second round, the holder is itself a former waiter.
    for who in ["a", "b"] {
        let mut waiter = host.client(who).waiting();
        assert!(!wakes_within(&*waiter.store, Duration::ZERO));

        holder.finish(FAILED);

        wait_for_wake(&*waiter.store);
        waiter.wait_for_grant();
        waiter.renew();
        holder = waiter;
    }
}

#[rstest]
#[ignore = "slow"]
fn a_release_wakes_only_the_first_waiter(#[values(Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut first = host.client("first").waiting();
    let second = host.client("second").waiting();

    holder.finish(FAILED);
    wait_for_wake(&*first.store);
    first.wait_for_grant();
    assert!(!wakes_within(&*second.store, Duration::ZERO));

    first.finish(FAILED);
    wait_for_wake(&*second.store);
}

#[rstest]
fn a_waiter_that_was_cancelled_or_crashed_is_passed_over(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut cancelled = host.client("cancelled").waiting();
    let crashing = host.client("crashing").waiting();
    let mut next = host.client("next").waiting();

    cancelled.release(ReleaseReason::Cancelled);
    crashing.crash();
    holder.finish(FAILED);

    next.wait_for_grant();
}

#[rstest]
#[ignore = "slow"]
fn a_waiter_gets_the_lock_after_the_holder_crashes(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").ttl(Duration::from_secs(2));
    let fence = holder.acquire().fence;
    let mut waiter = host.client("waiter").waiting();

    holder.crash();

    assert!(waiter.wait_for_grant().fence > fence);
}

#[rstest]
fn expiring_the_lease_of_a_killed_run_frees_only_that_runs_lock(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut killed = host.client("killed").ttl(HOUR).holding();
    let mut waiter = host.client("waiter").waiting();
    // The guard process sends this request when its tasklock has been killed.
    let expire_lease_of = |run: &Client| {
        let mut guard = host.client("guard");
        guard.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();
    };

    expire_lease_of(&waiter);
    killed.renew();

    expire_lease_of(&killed);
    waiter.wait_for_grant();

    expire_lease_of(&killed);
    waiter.renew();
    assert_eq!(
        waiter.status().last_run().unwrap().outcome,
        RunOutcome::Vanished
    );
}

#[rstest]
fn a_lock_that_is_freed_by_force_goes_to_the_waiter(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let _holder = host.client("holder").holding();
    let mut waiter = host.client("waiter").waiting();

    assert_eq!(host.client("admin").force_unlock().len(), 1);

    waiter.wait_for_grant();
    waiter.renew();
    assert!(waiter.holds(&host.client("late").expect_skipped()));
}

#[rstest]
#[ignore = "slow"]
fn twenty_waiters_get_the_lock_one_after_another_with_distinct_fences(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let running_jobs = AtomicU32::new(0);
    let run_when_granted = |mut waiter: Client| {
        let fence = waiter.wait_for_grant().fence;
        assert_eq!(running_jobs.fetch_add(1, Ordering::SeqCst), 0);
        thread::yield_now();
        running_jobs.fetch_sub(1, Ordering::SeqCst);
        waiter.finish(FAILED);
        fence
    };

    let mut fences: Vec<_> = thread::scope(|scope| {
        let mut threads = Vec::new();
        for number in 0..20 {
            let waiter = host.client(&format!("waiter {number}")).waiting();
            threads.push(scope.spawn(|| run_when_granted(waiter)));
        }
        holder.finish(FAILED);
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    });

    fences.sort_unstable();
    fences.dedup();
    assert_eq!(fences.len(), 20);
    let status = holder.status();
    assert!(status.is_free(), "{status:?}");
    assert_eq!(status.waiting.unwrap_or(0), 0);
}

#[rstest]
#[ignore = "slow"]
fn waiters_are_served_in_the_order_of_their_arrival(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let [mut first, mut second, mut third] = ["a", "b", "c"].map(|who| host.client(who).waiting());

    holder.finish(FAILED);
    second.expect_still_waiting();
    third.expect_still_waiting();
    first.wait_for_grant();

    first.finish(FAILED);
    third.expect_still_waiting();
    second.wait_for_grant();

    second.finish(FAILED);
    third.wait_for_grant();
}

#[rstest]
#[ignore = "slow"]
fn waiters_keep_their_order_when_resume_frees_several_slots(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    admin.pause(HOUR);
    let [mut first, mut second, mut third] =
        ["a", "b", "c"].map(|who| host.client(who).slots(3).waiting());

    admin.resume();

    third.expect_still_waiting();
    second.expect_still_waiting();
    let mut slots = vec![first.wait_for_grant().slot];
    third.expect_still_waiting();
    slots.push(second.wait_for_grant().slot);
    slots.push(third.wait_for_grant().slot);

    assert_eq!(slots, [0, 1, 2]);
}

#[rstest]
#[ignore = "slow"]
fn a_suspended_waiter_delays_the_others_only_briefly(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    admin.pause(HOUR);
    // This waiter never repeats its request, as if it had been stopped with Ctrl-Z.
    let suspended = host.client("suspended").waiting();
    let mut next = host.client("next").waiting();

    admin.resume();

    let waiter_ahead = Skip::WaiterAhead(suspended.claim.holder.clone());
    assert_eq!(host.client("late").skip_reason(), Some(waiter_ahead));
    next.wait_for_grant();
}

#[rstest]
#[ignore = "slow"]
fn a_run_without_wait_does_not_overtake_a_waiter(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut waiter = host.client("waiter").waiting();
    assert!(holder.holds(&host.client("early").expect_skipped()));

    holder.finish(FAILED);

    let waiter_ahead = Skip::WaiterAhead(waiter.claim.holder.clone());
    assert_eq!(host.client("late").skip_reason(), Some(waiter_ahead));
    waiter.wait_for_grant();
}

#[rstest]
#[ignore = "slow"]
fn status_shows_the_waiters_in_order(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut waiters = ["a", "b", "c"].map(|who| host.client(who).waiting());

    let status = holder.status();
    assert_eq!(status.waiting, Some(3));
    assert_eq!(status.waiters.len(), 3);
    for (waiter, shown) in waiters.iter().zip(&status.waiters) {
        assert_eq!(shown.holder, waiter.claim.holder);
        assert!(shown.since <= status.now);
    }

    waiters[1].release(ReleaseReason::Skipped);
    assert_eq!(holder.status().waiting, Some(2));
}

/// The network may deliver a request after the release with which its run left the queue. That request
/// mustn't queue or grant anything, because the run has exited.
#[rstest]
fn a_late_request_from_a_waiter_that_gave_up_is_refused(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut waiter = host.client("waiter").waiting();

    waiter.release(ReleaseReason::Skipped);
    assert_eq!(waiter.request(QUEUE), Acquire::Refused);
    assert_eq!(holder.status().waiting, Some(0));

    holder.finish(FAILED);
    assert_eq!(waiter.request(QUEUE), Acquire::Refused);
}
