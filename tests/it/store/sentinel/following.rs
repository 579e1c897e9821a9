//! A failover while a run holds the lock: the next request finds the new master.

use std::thread;
use std::time::Duration;

use tasklock::model::{Loss, Refresh};

use super::{KEY, demote, named_by, pair, promote};
use crate::run::listening::listeners;
use crate::store::redis::at;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, Watched, wait_for_copy};
use crate::support::store::{Client, FAILED, first_slot};
use crate::support::wait_until;

/// When the lease of the lock ends on this server.
fn lease_end(server: &Server) -> u64 {
    first_slot(at(&server.url()).open(drop).admin(), "job").ends
}

#[test]
fn a_lock_keeps_its_fence_through_failovers() {
    let watched = Watched::start();
    let at = at(&watched.url());
    let (mut run, mut other) = (Client::new(&at, "a"), Client::new(&at, "b"));
    let fence = run.acquire().fence;
    run.renew();
    for _ in 0..2 {
        watched.wait_for_copies();
        watched.fail_over();
        assert!(run.holds(&other.expect_skipped()));
        // It also hears there that it has to stop.
        wait_until!({
            run.renew();
            listeners(watched.master()) == 1
        });
        watched.wait_until_whole();
    }
    assert_eq!(run.status().slots[0].fence, fence);
    run.finish(FAILED);
    assert!(other.acquire().fence > fence);
}

/// How a master is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Killed,
    Frozen,
    /// It is a replica now, and its clients are still connected.
    Demoted,
    /// It still thinks that it is the master, and answers.
    CutOff,
}

#[test]
fn a_replaced_master_is_left_within_one_request() {
    for end in [End::Killed, End::Frozen, End::Demoted, End::CutOff] {
        let (old, new) = pair();
        let fake = Fake::naming(&old);
        let mut run = Client::new(&named_by(&[&fake]), "a");
        run.acquire();
        wait_for_copy(&old, &new);
        promote(&new);
        match end {
            End::Killed => old.kill(),
            End::Frozen => old.freeze(),
            End::Demoted => demote(&old, &new),
            End::CutOff => fake.wait_until_outdated(),
        }
        fake.name(&new);
        let lease = lease_end(&new);
        let reply = run.store.refresh(&run.claim, Duration::from_secs(4));
        assert_eq!(reply, Ok(Refresh::Held), "{end:?}");
        assert!(lease_end(&new) > lease, "{end:?}");
        run.finish(FAILED);
        assert_eq!(new.number(&["EXISTS", KEY]), 0, "{end:?}");
    }
}

#[test]
fn a_reply_of_a_master_that_was_frozen_and_replaced_does_not_count() {
    let (old, new) = pair();
    let fake = Fake::naming(&old);
    let mut run = Client::new(&named_by(&[&fake]), "a");
    old.freeze();
    let grant = thread::scope(|scope| {
        let granting = scope.spawn(|| run.acquire());
        fake.wait_until_outdated();
        promote(&new);
        fake.name(&new);
        old.thaw();
        granting.join().unwrap()
    });
    let other = Client::new(&at(&new.url()), "b").expect_skipped();
    assert!(run.holds(&other));
    assert_eq!(run.status().slots[0].fence, grant.fence);
}

#[test]
fn a_grant_that_the_new_master_never_received_is_taken_back_or_lost() {
    for is_taken in [false, true] {
        let (old, new) = (Server::start(), Server::start());
        let fake = Fake::naming(&old);
        let mut run = Client::new(&named_by(&[&fake]), "a");
        run.acquire();
        let mut other = Client::new(&at(&new.url()), "b");
        if is_taken {
            other.acquire();
        }
        old.kill();
        fake.name(&new);
        match run.refresh() {
            Refresh::Retaken => assert!(!is_taken && run.holds(&other.expect_skipped())),
            Refresh::Lost(Loss::TakenOver(held)) => assert!(is_taken && other.holds(&held)),
            reply => panic!("{reply:?}"),
        }
    }
}
