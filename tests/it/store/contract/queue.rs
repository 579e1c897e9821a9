//! Waiting for a lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::Duration;

use tasklock::model::{Acquire, Fence, ReleaseReason, RunOutcome, Skip};
use tasklock::store::Location;

use super::pausing::pause_as_ann;
use crate::support::store::{
    Client, FAILED, QUEUE, TIMEOUT, TRY, name, wait_for_wake, wakes_within,
};

promises! {
    [local redis redis_cluster]
    a_waiter_learns_who_holds_the_lock
    a_release_wakes_the_waiter
    a_waiter_that_left_or_crashed_is_passed_over
    a_crash_of_the_holder_lets_the_waiter_in
    a_lock_freed_by_force_goes_to_the_waiter
    twenty_waiters_get_the_lock_one_at_a_time
    waiters_are_served_in_the_order_of_their_arrival
    waiters_keep_their_order_with_slots_and_during_a_pause
    a_suspended_waiter_delays_the_others_only_briefly
    a_single_try_does_not_overtake_a_waiter
    status_shows_the_waiters_in_order
}

promises! {
    [redis redis_cluster]
    only_the_first_waiter_is_woken
    a_waiter_that_was_released_does_not_come_back
    a_waiter_gets_the_lock_of_a_killed_run_at_once
}

#[track_caller]
fn hold(at: &Location) -> Client {
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    holder
}

#[track_caller]
fn waiter(at: &Location, who: &str) -> Client {
    let mut waiter = Client::new(at, who);
    waiter.queue();
    waiter
}

fn a_waiter_learns_who_holds_the_lock(at: &Location) {
    let holder = hold(at);
    let mut waiters = Vec::new();
    for position in 1..=3 {
        let mut waiter = Client::new(at, "a");
        let queued = waiter.queue();
        assert!(
            queued.position.is_none_or(|it| it == position),
            "{queued:?}"
        );
        assert!(queued.retry_in > Duration::ZERO && queued.retry_in < TIMEOUT);
        assert!(holder.holds(&queued.held.unwrap()));
        waiters.push(waiter);
    }
}

fn a_release_wakes_the_waiter(at: &Location) {
    let mut holder = hold(at);
    for who in ["a", "b"] {
        let mut waiter = waiter(at, who);
        assert!(!wakes_within(&*waiter.store, Duration::ZERO));
        holder.finish(FAILED);
        wait_for_wake(&*waiter.store);
        waiter.wait_for_grant();
        waiter.renew();
        holder = waiter;
    }
}

fn a_waiter_that_left_or_crashed_is_passed_over(at: &Location) {
    let mut holder = hold(at);
    let (mut left, crashed) = (waiter(at, "left"), waiter(at, "crashed"));
    let mut next = waiter(at, "next");
    left.release(ReleaseReason::Cancelled);
    drop(crashed);
    holder.finish(FAILED);
    next.wait_for_grant();
}

fn a_crash_of_the_holder_lets_the_waiter_in(at: &Location) {
    let mut holder = Client::new(at, "holder");
    holder.claim.ttl = Some(Duration::from_secs(2));
    let fence = holder.acquire().fence;
    let mut waiter = waiter(at, "a");
    drop(holder);
    assert!(waiter.wait_for_grant().fence > fence);
}

fn a_waiter_gets_the_lock_of_a_killed_run_at_once(at: &Location) {
    let mut killed = hold(at);
    let mut waiter = waiter(at, "a");
    let expire = |run: &Client| {
        at.open(drop)
            .admin()
            .expire(&run.claim, 0, TIMEOUT)
            .unwrap()
    };
    expire(&waiter);
    killed.renew();
    expire(&killed);
    waiter.wait_for_grant();
    expire(&killed);
    waiter.renew();
    assert_eq!(
        waiter.status().last_run().unwrap().outcome,
        RunOutcome::Vanished
    );
}

fn a_lock_freed_by_force_goes_to_the_waiter(at: &Location) {
    let mut holder = hold(at);
    let mut waiter = waiter(at, "a");
    assert_eq!(holder.force_unlock().len(), 1);
    waiter.wait_for_grant();
    waiter.renew();
    assert!(waiter.holds(&Client::new(at, "b").expect_skipped()));
}

fn twenty_waiters_get_the_lock_one_at_a_time(at: &Location) {
    let mut holder = hold(at);
    let inside = Arc::new(AtomicU32::new(0));
    let start = |number| {
        let mut waiter = waiter(at, &format!("waiter {number}"));
        let inside = Arc::clone(&inside);
        thread::spawn(move || {
            let fence = waiter.wait_for_grant().fence;
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0);
            thread::yield_now();
            inside.fetch_sub(1, Ordering::SeqCst);
            waiter.finish(FAILED);
            fence
        })
    };
    let waiters: Vec<_> = (0..20).map(start).collect();
    holder.finish(FAILED);
    let mut fences: Vec<Fence> = waiters.into_iter().map(|it| it.join().unwrap()).collect();
    fences.sort_unstable();
    fences.dedup();
    assert_eq!(fences.len(), 20);
    let status = holder.status();
    assert!(
        status.is_free() && status.waiting.is_none_or(|count| count == 0),
        "{status:?}"
    );
}

fn waiters_are_served_in_the_order_of_their_arrival(at: &Location) {
    let mut holder = hold(at);
    let mut waiters = Vec::from(["a", "b", "c"].map(|who| waiter(at, who)));
    while !waiters.is_empty() {
        holder.finish(FAILED);
        // Asking again and again brings no waiter forward.
        for later in &mut waiters[1..] {
            later.queue();
        }
        holder = waiters.remove(0);
        holder.wait_for_grant();
    }
}

fn waiters_keep_their_order_with_slots_and_during_a_pause(at: &Location) {
    pause_as_ann(at, "job");
    let mut waiters = ["a", "b", "c"].map(|who| Client::new(at, who));
    for waiter in &mut waiters {
        waiter.claim.slots = 3;
        waiter.queue();
    }
    let mut admin = at.open(drop);
    admin.admin().resume(&name("job"), TIMEOUT).unwrap();

    for next in 0..waiters.len() {
        for later in waiters[next + 1..].iter_mut().rev() {
            later.queue();
        }
        assert_eq!(waiters[next].wait_for_grant().slot as usize, next);
    }
}

fn a_suspended_waiter_delays_the_others_only_briefly(at: &Location) {
    pause_as_ann(at, "job");
    let suspended = waiter(at, "suspended");
    let mut next = waiter(at, "next");
    next.store.admin().resume(&name("job"), TIMEOUT).unwrap();

    let skip = Skip::WaiterAhead(suspended.claim.holder.clone());
    assert_eq!(Client::new(at, "late").request(TRY), Acquire::Skipped(skip));
    next.wait_for_grant();
}

fn only_the_first_waiter_is_woken(at: &Location) {
    let mut holder = hold(at);
    let (mut first, second) = (waiter(at, "a"), waiter(at, "b"));
    holder.finish(FAILED);
    wait_for_wake(&*first.store);
    first.wait_for_grant();
    assert!(!wakes_within(&*second.store, Duration::ZERO));
    first.finish(FAILED);
    wait_for_wake(&*second.store);
}

fn a_single_try_does_not_overtake_a_waiter(at: &Location) {
    let mut holder = hold(at);
    let mut waiter = waiter(at, "a");
    assert!(holder.holds(&Client::new(at, "b").expect_skipped()));
    holder.finish(FAILED);
    let answer = Client::new(at, "c").request(TRY);
    assert_eq!(
        answer,
        Acquire::Skipped(Skip::WaiterAhead(waiter.claim.holder.clone()))
    );
    waiter.wait_for_grant();
}

fn status_shows_the_waiters_in_order(at: &Location) {
    let mut holder = hold(at);
    let mut waiters = ["a", "b", "c"].map(|who| waiter(at, who));
    let status = holder.status();
    assert_eq!(status.waiting, Some(3));
    for (waiter, shown) in waiters.iter().zip(&status.waiters) {
        assert_eq!(shown.holder, waiter.claim.holder);
        assert!(shown.since <= status.now);
    }
    waiters[1].release(ReleaseReason::Skipped);
    assert_eq!(holder.status().waiting, Some(2));
}

fn a_waiter_that_was_released_does_not_come_back(at: &Location) {
    let mut holder = hold(at);
    let mut waiter = waiter(at, "a");
    waiter.release(ReleaseReason::Skipped);
    assert_eq!(waiter.request(QUEUE), Acquire::Refused);
    assert_eq!(holder.status().waiting, Some(0));
    holder.finish(FAILED);
    assert_eq!(waiter.request(QUEUE), Acquire::Refused);
}
