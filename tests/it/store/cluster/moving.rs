//! The slot of the lock moves to another node.

use std::thread;
use std::time::Duration;

use redis::Value;
use tasklock::model::{Claim, Release, StoreErrorKind};

use super::{KEY, STATE};
use crate::store::redis::{at, failure};
use crate::support::cluster::{Cluster, id_of, slot_of};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, claim, wait_for_wake};
use crate::support::{wait_for_some, wait_until};

/// Moves keys between two nodes.
#[track_caller]
fn carry(source: &Server, target: &Server, keys: &[&str]) {
    let port = target.address().port().to_string();
    let mut command = vec!["MIGRATE", "127.0.0.1", &port, "", "0", "30000"];
    command.extend(["AUTH2", "harness", "harness", "KEYS"]);
    assert_eq!(source.command(&[&command, keys].concat()), Value::Okay);
}

#[test]
fn a_lock_is_refreshed_while_it_moves_and_taken_afterwards() {
    let cluster = Cluster::start();
    let at = at(&cluster.url());
    let (source, target) = (cluster.master_of(KEY), cluster.other_than(KEY));
    let slot = slot_of(source, KEY).to_string();

    let mut run = Client::new(&at, "a");
    let fence = run.acquire().fence;
    begin_to_move(source, target);
    run.renew();
    // With one key on either side, a request has to wait for the other one.
    carry(source, target, &[KEY]);
    thread::scope(|scope| {
        let refresh = scope.spawn(|| run.renew());
        carry(source, target, &[STATE]);
        refresh.join().unwrap();
    });
    run.renew();
    // On a busy machine, the last attempt may end without a reply.
    wait_until!({
        let error = failure(&at);
        assert!(error.is_transient(), "{error}");
        error.kind == StoreErrorKind::Moving
    });
    thread::scope(|scope| {
        let refused = scope.spawn(|| Client::new(&at, "b").expect_skipped());
        for node in [target, source].into_iter().chain(cluster.masters()) {
            node.command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id_of(target)]);
        }
        assert!(run.holds(&refused.join().unwrap()));
    });
    assert_eq!(run.status().slots[0].fence, fence);
    let mut waiter = Client::new(&at, "b");
    waiter.queue();
    run.finish(FAILED);
    wait_for_wake(&*waiter.store);
    waiter.wait_for_grant();
}

/// The slot of a lock moves from `source` to `target` as soon as its keys do.
#[track_caller]
fn begin_to_move(source: &Server, target: &Server) {
    let slot = slot_of(source, KEY).to_string();
    target.command(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &id_of(source)]);
    source.command(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &id_of(target)]);
}

#[test]
fn a_lock_is_released_while_it_moves() {
    let cluster = Cluster::start();
    let (source, target) = (cluster.master_of(KEY), cluster.other_than(KEY));
    let ways = [at(&cluster.url()), at(&source.url())];
    let runs = ways.each_ref().map(|at| {
        let mut run = Client::with(
            at,
            Claim {
                slots: 2,
                ..claim("job", "a")
            },
        );
        run.acquire();
        run
    });
    begin_to_move(source, target);
    for mut run in runs {
        // A run tries again, too, if its last attempt ends without a reply.
        let mut release = || {
            run.store
                .release(&run.claim, &FAILED, Duration::from_secs(4))
                .ok()
        };
        assert!(!matches!(wait_for_some!(release()), Release::Lost(_)));
    }
    assert_eq!(source.text(&["HGET", STATE, "runs"]).as_deref(), Some("2"));
    target.command(&[
        "CLUSTER",
        "SETSLOT",
        &slot_of(source, KEY).to_string(),
        "STABLE",
    ]);
    source.command(&[
        "CLUSTER",
        "SETSLOT",
        &slot_of(source, KEY).to_string(),
        "STABLE",
    ]);
    Client::new(&ways[0], "b").acquire();
}

#[test]
fn a_run_in_another_slot_than_the_first_is_refreshed_while_its_lock_moves() {
    let cluster = Cluster::start();
    let at = at(&cluster.url());
    let (source, target) = (cluster.master_of(KEY), cluster.other_than(KEY));
    let two = |who| {
        Client::with(
            &at,
            Claim {
                slots: 2,
                ..claim("job", who)
            },
        )
    };
    let (mut first, mut second) = (two("a"), two("b"));
    first.acquire();
    assert_eq!(second.acquire().slot, 1);
    first.finish(FAILED);
    begin_to_move(source, target);
    second.renew();
    carry(source, target, &[STATE]);
    second.renew();
}

#[test]
fn a_stop_request_wakes_a_holder_that_renewed_while_its_lock_moved() {
    let cluster = Cluster::start();
    let at = at(&cluster.url());
    let (source, target) = (cluster.master_of(KEY), cluster.other_than(KEY));
    let slot = slot_of(source, KEY).to_string();
    let mut holder = Client::new(&at, "a");
    holder.acquire();
    holder.renew();

    begin_to_move(source, target);
    carry(source, target, &[KEY, STATE]);
    holder.renew();
    for node in [target, source].into_iter().chain(cluster.masters()) {
        node.command(&["CLUSTER", "SETSLOT", &slot, "NODE", &id_of(target)]);
    }
    assert_ne!(
        target.command(&["PUBSUB", "CHANNELS"]),
        Value::Array(Vec::new())
    );

    Client::new(&at, "b").request_stop();
    wait_for_wake(&*holder.store);
}
