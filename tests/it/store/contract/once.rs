//! `--once-per` and `--once-key`: runs that are not needed, because one before them succeeded or
//! was tried often enough.

use std::time::{Duration, Instant};

use tasklock::model::{Acquire, Attempt, Release, ReleaseReason, RunOutcome, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, NOT_STARTED, SUCCEEDED, TRY, claim};
use crate::support::{wait_for_some, wait_until};

promises_of_every_store! {
    a_job_runs_once_per_period_whatever_the_clocks_say
    a_job_that_fails_is_tried_twice_in_a_period
    a_period_counts_from_the_start_of_a_run_not_from_its_grant
    a_run_that_was_not_started_is_no_attempt
    a_repeated_request_is_one_attempt
    a_key_is_done_once_and_only_by_a_success
    a_key_that_is_done_has_not_failed
    runs_without_once_change_nothing
    a_waiter_that_is_not_needed_any_more_lets_the_next_in
    a_crash_is_an_attempt
    the_last_attempt_may_succeed_while_others_wait
    a_success_since_the_time_of_day_is_enough
    the_second_failure_ends_the_wait_of_the_runs_that_waited
    a_crash_is_reported_once
    a_second_crash_is_reported_by_one_of_the_runs_that_waited
    runs_that_have_not_ended_are_no_failures
    a_run_that_has_crashed_has_ended
}

promises_of_redis! {
    a_crash_is_reported_to_the_run_that_comes_next
}

const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);

fn hourly(at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.once_per = Some(HOUR);
    run
}

/// With `--once-since`, an hour after that time.
fn nightly(at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.once_since = Some(HOUR);
    run
}

fn keyed(at: &Location, key: &str) -> Client {
    let mut run = Client::new(at, "a");
    run.claim.once_key = Some(key.to_owned());
    run
}

/// A successful run that was started this long before it ended.
fn succeeded_after(waited: Duration) -> ReleaseReason {
    ReleaseReason::ran(RunOutcome::Exit(0), waited)
}

/// A whole run.
#[track_caller]
fn finish(mut run: Client, end: ReleaseReason) {
    run.acquire();
    run.finish(end);
}

/// Asks for a run that was started this long ago, and does not start the command.
#[track_caller]
fn ask(mut run: Client, waited: Duration) -> Option<Skip> {
    match run.request(Attempt {
        waits: false,
        waited,
    }) {
        Acquire::Granted(_) => {
            run.finish(NOT_STARTED);
            None
        }
        Acquire::Skipped(done) => Some(done),
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn is_same_period(done: Option<Skip>) {
    assert!(matches!(done, Some(Skip::DoneInPeriod)), "{done:?}");
}

/// How often a job runs in each of its periods, on three hosts whose clocks are behind by these
/// milliseconds. Each request says how long ago its run was started, so the test does not wait.
fn runs_per_period(at: &Location, name: &str, skews: [u64; 3], end: ReleaseReason) -> Vec<usize> {
    const PERIOD: Duration = Duration::from_secs(60);
    let begin = Instant::now();
    let run_at = |start: Duration| {
        let mut claim = claim(name, "root@web1");
        claim.once_per = Some(PERIOD);
        let mut run = Client::with(at, claim);
        let waited = HOUR + begin.elapsed() - start;
        match run.request(Attempt {
            waits: false,
            waited,
        }) {
            Acquire::Granted(_) => {
                run.finish(match end {
                    SUCCEEDED => succeeded_after(HOUR + begin.elapsed() - start),
                    _ => end.clone(),
                });
                true
            }
            Acquire::Skipped(Skip::DoneInPeriod | Skip::FailedInPeriod(_)) => false,
            other => panic!("{other:?}"),
        }
    };
    let period = |number| {
        let starts = skews.map(|skew| PERIOD * number + Duration::from_millis(skew));
        starts.into_iter().filter(|start| run_at(*start)).count()
    };
    (0..20).map(period).collect()
}

fn a_job_runs_once_per_period_whatever_the_clocks_say(at: &Location) {
    for (name, skews) in [
        ("a", [0, 0, 0]),
        ("b", [0, 10_000, 20_000]),
        ("c", [5000, 5000, 29_000]),
    ] {
        assert_eq!(
            runs_per_period(at, name, skews, SUCCEEDED),
            [1; 20],
            "{skews:?}"
        );
    }
}

fn a_job_that_fails_is_tried_twice_in_a_period(at: &Location) {
    assert_eq!(
        runs_per_period(at, "a", [0, 10_000, 20_000], FAILED),
        [2; 20]
    );
    finish(hourly(at, "a"), FAILED);
    finish(hourly(at, "b"), FAILED);
    assert_eq!(
        ask(hourly(at, "c"), Duration::ZERO),
        Some(Skip::FailedInPeriod(2))
    );
    assert_eq!(ask(Client::new(at, "d"), Duration::ZERO), None);
}

fn a_period_counts_from_the_start_of_a_run_not_from_its_grant(at: &Location) {
    finish(hourly(at, "a"), succeeded_after(40 * MINUTE));
    assert_eq!(ask(hourly(at, "b"), Duration::ZERO), None);
    is_same_period(ask(hourly(at, "c"), 20 * MINUTE));
    // Neither does it count from the last release.
    finish(hourly(at, "d"), SUCCEEDED);
    let mut slow = Client::new(at, "e");
    slow.acquire();
    slow.claim.once_per = Some(HOUR);
    slow.finish(succeeded_after(50 * MINUTE));
    is_same_period(ask(hourly(at, "f"), Duration::ZERO));
}

fn a_run_that_was_not_started_is_no_attempt(at: &Location) {
    for end in [
        NOT_STARTED,
        FAILED,
        ReleaseReason::Cancelled,
        NOT_STARTED,
        FAILED,
    ] {
        finish(hourly(at, "a"), end);
    }
    assert_eq!(
        ask(hourly(at, "b"), Duration::ZERO),
        Some(Skip::FailedInPeriod(2))
    );
}

fn a_repeated_request_is_one_attempt(at: &Location) {
    let mut run = hourly(at, "a");
    for _ in 0..3 {
        run.acquire();
    }
    run.finish(FAILED);
    assert_eq!(ask(hourly(at, "b"), Duration::ZERO), None);
}

fn a_key_is_done_once_and_only_by_a_success(at: &Location) {
    let hostile = "monday ünd\t\"more\", 100%";
    finish(keyed(at, hostile), FAILED);
    finish(keyed(at, hostile), SUCCEEDED);
    finish(hourly(at, "a"), SUCCEEDED);
    assert_eq!(
        ask(keyed(at, hostile), Duration::ZERO),
        Some(Skip::DoneForKey)
    );
    // Only the last key counts.
    finish(keyed(at, "tuesday"), SUCCEEDED);
    assert_eq!(ask(keyed(at, hostile), Duration::ZERO), None);
    assert_eq!(
        ask(keyed(at, "tuesday"), Duration::ZERO),
        Some(Skip::DoneForKey)
    );
    is_same_period(ask(hourly(at, "b"), Duration::ZERO));
}

fn a_key_that_is_done_has_not_failed(at: &Location) {
    let run = |key| {
        let mut run = keyed(at, key);
        run.claim.once_per = Some(HOUR);
        run
    };
    finish(run("monday"), succeeded_after(40 * MINUTE));
    finish(run("tuesday"), FAILED);
    assert_eq!(ask(run("monday"), Duration::ZERO), Some(Skip::DoneForKey));
    assert_eq!(
        ask(run("tuesday"), Duration::ZERO),
        Some(Skip::FailedInPeriod(2))
    );
}

fn runs_without_once_change_nothing(at: &Location) {
    for end in [FAILED, FAILED, FAILED, SUCCEEDED] {
        finish(Client::new(at, "a"), end);
    }
    assert_eq!(ask(hourly(at, "b"), Duration::ZERO), None);
    assert_eq!(ask(keyed(at, "monday"), Duration::ZERO), None);
}

fn a_waiter_that_is_not_needed_any_more_lets_the_next_in(at: &Location) {
    let mut holder = hourly(at, "a");
    holder.acquire();
    let (mut same, mut other) = (hourly(at, "b"), Client::new(at, "c"));
    same.queue();
    other.queue();
    holder.finish(SUCCEEDED);
    assert!(matches!(same.wait(), Acquire::Skipped(Skip::DoneInPeriod)));
    other.wait_for_grant();
    // It is known while the lock is held, too.
    let answer = hourly(at, "d").request(TRY);
    assert!(
        matches!(answer, Acquire::Skipped(Skip::DoneInPeriod)),
        "{answer:?}"
    );
}

fn a_crash_is_an_attempt(at: &Location) {
    for who in ["a", "b"] {
        let mut run = hourly(at, who);
        run.claim.ttl = Some(Duration::from_millis(40));
        run.wait_for_grant();
    }
    // Nobody has reported the last one.
    for skip in [Skip::CrashedInPeriod(2), Skip::FailedInPeriod(2)] {
        assert_eq!(hourly(at, "c").wait(), Acquire::Skipped(skip));
    }
}

fn the_last_attempt_may_succeed_while_others_wait(at: &Location) {
    finish(hourly(at, "a"), FAILED);
    for (end, next) in [(NOT_STARTED, None), (FAILED, Some(Skip::FailedInPeriod(2)))] {
        let (mut last, mut waiter) = (hourly(at, "b"), hourly(at, "c"));
        last.acquire();
        assert!(last.holds(&hourly(at, "d").expect_skipped()));
        waiter.queue();
        last.finish(end);
        match next {
            Some(done) => assert_eq!(waiter.wait(), Acquire::Skipped(done)),
            None => {
                waiter.wait_for_grant();
                waiter.finish(NOT_STARTED);
            }
        }
    }
}

fn a_success_since_the_time_of_day_is_enough(at: &Location) {
    // It was started before the time, and ended after it.
    finish(Client::new(at, "by hand"), succeeded_after(2 * HOUR));
    assert_eq!(ask(nightly(at, "a"), Duration::ZERO), None);
    // Also a run without the option counts.
    finish(Client::new(at, "by hand"), succeeded_after(30 * MINUTE));
    is_same_period(ask(nightly(at, "b"), Duration::ZERO));
    is_same_period(ask(nightly(at, "late"), 20 * MINUTE));
    assert_eq!(
        ask(hourly(at, "c"), Duration::ZERO),
        None,
        "the first version must not skip it"
    );
}

fn the_second_failure_ends_the_wait_of_the_runs_that_waited(at: &Location) {
    let mut runs = ["a", "b", "c", "d"].map(|who| nightly(at, who));
    let [first, waiters @ ..] = &mut runs;
    first.acquire();
    for waiter in &mut *waiters {
        waiter.queue();
    }
    // A run that was started in the millisecond of the failure would count as a later one.
    let last = first.status().now;
    wait_until!(first.status().now > last);
    first.finish(FAILED);
    let waited = MINUTE;
    let asks = Attempt {
        waits: true,
        waited,
    };
    // For lock files, the kernel decides who is next.
    let mut is_next = |run: &mut Client| matches!(run.request(asks), Acquire::Granted(_));
    let second = wait_for_some!(waiters.iter_mut().position(&mut is_next));
    let end = ReleaseReason::ran(RunOutcome::Exit(1), waited);
    assert_eq!(waiters[second].release(end), Release::OutOfAttempts(2));
    let mut rest: Vec<_> = waiters.iter_mut().collect();
    rest.remove(second);
    wait_until!({
        rest.retain_mut(|run| run.request(asks) != Acquire::Skipped(Skip::FailedInPeriod(2)));
        rest.is_empty()
    });
    // A run that is started later tries again, and may succeed.
    finish(nightly(at, "repair"), SUCCEEDED);
    is_same_period(ask(nightly(at, "e"), Duration::ZERO));
}

fn a_crash_is_reported_once(at: &Location) {
    let mut crashing = nightly(at, "a");
    crashing.claim.ttl = Some(Duration::from_millis(40));
    crashing.acquire();
    drop(crashing);
    let mut next = nightly(at, "b");
    assert_eq!(next.wait_for_grant().after_crash.unwrap().holder.who, "a");
    next.finish(FAILED);
    assert_eq!(nightly(at, "c").acquire().after_crash, None);
}

fn a_second_crash_is_reported_by_one_of_the_runs_that_waited(at: &Location) {
    let mut runs = Vec::from(["a", "b", "c", "d"].map(|who| nightly(at, who)));
    runs.iter_mut()
        .for_each(|run| run.claim.ttl = Some(Duration::from_millis(1500)));
    runs[0].acquire();
    runs[1..].iter_mut().for_each(|run| drop(run.queue()));
    drop(runs.remove(0));
    let asks = Attempt {
        waits: true,
        waited: MINUTE,
    };
    let mut is_next = |run: &mut Client| matches!(run.request(asks), Acquire::Granted(_));
    let next = wait_for_some!(runs.iter_mut().position(&mut is_next));
    drop(runs.remove(next));
    let skipped = |run: &mut Client| match run.request(asks) {
        Acquire::Skipped(skip) => Some(skip),
        _ => None,
    };
    // The lock file belongs to one of them, and only that one sees the crash.
    let mut skips = Vec::new();
    while !runs.is_empty() {
        let mut all = || {
            runs.iter_mut()
                .enumerate()
                .find_map(|(at, run)| Some((at, skipped(run)?)))
        };
        let (at, skip) = wait_for_some!(all());
        drop(runs.remove(at));
        skips.push(skip);
    }
    assert_eq!(skips, [Skip::CrashedInPeriod(2), Skip::FailedInPeriod(2)]);
}

fn a_crash_is_reported_to_the_run_that_comes_next(at: &Location) {
    let [mut crashing, mut next, mut last] = ["a", "b", "c"].map(|who| nightly(at, who));
    crashing.claim.ttl = Some(Duration::from_millis(1500));
    crashing.acquire();
    next.queue();
    // This one sees it first.
    wait_until!(last.queue().held.is_none());
    assert_eq!(next.wait_for_grant().after_crash.unwrap().holder.who, "a");
}

fn runs_that_have_not_ended_are_no_failures(at: &Location) {
    let mut runs = ["a", "b", "c"].map(|who| hourly(at, who));
    for run in &mut runs {
        run.claim.slots = 3;
        run.acquire();
    }
    let replies = runs.each_mut().map(|run| run.release(FAILED));
    let is_over = Release::OutOfAttempts(3);
    assert_eq!(replies, [Release::Released, is_over.clone(), is_over]);
    assert_eq!(
        ask(hourly(at, "d"), Duration::ZERO),
        Some(Skip::FailedInPeriod(3))
    );
}

fn a_run_that_has_crashed_has_ended(at: &Location) {
    let [mut crashing, mut last] = ["a", "b"].map(|who| hourly(at, who));
    for run in [&mut crashing, &mut last] {
        run.claim.slots = 2;
        run.claim.once_attempts = 2;
    }
    crashing.claim.ttl = Some(Duration::from_millis(40));
    crashing.acquire();
    last.acquire();
    drop(crashing);
    wait_until!(last.status().held().count() == 1);
    assert_eq!(last.release(FAILED), Release::OutOfAttempts(2));
}
