//! `tasklock list` finds every lock in a store.

use rstest::rstest;
use serde_json::json;

use crate::support::store::{FAILED, list};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store};

#[rstest]
fn every_lock_is_listed_with_its_status(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut observer = host.client("observer");
    assert!(list(observer.store.admin()).unwrap().is_empty());

    // These names need escaping, or resemble the store's own keys and files.
    let names = [
        "job",
        "a b/../%2F\"'`$\\",
        "job:st",
        "a.lock",
        "a.lock.1",
        ".",
        "*",
        "a[b]",
        "\u{202e}x",
        &"x".repeat(200),
        &"ü".repeat(200),
    ];
    let mut runs = names.map(|lock| host.client("a").lock(lock).slots(2).holding());

    // Each lock gets a finished run, a skip or a waiter.
    // The second run has no --slots, so one held slot keeps it out.
    let mut waiters = Vec::new();
    for (index, run) in runs.iter_mut().enumerate() {
        let mut second = host.client("b").lock(names[index]);
        match index % 3 {
            0 => run.finish(FAILED),
            1 => drop(second.expect_skipped()),
            _ => waiters.push(second.waiting()),
        }
    }

    // Renew the waiters' records, or on a busy machine one could expire between the two readings.
    for waiter in &mut waiters {
        waiter.expect_still_waiting();
    }
    let locks = list(observer.store.admin()).unwrap();

    assert_eq!(locks.len(), names.len());
    for run in &mut runs {
        let listed = &locks[&run.claim.name];
        let status = run.status();
        // The JSON leaves out the time at which a slot was read.
        assert_eq!(json!(listed.slots), json!(status.slots));
        assert_eq!(listed.last_run(), status.last_run());
        assert_eq!(listed.skips, status.skips);
        assert_eq!(listed.waiting, status.waiting);
        assert_eq!(listed.limit, 2);
    }
}
