//! `--sequence`: an older build never runs after a newer one.

use std::time::Duration;

use tasklock::model::limits::SOURCES_MAX;
use tasklock::model::{Acquire, Detail, Refusal, Replace, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED, TIMEOUT, TRY, name};
use crate::support::wait_until;

promises_of_every_store! {
    only_a_lower_number_of_the_same_source_is_outdated
    a_waiter_gives_up_once_it_is_outdated
    an_outdated_run_replaces_nobody
    a_run_does_not_replace_a_waiter_with_a_higher_number
    the_most_recent_sources_are_kept_until_the_lock_is_forgotten
    a_build_that_is_already_deployed_outdates_older_builds
    a_skipped_build_does_not_strand_a_deployment_that_is_under_way
    a_deployment_with_another_key_makes_the_remembered_key_due_again
}

promises_of_redis! {
    a_token_that_acquires_again_is_checked_and_recorded
}

/// A run with this `--sequence`, which is also its name.
fn build(at: &Location, sequence: &str) -> Client {
    let mut run = Client::new(at, sequence);
    run.claim.sequence = Some(sequence.parse().unwrap());
    run
}

fn replacing_build(at: &Location, sequence: &str) -> Client {
    let mut run = build(at, sequence);
    run.claim.replace = Some(Replace::Running);
    run
}

fn deploy(mut run: Client) {
    run.wait_for_grant();
    run.finish(SUCCEEDED);
}

#[track_caller]
fn expect_outdated(reply: Acquire, by: &str) {
    let Acquire::Skipped(Skip::Outdated(later)) = reply else {
        panic!("the run is not outdated: {reply:?}");
    };
    assert_eq!(later.sequence().to_string(), by);
    assert_eq!(later.holder.who, by);
}

fn only_a_lower_number_of_the_same_source_is_outdated(at: &Location) {
    let highest = "shop:99999999999999";
    let mut failing = build(at, highest);
    failing.acquire();
    failing.finish(FAILED);

    deploy(Client::new(at, "no sequence"));
    for sequence in [highest, "blog:1", "0"] {
        deploy(build(at, sequence));
    }

    let mut late = build(at, "shop:99999999999998");
    expect_outdated(late.request(TRY), highest);

    let admin = late.store.admin();
    let status = admin.status(&name("job"), Detail::Full, TIMEOUT).unwrap();
    let numbers: Vec<_> = status
        .sequences
        .iter()
        .map(|granted| granted.sequence().to_string())
        .collect();
    assert_eq!(numbers, ["0", "blog:1", highest]);

    let skipped = status
        .participants
        .iter()
        .find(|run| run.id == late.claim.holder.id)
        .unwrap();
    assert_eq!(skipped.cause, Some(Refusal::Outdated));
    assert_eq!(skipped.by.as_deref(), Some(highest));
}

fn a_waiter_gives_up_once_it_is_outdated(at: &Location) {
    let [mut holder, mut newer, mut older] = ["99", "101", "100"].map(|number| build(at, number));
    holder.acquire();
    newer.queue();
    older.queue();

    holder.finish(SUCCEEDED);
    newer.wait_for_grant();

    expect_outdated(older.request(QUEUE), "101");
}

fn an_outdated_run_replaces_nobody(at: &Location) {
    let mut holder = build(at, "101");
    let mut waiter = Client::new(at, "waiter");
    holder.acquire();
    waiter.queue();

    let mut late = replacing_build(at, "100");
    expect_outdated(late.first_attempt(Duration::ZERO), "101");

    holder.renew();
    waiter.queue();
}

fn a_run_does_not_replace_a_waiter_with_a_higher_number(at: &Location) {
    let mut holder = Client::new(at, "holder");
    let [mut higher, mut equal, mut other_source] =
        ["a:101", "a:100", "b:500"].map(|sequence| build(at, sequence));
    holder.acquire();
    for waiter in [&mut higher, &mut equal, &mut other_source] {
        waiter.queue();
    }

    let mut late = replacing_build(at, "a:100");
    late.claim.replace = Some(Replace::Waiting);

    // A run replaces only waiters that are certainly older, which takes a prompt reply.
    wait_until!({
        late.first_attempt(Duration::ZERO);
        !matches!(other_source.request(QUEUE), Acquire::Queued(_))
    });

    higher.queue();
    let skip = Skip::Replaced(late.claim.holder.clone());
    assert_eq!(equal.request(QUEUE), Acquire::Skipped(skip));
}

fn the_most_recent_sources_are_kept_until_the_lock_is_forgotten(at: &Location) {
    let mut observer = Client::new(at, "observer");
    for source in ["reused", "oldest", "reused"] {
        deploy(build(at, &format!("{source}:5")));
        let deployed_at = observer.status().now;
        wait_until!(observer.status().now > deployed_at);
    }
    for source in 1..SOURCES_MAX {
        deploy(build(at, &format!("{source}:5")));
    }

    let sources = observer.status().sequences;
    assert_eq!(sources.len(), SOURCES_MAX);
    assert!(sources.iter().all(|granted| granted.source != "oldest"));
    expect_outdated(build(at, "reused:4").request(TRY), "reused:5");

    observer
        .store
        .admin()
        .forget(&name("job"), TIMEOUT)
        .unwrap();
    deploy(build(at, "reused:4"));
}

fn with_key(mut run: Client, key: &str) -> Client {
    run.claim.once_key = Some(key.to_owned());
    run
}

const DONE: Acquire = Acquire::Skipped(Skip::DoneForKey);

fn a_build_that_is_already_deployed_outdates_older_builds(at: &Location) {
    deploy(with_key(build(at, "99"), "good"));

    assert_eq!(with_key(build(at, "101"), "good").request(TRY), DONE);

    expect_outdated(with_key(build(at, "100"), "broken").request(TRY), "101");
}

fn a_skipped_build_does_not_strand_a_deployment_that_is_under_way(at: &Location) {
    let step = |keep| {
        let mut run = build(at, "100");
        run.claim.holder.step_of = Some("100".to_owned());
        run.claim.keep = keep;
        run
    };
    let skip_newer_build = || assert_eq!(with_key(build(at, "101"), "good").request(TRY), DONE);
    deploy(with_key(build(at, "99"), "good"));

    let mut first = step(Duration::from_hours(1));
    first.acquire();
    skip_newer_build();
    first.finish(SUCCEEDED);
    skip_newer_build();

    step(Duration::ZERO).acquire();
}

fn a_deployment_with_another_key_makes_the_remembered_key_due_again(at: &Location) {
    let mut replacing = Client::new(at, "replacing");
    replacing.claim.replace = Some(Replace::Waiting);

    for (run, is_deployment) in [
        (build(at, "1"), true),
        (replacing, true),
        (Client::new(at, "ordinary"), false),
    ] {
        let revert = || with_key(Client::new(at, "revert"), "good");
        deploy(with_key(Client::new(at, "earlier"), "earlier"));
        deploy(revert());

        let mut broken = with_key(run, "broken");
        broken.acquire();
        assert_eq!(revert().request(TRY) != DONE, is_deployment);

        broken.finish(FAILED);
        let mut revert = revert();
        assert_eq!(revert.request(TRY) != DONE, is_deployment);
        revert.release(FAILED);
    }
}

fn a_token_that_acquires_again_is_checked_and_recorded(at: &Location) {
    let mut first = build(at, "5");
    let fence = first.acquire().fence;
    let again = |sequence| {
        let mut run = build(at, sequence);
        run.claim.token = first.claim.token.clone();
        run
    };

    expect_outdated(again("3").request(TRY), "5");
    assert_eq!(again("9").acquire().fence, fence);

    expect_outdated(build(at, "7").request(TRY), "9");
}
