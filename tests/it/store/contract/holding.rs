//! Who gets the lock, who keeps it, and how it is released.

use std::sync::{Arc, Barrier};
use std::thread;

use tasklock::model::{Acquire, Fence, Holder, Refresh, Release, Skip};
use tasklock::store::Location;

use crate::support::rights::needs;
use crate::support::store::{Client, FAILED, TIMEOUT, TRY, claim};

promises! {
    [local redis redis_cluster]
    a_free_lock_is_granted
    a_held_lock_is_refused_and_its_holder_named
    a_repeated_request_is_granted_again_with_the_same_fence
    a_released_lock_goes_to_the_next_with_a_larger_fence
    a_release_can_be_repeated_and_leaves_the_next_holder_alone
    of_fifty_runs_that_race_one_is_granted
    locks_with_hostile_names_are_independent
    the_details_of_a_holder_come_back_exactly
}

promises! {
    [redis redis_cluster]
    a_released_token_is_never_granted_again
    a_stranger_can_neither_refresh_nor_release
}

fn a_free_lock_is_granted(at: &Location) {
    let mut run = Client::new(at, "a");
    let grant = run.acquire();
    assert!(grant.fence > Fence(0) && grant.slot == 0);
    for _ in 0..3 {
        run.renew();
    }
    let status = run.status();
    let held = status.held().next().unwrap();
    assert_eq!(held.fence, grant.fence);
    assert!(run.holds(held) && !status.is_free());
}

fn a_held_lock_is_refused_and_its_holder_named(at: &Location) {
    let mut run = Client::new(at, "a");
    run.acquire();
    for who in ["b", "c"] {
        let held = Client::new(at, who).expect_skipped();
        assert!(run.holds(&held));
        assert!(held.age().unwrap() < TIMEOUT);
        assert!(
            held.lease_left()
                .is_none_or(|left| Some(left) <= run.claim.ttl)
        );
        assert_eq!(held.stop_requested_by, None);
    }
    run.renew();
}

fn a_repeated_request_is_granted_again_with_the_same_fence(at: &Location) {
    let mut run = Client::new(at, "a");
    let grant = run.acquire();
    assert_eq!(run.acquire(), grant);
    assert_eq!(run.wait_for_grant(), grant);
    run.renew();
}

fn a_released_lock_goes_to_the_next_with_a_larger_fence(at: &Location) {
    let (mut run, mut next) = (Client::new(at, "a"), Client::new(at, "b"));
    let first = run.acquire();
    next.expect_skipped();
    run.finish(FAILED);
    assert!(next.status().is_free());
    assert!(next.acquire().fence > first.fence);
}

fn a_release_can_be_repeated_and_leaves_the_next_holder_alone(at: &Location) {
    let (mut run, mut next) = (Client::new(at, "a"), Client::new(at, "b"));
    run.acquire();
    run.finish(FAILED);
    run.finish(FAILED);
    next.acquire();
    run.finish(FAILED);
    next.renew();
    assert_eq!(next.history().len(), 1);
}

fn of_fifty_runs_that_race_one_is_granted(at: &Location) {
    for slots in [1, 5] {
        let start = Arc::new(Barrier::new(50));
        let race = |_| {
            let mut run = Client::new(at, "a");
            run.claim.name = format!("race for {slots}").parse().unwrap();
            run.claim.slots = slots;
            let start = Arc::clone(&start);
            thread::spawn(move || {
                start.wait();
                (run.request(TRY), run)
            })
        };
        let racing: Vec<_> = (0..50).map(race).collect();
        // Collected with the runs: on lock files, a run that is dropped frees its slot.
        let results: Vec<_> = racing.into_iter().map(|run| run.join().unwrap()).collect();
        let taken = results.iter().filter_map(|(answer, _)| match answer {
            Acquire::Granted(grant) => Some(grant.slot),
            Acquire::Skipped(Skip::Held(_)) => None,
            other => panic!("{other:?}"),
        });
        let mut taken: Vec<u32> = taken.collect();
        taken.sort_unstable();
        assert_eq!(taken, Vec::from_iter(0..slots));
    }
}

fn locks_with_hostile_names_are_independent(at: &Location) {
    // The file system of a Mac usually treats "job" and "Job" as the same name.
    if at.is_local() {
        needs!(LinuxHost);
    }
    let (long, wide) = ("x".repeat(200), "ü".repeat(200));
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
        &long[1..],
        &long,
        &wide,
    ];
    let mut runs = names.map(|name| Client::with(at, claim(name, name)));
    for run in &mut runs {
        run.acquire();
    }
    for run in &mut runs {
        let held = Client::with(at, claim(run.claim.name.as_str(), "other")).expect_skipped();
        assert!(run.holds(&held));
    }
    for number in 0..runs.len() {
        runs[number].finish(FAILED);
        runs[number + 1..].iter_mut().for_each(Client::renew);
    }
}

fn the_details_of_a_holder_come_back_exactly(at: &Location) {
    let hostile = "\u{1b}[2J\r\n\t\0\u{7f}\u{9b}\"'\\{}%s $(id) \u{202e}ü日本🔒…";
    let details = Holder {
        id: "fedcba9876543210".to_owned(),
        who: format!("{hostile}@web1"),
        pid: u32::MAX,
        command: hostile.repeat(6),
        reason: Some(format!("{hostile} {}", "r".repeat(300))),
        ..Holder::default()
    };
    let mut run = Client::new(at, "a");
    run.claim.holder = details.clone();
    run.acquire();
    let mut other = Client::new(at, "b");
    assert_eq!(other.expect_skipped().holder, details);
    assert_eq!(other.status().held().next().unwrap().holder, details);
    run.finish(FAILED);
    assert_eq!(other.history()[0].holder, details);
}

fn a_released_token_is_never_granted_again(at: &Location) {
    let (mut run, mut late) = (Client::new(at, "a"), Client::new(at, "b"));
    run.acquire();
    // The request to acquire may arrive after the one that takes it back.
    late.release(FAILED);
    assert_eq!(late.request(TRY), Acquire::Refused);
    run.renew();
    run.finish(FAILED);
    for run in [&mut run, &mut late] {
        assert_eq!(run.request(TRY), Acquire::Refused);
    }
    assert!(run.status().is_free());
}

fn a_stranger_can_neither_refresh_nor_release(at: &Location) {
    let (mut run, mut stranger) = (Client::new(at, "a"), Client::new(at, "b"));
    run.acquire();
    match stranger.refresh() {
        Refresh::Lost(tasklock::model::Loss::TakenOver(held)) => assert!(run.holds(&held)),
        other => panic!("{other:?}"),
    }
    match stranger.release(FAILED) {
        Release::Lost(tasklock::model::Loss::TakenOver(held)) => assert!(run.holds(&held)),
        other => panic!("{other:?}"),
    }
    run.renew();
    assert_eq!(run.history(), []);
}
