//! The locks that a store knows.

use serde_json::json;
use tasklock::model::{Locks, Status};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, claim};

promises! {
    [local redis redis_cluster]
    every_lock_is_listed_with_its_status
}

fn list(at: &Location) -> Locks {
    crate::support::store::list(at.open(drop).admin()).unwrap()
}

fn every_lock_is_listed_with_its_status(at: &Location) {
    assert_eq!(list(at).len(), 0);
    let (long, wide) = ("x".repeat(200), "ü".repeat(200));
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
        &long,
        &wide,
    ];
    let mut runs = names.map(|name| Client::with(at, claim(name, "a")));
    for (number, run) in runs.iter_mut().enumerate() {
        run.claim.slots = 2;
        run.acquire();
        let mut second = Client::with(at, claim(run.claim.name.as_str(), "b"));
        match number % 3 {
            0 => run.finish(FAILED),
            1 => drop(second.expect_skipped()),
            _ => drop(second.queue()),
        }
    }
    let listed = list(at);
    assert_eq!(listed.len(), names.len());
    let records = |lock: &Status| lock.slots.iter().map(|it| json!(it)).collect::<Vec<_>>();
    for run in &mut runs {
        let (listed, status) = (&listed[&run.claim.name], run.status());
        assert_eq!(records(listed), records(&status));
        assert_eq!(
            (listed.last_run(), listed.skips),
            (status.last_run(), status.skips)
        );
        assert_eq!((listed.limit, listed.waiting), (2, status.waiting));
    }
}
