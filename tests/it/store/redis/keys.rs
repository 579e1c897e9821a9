//! Keys that others delete or set, and keys that are left behind.

use std::thread;
use std::time::Duration;

use serde_json::Value;
use tasklock::model::{
    Acquire, LockName, Loss, Refresh, Release, ReleaseReason, RunOutcome, Skip, Status,
    StoreErrorKind,
};
use tasklock::store::Location;

use super::{BRIEF, KEY, STATE, start};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, TTL};
use crate::support::wait_until;

#[test]
fn a_success_is_recorded_even_if_the_server_has_lost_the_lock() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    run.claim.once_key = Some("v1".to_owned());
    run.acquire();
    server.command(&["FLUSHALL"]);
    run.finish(SUCCEEDED);
    let mut next = Client::new(&at, "b");
    next.claim.once_key = Some("v1".to_owned());
    assert_eq!(next.request(TRY), Acquire::Skipped(Skip::DoneForKey));
}

#[test]
fn a_run_at_a_time_that_is_still_to_come_does_not_count() {
    let (server, at) = start();
    // The clock was ahead.
    for once in [r#"{"succeeded":9e13}"#, r#"{"first":9e13,"attempts":2}"#] {
        server.command(&["HSET", STATE, "once", once]);
        let hourly = || {
            let mut run = Client::new(&at, "a");
            run.claim.once_per = Some(Duration::from_secs(3600));
            run
        };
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
    let (_server, at) = start();
    for expected in [Release::Released, Release::OutOfAttempts(2)] {
        let mut run = Client::new(&at, "a");
        run.claim.once_per = Some(Duration::from_secs(3600));
        run.acquire();
        for _ in 0..2 {
            assert_eq!(run.release(FAILED), expected);
        }
    }
}

#[test]
fn a_clock_that_is_set_back_during_a_run_breaks_no_record() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    run.claim.once_per = Some(Duration::from_secs(3600));
    run.acquire();
    let state = server.text(&["HGET", STATE, "0"]).unwrap();
    let mut slot: Value = serde_json::from_str(&state).unwrap();
    let since = slot["since"].as_u64().unwrap() + 60_000;
    slot["since"] = since.into();
    server.command(&["HSET", STATE, "0", &slot.to_string()]);
    run.finish(SUCCEEDED);
    let run = &run.history()[0];
    assert!(run.started < since && run.duration_ms == Some(0), "{run:?}");
    server.command(&[
        "HSET",
        STATE,
        "once",
        &format!(r#"{{"succeeded":{since}}}"#),
    ]);
    let mut next = Client::new(&at, "b");
    next.claim.once_per = Some(Duration::from_secs(3600));
    assert_eq!(next.request(TRY), Acquire::Skipped(Skip::DoneInPeriod));
}

#[test]
fn a_forgotten_lock_that_was_granted_to_another_run_since_is_lost() {
    let (server, at) = start();
    let (mut run, mut other) = (Client::new(&at, "a"), Client::new(&at, "b"));
    run.acquire();
    server.command(&["FLUSHALL"]);
    other.acquire();
    let Refresh::Lost(Loss::TakenOver(held)) = run.refresh() else {
        panic!("it is not lost")
    };
    assert!(other.holds(&held));
    // Also if the first reply was lost.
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
fn save(server: &Server) {
    for key in [KEY, STATE] {
        server.command(&["COPY", key, &format!("copy of {key}")]);
    }
}

fn restore(server: &Server) {
    for key in [KEY, STATE] {
        server.command(&["COPY", &format!("copy of {key}"), key, "REPLACE"]);
    }
}

#[test]
fn an_earlier_holder_in_a_restored_snapshot_does_not_end_a_run() {
    let (server, at) = start();
    let (mut earlier, mut run) = (Client::new(&at, "a"), Client::new(&at, "b"));
    earlier.acquire();
    save(&server);
    earlier.finish(FAILED);
    run.acquire();
    restore(&server);
    assert_eq!(run.refresh(), Refresh::Retaken);
    assert!(matches!(earlier.refresh(), Refresh::Lost(_)));
    run.finish(FAILED);
}

#[test]
fn a_snapshot_that_is_older_than_the_last_refresh_does_not_end_a_run() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    run.acquire();
    // The lease in the snapshot has ended.
    let state = server.text(&["HGET", STATE, "0"]).unwrap();
    let mut slot: Value = serde_json::from_str(&state).unwrap();
    slot["ends"] = slot["since"].clone();
    server.command(&["HSET", STATE, "0", &slot.to_string()]);
    server.command(&["DEL", KEY]);
    assert_eq!(run.refresh(), Refresh::Retaken);
    run.finish(FAILED);
}

/// The kernel still sends what tasklock has written.
#[test]
fn a_refresh_that_arrives_after_its_run_was_killed_does_not_take_the_lock_back() {
    let (_server, at) = start();
    let mut run = Client::new(&at, "a");
    run.acquire();
    run.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();
    assert_eq!(run.refresh(), Refresh::Lost(Loss::Expired));
    Client::new(&at, "b").acquire();
}

#[test]
fn a_grant_that_no_replica_received_does_not_free_the_lock_after_a_failover() {
    let (server, at) = start();
    let (mut holder, mut run) = (Client::new(&at, "a"), Client::new(&at, "b"));
    holder.acquire();
    save(&server);
    holder.finish(FAILED);
    run.claim.replicas = 1;
    let error = run.store.acquire(&run.claim, TRY, BRIEF).unwrap_err();
    assert_eq!(error.kind, StoreErrorKind::NotReplicated);
    restore(&server);
    run.release(ReleaseReason::Cancelled);
    holder.renew();
}

#[test]
fn a_lock_that_a_job_on_the_common_recipe_took_stays_closed_until_our_command_has_ended() {
    let (server, at) = start();
    let (mut run, mut next) = (Client::new(&at, "a"), Client::new(&at, "b"));
    run.acquire();
    server.command(&["SET", KEY, "1"]);
    assert!(matches!(run.refresh(), Refresh::Lost(Loss::TakenOver(_))));
    server.command(&["DEL", KEY]);
    let held = next.expect_skipped();
    assert!(run.holds(&held) && held.lease_left().unwrap() <= Duration::from_secs(3));
}

#[test]
fn a_job_on_the_common_recipe_that_took_the_key_is_left_alone() {
    let (server, at) = start();
    let [mut run, mut other, mut next] = ["a", "b", "c"].map(|who| Client::new(&at, who));
    for run in [&mut run, &mut other, &mut next] {
        run.claim.slots = 2;
    }
    run.acquire();
    other.acquire();
    server.command(&["DEL", KEY]);
    server.command(&["SET", KEY, "1", "NX", "EX", "60"]);
    let Refresh::Lost(Loss::TakenOver(held)) = run.refresh() else {
        panic!("it is not lost")
    };
    assert_eq!(held.run(), None);
    assert!(matches!(
        run.release(FAILED),
        Release::Lost(Loss::TakenOver(_))
    ));
    assert_eq!(server.text(&["GET", KEY]).unwrap(), "1");
    // Nothing else keeps the slot closed.
    server.command(&["DEL", KEY]);
    assert_eq!(next.acquire().slot, 0);
    assert_eq!(next.history()[0].outcome, RunOutcome::Lost);
}

#[test]
fn a_minimum_hold_keeps_jobs_on_the_common_recipe_out() {
    let (server, at) = start();
    let recipe = || server.command(&["SET", KEY, "1", "NX", "EX", "60"]) != redis::Value::Nil;
    let mut run = Client::new(&at, "a");
    run.claim.min_hold = Duration::from_secs(1);
    run.acquire();
    run.finish(FAILED);
    assert!(!recipe());
    wait_until!(recipe());
}

#[test]
fn the_records_of_a_free_lock_last_100_days_with_once_per_400_and_with_once_key_for_good() {
    let (server, at) = start();
    let seconds = || server.number(&["TTL", STATE]);
    let mut run = Client::new(&at, "a");
    // While a run holds the lock, an eviction policy that deletes what expires must not free it.
    run.acquire();
    assert_eq!(seconds(), -1);
    run.renew();
    Client::new(&at, "b").expect_skipped();
    let mut waiter = Client::new(&at, "c");
    waiter.queue();
    waiter.release(ReleaseReason::Skipped);
    assert_eq!(seconds(), -1);
    run.finish(FAILED);
    assert!(seconds() > 99 * 86_400 && seconds() <= 100 * 86_400);
    run = Client::new(&at, "a");
    run.claim.once_per = Some(TTL);
    run.acquire();
    run.finish(SUCCEEDED);
    assert!(seconds() > 399 * 86_400);
    let mut run = Client::new(&at, "a");
    run.claim.once_key = Some("v1".to_owned());
    run.acquire();
    run.finish(SUCCEEDED);
    assert_eq!(seconds(), -1);
}

#[test]
fn a_released_token_is_remembered_for_longer_if_a_request_may_still_arrive() {
    let (server, at) = start();
    let seconds = |run: &Client| {
        let key = format!("{{{KEY}}}:released:{}", run.claim.token.as_str());
        server.number(&["TTL", &key])
    };
    // A busy machine may take longer than a prompt reply does.
    wait_until!({
        let mut run = Client::new(&at, "a");
        run.acquire();
        run.finish(FAILED);
        seconds(&run) <= 120
    });

    let mut run = Client::new(&at, "b");
    server.freeze();
    run.store.acquire(&run.claim, TRY, BRIEF).unwrap_err();
    server.thaw();
    run.acquire();
    run.finish(FAILED);
    assert!(seconds(&run) > 3500);

    let mut run = Client::new(&at, "c");
    run.acquire();
    run.store = at.open(drop); // as `tasklock release` does
    run.finish(FAILED);
    assert!(seconds(&run) > 3500);
}

#[test]
fn every_lock_is_listed_once_and_keys_of_other_programs_are_not() {
    let (server, at) = start();
    let mut run = Client::new(&at, "a");
    run.acquire();
    server.command(&["SET", "task_lock:recipe", "1", "NX", "EX", "60"]);
    server.command(&["RPUSH", "task_lock:list", "1"]);
    server.command(&["SET", "other:task_lock:x", "1"]);
    for number in 0..3000 {
        server.command(&["SET", &format!("cache:{number}"), "1"]);
    }
    let locks = crate::support::store::list(run.store.admin()).unwrap();
    assert!(locks.values().all(|status| !status.is_free()), "{locks:?}");
    assert_eq!(
        locks.keys().map(LockName::as_str).collect::<Vec<_>>(),
        ["job", "recipe"]
    );
}

#[test]
fn a_list_says_the_same_as_the_status_about_strange_records() {
    let (server, at) = start();
    let past = |slot: &mut Value| slot["ends"] = 1.into();
    let future = |slot: &mut Value| {
        for time in ["since", "ends"] {
            slot[time] = (slot[time].as_u64().unwrap() + 3_600_000).into();
        }
    };
    let broken = |slot: &mut Value| *slot = "x".into();
    let edits: [&dyn Fn(&mut Value); 4] = [&|_| {}, &past, &future, &broken];
    let keys: [&[&str]; 3] = [
        &["EXISTS", KEY],
        &["DEL", KEY],
        &["SET", KEY, "1", "EX", "60"],
    ];
    for (number, edit) in edits.iter().enumerate() {
        for command in keys {
            server.command(&["FLUSHALL"]);
            let mut run = Client::new(&at, "a");
            run.acquire();
            run.finish(FAILED);
            run = Client::new(&at, "b");
            run.acquire();
            let mut slot =
                serde_json::from_str(&server.text(&["HGET", STATE, "0"]).unwrap()).unwrap();
            edit(&mut slot);
            server.command(&["HSET", STATE, "0", &slot.to_string()]);
            server.command(command);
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
            let listed = crate::support::store::list(run.store.admin()).unwrap();
            let listed: Vec<_> = listed.values().map(summary).collect();
            assert_eq!(listed, [summary(&run.status())], "{number} {command:?}");
        }
    }
}

fn reader(at: &Location) -> Client {
    let mut run = Client::new(at, "reader");
    run.claim.slots = 2;
    run
}

#[test]
fn a_slot_that_was_taken_back_is_visible_to_earlier_versions_and_does_not_depend_on_them() {
    let (server, at) = start();
    let [mut first, mut second] = [(); 2].map(|()| reader(&at));
    first.acquire();
    second.acquire();
    first.finish(SUCCEEDED);
    server.command(&["FLUSHALL"]);

    assert_eq!(second.refresh(), Refresh::Retaken);

    for field in ["top", "limit"] {
        assert_eq!(server.text(&["HGET", STATE, field]).unwrap(), "2");
        // Version 0.8 takes a slot back without these fields.
        server.command(&["HDEL", STATE, field]);
    }
    assert!(second.holds(&Client::new(&at, "writer").expect_skipped()));
    assert!(second.status().is_held());
}

#[test]
fn readers_survive_a_snapshot_that_shows_an_earlier_writer() {
    let (server, at) = start();
    let mut writer = Client::new(&at, "writer");
    writer.acquire();
    for key in [KEY, STATE] {
        server.command(&["COPY", key, &format!("saved:{key}")]);
    }
    writer.finish(SUCCEEDED);
    thread::sleep(Duration::from_millis(2));
    let [mut first, mut second] = [(); 2].map(|()| reader(&at));
    first.acquire();
    second.acquire();
    for key in [KEY, STATE] {
        server.command(&["COPY", &format!("saved:{key}"), key, "REPLACE"]);
    }

    assert_eq!(second.refresh(), Refresh::Retaken);
    assert_eq!(first.refresh(), Refresh::Retaken);
}

#[test]
fn a_pipeline_survives_a_snapshot_from_before_its_current_step() {
    for (is_between_steps, renews) in [(false, false), (false, true), (true, false), (true, true)] {
        let (server, at) = start();
        let [mut first, mut second, mut third] = ["a", "b", "c"].map(|who| {
            let mut step = Client::new(&at, who);
            step.claim.holder.step_of = Some("1".to_owned());
            step.claim.keep = Duration::from_hours(1);
            step
        });
        first.acquire();
        if !is_between_steps {
            save(&server);
        }
        first.finish(SUCCEEDED);
        if is_between_steps {
            save(&server);
        }
        second.acquire();
        third.queue();

        restore(&server);

        if renews {
            third.queue();
            third.queue();
            assert_eq!(second.refresh(), Refresh::Retaken);
        }
        second.finish(SUCCEEDED);
        third.wait_for_grant();
    }
}
