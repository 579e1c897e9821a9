//! `tasklock forget` deletes the records of a free lock.

use rstest::rstest;
use tasklock::model::{Acquire, Forget, Skip};

use super::HOUR;
use crate::support::store::{FAILED, SUCCEEDED, TRY, list};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store};

/// `tasklock forget` deletes the history, the done key and period, and the minimum hold. The fencing
/// token must keep growing, or a database would reject the next run's writes as stale.
#[rstest]
fn only_the_fence_of_a_forgotten_lock_remains(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    let hourly = |who| {
        host.client(who)
            .once_key("v1")
            .once_per(HOUR)
            .min_hold(HOUR)
    };
    let first = hourly("first").run_job(SUCCEEDED);
    assert_eq!(
        hourly("skipped").request(TRY),
        Acquire::Skipped(Skip::DoneInPeriod(None))
    );

    assert_eq!(admin.forget(), Forget::KeyForgotten);

    assert!(!admin.status().is_recorded());
    assert!(list(admin.store.admin()).unwrap().is_empty());
    assert_eq!(admin.history(), []);
    assert!(hourly("next").acquire().fence > first.fence);
}

#[rstest]
fn forgetting_an_unknown_lock_succeeds(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);

    assert_eq!(host.client("admin").forget(), Forget::Forgotten);
}

#[rstest]
fn a_lock_is_not_forgotten_while_any_slot_is_held(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    let mut first = host.client("first").slots(2).holding();
    let mut second = host.client("second").slots(2).holding();
    first.finish(FAILED);

    let reply = admin.forget();

    assert!(
        matches!(reply, Forget::Held(ref slot) if second.holds(slot)),
        "{reply:?}"
    );
    assert_eq!(admin.history().len(), 1);
    second.renew();

    second.finish(FAILED);
    assert_eq!(admin.forget(), Forget::Forgotten);
}

#[rstest]
fn a_lock_with_a_waiter_is_not_forgotten(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut waiter = host.client("waiter").waiting();
    holder.finish(FAILED);

    let reply = host.client("admin").forget();

    assert_eq!(reply, Forget::Awaited(waiter.claim.holder.clone()));
    assert_eq!(holder.history().len(), 1);
    waiter.wait_for_grant();
}
