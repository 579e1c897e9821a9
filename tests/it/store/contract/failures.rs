//! Failures in a row, and how the next run learns of a crash.

use rstest::rstest;
use tasklock::model::limits::HISTORY_MAX;
use tasklock::model::{Acquire, Skip};

use super::HOUR;
use crate::support::store::{FAILED, SUCCEEDED, TRY};
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
fn failures_are_counted_beyond_the_history_until_a_run_succeeds(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut observer = host.client("observer");
    let failures_reported_after = |outcome| {
        let mut run = host.client("a");
        run.wait_for_grant();
        run.finish(outcome);
        // The store's reply to the release says how many runs in a row have failed.
        run.store.series_length()
    };

    let failures = HISTORY_MAX as u32 + 20;
    for count in 1..=failures {
        assert_eq!(failures_reported_after(FAILED), Some(count));
    }
    assert_eq!(observer.status().failures_in_a_row, failures);

    // The first success learns how many failures came before it, and resets the count.
    assert_eq!(failures_reported_after(SUCCEEDED), Some(failures));
    assert_eq!(observer.status().failures_in_a_row, 0);
    assert_eq!(failures_reported_after(SUCCEEDED), Some(0));
    assert_eq!(failures_reported_after(FAILED), Some(1));
}

#[rstest]
fn a_crash_counts_as_a_failure_and_only_one_run_learns_of_it(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut first = host.client("first").slots(2);
    let mut second = host.client("second").slots(2);

    host.client("failing").run_job(FAILED);
    host.client("crashing").slots(2).holding().kill();
    assert_eq!(first.status().failures_in_a_row, 2);

    // Each request is sent twice, as it is after a lost reply.
    for _ in 0..2 {
        assert_eq!(first.acquire().after_crash.unwrap().holder.who, "crashing");
        assert_eq!(second.acquire().after_crash, None);
    }

    // The series of failures now consists of "failing", "crashing" and "first".
    first.finish(FAILED);
    assert_eq!(first.store.series_length(), Some(3));
}

/// The crash uses the period's last attempt. The skipped run is the first to notice, and its reply
/// tells it to report the crash. The next holder mustn't send a second notification.
#[rstest]
fn the_next_holder_learns_that_a_skipped_run_has_already_reported_the_crash(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly = |who| host.client(who).once_per(HOUR);
    hourly("failing").run_job(FAILED);
    hourly("crashing").holding().kill();

    let reply = hourly("skipped").request(TRY);
    let grant = host.client("next").acquire();

    assert_eq!(reply, Acquire::Skipped(Skip::CrashedInPeriod(2)));
    assert!(grant.after_crash.unwrap().is_reported);
}
