//! What a store records about past runs and skips.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Attempt, ReleaseReason, RunOutcome, Skip};

use super::{MINUTE, SHORT_TTL};
use crate::support::store::{FAILED, SUCCEEDED, TRY, exit};
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

const MINUTE_MS: u64 = 60_000;

fn recorded_outcomes(host: &Host) -> Vec<RunOutcome> {
    let history = host.client("observer").history();
    history.iter().map(|run| run.outcome).collect()
}

#[rstest]
fn a_finished_run_is_recorded_with_its_holder_times_and_outcome(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut run = host.client("a");
    assert_eq!(run.history(), []);
    assert_eq!(run.status().last_run, None);

    let grant = run.acquire();
    assert_eq!(run.history(), [], "the run hasn't finished");
    run.finish(exit(3));

    let history = run.history();
    let status = run.status();
    assert_eq!(history.len(), 1);
    let recorded = &history[0];
    assert_eq!(status.last_run(), Some(recorded));
    assert_eq!(recorded.slot, 0);
    assert_eq!(recorded.fence, grant.fence);
    assert_eq!(recorded.outcome, RunOutcome::Exit(3));
    assert_eq!(recorded.holder, run.claim.holder);
    assert!(
        recorded.started <= status.now && recorded.started + Duration::from_mins(1) > status.now
    );
    assert!(recorded.duration_ms.unwrap() < MINUTE_MS);
}

/// A run cancels its grant if it no longer wants the lock when it gets it, for example after Ctrl-C.
#[rstest]
fn every_outcome_is_recorded_in_order_but_a_cancelled_grant_is_not(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let outcomes = [
        RunOutcome::Exit(0),
        RunOutcome::Exit(255),
        RunOutcome::Signal(9),
        RunOutcome::Timeout,
        RunOutcome::Lost,
        RunOutcome::Released,
        RunOutcome::NotStarted,
    ];

    for outcome in outcomes {
        host.client("a")
            .run_job(ReleaseReason::ran(outcome, Duration::ZERO));
        host.client("a").holding().finish(ReleaseReason::Cancelled);
    }

    assert_eq!(recorded_outcomes(&host), outcomes);
}

#[rstest]
fn a_crashed_run_is_recorded_as_vanished(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let crashing = host.client("crashing").ttl(SHORT_TTL).holding();
    let crashed_holder = crashing.claim.holder.clone();
    let mut next = host.client("next");

    crashing.crash();
    wait_until!(next.status().is_free());

    // The crash is shown even before another run has noticed it.
    assert_eq!(recorded_outcomes(&host), [RunOutcome::Vanished]);
    assert_eq!(
        next.status().last_run.unwrap().outcome,
        RunOutcome::Vanished
    );

    next.wait_for_grant();
    next.finish(SUCCEEDED);
    assert_eq!(
        recorded_outcomes(&host),
        [RunOutcome::Vanished, RunOutcome::Exit(0)]
    );
    let recorded = &next.history()[0];
    assert_eq!(recorded.holder, crashed_holder);
    assert_eq!(recorded.duration_ms, None);
}

#[rstest]
fn a_crash_is_shown_even_if_a_run_in_another_slot_finishes_later(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut other = host.client("other").slots(2).holding();

    host.client("crashing")
        .slots(2)
        .ttl(SHORT_TTL)
        .holding()
        .crash();
    other.finish(SUCCEEDED);

    wait_until!(recorded_outcomes(&host) == [RunOutcome::Exit(0), RunOutcome::Vanished]);
}

#[rstest]
fn a_run_whose_lock_was_freed_by_force_is_recorded_once_as_lost(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut admin = host.client("admin");

    admin.force_unlock();
    holder.release(FAILED);
    assert_eq!(admin.force_unlock(), []);

    assert_eq!(recorded_outcomes(&host), [RunOutcome::Lost]);
}

#[rstest]
fn runs_that_are_freed_together_are_recorded_in_slot_order(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _holders = ["a", "b", "c", "d", "e"].map(|who| host.client(who).slots(5).holding());
    let mut admin = host.client("admin");

    admin.force_unlock();

    let slots: Vec<_> = admin.history().iter().map(|run| run.slot).collect();
    assert_eq!(slots, [0, 1, 2, 3, 4]);
}

#[rstest]
fn the_last_100_runs_are_kept(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for code in 0..=101 {
        host.client("a").run_job(exit(code));
    }

    let last_100: Vec<_> = (2..=101).map(RunOutcome::Exit).collect();
    assert_eq!(recorded_outcomes(&host), last_100);
}

#[rstest]
fn a_failure_does_not_change_the_time_of_the_last_success(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut observer = host.client("observer");

    host.client("a").run_job(FAILED);
    assert_eq!(observer.status().last_success, None);

    host.client("a").run_job(SUCCEEDED);
    let succeeded_at = observer.status().last_success.unwrap();

    host.client("a").run_job(FAILED);
    let status = observer.status();
    assert_eq!(status.last_success, Some(succeeded_at));
    assert!(succeeded_at <= status.now && succeeded_at + Duration::from_mins(1) > status.now);
}

#[rstest]
fn skips_are_counted_until_the_next_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();

    // A waiter counts once its wait times out, but not if it is interrupted.
    host.client("skipped").expect_skipped();
    let mut waiter = host.client("waiter").waiting();
    assert_eq!(holder.status().skips, 1);
    waiter.release(ReleaseReason::Skipped);
    host.client("interrupted")
        .waiting()
        .release(ReleaseReason::Cancelled);
    assert_eq!(holder.status().skips, 2);
    holder.finish(FAILED);

    // A grant that is cancelled isn't a run, so the count stays.
    host.client("cancelled")
        .holding()
        .finish(ReleaseReason::Cancelled);
    assert_eq!(holder.status().skips, 2);

    // The next run moves the count into its history entry.
    let mut next = host.client("next").min_hold(MINUTE);
    next.run_job(FAILED);
    let skips: Vec<_> = next.history().iter().map(|run| run.skips).collect();
    assert_eq!(skips, [0, 2]);
    assert_eq!(next.status().skips, 0);

    // A skip during a minimum hold counts too.
    let reply = host.client("late").request(TRY);
    assert!(
        matches!(reply, Acquire::Skipped(Skip::MinHold { .. })),
        "{reply:?}"
    );
    assert_eq!(next.status().skips, 1);
}

#[rstest]
fn the_history_says_how_long_each_run_waited_even_if_it_crashed(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let acquire_after_waiting = |waited| {
        let mut run = host.client("a");
        let reply = run.request(Attempt { waited, ..TRY });
        assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
        run
    };

    acquire_after_waiting(3 * MINUTE).kill();
    acquire_after_waiting(5 * MINUTE).finish(SUCCEEDED);

    let history = host.client("observer").history();
    let minutes: Vec<_> = history
        .iter()
        .map(|run| run.waited_ms.unwrap() / MINUTE_MS)
        .collect();
    assert_eq!(minutes, [3, 5]);
    assert_eq!(history[0].outcome, RunOutcome::Vanished);
}
