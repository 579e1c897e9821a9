//! `--once-per` skips a run if the job has succeeded in this period, or has used up its two attempts.

use std::time::{Duration, Instant};

use rstest::rstest;
use tasklock::model::{Acquire, Attempt, ReleaseReason, RunOutcome, Skip};

use super::{HOUR, MINUTE, SHORT_TTL};
use crate::support::store::{FAILED, NOT_STARTED, SUCCEEDED, TRY};
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
#[case::equal_clocks([0, 0, 0], 0, 1)]
#[case::different_clocks([0, 10, 20], 0, 1)]
#[case::almost_half_a_period_late([5, 5, 29], 0, 1)]
#[case::failing_job([0, 10, 20], 1, 2)]
#[ignore = "slow"]
fn three_hosts_run_a_job_once_per_period_or_twice_if_it_fails(
    #[case] clock_lags_in_seconds: [u64; 3],
    #[case] exit_code: u8,
    #[case] runs_per_period: usize,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let test_start = Instant::now();

    for minute in 0..20 {
        let mut runs = 0;
        for lag in clock_lags_in_seconds {
            // Instead of sleeping, the test backdates each run to a schedule that began an hour ago.
            let scheduled_at = minute * MINUTE + Duration::from_secs(lag);
            let age = || HOUR + test_start.elapsed() - scheduled_at;

            let mut run = host.client("root@web1").once_per(MINUTE);
            match run.request(Attempt {
                waited: age(),
                ..TRY
            }) {
                Acquire::Granted(_) => {
                    run.finish(ReleaseReason::ran(RunOutcome::Exit(exit_code), age()));
                    runs += 1;
                }
                Acquire::Skipped(Skip::DoneInPeriod(None) | Skip::FailedInPeriod(_)) => {}
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(runs, runs_per_period, "minute {minute}");
    }
}

#[rstest]
fn after_two_failures_only_a_run_without_the_option_may_start(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);

    hourly("first").run_job(FAILED);
    hourly("second").run_job(FAILED);

    assert_eq!(hourly("third").skip_reason(), Some(Skip::FailedInPeriod(2)));
    assert_eq!(host.client("by hand").skip_reason(), None);
}

#[rstest]
fn a_period_counts_from_the_start_of_a_run_not_from_its_grant_or_release(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);

    // Two runs are in the same period if they started less than half a period apart.
    hourly("a").holding().succeed_as_if_started_ago(40 * MINUTE);
    assert_eq!(hourly("b").skip_reason(), None);
    let reply = hourly("c").request(Attempt {
        waited: 20 * MINUTE,
        ..TRY
    });
    assert_eq!(reply, Acquire::Skipped(Skip::DoneInPeriod(None)));

    // A slow run from the previous period doesn't undo this period's success. It gets the option only
    // after the grant, because it would otherwise be skipped.
    hourly("d").run_job(SUCCEEDED);
    let mut slow = host.client("slow").holding().once_per(HOUR);
    slow.succeed_as_if_started_ago(50 * MINUTE);
    assert_eq!(hourly("e").skip_reason(), Some(Skip::DoneInPeriod(None)));
}

/// A period allows two attempts. All five runs get the lock, because only the two failures count.
#[rstest]
fn a_run_whose_command_never_started_uses_no_attempt(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);

    for reason in [
        NOT_STARTED,
        FAILED,
        ReleaseReason::Cancelled,
        NOT_STARTED,
        FAILED,
    ] {
        hourly("a").run_job(reason);
    }

    assert_eq!(hourly("b").skip_reason(), Some(Skip::FailedInPeriod(2)));
}

/// A run repeats its request if the reply is lost. A period allows two attempts, so one is left for
/// `b`.
#[rstest]
fn a_repeated_request_uses_only_one_attempt(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut run = host.client("a").once_per(HOUR);

    for _ in 0..3 {
        run.acquire();
    }
    run.finish(FAILED);

    assert_eq!(host.client("b").once_per(HOUR).skip_reason(), None);
}

/// `--once-per` and `--once-key` ignore the failures and successes of runs that have no `--once-*`
/// option.
#[rstest]
fn ordinary_runs_count_neither_for_a_period_nor_for_a_key(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for outcome in [FAILED, FAILED, FAILED, SUCCEEDED] {
        host.client("by hand").run_job(outcome);
    }

    assert_eq!(host.client("a").once_per(HOUR).skip_reason(), None);
    assert_eq!(host.client("b").once_key("monday").skip_reason(), None);
}

#[rstest]
fn a_waiter_whose_period_is_done_makes_way_for_the_next_waiter(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);
    let mut holder = hourly("holder").holding();
    let mut same_period = hourly("same period").waiting();
    let mut by_hand = host.client("by hand").waiting();

    holder.finish(SUCCEEDED);

    assert_eq!(
        same_period.wait(),
        Acquire::Skipped(Skip::DoneInPeriod(None))
    );
    by_hand.wait_for_grant();
    // A later run is told that the period is done, rather than that the lock is held.
    assert_eq!(hourly("late").skip_reason(), Some(Skip::DoneInPeriod(None)));
}

#[rstest]
fn a_crash_uses_an_attempt(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);

    for who in ["first", "second"] {
        let mut run = hourly(who).ttl(SHORT_TTL);
        run.wait_for_grant();
        run.crash();
    }

    // Only one run is told of the crash, so that it's reported once.
    assert_eq!(
        hourly("third").wait(),
        Acquire::Skipped(Skip::CrashedInPeriod(2))
    );
    assert_eq!(
        hourly("fourth").wait(),
        Acquire::Skipped(Skip::FailedInPeriod(2))
    );
}

#[rstest]
fn waiters_are_not_skipped_until_the_last_attempt_has_failed(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);
    hourly("first").run_job(FAILED);

    // If the second run can't start its command, its attempt goes to the waiter.
    let mut second = hourly("second").holding();
    assert!(second.holds(&hourly("other").expect_skipped()));
    let mut third = hourly("third").waiting();
    second.finish(NOT_STARTED);
    third.wait_for_grant();

    assert!(third.holds(&hourly("other").expect_skipped()));
    let mut fourth = hourly("fourth").waiting();
    third.finish(FAILED);
    assert_eq!(fourth.wait(), Acquire::Skipped(Skip::FailedInPeriod(2)));
}
