//! Keys that others delete or set, and keys that are left behind.

use std::time::Duration;

use serde_json::Value;
use tasklock::model::{LockName, Loss, Refresh, Release, ReleaseReason, RunOutcome, Status};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT, STATE_KEY, read_record, write_record};
use crate::support::store::{Client, FAILED, SUCCEEDED, TRY, TTL, list};
use crate::support::{Host, Redis, wait_until};

/// Another program overwrites the lock key, and then deletes it. The displaced holder needs up to
/// two seconds to kill its command, so other runs stay out for up to three.
#[test]
#[ignore = "slow"]
fn a_holder_displaced_by_a_plain_set_nx_lock_gets_a_short_lease_to_stop_its_job() {
    let host = Host::new(Redis);
    let [mut run, mut next] = ["run", "next"].map(|who| host.client(who));
    run.acquire();

    host.redis().command(&["SET", LOCK_KEY, "1"]);
    assert!(matches!(run.refresh(), Refresh::Lost(Loss::TakenOver(_))));

    host.redis().command(&["DEL", LOCK_KEY]);
    let held = next.expect_skipped();
    assert!(run.holds(&held) && held.lease_left().unwrap() <= Duration::from_secs(3));
}

/// Another program takes the lock key with `SET NX`. That key stands for slot 0 only, so the
/// program displaces `run`, while `other` keeps slot 1.
#[test]
fn a_displaced_holder_does_not_release_the_plain_set_nx_lock_that_took_its_key() {
    let host = Host::new(Redis);
    let [mut run, mut other, mut next] = ["run", "other", "next"].map(|who| host.client(who));
    for run in [&mut run, &mut other, &mut next] {
        run.claim.slots = 2;
    }
    run.acquire();
    other.acquire();

    host.redis().command(&["DEL", LOCK_KEY]);
    host.redis()
        .command(&["SET", LOCK_KEY, "1", "NX", "EX", "60"]);

    let Refresh::Lost(Loss::TakenOver(held)) = run.refresh() else {
        panic!("the lock was not taken over")
    };
    assert_eq!(held.run(), None);
    assert!(matches!(
        run.release(FAILED),
        Release::Lost(Loss::TakenOver(_))
    ));
    assert_eq!(host.redis().text(&["GET", LOCK_KEY]).unwrap(), "1");

    // The slot is free as soon as the plain lock is gone.
    host.redis().command(&["DEL", LOCK_KEY]);
    assert_eq!(next.acquire().slot, 0);
    assert_eq!(next.history()[0].outcome, RunOutcome::Lost);
}

#[test]
#[ignore = "slow"]
fn a_minimum_hold_keeps_a_plain_set_nx_lock_out() {
    let host = Host::new(Redis);
    let try_set_nx = || {
        host.redis()
            .command(&["SET", LOCK_KEY, "1", "NX", "EX", "60"])
            != redis::Value::Nil
    };
    let mut run = host.client("run").min_hold(Duration::from_secs(1));
    run.acquire();
    run.finish(FAILED);

    assert!(!try_set_nx());
    wait_until!(try_set_nx());
}

#[test]
fn records_last_100_days_or_400_with_once_per_or_forever_with_once_key() {
    let host = Host::new(Redis);
    let state_ttl = || host.redis().number(&["TTL", STATE_KEY]);
    let mut run = host.client("run");

    // The records of a held lock have no expiry (-1), so that a volatile-* eviction policy can't free it.
    run.acquire();
    assert_eq!(state_ttl(), -1);
    run.renew();
    host.client("other").expect_skipped();
    let mut waiter = host.client("waiter");
    waiter.queue();
    waiter.release(ReleaseReason::Skipped);
    assert_eq!(state_ttl(), -1);

    run.finish(FAILED);
    assert!(state_ttl() > 99 * 86_400 && state_ttl() <= 100 * 86_400);

    run = host.client("a");
    run.claim.once_per = Some(TTL);
    run.acquire();
    run.finish(SUCCEEDED);
    assert!(state_ttl() > 399 * 86_400);

    let mut run = host.client("run").once_key("v1");
    run.acquire();
    run.finish(SUCCEEDED);
    assert_eq!(state_ttl(), -1);
}

/// A release leaves a marker key for the run's token, which keeps a delayed request of that run
/// from acquiring the lock again.
#[test]
#[ignore = "slow"]
fn a_released_token_is_remembered_for_longer_if_a_request_may_still_arrive() {
    let host = Host::new(Redis);
    let marker_ttl = |run: &Client| {
        let key = format!("{{{LOCK_KEY}}}:released:{}", run.claim.token.as_str());
        host.redis().number(&["TTL", &key])
    };

    // After prompt replies, two minutes are enough. A busy machine may need several attempts to be prompt.
    wait_until!({
        let mut run = host.client("run");
        run.acquire();
        run.finish(FAILED);
        marker_ttl(&run) <= 120
    });

    // A request that has timed out may still arrive, so the token is remembered for an hour.
    let mut run = host.client("run");
    host.redis().freeze();
    run.store
        .acquire(&run.claim, TRY, SHORT_TIMEOUT)
        .unwrap_err();
    host.redis().thaw();
    run.acquire();
    run.finish(FAILED);
    assert!(marker_ttl(&run) > 3500);

    // A new client, such as `tasklock release`, can't know whether a request is still on its way.
    let mut run = host.client("run");
    run.acquire();
    run.store = host.location().open(drop);
    run.finish(FAILED);
    assert!(marker_ttl(&run) > 3500);
}

/// Any string key with the prefix `task_lock:` counts as a lock, even if another program set it.
/// Keys of other types or with other prefixes don't.
#[test]
fn every_lock_is_listed_once_and_keys_of_other_programs_are_not() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();
    host.redis()
        .command(&["SET", "task_lock:recipe", "1", "NX", "EX", "60"]);
    host.redis().command(&["RPUSH", "task_lock:list", "1"]);
    host.redis().command(&["SET", "other:task_lock:x", "1"]);

    // With this many keys, the list needs several SCAN calls.
    for number in 0..3000 {
        host.redis()
            .command(&["SET", &format!("cache:{number}"), "1"]);
    }

    let locks = list(run.store.admin()).unwrap();
    assert!(locks.values().all(|status| !status.is_free()), "{locks:?}");
    assert_eq!(
        locks.keys().map(LockName::as_str).collect::<Vec<_>>(),
        ["job", "recipe"]
    );
}

#[test]
fn list_and_status_agree_on_expired_future_and_corrupt_records() {
    let host = Host::new(Redis);
    let past = |slot: &mut Value| slot["ends"] = 1.into();
    let future = |slot: &mut Value| {
        for time in ["since", "ends"] {
            slot[time] = (slot[time].as_u64().unwrap() + 3_600_000).into();
        }
    };
    let broken = |slot: &mut Value| *slot = "x".into();
    let edits: [&dyn Fn(&mut Value); 4] = [&|_| {}, &past, &future, &broken];

    // The lock key is left alone, deleted, or taken by a plain SET NX lock.
    let keys: [&[&str]; 3] = [
        &["EXISTS", LOCK_KEY],
        &["DEL", LOCK_KEY],
        &["SET", LOCK_KEY, "1", "EX", "60"],
    ];
    for (number, edit) in edits.iter().enumerate() {
        for command in keys {
            host.redis().command(&["FLUSHALL"]);
            let mut run = host.client("run");
            run.acquire();
            run.finish(FAILED);
            run = host.client("b");
            run.acquire();

            let mut slot = read_record(host.redis(), "0");
            edit(&mut slot);
            write_record(host.redis(), "0", &slot.to_string());
            host.redis().command(command);

            let summary = |status: &Status| {
                let held: Vec<_> = status.held().collect();
                assert!(
                    held.iter().all(|held| held.lease_left().unwrap() <= TTL),
                    "{held:?}"
                );
                let holders: Vec<_> = held.into_iter().map(|held| held.holder.clone()).collect();
                (
                    holders,
                    status.last_run.clone(),
                    status.last_success,
                    status.is_free(),
                )
            };

            let listed = list(run.store.admin()).unwrap();
            let listed: Vec<_> = listed.values().map(summary).collect();
            assert_eq!(listed, [summary(&run.status())], "{number} {command:?}");
        }
    }
}

#[test]
fn the_records_expire_after_a_plain_lock_has_displaced_the_last_holder() {
    let host = Host::new(Redis);
    let mut run = host.client("run").holding();
    host.redis().command(&["SET", LOCK_KEY, "plain"]);

    run.release(FAILED);

    assert!(host.redis().number(&["PTTL", STATE_KEY]) > 0);
}

#[test]
fn the_record_of_a_waiter_that_gives_up_on_a_new_lock_expires() {
    let host = Host::new(Redis);

    host.client("waiter").release(ReleaseReason::Skipped);

    assert!(host.redis().number(&["PTTL", STATE_KEY]) > 0);
}
