//! `--sequence`: an older build never runs after a newer one.

use std::time::Duration;

use rstest::rstest;
use tasklock::model::limits::SOURCES_MAX;
use tasklock::model::{Acquire, Detail, Refusal, Replace, Skip};

use super::HOUR;
use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED, TRY};
use crate::support::{Host, LockFiles, Redis, RedisCluster, Store, wait_until};

/// A run with this `--sequence`, which is also its holder name.
fn build_with_sequence(host: &Host, sequence: &str) -> Client {
    host.client(sequence).sequence(sequence)
}

#[track_caller]
fn expect_outdated_by(sequence: &str, reply: Acquire) {
    let Acquire::Skipped(Skip::Outdated(newer)) = reply else {
        panic!("the run is not outdated: {reply:?}");
    };
    assert_eq!(newer.sequence().to_string(), sequence);
    assert_eq!(newer.holder.who, sequence);
}

/// A run with `--sequence [SOURCE:]N` is refused as outdated if a higher N of its source has had the
/// lock. `status` shows each source's highest number, and why the run was skipped.
#[rstest]
fn only_a_lower_number_of_the_same_source_is_outdated(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let highest = "shop:99999999999999";
    // A build counts even if it fails.
    build_with_sequence(&host, highest).run_job(FAILED);

    host.client("no sequence").run_job(SUCCEEDED);
    for sequence in [highest, "blog:1", "0"] {
        build_with_sequence(&host, sequence).run_job(SUCCEEDED);
    }
    let mut lower = build_with_sequence(&host, "shop:99999999999998");
    expect_outdated_by(highest, lower.request(TRY));

    let status = lower.status_with(Detail::Participants);
    let recorded: Vec<_> = status
        .sequences
        .iter()
        .map(|granted| granted.sequence().to_string())
        .collect();
    assert_eq!(recorded, ["0", "blog:1", highest]);

    let skipped = status
        .participants
        .iter()
        .find(|run| run.id == lower.claim.holder.id)
        .unwrap();
    assert_eq!(skipped.cause, Some(Refusal::Outdated));
    assert_eq!(skipped.by.as_deref(), Some(highest));
}

/// A build is outdated as soon as a build with a higher `--sequence` number gets the lock.
#[rstest]
fn a_waiter_gives_up_once_it_is_outdated(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = build_with_sequence(&host, "99").holding();
    let mut newer = build_with_sequence(&host, "101").waiting();
    let mut older = build_with_sequence(&host, "100").waiting();

    holder.finish(SUCCEEDED);
    newer.wait_for_grant();

    expect_outdated_by("101", older.request(QUEUE));
}

/// Build 100 may not run after build 101, so its `--replace running` must neither stop the holder nor
/// make the waiter give up.
#[rstest]
fn an_outdated_run_replaces_nobody(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let mut holder = build_with_sequence(&host, "101").holding();
    let mut waiter = host.client("waiter").waiting();

    let mut outdated = build_with_sequence(&host, "100").replace(Replace::Running);
    expect_outdated_by("101", outdated.first_attempt(Duration::ZERO));

    holder.renew();
    waiter.expect_still_waiting();
}

/// `--replace waiting` makes earlier waiters give up, unless their `--sequence SOURCE:N` shows that
/// they are newer builds. Numbers from different sources can't be compared.
#[rstest]
#[ignore = "slow"]
fn replace_spares_only_waiters_with_a_higher_number_of_the_same_source(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let _holder = host.client("holder").holding();
    let mut higher = build_with_sequence(&host, "a:101").waiting();
    let mut equal = build_with_sequence(&host, "a:100").waiting();
    let mut other_source = build_with_sequence(&host, "b:500").waiting();
    let mut replacing = build_with_sequence(&host, "a:100").replace(Replace::Waiting);

    // A run replaces only waiters that are certainly older. That takes a prompt reply, so retry.
    wait_until!({
        replacing.first_attempt(Duration::ZERO);
        !matches!(other_source.request(QUEUE), Acquire::Queued(_))
    });

    higher.expect_still_waiting();
    let replaced = Skip::Replaced(replacing.claim.holder.clone());
    assert_eq!(equal.request(QUEUE), Acquire::Skipped(replaced));
}

/// For `--sequence SOURCE:N`, the store remembers the highest N of up to `SOURCES_MAX` sources, and
/// refuses lower numbers as outdated.
#[rstest]
#[ignore = "slow"]
fn the_most_recently_used_sources_are_kept_until_the_lock_is_forgotten(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut admin = host.client("admin");
    for sequence in ["reused:5", "oldest:5", "reused:5"] {
        build_with_sequence(&host, sequence).run_job(SUCCEEDED);
        admin.wait_for_clock_tick();
    }

    // These sources exceed the limit by one.
    for source in 1..SOURCES_MAX {
        build_with_sequence(&host, &format!("{source}:5")).run_job(SUCCEEDED);
    }

    let sources = admin.status().sequences;
    assert_eq!(sources.len(), SOURCES_MAX);
    assert!(sources.iter().all(|granted| granted.source != "oldest"));
    expect_outdated_by(
        "reused:5",
        build_with_sequence(&host, "reused:4").request(TRY),
    );

    admin.forget();
    build_with_sequence(&host, "reused:4").run_job(SUCCEEDED);
}

/// Build 101 reverts to the content that is already deployed, so `--once-key` skips it. Its number must
/// still count, or the late build 100 would deploy the change that was reverted.
#[rstest]
fn a_build_that_is_skipped_as_done_still_outdates_older_builds(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    build_with_sequence(&host, "99")
        .once_key("good")
        .run_job(SUCCEEDED);

    let revert = build_with_sequence(&host, "101")
        .once_key("good")
        .request(TRY);
    let older = build_with_sequence(&host, "100")
        .once_key("broken")
        .request(TRY);

    assert_eq!(revert, Acquire::Skipped(Skip::DoneForKey));
    expect_outdated_by("101", older);
}

/// A build that `--once-key` skips normally still records its number, which locks out lower numbers. It
/// doesn't while a pipeline holds or reserves the lock, because that would leave a deployment half
/// done.
#[rstest]
fn a_skipped_build_does_not_outdate_a_pipeline_that_is_under_way(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    build_with_sequence(&host, "99")
        .once_key("good")
        .run_job(SUCCEEDED);
    let newer_build = || build_with_sequence(&host, "101").once_key("good");

    let mut first_step = build_with_sequence(&host, "100")
        .step_of("deploy")
        .keep(HOUR)
        .holding();
    assert_eq!(newer_build().skip_reason(), Some(Skip::DoneForKey));
    first_step.finish(SUCCEEDED);
    assert_eq!(newer_build().skip_reason(), Some(Skip::DoneForKey));

    let mut last_step = build_with_sequence(&host, "100").step_of("deploy");
    last_step.acquire();
}

/// A script may call `tasklock acquire` again with the token of the lock that it holds. A lower
/// `--sequence` number is then refused, and a higher number becomes the one that later runs must reach.
#[rstest]
fn the_sequence_of_a_repeated_acquire_is_checked_and_recorded(
    #[values(Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = build_with_sequence(&host, "5");
    let fence = holder.acquire().fence;
    let with_same_token =
        |sequence| build_with_sequence(&host, sequence).token(&holder.claim.token);

    expect_outdated_by("5", with_same_token("3").request(TRY));
    assert_eq!(with_same_token("9").acquire().fence, fence);

    expect_outdated_by("9", build_with_sequence(&host, "7").request(TRY));
}
