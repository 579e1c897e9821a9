//! Keys that others delete or set, and keys that are left behind.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use serde_json::Value;
use tasklock::model::{
    Acquire, LockName, Loss, Refresh, Release, ReleaseReason, RunOutcome, Skip, Status,
    StoreErrorKind,
};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT, STATE_KEY, read_record, write_record};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, TTL, list};
use crate::support::{Host, Redis, wait_until};

#[test]
fn a_success_is_recorded_even_if_the_server_has_lost_the_lock() {
    let host = Host::new(Redis);
    let mut run = host.client("run").once_key("v1");
    run.acquire();

    host.redis().command(&["FLUSHALL"]);
    run.finish(SUCCEEDED);

    let mut next = host.client("next").once_key("v1");
    assert_eq!(next.request(TRY), Acquire::Skipped(Skip::DoneForKey));
}

#[test]
fn a_success_or_attempt_in_the_far_future_does_not_count_for_once_per() {
    let host = Host::new(Redis);

    // These records were written while the clock was far ahead.
    for once in [r#"{"succeeded":9e13}"#, r#"{"first":9e13,"attempts":2}"#] {
        write_record(host.redis(), "once", once);
        let hourly = || host.client("run").once_per(Duration::from_secs(3600));

        let mut run = hourly();
        run.acquire();
        run.finish(SUCCEEDED);

        assert!(
            matches!(hourly().request(TRY), Acquire::Skipped(Skip::DoneInPeriod)),
            "the period is done"
        );
    }
}

#[test]
fn a_repeated_release_still_reports_that_all_attempts_have_failed() {
    let host = Host::new(Redis);

    // The second failed run uses up the period's attempts. Each run sends its release twice.
    for expected in [Release::Released, Release::OutOfAttempts(2)] {
        let mut run = host.client("run").once_per(Duration::from_secs(3600));
        run.acquire();
        for _ in 0..2 {
            assert_eq!(run.release(FAILED), expected);
        }
    }
}

#[test]
fn a_clock_that_is_set_back_during_a_run_breaks_no_record() {
    let host = Host::new(Redis);
    let mut run = host.client("run").once_per(Duration::from_secs(3600));
    run.acquire();

    // Moving the run's start a minute ahead has the same effect as setting the clock back.
    let mut slot = read_record(host.redis(), "0");
    let since = slot["since"].as_u64().unwrap() + 60_000;
    slot["since"] = since.into();
    write_record(host.redis(), "0", &slot.to_string());

    run.finish(SUCCEEDED);

    let run = &run.history()[0];
    assert!(run.started < since && run.duration_ms == Some(0), "{run:?}");

    // A success that is only a minute ahead still counts.
    host.redis().command(&[
        "HSET",
        STATE_KEY,
        "once",
        &format!(r#"{{"succeeded":{since}}}"#),
    ]);
    let mut next = host.client("next").once_per(Duration::from_secs(3600));
    assert_eq!(next.request(TRY), Acquire::Skipped(Skip::DoneInPeriod));
}

#[test]
fn a_holder_loses_its_lock_if_another_run_acquires_it_after_data_loss() {
    let host = Host::new(Redis);
    let [mut run, mut other] = ["run", "other"].map(|who| host.client(who));
    run.acquire();

    host.redis().command(&["FLUSHALL"]);
    other.acquire();

    let Refresh::Lost(Loss::TakenOver(held)) = run.refresh() else {
        panic!("the lock was not taken over")
    };
    assert!(other.holds(&held));

    // A repeated release gets the same reply.
    for _ in 0..2 {
        assert!(matches!(
            run.release(SUCCEEDED),
            Release::Lost(Loss::TakenOver(_))
        ));
    }

    other.finish(FAILED);
    assert_eq!(run.refresh(), Refresh::Lost(Loss::Freed));
}

/// Copies the keys of the lock, as a snapshot or a replica has them.
fn save_snapshot(server: &Server) {
    for key in [LOCK_KEY, STATE_KEY] {
        server.command(&["COPY", key, &format!("copy of {key}")]);
    }
}

fn restore_snapshot(server: &Server) {
    for key in [LOCK_KEY, STATE_KEY] {
        server.command(&["COPY", &format!("copy of {key}"), key, "REPLACE"]);
    }
}

#[test]
fn a_holder_retakes_its_lock_from_an_earlier_holder_in_a_restored_snapshot() {
    let host = Host::new(Redis);
    let [mut earlier, mut run] = ["earlier", "run"].map(|who| host.client(who));
    earlier.acquire();
    save_snapshot(host.redis());
    earlier.finish(FAILED);
    run.acquire();

    restore_snapshot(host.redis());

    assert_eq!(run.refresh(), Refresh::Retaken);
    assert!(matches!(earlier.refresh(), Refresh::Lost(_)));
    run.finish(FAILED);
}

#[test]
fn a_holder_retakes_its_lock_if_a_snapshot_shows_its_lease_as_expired() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();

    let mut slot = read_record(host.redis(), "0");
    slot["ends"] = slot["since"].clone();
    write_record(host.redis(), "0", &slot.to_string());
    host.redis().command(&["DEL", LOCK_KEY]);

    assert_eq!(run.refresh(), Refresh::Retaken);
    run.finish(FAILED);
}

/// The kernel still sends what tasklock has written.
#[test]
fn a_renewal_that_arrives_after_its_run_was_killed_does_not_retake_the_lock() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    run.acquire();

    // The guard process sends this request when its run is killed.
    run.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();

    assert_eq!(run.refresh(), Refresh::Lost(Loss::Expired));
    host.client("other").acquire();
}

#[test]
fn a_grant_that_no_replica_received_does_not_free_the_lock_after_a_failover() {
    let host = Host::new(Redis);
    let [mut holder, mut run] = ["holder", "run"].map(|who| host.client(who));
    holder.acquire();
    save_snapshot(host.redis());
    holder.finish(FAILED);

    // The server has no replica, so the grant fails.
    run.claim.replicas = 1;
    let error = run
        .store
        .acquire(&run.claim, TRY, SHORT_TIMEOUT)
        .unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::NotReplicated);

    // The new master still shows the first holder, whose lock the cancellation must not free.
    restore_snapshot(host.redis());
    run.release(ReleaseReason::Cancelled);
    holder.renew();
}

#[test]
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

#[test]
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
                    status.runs.clone(),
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
fn a_retaken_slot_restores_the_fields_that_earlier_versions_read_but_does_not_need_them() {
    let host = Host::new(Redis);
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2));
    first.acquire();
    second.acquire();
    first.finish(SUCCEEDED);
    host.redis().command(&["FLUSHALL"]);

    assert_eq!(second.refresh(), Refresh::Retaken);

    for field in ["top", "limit"] {
        assert_eq!(host.redis().text(&["HGET", STATE_KEY, field]).unwrap(), "2");
        // Version 0.8 takes a slot back without these fields.
        host.redis().command(&["HDEL", STATE_KEY, field]);
    }
    assert!(second.holds(&host.client("writer").expect_skipped()));
    assert!(second.status().is_held());
}

#[test]
fn readers_survive_a_snapshot_that_shows_an_earlier_writer() {
    let host = Host::new(Redis);
    let mut writer = host.client("writer");
    writer.acquire();
    save_snapshot(host.redis());
    writer.finish(SUCCEEDED);

    // The readers must start in a later millisecond than the writer.
    thread::sleep(Duration::from_millis(2));
    let [mut first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2));
    first.acquire();
    second.acquire();

    restore_snapshot(host.redis());

    assert_eq!(second.refresh(), Refresh::Retaken);
    assert_eq!(first.refresh(), Refresh::Retaken);
}

#[rstest]
fn a_pipeline_survives_a_snapshot_from_before_its_current_step(
    #[values(false, true)] is_between_steps: bool,
    #[values(false, true)] renews: bool,
) {
    let host = Host::new(Redis);
    let [mut first, mut second, mut third] = ["first", "second", "third"]
        .map(|who| host.client(who).step_of("1").keep(Duration::from_hours(1)));

    // The snapshot is taken either during the first step or after it.
    first.acquire();
    if !is_between_steps {
        save_snapshot(host.redis());
    }
    first.finish(SUCCEEDED);
    if is_between_steps {
        save_snapshot(host.redis());
    }
    second.acquire();
    third.queue();

    restore_snapshot(host.redis());

    // The second step puts its record back either with a renewal, or only with its release.
    if renews {
        third.queue();
        third.queue();
        assert_eq!(second.refresh(), Refresh::Retaken);
    }
    second.finish(SUCCEEDED);
    third.wait_for_grant();
}
