//! `--once-key` skips a run if the last success had the same key.

use rstest::rstest;
use tasklock::model::Skip;

use super::{HOUR, MINUTE};
use crate::support::store::{FAILED, SUCCEEDED};
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
fn only_the_key_of_the_latest_success_is_done(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let with_key = |key| host.client("a").once_key(key);
    let hourly = || host.client("a").once_per(HOUR);
    let monday = "monday ünd\t\"more\", 100%";

    with_key(monday).run_job(FAILED);
    with_key(monday).run_job(SUCCEEDED);
    // A success without a key leaves the key in place.
    hourly().run_job(SUCCEEDED);
    assert_eq!(with_key(monday).skip_reason(), Some(Skip::DoneForKey));

    with_key("tuesday").run_job(SUCCEEDED);
    assert_eq!(with_key("tuesday").skip_reason(), Some(Skip::DoneForKey));
    assert_eq!(with_key(monday).skip_reason(), None);
    // Likewise, the new key has left the period in place.
    assert_eq!(hourly().skip_reason(), Some(Skip::DoneInPeriod(None)));
}

#[rstest]
fn a_run_with_another_key_erases_the_key_once_it_has_the_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let with_key = |key| host.client("a").once_key(key);
    with_key("v1").run_job(SUCCEEDED);

    // Neither a run without a key nor a run that doesn't get the lock erases it.
    let mut holder = host.client("b").holding();
    with_key("v2").expect_skipped();
    holder.finish(FAILED);
    assert_eq!(with_key("v1").skip_reason(), Some(Skip::DoneForKey));

    let mut broken = with_key("v2").holding();
    with_key("v1").expect_skipped();
    broken.finish(FAILED);
    assert_eq!(with_key("v1").skip_reason(), None);
}

#[rstest]
fn a_key_is_reported_as_done_even_if_the_period_is_out_of_attempts(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let hourly_with_key = |key| host.client("a").once_per(HOUR).once_key(key);

    // Both runs use an attempt of this period, but the success counts for the previous period.
    hourly_with_key("monday")
        .holding()
        .succeed_as_if_started_ago(40 * MINUTE);
    host.client("a").once_per(HOUR).run_job(FAILED);

    assert_eq!(
        hourly_with_key("monday").skip_reason(),
        Some(Skip::DoneForKey)
    );
    assert_eq!(
        hourly_with_key("tuesday").skip_reason(),
        Some(Skip::FailedInPeriod(2))
    );
}
