//! A failover while a run holds the lock: the next request finds the new master.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Loss, Refresh};

use super::{demote, master_and_replica, promote, url_of_fakes};
use crate::store::LOCK_KEY;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, Watched, wait_for_copy};
use crate::support::store::FAILED;
use crate::support::{Host, wait_until};

/// The fence (fencing token) is a number that increases with every grant, so an unchanged fence
/// shows that the original grant has survived.
#[test]
#[ignore = "slow"]
fn a_lock_keeps_its_fence_through_failovers() {
    let watched = Watched::start();
    let host = Host::with_url(&watched.url());
    let [mut run, mut other] = ["run", "other"].map(|who| host.client(who));
    let fence = run.acquire().fence;
    run.renew();

    for _ in 0..2 {
        watched.wait_for_copies();
        watched.fail_over();
        assert!(run.holds(&other.expect_skipped()));

        // The holder subscribes on the new master, so that stop requests reach it.
        wait_until!({
            run.renew();
            watched.master().subscriber_count() == 1
        });
        watched.wait_until_whole();
    }

    assert_eq!(run.status().slots[0].fence, fence);
    run.finish(FAILED);
    assert!(other.acquire().fence > fence);
}

/// What becomes of a master that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldMaster {
    Killed,
    Frozen,
    /// It is a replica now, and its clients are still connected.
    Demoted,
    /// It still thinks that it is the master, and answers.
    CutOff,
}

#[rstest]
#[ignore = "slow"]
fn the_first_renewal_after_a_failover_reaches_the_new_master(
    #[values(
        OldMaster::Killed,
        OldMaster::Frozen,
        OldMaster::Demoted,
        OldMaster::CutOff
    )]
    old_master: OldMaster,
) {
    let (old, new) = master_and_replica();
    let sentinel = Fake::naming(&old);
    let mut run = Host::with_url(&url_of_fakes(&[&sentinel])).client("run");
    run.acquire();
    wait_for_copy(&old, &new);

    promote(&new);
    match old_master {
        OldMaster::Killed => old.kill(),
        OldMaster::Frozen => old.freeze(),
        OldMaster::Demoted => demote(&old, &new),
        OldMaster::CutOff => sentinel.wait_until_outdated(),
    }
    sentinel.name(&new);

    let old_expiry = new.first_slot().ends;
    let reply = run.store.refresh(&run.claim, Duration::from_secs(4));

    assert_eq!(reply, Ok(Refresh::Held));
    assert!(new.first_slot().ends > old_expiry);
    run.finish(FAILED);
    assert_eq!(new.number(&["EXISTS", LOCK_KEY]), 0);
}

#[test]
fn a_reply_of_a_master_that_was_frozen_and_replaced_does_not_count() {
    let (old, new) = master_and_replica();
    let sentinel = Fake::naming(&old);
    let mut run = Host::with_url(&url_of_fakes(&[&sentinel])).client("run");

    // The failover happens while the request is stuck on the old master, which then grants the lock.
    old.freeze();
    let grant = thread::scope(|scope| {
        let granting = scope.spawn(|| run.acquire());
        sentinel.wait_until_outdated();
        promote(&new);
        sentinel.name(&new);
        old.thaw();
        granting.join().unwrap()
    });

    // The run has repeated its request on the new master.
    let other = Host::with_url(&new.url()).client("other").expect_skipped();
    assert!(run.holds(&other));
    assert_eq!(run.status().slots[0].fence, grant.fence);
}

#[test]
fn a_grant_that_the_new_master_never_received_is_taken_back_or_lost() {
    for is_taken in [false, true] {
        let old = Server::start();
        let new = Server::start();
        let sentinel = Fake::naming(&old);
        let mut run = Host::with_url(&url_of_fakes(&[&sentinel])).client("run");
        run.acquire();
        let mut other = Host::with_url(&new.url()).client("other");
        if is_taken {
            other.acquire();
        }

        old.kill();
        sentinel.name(&new);

        match run.refresh() {
            Refresh::Retaken => assert!(!is_taken && run.holds(&other.expect_skipped())),
            Refresh::Lost(Loss::TakenOver(held)) => assert!(is_taken && other.holds(&held)),
            reply => panic!("{reply:?}"),
        }
    }
}
