//! A `volatile-*` policy evicts every key that has an expiry, so a lock's records have none while a run is
//! waiting for the lock.

use std::time::Duration;

use rstest::rstest;
use serde_json::Value;
use tasklock::model::{Acquire, ReleaseReason};

use crate::store::{STATE_KEY, write_record};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED};
use crate::support::{Host, Job, Redis, wait_until};

const QUEUE_KEY: &str = "{task_lock:job}:queue";
const WAITERS_KEY: &str = "{task_lock:job}:waiters";
const HOUR: Duration = Duration::from_hours(1);
const CENTURY: Duration = Duration::from_hours(36_500 * 24);

pub(super) fn host_with_evicting_server() -> Host {
    let server = Server::with().config("maxmemory-policy", "volatile-lru");
    Host::with_server(server.start())
}

/// From now on, the server evicts each key with an expiry before it runs the next command.
pub(super) fn fill_memory(host: &Host) {
    host.redis().command(&["CONFIG", "SET", "maxmemory", "1"]);
    wait_until!(host.redis().info("stats")["evicted_keys"] != "0");
}

#[track_caller]
fn records_will_expire(host: &Host) -> bool {
    let ttl = host.redis().number(&["TTL", STATE_KEY]);
    assert_ne!(ttl, -2, "the key doesn't exist");
    ttl > 0
}

/// Why `who` didn't get the lock, according to `status`.
#[track_caller]
fn cause_in_status(host: &Host, who: &str) -> Value {
    let status = host.tasklock("status --json job").run().json();
    let mut participants = status["participants"].as_array().unwrap().iter();
    participants.find(|entry| entry["who"] == who).unwrap()["cause"].clone()
}

/// Lets a minute pass since the last request of any waiter.
fn outlive_queue(host: &Host) {
    let last_queued = host.redis().text(&["HGET", STATE_KEY, "last_queued"]);
    let last_queued: u64 = last_queued.unwrap().parse().unwrap();

    write_record(
        host.redis(),
        "last_queued",
        &(last_queued - 60_000).to_string(),
    );
    host.redis().command(&["DEL", QUEUE_KEY, WAITERS_KEY]);
}

#[rstest]
#[case::standby("--wait forever", 0, "ran\nran\n")]
#[case::finished_job("--wait 6h --once-per 36500d", 75, "")]
#[ignore = "slow"]
fn on_a_full_server_the_waiters_take_over_but_repeat_no_finished_job(
    #[case] options: &str,
    #[case] code: i32,
    #[case] log: &str,
) {
    let host = host_with_evicting_server();
    let run = || host.tasklock(&format!("--name job {options}"));
    let holder = Job::start(run());
    let waiters = [(); 2].map(|()| run().sh("echo ran >> log").start_waiting());

    fill_memory(&host);
    holder.succeed();

    for waiter in waiters {
        waiter.wait().expect_code(code);
    }
    assert_eq!(host.work.read("log"), log);
}

#[rstest]
#[case::healthy_server(false, "yes\n")]
#[case::full_server(true, "\n")]
#[ignore = "slow"]
fn an_alert_never_denies_a_retry_that_follows(#[case] is_full: bool, #[case] retry: &str) {
    let host = host_with_evicting_server();
    let run = || host.tasklock("--name job --wait 6h --once-per 36500d");
    let holder = Job::start(run().args(["--notify", "echo $TASKLOCK_RETRY > retry"]));
    let waiter = run().sh("true").start_waiting();
    if is_full {
        fill_memory(&host);
    }

    holder.finish();

    waiter.wait().expect_code(0);
    assert_eq!(host.work.read("retry"), retry);
}

#[test]
fn on_a_full_server_status_does_not_call_a_waiter_interrupted() {
    let host = host_with_evicting_server();
    let _holder = host.client("holder").holding();
    let _waiter = host.client("standby").waiting();

    fill_memory(&host);

    let status = host.tasklock("status job").run();
    status.expect_in_stdout("started waiting: standby (");
}

/// Redis evicts one key at a time, and the waiters rejoin one by one.
#[rstest]
fn status_does_not_call_a_waiter_interrupted_that_has_yet_to_rejoin_the_queue(
    #[values(&[QUEUE_KEY][..], &[WAITERS_KEY], &[QUEUE_KEY, WAITERS_KEY])] evicted: &[&str],
    #[values(false, true)] has_other_rejoined: bool,
) {
    let host = Host::new(Redis);
    let _holder = host.client("holder").holding();
    let mut other = host.client("other").waiting();
    let _asleep = host.client("asleep").waiting();

    host.redis().command(&[&["DEL"], evicted].concat());
    if has_other_rejoined {
        other.queue();
    }

    assert_eq!(cause_in_status(&host, "asleep"), "waiting");
}

#[test]
fn without_an_eviction_status_calls_a_killed_waiter_interrupted_while_another_is_waiting() {
    let host = Host::new(Redis);
    let _holder = host.client("holder").holding();
    let mut other = host.client("other").waiting();
    let killed = host.client("killed").waiting();
    let id = &killed.claim.holder.id;
    host.redis()
        .command(&["HSET", WAITERS_KEY, id, r#"{"expires":1}"#]);

    other.queue();

    assert_eq!(cause_in_status(&host, "killed"), "interrupted");
    assert_eq!(cause_in_status(&host, "other"), "waiting");
}

#[rstest]
#[case::runs(|waiter: &mut Client| { waiter.wait_for_grant(); waiter.finish(FAILED) })]
#[case::wait_is_over(|waiter: &mut Client| drop(waiter.release(ReleaseReason::Skipped)))]
#[case::is_interrupted(|waiter: &mut Client| drop(waiter.release(ReleaseReason::Cancelled)))]
#[case::finds_the_job_done(|waiter: &mut Client| {
    waiter.claim.once_per = Some(CENTURY);
    assert!(matches!(waiter.request(QUEUE), Acquire::Skipped(_)));
})]
#[ignore = "slow"]
fn the_records_expire_again_as_soon_as_the_last_waiter_has_left(#[case] leave: fn(&mut Client)) {
    let host = Host::new(Redis);
    let mut holder = host.client("holder").once_per(CENTURY).holding();
    let mut first = host.client("first").waiting();
    let mut last = host.client("last").waiting();
    holder.finish(SUCCEEDED);

    leave(&mut first);
    assert!(!records_will_expire(&host));

    leave(&mut last);
    assert!(records_will_expire(&host));
}

/// If the server is full only for a moment, a waiter can find itself alone in the queue.
#[rstest]
fn an_evicted_queue_does_not_prove_that_the_last_waiter_has_left(
    #[values(&[QUEUE_KEY][..], &[WAITERS_KEY], &[QUEUE_KEY, WAITERS_KEY])] evicted: &[&str],
    #[values(false, true)] has_rejoined: bool,
) {
    let host = Host::new(Redis);
    let mut holder = host.client("holder").holding();
    let mut leaving = host.client("leaving").waiting();
    let _staying = host.client("staying").waiting();

    host.redis().command(&[&["DEL"], evicted].concat());
    if has_rejoined {
        leaving.queue();
        leaving.queue();
    }
    leaving.release(ReleaseReason::Cancelled);
    holder.finish(FAILED);

    assert!(!records_will_expire(&host));
}

#[rstest]
fn any_request_a_minute_after_a_waiter_was_killed_lets_the_records_expire_again(
    #[values("list", "status job", "status --late", "--name job true")] args: &str,
) {
    let host = Host::new(Redis);
    host.redis().command(&["SET", "task_lock:job", "1"]);
    host.client("waiter").waiting().crash();
    host.tasklock(args).run();
    assert!(!records_will_expire(&host));

    outlive_queue(&host);
    host.tasklock(args).run();

    assert!(records_will_expire(&host));
}

/// With `--sequence`, the records never expire, so their expiry can't show that the waiter was dealt with.
#[test]
fn a_listing_pays_for_a_waiter_only_with_its_record_and_a_check_for_eviction() {
    let host = Host::new(Redis);
    let commands_of_list = || {
        let monitor = host.redis().monitor();
        host.tasklock("list").run().expect_code(0);
        monitor.in_scripts().len()
    };
    let _holder = host.client("holder").ttl(HOUR).sequence("1").holding();
    let without_waiter = commands_of_list();

    let waiter = host.client("waiter").waiting();
    assert_eq!(commands_of_list(), without_waiter + 2);

    waiter.crash();
    outlive_queue(&host);
    commands_of_list();
    assert_eq!(commands_of_list(), without_waiter);
}

/// A script may release its lock both in a step and in a trap.
#[test]
fn a_repeated_release_that_drops_a_killed_waiter_lets_the_records_expire_again() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder").holding();
    host.client("waiter").waiting().crash();

    wait_until!({
        holder.finish(FAILED);
        records_will_expire(&host)
    });
}
