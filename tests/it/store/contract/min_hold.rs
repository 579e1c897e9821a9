//! `--min-hold` keeps other runs out after the holder has finished.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, ReleaseReason, Skip};

use super::{HOUR, MINUTE, SHORT_TTL};
use crate::support::store::{Client, FAILED, NOT_STARTED, SUCCEEDED, TRY};
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// Returns how much of the minimum hold remains.
#[track_caller]
fn expect_skipped_by_min_hold(mut run: Client) -> Duration {
    match run.request(TRY) {
        Acquire::Skipped(Skip::MinHold {
            left: remaining, ..
        }) => remaining,
        other => panic!("there is no minimum hold: {other:?}"),
    }
}

#[rstest]
fn a_minimum_hold_outlives_the_run(
    #[values(FAILED, SUCCEEDED)] outcome: ReleaseReason,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").min_hold(10 * MINUTE).holding();
    assert!(holder.holds(&host.client("early").expect_skipped()));

    holder.finish(outcome);

    let remaining = expect_skipped_by_min_hold(host.client("late"));
    assert!(
        remaining > 5 * MINUTE && remaining <= 10 * MINUTE,
        "{remaining:?}"
    );
    let status = holder.status();
    assert_eq!(status.held().count(), 0);
    assert!(!status.is_free());
}

#[rstest]
fn a_minimum_hold_outlives_a_crash(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    host.client("crashing")
        .min_hold(HOUR)
        .ttl(SHORT_TTL)
        .holding()
        .crash();

    wait_until!(match host.client("late").request(TRY) {
        Acquire::Skipped(Skip::MinHold { .. }) => true,
        // The crashed run's lease hasn't expired yet.
        Acquire::Skipped(Skip::Held(_)) => false,
        other => panic!("{other:?}"),
    });
}

#[rstest]
#[ignore = "slow"]
fn a_minimum_hold_counts_from_the_grant(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = host
        .client("holder")
        .min_hold(Duration::from_millis(50))
        .holding();

    thread::sleep(Duration::from_millis(60));
    holder.finish(FAILED);

    host.client("next").acquire();
}

#[rstest]
#[ignore = "slow"]
fn a_minimum_hold_expires(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut run = host.client("a").min_hold(Duration::from_secs(2));
    run.run_job(FAILED);
    expect_skipped_by_min_hold(host.client("early"));

    wait_until!(run.status().is_free());

    host.client("next").acquire();
}

#[rstest]
fn a_run_whose_command_never_started_leaves_no_minimum_hold(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for reason in [NOT_STARTED, ReleaseReason::Cancelled] {
        let mut holder = host.client("holder").min_hold(HOUR).holding();
        holder.finish(reason);

        assert!(holder.status().is_free());
    }
}

/// A release with `NOT_STARTED` normally leaves no minimum hold, but it can't cancel the minimum hold
/// of a run that has already finished. Neither can a stop request.
#[rstest]
fn only_a_forced_unlock_cancels_a_minimum_hold(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    let mut run = host.client("a").min_hold(HOUR);
    run.run_job(FAILED);

    run.release(NOT_STARTED);
    host.client("stranger").release(NOT_STARTED);
    assert_eq!(admin.request_stop(), []);
    expect_skipped_by_min_hold(host.client("late"));

    admin.force_unlock();
    assert!(admin.status().is_free());

    // It also cancels the minimum hold of a run that never released the lock.
    host.client("crashing").min_hold(HOUR).holding().crash();
    admin.force_unlock();
    host.client("next").acquire();
}

#[rstest]
fn waiters_are_skipped_by_a_minimum_hold(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").min_hold(HOUR).holding();
    let waiters = ["a", "b"].map(|who| host.client(who).waiting());

    holder.finish(FAILED);

    // They wait concurrently, because the kernel may hand the lock file to either of them.
    for thread in waiters.map(|mut waiter| thread::spawn(move || waiter.wait())) {
        let reply = thread.join().unwrap();
        assert!(
            matches!(reply, Acquire::Skipped(Skip::MinHold { .. })),
            "{reply:?}"
        );
    }
    assert_eq!(holder.status().waiting.unwrap_or(0), 0);
}

#[rstest]
fn a_minimum_hold_blocks_only_its_own_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.client("in slot 0")
        .slots(2)
        .min_hold(HOUR)
        .run_job(FAILED);

    let mut holder = host.client("holder").slots(2).min_hold(HOUR);
    assert_eq!(holder.acquire().slot, 1);

    // A run may wait as long as any slot has a holder.
    let mut waiter = host.client("waiter").slots(2).min_hold(5 * MINUTE);
    assert!(holder.holds(&waiter.expect_skipped()));
    waiter.queue();
    holder.finish(NOT_STARTED);
    assert_eq!(waiter.wait_for_grant().slot, 1);
    waiter.finish(FAILED);

    // Now both slots have a minimum hold, and a skipped run learns of the shorter one.
    let remaining = expect_skipped_by_min_hold(host.client("late").slots(2));
    assert!(remaining <= 5 * MINUTE, "{remaining:?}");
}

/// Skips during a minimum hold are counted (`blocked`) in the history entry of the run that set it.
/// They stay there after a forced unlock has cancelled the minimum hold, and after the next run.
#[rstest]
fn the_history_shows_who_was_skipped_by_a_minimum_hold(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    host.client("first").min_hold(HOUR).run_job(SUCCEEDED);
    expect_skipped_by_min_hold(host.client("late"));
    expect_skipped_by_min_hold(host.client("late"));
    admin.force_unlock();

    let before_next_run = admin.history();
    host.client("next").run_job(SUCCEEDED);
    let after_next_run = admin.history();

    for history in [before_next_run, after_next_run] {
        assert_eq!(history[0].blocked, 2);
        assert_eq!(history[0].blocked_who.as_deref(), Some("late"));
    }
}
