//! A request is repeated because its reply was lost, or it arrives late.

use std::time::Duration;

use tasklock::model::{Acquire, Loss, Refresh, Release, Skip};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT};
use crate::support::store::{FAILED, TIMEOUT, TRY};
use crate::support::{Host, Redis, wait_until};

/// A run repeats its release if the reply was lost, so both releases must get the same reply.
#[test]
fn a_repeated_release_still_reports_that_all_attempts_have_failed() {
    let host = Host::new(Redis);

    // The second failed run uses up the period's attempts. Each run sends its release twice.
    for expected in [Release::Released, Release::OutOfAttempts(2)] {
        let mut run = host.client("run").once_per(Duration::from_secs(3600));
        run.acquire();
        for _ in 0..2 {
            assert_eq!(run.release(FAILED), expected);
        }
    }
}

/// The kernel still delivers a renewal that tasklock wrote just before it was killed. That renewal
/// must not undo the guard's work, or the lock would stay held for another TTL.
#[test]
fn a_renewal_that_arrives_after_its_run_was_killed_does_not_retake_the_lock() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();

    // The guard process sends this request when its run is killed.
    run.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();

    assert_eq!(run.refresh(), Refresh::Lost(Loss::Expired));
    host.client("other").acquire();
}

/// A run repeats its request if the reply was lost. It must get the same grant again, including the
/// news that the previous holder crashed.
#[test]
#[ignore = "slow"]
fn a_repeated_request_still_reports_the_crash() {
    let host = Host::new(Redis);
    let [mut crashing, mut next] = ["crashing", "next"].map(|who| {
        let mut run = host.client(who);
        run.claim.once_since = Some(Duration::from_hours(12));
        run
    });
    crashing.claim.ttl = Some(SHORT_TIMEOUT);
    crashing.acquire();

    // The holder never renews its lease, so it counts as crashed.
    let granted = next.wait_for_grant();
    assert_eq!(granted.after_crash.as_ref().unwrap().holder.who, "crashing");

    let repeated = next.request(TRY);
    let Acquire::Granted(repeated) = repeated else {
        panic!("{repeated:?}")
    };
    assert_eq!(
        (repeated.fence, repeated.slot),
        (granted.fence, granted.slot)
    );
    assert_eq!(repeated.after_crash.unwrap().holder.who, "crashing");
}

/// Only the run that discovers the last crash gets `CrashedInPeriod` and reports it, while later
/// runs get `FailedInPeriod`. If that run repeats its request after a lost reply, it must get the
/// same reply. Otherwise, with `-q`, nobody would hear of the crash.
#[test]
#[ignore = "slow"]
fn a_repeated_request_still_reports_the_crash_that_used_up_the_attempts() {
    let host = Host::new(Redis);
    let [mut first, mut second, mut third, mut fourth] = ["first", "second", "third", "fourth"]
        .map(|who| {
            let mut run = host.client(who);
            run.claim.once_per = Some(Duration::from_hours(1));
            run.claim.ttl = Some(Duration::from_millis(40));
            run
        });

    // Both attempts crash: their leases expire without a release.
    first.wait_for_grant();
    second.wait_for_grant();

    let crashed = Acquire::Skipped(Skip::CrashedInPeriod(2));
    assert_eq!(third.wait(), crashed);
    assert_eq!(
        fourth.request(TRY),
        Acquire::Skipped(Skip::FailedInPeriod(2))
    );
    assert_eq!(third.request(TRY), crashed);
}

/// A run may never use a grant, because the reply was lost in an outage or came from a server that
/// DNS no longer points to. If the same run requests the lock again, its job can't have started, so
/// the expired lease is not a crash.
#[test]
#[ignore = "slow"]
fn a_grant_that_expires_while_its_run_keeps_trying_is_not_a_crash() {
    let host = Host::new(Redis);
    let [mut crashing, mut run, mut late] =
        ["crashing", "run", "late"].map(|who| host.client(who).once_per(Duration::from_hours(1)));
    let wait_for_expiry = || wait_until!(host.redis().number(&["EXISTS", LOCK_KEY]) == 0);

    // A holder causes one skip, shortens its lease by repeating its request, and crashes.
    crashing.acquire();
    host.client("skipped").expect_skipped();
    crashing.claim.ttl = Some(Duration::from_millis(40));
    crashing.acquire();
    run.claim.min_hold = Duration::from_hours(1);

    // Two grants expire unused. They neither start the minimum hold nor hide the real crash.
    for ttl in [40, 40, 60_000] {
        wait_for_expiry();
        run.claim.ttl = Some(Duration::from_millis(ttl));
        assert_eq!(run.acquire().after_crash.unwrap().holder.who, "crashing");
    }

    assert_eq!(late.status().slots[0].skips, 1);

    // Only the crash and this failure count as attempts.
    run.finish(FAILED);
    assert_eq!(late.status().failures_in_a_row, 2);
    assert_eq!(late.request(TRY), Acquire::Skipped(Skip::FailedInPeriod(2)));
}
