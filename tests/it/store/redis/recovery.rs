//! Redis loses data, and a waiter reconnects before the holder does.

use std::time::Duration;

use rstest::rstest;
use serde_json::Value;
use tasklock::model::{Acquire, Refresh, Skip};

use crate::store::{LOCK_KEY, STATE_KEY, write_record};
use crate::support::store::{Client, SUCCEEDED, TRY, TTL};
use crate::support::{Host, Redis, wait_until};

/// Lets `holder` acquire the lock, and returns its slot's record with a lease that has expired since.
fn acquire_and_copy_as_expired(host: &Host, holder: &mut Client) -> String {
    let slot = holder.acquire().slot.to_string();
    let record = host.redis().text(&["HGET", STATE_KEY, &slot]).unwrap();

    let mut record: Value = serde_json::from_str(&record).unwrap();
    record["ends"] = record["since"].clone();
    record.to_string()
}

/// Replaces all data with these records of slots 0, 1 and so on.
fn restore_slots(host: &Host, records: &[String]) {
    host.redis().command(&["FLUSHALL"]);
    for (slot, record) in records.iter().enumerate() {
        write_record(host.redis(), &slot.to_string(), record);
    }
}

/// Has a holder of a semaphore with two slots find its record lost, and returns that holder.
pub(super) fn start_pause(host: &Host) -> Client {
    let mut holder = host.client("holder").slots(2).holding();
    host.redis().command(&["DEL", LOCK_KEY]);
    host.redis().command(&["HDEL", STATE_KEY, "0"]);
    assert_eq!(holder.refresh(), Refresh::Retaken);
    holder
}

/// Makes the recovery pause outlast any delay of the test.
pub(super) fn prolong_pause(host: &Host) {
    let pause = host.redis().text(&["HGET", STATE_KEY, "pause"]).unwrap();
    let mut pause: Value = serde_json::from_str(&pause).unwrap();
    pause["until"] = (pause["until"].as_u64().unwrap() + 600_000).into();
    write_record(host.redis(), "pause", &pause.to_string());
}

/// Requests the lock, and expects that it is paused.
#[track_caller]
fn expect_pause(client: &mut Client) {
    let reply = client.request(TRY);
    let is_paused = matches!(reply, Acquire::Skipped(Skip::Paused { .. }));
    assert!(is_paused, "{reply:?}");
}

/// Redis goes back to a snapshot in which the holder's lease has expired. The waiter has seen a
/// later expiry, so it restores the lease instead of taking the lock. Nor may it count a crash as a
/// failed attempt of `--once-since`.
#[rstest]
fn a_waiter_puts_back_the_lease_that_a_snapshot_lacks(
    #[values(None, Some(TTL))] once_since: Option<Duration>,
) {
    let host = Host::new(Redis);
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| host.client(who));
    waiter.claim.once_since = once_since;
    let snapshot = acquire_and_copy_as_expired(&host, &mut holder);
    waiter.queue();

    restore_slots(&host, &[snapshot]);

    assert!(holder.holds(&waiter.queue().held.unwrap()));
    host.tasklock("--name job true").run().expect_code(75);
    assert_eq!(
        host.redis().text(&["HGET", STATE_KEY, "once"]),
        None,
        "a failure was counted"
    );
    assert_eq!(holder.refresh(), Refresh::Retaken);
}

/// Redis goes back to a snapshot in which both leases have expired, although both jobs are still
/// running. The waiter has seen only one holder, but must not take the other holder's slot either.
#[test]
fn a_waiter_that_notices_a_snapshot_leaves_the_other_slots_to_their_holders() {
    let host = Host::new(Redis);
    let [mut first, mut second, mut waiter] =
        ["first", "second", "waiter"].map(|who| host.client(who).slots(2));
    let snapshot =
        [&mut first, &mut second].map(|holder| acquire_and_copy_as_expired(&host, holder));
    waiter.queue();

    restore_slots(&host, &snapshot);

    // The waiter pauses the lock, which gives the holders time to come back.
    expect_pause(&mut waiter);
    assert_eq!(first.refresh(), Refresh::Retaken);
}

/// Only one slot looks free in the snapshot, so the other slot's holder notices nothing.
#[rstest]
fn a_waiter_notices_a_snapshot_that_lacks_only_one_holder(#[values(0, 1)] lacking: usize) {
    let host = Host::new(Redis);
    let mut holders = ["first", "second"].map(|who| host.client(who).slots(2).holding());
    let mut snapshot =
        ["0", "1"].map(|slot| host.redis().text(&["HGET", STATE_KEY, slot]).unwrap());
    snapshot[lacking] = r#"{"fence":"1","ends":0}"#.to_owned();
    let mut waiter = host.client("waiter").slots(2).waiting();

    restore_slots(&host, &snapshot);

    expect_pause(&mut waiter);
    assert_eq!(holders[lacking].refresh(), Refresh::Retaken);
}

/// The waiter without `--slots` finds the lock busy either way. If it only renewed its place, the
/// other waiter would find no trace of the loss.
#[test]
fn a_waiter_notices_a_loss_even_if_the_snapshot_shows_a_holder_in_its_way() {
    let host = Host::new(Redis);
    let [_first, mut second] = ["first", "second"].map(|who| host.client(who).slots(2).holding());
    let snapshot = host.redis().text(&["HGET", STATE_KEY, "0"]).unwrap();
    let mut waiter = host.client("waiter").slots(2).waiting();
    let mut exclusive = host.client("exclusive").waiting();

    restore_slots(&host, &[snapshot]);

    exclusive.queue();
    assert!(exclusive.status().pause.unwrap().is_recovery());
    prolong_pause(&host);
    expect_pause(&mut waiter);
    assert_eq!(second.refresh(), Refresh::Retaken);
}

/// The lock has no holder at the second waiter's last request, and that waiter isn't woken when the
/// first waiter gets the lock.
#[rstest]
#[ignore = "slow"]
fn a_waiter_notices_the_loss_of_a_holder_that_it_has_never_seen(
    #[values(false, true)] is_reserved: bool,
    #[values(false, true)] has_snapshot: bool,
) {
    let host = Host::new(Redis);
    let mut clients = ["holder", "first", "second"].map(|who| host.client(who));
    if is_reserved {
        for client in &mut clients {
            client.claim.holder.step_of = Some("A".to_owned());
            client.claim.keep = Duration::from_hours(1);
        }
    }
    let [mut holder, mut first, mut second] = clients;

    holder.acquire();
    first.queue();
    second.queue();
    holder.finish(SUCCEEDED);
    if has_snapshot {
        host.redis().command(&["COPY", STATE_KEY, "snapshot"]);
    }

    second.wait_for_clock_tick();
    assert_eq!(second.queue().held.is_some(), is_reserved);
    first.wait_for_grant();

    host.redis().command(&["DEL", LOCK_KEY, STATE_KEY]);
    host.redis().command(&["COPY", "snapshot", STATE_KEY]);

    expect_pause(&mut second);
    prolong_pause(&host);
    expect_pause(&mut second);
    assert_eq!(first.refresh(), Refresh::Retaken);
}

/// A run that wasn't waiting can't tell that the second slot only looks free.
#[rstest]
fn a_holder_that_notices_the_loss_first_leaves_the_other_slots_to_their_holders(
    #[values(false, true)] releases: bool,
) {
    let host = Host::new(Redis);
    let [mut first, mut second, mut newcomer] =
        ["first", "second", "newcomer"].map(|who| host.client(who).slots(2));
    first.acquire();
    second.acquire();

    host.redis().command(&["FLUSHALL"]);
    if releases {
        first.finish(SUCCEEDED);
    } else {
        assert_eq!(first.refresh(), Refresh::Retaken);
    }

    prolong_pause(&host);
    expect_pause(&mut newcomer);
    assert_eq!(second.refresh(), Refresh::Retaken);
}

/// If a lease ends earlier than a waiter was told, Redis may have lost renewals, and the waiter
/// restores the lease. Here the holder shortened the lease itself and let it expire, so the waiter
/// gets the lock and reports a crash.
#[test]
#[ignore = "slow"]
fn a_lease_that_was_renewed_with_a_shorter_ttl_is_not_put_back() {
    let host = Host::new(Redis);
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| host.client(who));
    holder.acquire();
    waiter.queue();

    holder.claim.ttl = Some(Duration::from_millis(40));
    holder.refresh();
    wait_until!(holder.status().held().next().is_none());

    assert!(waiter.acquire().after_crash.is_some());
}

/// When a step of pipeline A succeeds, `--keep` reserves the lock for A's next step. The pause
/// after data loss only protects the holder, so it doesn't apply to the holder's own pipeline.
#[test]
fn the_recovery_pause_lets_the_next_step_of_the_holder_start() {
    let host = Host::new(Redis);
    let [mut step, mut waiter] = ["step", "waiter"].map(|who| host.client(who));
    step.claim.holder.step_of = Some("A".to_owned());
    step.claim.keep = TTL;
    step.acquire();
    waiter.queue();

    // The waiter notices the data loss, and pauses the lock until its holder is back.
    host.redis().command(&["FLUSHALL"]);
    waiter.request(TRY);
    prolong_pause(&host);
    step.finish(SUCCEEDED);

    let step_of = |pipeline| {
        host.tasklock("--name job --step-of")
            .args([pipeline, "true"])
            .run()
    };
    step_of("B").expect_code(75);
    step_of("A").expect_code(0);

    // A pause by a user makes no such exception.
    host.tasklock("pause job 5m").run().expect_code(0);
    step_of("A").expect_code(75);
}
