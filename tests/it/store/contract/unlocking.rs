//! `tasklock unlock` asks the holders to stop, and with `--force` takes the lock away from them.

use rstest::rstest;
use tasklock::model::{Holder, Loss, Refresh, Release};

use super::MINUTE;
use crate::support::store::{FAILED, wait_for_wake};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store};

#[rstest]
fn a_holder_that_is_asked_to_stop_keeps_the_lock_until_it_releases_it(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").ttl(MINUTE).holding();
    let mut next = host.client("next");

    let stopping = host.client("root@adm").request_stop();
    assert_eq!(stopping.len(), 1);
    assert!(holder.holds(&stopping[0]));

    // Renewals report the request, but still extend the lease, because the command needs time to exit.
    holder = holder.ttl(3 * MINUTE);
    for _ in 0..2 {
        let admin = Holder::user("root@adm".to_owned());
        assert_eq!(holder.refresh(), Refresh::StopRequested(admin));

        let slot = next.expect_skipped();
        assert_eq!(slot.stop_requested_by.as_deref(), Some("root@adm"));
        // Lock files have no leases.
        if store != LockFiles {
            assert!(slot.lease_left() > Some(2 * MINUTE), "{slot:?}");
        }
    }
    holder.finish(FAILED);

    // The request doesn't apply to the next holder.
    next.acquire();
    next.renew();
    assert_eq!(host.client("late").expect_skipped().stop_requested_by, None);
}

/// Redis notifies the holder, so that it can react without waiting for its next scheduled renewal.
#[rstest]
fn a_holder_is_woken_by_a_stop_request_and_by_a_forced_unlock(
    #[values(true, false)] has_waited: bool,
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    let mut holder = host.client("holder");

    // A run starts to listen when it joins the queue, or otherwise at its first renewal.
    if has_waited {
        let mut previous = host.client("previous").holding();
        holder.queue();
        previous.finish(FAILED);
        holder.wait_for_grant();
    } else {
        holder.acquire();
        holder.renew();
    }

    admin.request_stop();
    wait_for_wake(&*holder.store);
    assert!(matches!(holder.refresh(), Refresh::StopRequested(_)));

    admin.force_unlock();
    wait_for_wake(&*holder.store);
    assert_eq!(holder.refresh(), Refresh::Lost(Loss::Freed));
}

#[rstest]
fn a_stop_request_reaches_the_holders_of_all_slots(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holders = ["a", "b"].map(|who| host.client(who).slots(2).holding());

    let stopping = host.client("admin").request_stop();

    assert_eq!(stopping.len(), 2);
    for (holder, slot) in holders.iter_mut().zip(&stopping) {
        assert!(holder.holds(slot));
        assert!(matches!(holder.refresh(), Refresh::StopRequested(_)));
        holder.finish(FAILED);
    }
}

#[rstest]
fn after_a_forced_unlock_the_former_holder_can_neither_renew_nor_release(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut former = host.client("former");
    let mut next = host.client("next");
    let old_fence = former.acquire().fence;

    let freed = host.client("admin").force_unlock();

    assert_eq!(freed.len(), 1);
    assert!(former.holds(&freed[0]));
    assert!(next.status().is_free());
    assert_eq!(former.refresh(), Refresh::Lost(Loss::Freed));
    assert!(next.status().is_free(), "the renewal took the lock back");

    assert!(next.acquire().fence > old_fence);
    let renewal = former.refresh();
    let release = former.release(FAILED);
    assert!(
        matches!(renewal, Refresh::Lost(Loss::TakenOver(ref slot)) if next.holds(slot)),
        "{renewal:?}"
    );
    assert!(
        matches!(release, Release::Lost(Loss::TakenOver(ref slot)) if next.holds(slot)),
        "{release:?}"
    );
    next.renew();
}

#[rstest]
fn a_forced_unlock_frees_all_slots(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holders = ["a", "b"].map(|who| host.client(who).slots(3));
    let old_fences = holders.each_mut().map(|holder| holder.acquire().fence);

    assert_eq!(host.client("admin").force_unlock().len(), 2);

    for holder in &mut holders {
        assert_eq!(holder.refresh(), Refresh::Lost(Loss::Freed));
    }
    let mut next_runs = ["c", "d"].map(|who| host.client(who).slots(3));
    for (slot, next) in next_runs.iter_mut().enumerate() {
        let grant = next.acquire();
        assert_eq!(grant.slot as usize, slot);
        assert!(grant.fence > old_fences[slot]);
    }
}

#[rstest]
fn unlocking_a_free_lock_does_not_affect_the_next_run(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");

    assert_eq!(admin.request_stop(), []);
    assert_eq!(admin.force_unlock(), []);

    let mut next = host.client("next").holding();
    next.renew();
    next.finish(FAILED);
    assert_eq!(admin.force_unlock(), []);
}
