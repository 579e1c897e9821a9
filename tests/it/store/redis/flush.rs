//! A flush deletes a lock's records, but the holders can still be found by their Pub/Sub channels.

use rstest::rstest;
use tasklock::model::{Acquire, Refresh};

use crate::recipes::advice::recommended_user;
use crate::store::{LOCK_KEY, read_record, write_record};
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::store::{Client, SUCCEEDED, TRY, TTL, wait_for_wake};
use crate::support::{Host, Redis};

/// Acquires the lock, and subscribes as a holder does at its first renewal.
fn subscribed(client: Client) -> Client {
    let mut holder = client.holding();
    holder.renew();
    holder
}

#[track_caller]
fn expect_delay(client: &mut Client) {
    let reply = client.request(TRY);
    assert!(
        matches!(&reply, Acquire::Skipped(skip) if skip.is_delay()),
        "{reply:?}"
    );
}

#[track_caller]
fn expect_woken_to_retake(holder: &mut Client) {
    wait_for_wake(&*holder.store);
    assert_eq!(holder.refresh(), Refresh::Retaken);
}

#[track_caller]
fn expect_protection(host: &Host, server: &Server, lock: &str) {
    let mut holder = subscribed(host.client("holder").lock(lock));
    let mut newcomer = host.client("newcomer").lock(lock);

    server.command(&["FLUSHDB"]);

    expect_delay(&mut newcomer);
    expect_woken_to_retake(&mut holder);
    assert!(holder.holds(&newcomer.expect_skipped()));
}

fn in_another_database(host: &Host) -> Client {
    subscribed(Host::with_url(&format!("{}/1", host.url)).client("stranger"))
}

#[test]
fn a_newcomer_with_the_documented_acl_wakes_the_holder_whatever_the_name_of_the_lock() {
    let server = Server::with().user(&recommended_user("secret")).start();
    let host = Host::with_url(&format!("redis://tasklock:secret@{}", server.address()));

    for lock in ["job", "a:b", r"[a-z]\*?%1", "größe"] {
        expect_protection(&host, &server, lock);
    }
}

#[test]
#[ignore = "slow"]
fn a_newcomer_wakes_the_holder_in_a_cluster() {
    let cluster = Cluster::start();

    expect_protection(
        &Host::with_url(&cluster.url()),
        cluster.master_of(LOCK_KEY),
        "job",
    );
}

#[test]
fn pausing_and_resuming_does_not_hide_a_flush() {
    let host = Host::new(Redis);
    let mut holder = subscribed(host.client("holder"));
    let mut newcomer = host.client("newcomer");

    host.lose_data();
    newcomer.pause(TTL);
    newcomer.resume();

    expect_delay(&mut newcomer);
    expect_woken_to_retake(&mut holder);
}

#[rstest]
fn the_first_holder_of_a_semaphore_that_notices_a_flush_wakes_the_other(
    #[values(0, 1)] first: usize,
    #[values(false, true)] releases: bool,
) {
    let host = Host::new(Redis);
    let mut holders = ["a", "b"].map(|who| subscribed(host.client(who).slots(2)));

    host.lose_data();
    if releases {
        holders[first].finish(SUCCEEDED);
    } else {
        assert_eq!(holders[first].refresh(), Refresh::Retaken);
    }

    expect_woken_to_retake(&mut holders[1 - first]);
}

#[test]
fn a_waiter_that_notices_a_flush_wakes_every_holder() {
    let host = Host::new(Redis);
    let holders = ["a", "b"].map(|who| subscribed(host.client(who).slots(2)));
    let mut waiter = host.client("waiter").slots(2).waiting();

    host.lose_data();
    expect_delay(&mut waiter);

    for mut holder in holders {
        expect_woken_to_retake(&mut holder);
    }
}

#[test]
fn a_new_lock_starts_at_once_beside_a_held_lock_with_a_similar_name() {
    let host = Host::new(Redis);
    let _holder = subscribed(host.client("holder").lock("a:b"));

    for lock in ["a", "a:", "a:b:c", "a*", "a:?", "a:[b]"] {
        host.client("run").lock(lock).acquire();
    }
}

#[test]
fn the_waiters_for_a_new_paused_lock_do_not_delay_each_other() {
    let host = Host::new(Redis);
    let mut admin = host.client("admin");
    admin.pause(TTL);
    let [mut first, _second] = ["first", "second"].map(|who| host.client(who).waiting());

    admin.resume();

    first.wait_for_grant();
    assert!(!admin.status().pause.unwrap().is_recovery());
}

#[test]
fn a_holder_in_another_database_delays_only_the_first_real_run_and_only_once() {
    let host = Host::new(Redis);
    let mut stranger = in_another_database(&host);
    host.tasklock("--dry-run --name job true")
        .run()
        .expect_code(0);

    let mut first = host.client("first");
    expect_delay(&mut first);
    let mut pause = read_record(host.redis(), "pause");
    pause["until"] = pause["since"].clone();
    write_record(host.redis(), "pause", &pause.to_string());
    first.run_job(SUCCEEDED);

    // A user's pause replaces the record of the recovery pause.
    first.pause(TTL);
    first.resume();
    host.client("second").run_job(SUCCEEDED);
    stranger.renew();
}

#[rstest]
#[ignore = "slow"]
fn a_holder_in_another_database_does_not_skip_a_run_with_a_short_ttl(
    #[values("", "--wait 1ms")] wait: &str,
) {
    let host = Host::new(Redis);
    let _stranger = in_another_database(&host);

    let run = host
        .tasklock(&format!("--name job --ttl 1900ms {wait} true"))
        .run();

    run.expect_code(0).expect_not_printed("skipped");
}

#[test]
fn a_run_starts_if_the_server_refuses_the_search() {
    let host = Host::new(Redis);
    let _stranger = in_another_database(&host);
    host.redis()
        .command(&["ACL", "SETUSER", "default", "-pubsub"]);

    host.client("run").run_job(SUCCEEDED);
}
