//! `--min-hold`: a lock that stays closed after its holder is done.

use std::thread;
use std::time::{Duration, Instant};

use tasklock::model::{Acquire, ReleaseReason, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, NOT_STARTED, SUCCEEDED, TRY};
use crate::support::{wait_for_some, wait_until};

promises_of_every_store! {
    a_minimum_hold_outlives_the_run
    a_minimum_hold_counts_from_the_grant_and_ends_by_itself
    a_run_that_was_not_started_keeps_nothing_closed
    only_force_ends_a_minimum_hold
    waiters_are_skipped_by_a_minimum_hold
    a_closed_slot_is_passed_over
    a_minimum_hold_outlives_a_crash
    the_last_run_shows_who_was_skipped_by_its_minimum_hold
}

const MIN_HOLD: Duration = Duration::from_secs(600);

fn closing(at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.min_hold = MIN_HOLD;
    run
}

/// Tries to take a lock that is closed. Returns for how long.
#[track_caller]
fn is_closed(at: &Location) -> Duration {
    match Client::new(at, "late").request(TRY) {
        Acquire::Skipped(Skip::MinHold(left)) => left,
        other => panic!("it is not closed: {other:?}"),
    }
}

fn a_minimum_hold_outlives_the_run(at: &Location) {
    for end in [FAILED, SUCCEEDED] {
        let mut run = closing(at, "a");
        run.acquire();
        assert!(run.holds(&Client::new(at, "b").expect_skipped()));
        run.finish(end);
        let left = is_closed(at);
        assert!(left <= MIN_HOLD && left > MIN_HOLD / 2, "{left:?}");
        let status = run.status();
        assert!(status.held().next().is_none() && !status.is_free());
        run.force_unlock();
    }
}

fn a_minimum_hold_counts_from_the_grant_and_ends_by_itself(at: &Location) {
    let mut long = Client::new(at, "longer than its minimum hold");
    long.claim.min_hold = Duration::from_millis(50);
    long.acquire();
    let granted = Instant::now();
    wait_until!(granted.elapsed() > long.claim.min_hold + Duration::from_millis(10));
    long.finish(FAILED);

    let mut short = Client::new(at, "shorter");
    short.claim.min_hold = Duration::from_secs(2);
    short.acquire();
    short.finish(FAILED);
    is_closed(at);
    wait_until!(short.status().is_free());
    Client::new(at, "next").acquire();
}

fn a_run_that_was_not_started_keeps_nothing_closed(at: &Location) {
    for end in [NOT_STARTED, ReleaseReason::Cancelled] {
        let mut run = closing(at, "a");
        run.acquire();
        run.finish(end);
        assert!(run.status().is_free());
    }
}

fn only_force_ends_a_minimum_hold(at: &Location) {
    let mut run = closing(at, "a");
    run.acquire();
    run.finish(FAILED);
    run.release(NOT_STARTED);
    Client::new(at, "stranger").release(NOT_STARTED);
    assert_eq!(run.request_stop(), []);
    is_closed(at);
    run.force_unlock();
    assert!(run.status().is_free());
    // A run that is ended by force leaves nothing closed either.
    closing(at, "b").acquire();
    run.force_unlock();
    Client::new(at, "c").acquire();
}

fn waiters_are_skipped_by_a_minimum_hold(at: &Location) {
    let mut holder = closing(at, "a");
    holder.acquire();
    let mut waiters = ["b", "c"].map(|who| Client::new(at, who));
    for waiter in &mut waiters {
        waiter.queue();
    }
    holder.finish(FAILED);
    // At the same time, because on lock files either of them may be the first.
    for waiter in waiters.map(|mut waiter| thread::spawn(move || waiter.wait())) {
        let answer = waiter.join().unwrap();
        assert!(
            matches!(answer, Acquire::Skipped(Skip::MinHold(_))),
            "{answer:?}"
        );
    }
    let waiting = holder.status().waiting;
    assert!(waiting.is_none_or(|count| count == 0), "{waiting:?}");
}

fn a_closed_slot_is_passed_over(at: &Location) {
    let mut runs = ["a", "b", "c"].map(|who| closing(at, who));
    runs.iter_mut().for_each(|run| run.claim.slots = 2);
    let [closed, holder, waiter] = &mut runs;
    closed.acquire();
    closed.finish(FAILED);
    assert_eq!(holder.acquire().slot, 1);
    // As long as a slot is held, waiting makes sense.
    assert!(holder.holds(&waiter.expect_skipped()));
    waiter.queue();
    holder.finish(NOT_STARTED);
    waiter.claim.min_hold = MIN_HOLD / 4;
    assert_eq!(waiter.wait_for_grant().slot, 1);
    waiter.finish(FAILED);
    // Both are closed: the shorter time counts.
    let mut late = Client::new(at, "late");
    late.claim.slots = 2;
    match late.request(TRY) {
        Acquire::Skipped(Skip::MinHold(left)) => assert!(left <= MIN_HOLD / 4, "{left:?}"),
        other => panic!("{other:?}"),
    }
}

fn a_minimum_hold_outlives_a_crash(at: &Location) {
    let mut run = closing(at, "a");
    run.claim.ttl = Some(Duration::from_millis(40));
    run.acquire();
    drop(run);
    wait_for_some!(match Client::new(at, "b").request(TRY) {
        Acquire::Skipped(Skip::MinHold(left)) => Some(left),
        Acquire::Skipped(Skip::Held(_)) => None,
        other => panic!("{other:?}"),
    });
}

fn the_last_run_shows_who_was_skipped_by_its_minimum_hold(at: &Location) {
    let mut run = closing(at, "a");
    run.acquire();
    run.finish(SUCCEEDED);
    for _ in 0..2 {
        is_closed(at);
    }
    run.force_unlock();
    // Also after the next one.
    for _ in 0..2 {
        let first = &run.history()[0];
        assert_eq!(
            (first.blocked, first.blocked_who.as_deref()),
            (2, Some("late"))
        );
        let mut next = Client::new(at, "b");
        next.acquire();
        next.finish(SUCCEEDED);
    }
}
