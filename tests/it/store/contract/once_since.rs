//! `--once-since` skips a run if the job has succeeded since a time of day.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Attempt, Release, ReleaseReason, RunOutcome, Skip};

use super::{HOUR, MINUTE, SHORT_TTL};
use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED, TRY};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store, wait_for_some, wait_until};

/// Repeats the requests of all `waiters`, which started a minute ago, until one of them leaves the
/// queue. Removes that run, and returns it with its reply. With lock files, the kernel picks the run.
fn next_to_leave_queue(waiters: &mut Vec<Client>) -> (Client, Acquire) {
    let attempt = Attempt {
        waited: MINUTE,
        ..QUEUE
    };
    let (index, reply) = wait_for_some!({
        let replies = waiters.iter_mut().map(|waiter| waiter.request(attempt));
        replies
            .enumerate()
            .find(|(_, reply)| !matches!(reply, Acquire::Queued(_)))
    });
    (waiters.remove(index), reply)
}

#[rstest]
fn any_success_that_started_after_the_time_of_day_counts(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);

    host.client("by hand")
        .holding()
        .succeed_as_if_started_ago(2 * HOUR);
    assert_eq!(nightly("a").skip_reason(), None);

    host.client("by hand")
        .holding()
        .succeed_as_if_started_ago(30 * MINUTE);
    assert_eq!(nightly("b").skip_reason(), Some(Skip::DoneByPlainRun(None)));
    let reply = nightly("delayed").request(Attempt {
        waited: 20 * MINUTE,
        ..TRY
    });
    assert_eq!(reply, Acquire::Skipped(Skip::DoneByPlainRun(None)));

    // By contrast, --once-per counts only the runs that use it.
    assert_eq!(host.client("c").once_per(HOUR).skip_reason(), None);
}

#[rstest]
fn the_second_failure_skips_the_waiters_but_not_a_later_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);
    let mut first = nightly("a").holding();
    let mut waiters = Vec::from(["b", "c", "d"].map(|who| nightly(who).waiting()));
    // A run that started in the millisecond of the failure would count as a later run.
    first.wait_for_clock_tick();

    first.finish(FAILED);
    let (mut second, reply) = next_to_leave_queue(&mut waiters);
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
    let failure = ReleaseReason::ran(RunOutcome::Exit(1), MINUTE);
    assert_eq!(second.release(failure), Release::OutOfAttempts(2));

    while !waiters.is_empty() {
        let (_, reply) = next_to_leave_queue(&mut waiters);
        assert_eq!(reply, Acquire::Skipped(Skip::FailedInPeriod(2)));
    }

    nightly("repair").run_job(SUCCEEDED);
    assert_eq!(nightly("e").skip_reason(), Some(Skip::DoneInPeriod(None)));
}

/// The store derives a run's start from each request, so a delayed request makes the run look newer.
#[rstest]
fn a_delayed_request_does_not_give_a_waiter_a_third_attempt(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);
    let mut first = nightly("a").holding();
    let mut waiters = Vec::from(["b", "c"].map(|who| nightly(who).waiting()));
    first.wait_for_clock_tick();

    first.finish(FAILED);
    let (mut second, _) = next_to_leave_queue(&mut waiters);
    second.finish(FAILED);

    // `QUEUE` says that the run has only just started.
    let reply = waiters[0].request(QUEUE);
    assert_eq!(reply, Acquire::Skipped(Skip::FailedInPeriod(2)));
}

/// A crashed run can't report its own failure, so the store tells the next holder in `after_crash`.
#[rstest]
fn a_crash_is_reported_once(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);
    nightly("crashing").ttl(SHORT_TTL).holding().crash();

    let mut next = nightly("next");
    let grant = next.wait_for_grant();
    next.finish(FAILED);

    assert_eq!(grant.after_crash.unwrap().holder.who, "crashing");
    assert_eq!(nightly("later").acquire().after_crash, None);
}

/// The waiters give up after two failed attempts. Only the first of them gets `CrashedInPeriod`, so
/// that the crash causes one notification.
#[rstest]
#[ignore = "slow"]
fn a_second_crash_skips_the_waiters_and_is_reported_to_one_of_them(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let ttl = Duration::from_millis(1500);
    let nightly = |who| host.client(who).once_since_ago(HOUR).ttl(ttl);
    let first = nightly("a").holding();
    let mut waiters = Vec::from(["b", "c", "d"].map(|who| nightly(who).waiting()));

    first.crash();
    let (second, reply) = next_to_leave_queue(&mut waiters);
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
    second.crash();

    for skip in [Skip::CrashedInPeriod(2), Skip::FailedInPeriod(2)] {
        let (_, reply) = next_to_leave_queue(&mut waiters);
        assert_eq!(reply, Acquire::Skipped(skip));
    }
}

#[rstest]
#[ignore = "slow"]
fn a_crash_is_reported_to_the_next_holder_even_if_another_waiter_notices_it_first(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);
    let _never_renews = nightly("crashing")
        .ttl(Duration::from_millis(1500))
        .holding();
    let mut next = nightly("next").waiting();
    let mut last = nightly("last");

    // `last` repeats its request until it sees that the lease has expired, but `next` is ahead of it.
    wait_until!(last.queue().held.is_none());

    let grant = next.wait_for_grant();
    assert_eq!(grant.after_crash.unwrap().holder.who, "crashing");
}

/// The delay is simulated by a release that reports less elapsed time than has really passed.
#[rstest]
#[case::started_before_the_first_failure(true, Release::OutOfAttempts(2))]
#[case::started_after_the_first_failure(false, Release::Released)]
fn a_delayed_release_counts_the_failures_since_its_run_started(
    #[case] has_waited: bool,
    #[case] expected: Release,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let nightly = |who| host.client(who).once_since_ago(HOUR);
    let mut first = nightly("a").holding();
    let mut second = nightly("b");
    if has_waited {
        second = second.waiting();
    }
    first.wait_for_clock_tick();

    first.finish(FAILED);
    let reply = second.request(QUEUE);
    assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");

    let failure = ReleaseReason::ran(RunOutcome::Exit(1), Duration::ZERO);
    assert_eq!(second.release(failure), expected);
}
