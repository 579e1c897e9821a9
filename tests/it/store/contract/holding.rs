//! Acquiring, renewing and releasing a lock.

use std::sync::Barrier;
use std::thread;

use rstest::rstest;
use tasklock::model::{Acquire, Fence, Holder, Loss, Refresh, Release, Skip};

use super::MINUTE;
use crate::support::rights::needs;
use crate::support::store::{FAILED, TIMEOUT, TRY};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store};

#[rstest]
fn a_free_lock_is_granted_and_keeps_its_fence_when_renewed(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut run = host.client("a");

    let grant = run.acquire();
    for _ in 0..3 {
        run.renew();
    }

    assert!(grant.fence > Fence(0));
    assert_eq!(grant.slot, 0);
    let status = run.status();
    let slot = status.held().next().unwrap();
    assert_eq!(slot.fence, grant.fence);
    assert!(run.holds(slot));
    assert!(!status.is_free());
}

#[rstest]
fn a_skipped_run_learns_who_holds_the_lock(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").ttl(MINUTE).holding();

    for who in ["second", "third"] {
        let slot = host.client(who).expect_skipped();

        assert!(holder.holds(&slot));
        assert!(slot.age().unwrap() < TIMEOUT);
        assert_eq!(slot.stop_requested_by, None);
        // Lock files have no leases.
        if store != LockFiles {
            assert!(slot.lease_left().unwrap() <= MINUTE);
        }
    }
    holder.renew();
}

/// A run repeats its request if the reply is lost, and mustn't be locked out by its own first request.
#[rstest]
fn a_repeated_request_is_granted_again_with_the_same_fence(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut run = host.client("a");
    let grant = run.acquire();

    assert_eq!(run.acquire(), grant);
    assert_eq!(run.wait_for_grant(), grant);
    run.renew();
}

#[rstest]
fn a_released_lock_goes_to_the_next_run_with_a_larger_fence(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut first = host.client("first");
    let mut next = host.client("next");
    let first_fence = first.acquire().fence;
    next.expect_skipped();

    first.finish(FAILED);

    assert!(next.status().is_free());
    assert!(next.acquire().fence > first_fence);
}

#[rstest]
fn a_release_can_be_repeated_and_leaves_the_next_holder_alone(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut first = host.client("first").holding();

    first.finish(FAILED);
    first.finish(FAILED);
    let mut next = host.client("next").holding();
    first.finish(FAILED);

    next.renew();
    assert_eq!(next.history().len(), 1);
}

#[rstest]
fn each_slot_goes_to_exactly_one_of_fifty_racing_runs(
    #[values(1, 5)] slots: u32,
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut runs: Vec<_> = (0..50).map(|_| host.client("a").slots(slots)).collect();
    let start = Barrier::new(runs.len());

    let replies: Vec<_> = thread::scope(|scope| {
        let mut threads = Vec::new();
        for run in &mut runs {
            threads.push(scope.spawn(|| {
                start.wait();
                run.request(TRY)
            }));
        }
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap())
            .collect()
    });

    let mut granted_slots = Vec::new();
    for reply in replies {
        match reply {
            Acquire::Granted(grant) => granted_slots.push(grant.slot),
            Acquire::Skipped(Skip::Held(_)) => {}
            other => panic!("{other:?}"),
        }
    }
    granted_slots.sort_unstable();
    assert_eq!(granted_slots, Vec::from_iter(0..slots));
}

#[rstest]
fn locks_with_similar_or_unusual_names_are_independent(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    // The file system of a Mac usually treats "job" and "Job" as the same name.
    if store == LockFiles {
        needs!(LinuxHost);
    }
    let names = [
        "job",
        "Job",
        "job ",
        " job",
        "job*",
        "*",
        "?",
        "[a-z]",
        "'",
        "\"",
        "`",
        "$(id)",
        "\\",
        "a b",
        "a/b",
        "/",
        ".",
        "..",
        "../job",
        "../../etc/passwd",
        "%2e%2e",
        "-rf",
        ":",
        "job:st",
        "job.lock",
        "job.lock.1",
        "job.tasklock",
        "ü",
        "u\u{308}",
        "日本語",
        "🔒",
        "\u{202e}bj",
        &"x".repeat(199),
        &"x".repeat(200),
        &"ü".repeat(200),
    ];

    let mut holders = names.map(|lock| host.client(lock).lock(lock).holding());

    for (holder, lock) in holders.iter().zip(names) {
        let slot = host.client("other").lock(lock).expect_skipped();
        assert!(holder.holds(&slot), "{lock}");
    }

    // Releasing one lock leaves the others held.
    for index in 0..holders.len() {
        holders[index].finish(FAILED);
        for other in &mut holders[index + 1..] {
            other.renew();
        }
    }
}

#[rstest]
fn the_details_of_a_holder_are_stored_unchanged(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let unusual = "\u{1b}[2J\r\n\t\0\u{7f}\u{9b}\"'\\{}%s $(id) \u{202e}ü日本🔒…";
    let details = Holder {
        id: "fedcba9876543210".to_owned(),
        who: format!("{unusual}@web1"),
        pid: u32::MAX,
        command: unusual.repeat(6),
        reason: Some(format!("{unusual} {}", "r".repeat(300))),
        ..Holder::default()
    };
    let mut run = host.client("a");
    run.claim.holder = details.clone();
    let mut other = host.client("other");

    run.acquire();
    assert_eq!(other.expect_skipped().holder, details);
    assert_eq!(other.status().held().next().unwrap().holder, details);

    run.finish(FAILED);
    assert_eq!(other.history()[0].holder, details);
}

/// Each run identifies its requests with a random token. Granting a request that arrives after the
/// run's release would leave the lock with a run that has already exited.
#[rstest]
fn a_released_token_is_never_granted_again(#[values(Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut late = host.client("late");

    // The network may deliver a request after the release that was meant to take it back.
    late.release(FAILED);
    assert_eq!(late.request(TRY), Acquire::Refused);
    holder.renew();

    holder.finish(FAILED);
    assert_eq!(holder.request(TRY), Acquire::Refused);
    assert_eq!(late.request(TRY), Acquire::Refused);
    assert!(holder.status().is_free());
}

#[rstest]
fn only_the_holder_can_renew_or_release_the_lock(#[values(Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let mut stranger = host.client("stranger");

    let renewal = stranger.refresh();
    let release = stranger.release(FAILED);

    assert!(
        matches!(renewal, Refresh::Lost(Loss::TakenOver(ref slot)) if holder.holds(slot)),
        "{renewal:?}"
    );
    assert!(
        matches!(release, Release::Lost(Loss::TakenOver(ref slot)) if holder.holds(slot)),
        "{release:?}"
    );
    holder.renew();
    assert_eq!(holder.history(), []);
}
