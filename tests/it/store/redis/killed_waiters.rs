//! Waiters that have lost their subscription, because they were killed or are reconnecting.

use nix::sys::signal::Signal;
use serde_json::json;
use tasklock::model::{Acquire, Skip};

use super::queue::holder_and_waiters;
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, QUEUE, TRY, wait_for_wake};
use crate::support::{Cmd, Host, Job, Redis, process, wait_until};

const QUEUE_KEY: &str = "{task_lock:job}:queue";
const WAITERS_KEY: &str = "{task_lock:job}:waiters";

/// Adds the records that `count` waiters leave behind if they are killed right after a request. The records
/// don't expire during a test.
fn add_killed_waiters(server: &Server, count: usize) {
    const SCRIPT: &str = "local time = redis.call('TIME')
        for _ = 1, tonumber(ARGV[1]) do
            local id = 'killed-' .. redis.call('INCR', 'killed')
            redis.call('ZADD', KEYS[1], time[1] * 1000000 + time[2], id)
            redis.call('HSET', KEYS[2], id, ARGV[2])
        end";
    let record =
        json!({"holder": {"who": "killed"}, "since": 1, "expires": 99_999_999_999_999_u64});
    let count = count.to_string();
    let record = record.to_string();
    server.command(&["EVAL", SCRIPT, "2", QUEUE_KEY, WAITERS_KEY, &count, &record]);
}

/// Lets `waiter` repeat its request for as long as the store wants it to come back soon, and returns how many
/// milliseconds it was told to sleep in all.
fn follow_short_retries(waiter: &mut Client) -> u128 {
    let mut slept = 0;
    while let Acquire::Queued(queued) = waiter.request(QUEUE)
        && queued.retry_in.as_millis() < 2000
    {
        slept += queued.retry_in.as_millis();
        std::thread::sleep(queued.retry_in);
    }
    slept
}

#[test]
#[ignore = "slow"]
fn killed_waiters_share_one_grace_period() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    add_killed_waiters(host.redis(), 1000);
    let mut waiter = host.client("live");
    waiter.queue();

    holder.finish(FAILED);

    // A killed waiter has a second to reconnect. The live waiter must not sit that out 1,000 times.
    wait_for_wake(&*waiter.store);
    let slept_ms = follow_short_retries(&mut waiter);
    assert!(slept_ms < 1500, "{slept_ms}");
    assert!(waiter.status().held().any(|slot| slot.holder.who == "live"));
}

/// The requests of the two live waiters remove the 900 killed waiters before, between and behind
/// them.
#[test]
#[ignore = "slow"]
fn killed_waiters_leave_the_queue_while_the_lock_stays_held() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    let mut waiters = ["a", "b"].map(|who| {
        add_killed_waiters(host.redis(), 300);
        let mut waiter = host.client(who);
        waiter.queue();
        waiter
    });
    add_killed_waiters(host.redis(), 300);

    wait_until!({
        for waiter in &mut waiters {
            follow_short_retries(waiter);
        }
        waiters[0].status().waiting == Some(2)
    });

    assert_eq!(
        waiters.map(|mut waiter| waiter.queue().position),
        [Some(1), Some(2)]
    );
}

/// A waiter's requests remove killed waiters from the queue. Each request removes at most 500,
/// because Redis serves nobody else while a script runs.
#[test]
#[ignore = "slow"]
fn one_request_drops_a_limited_number_of_killed_waiters() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    add_killed_waiters(host.redis(), 5000);
    let mut waiter = host.client("live");
    waiter.queue();

    let mut left = 5001;
    wait_until!({
        waiter.queue();
        let before = std::mem::replace(&mut left, host.redis().number(&["ZCARD", QUEUE_KEY]));
        assert!(before - left <= 500, "{before} to {left}");
        left == 1
    });
}

/// A waiter without a Pub/Sub subscription was either killed or is reconnecting, so it gets a grace
/// period of one second before a later run may pass it.
#[test]
#[ignore = "slow"]
fn a_waiter_that_is_reconnecting_keeps_its_turn() {
    // On a busy machine, the grace period may be over before the second request.
    wait_until!({
        let host = Host::new(Redis);
        let (mut holder, [mut waiter]) = holder_and_waiters(&host, ["waiter"]);
        host.redis().command(&["CLIENT", "KILL", "TYPE", "pubsub"]);
        wait_until!(host.redis().subscriber_count() == 0);

        holder.finish(FAILED);

        let mut late = host.client("late");
        let is_kept = matches!(late.request(QUEUE), Acquire::Queued(_));
        is_kept && matches!(waiter.wait(), Acquire::Granted(_))
    });
}

/// A free lock is kept for the first waiter in the queue, so a run without `--wait` is skipped.
/// That must not happen for the sake of waiters that were killed.
#[test]
#[ignore = "slow"]
fn a_run_that_does_not_wait_is_skipped_only_for_a_live_waiter() {
    let host = Host::new(Redis);
    add_killed_waiters(host.redis(), 3);
    let mut holder = host.client("first");
    assert!(matches!(holder.request(TRY), Acquire::Granted(_)));

    let mut waiter = host.client("live");
    waiter.queue();
    holder.finish(FAILED);

    let reply = host.client("second").request(TRY);
    assert_eq!(
        reply,
        Acquire::Skipped(Skip::WaiterAhead(waiter.claim.holder.clone()))
    );
}

/// A job with `--once-key` whose hook writes what it is told about retries to the file `alert`.
pub(super) fn job_with_alert(host: &Host) -> Cmd {
    let hook = "echo \"[$TASKLOCK_RETRY] $TASKLOCK_MESSAGE\" >alert";
    host.tasklock("--name job --ttl 10m --once-key v1 --wait 10m")
        .args(["--notify", hook])
}

#[track_caller]
pub(super) fn expect_nothing_about_retries(host: &Host) {
    let alert = host.work.read("alert");
    assert!(
        alert.starts_with("[] ") && !alert.contains("retry"),
        "{alert}"
    );
}

/// The frozen waiter stands for one that an outage has cut off for so long that its record has expired.
#[test]
fn a_release_that_drops_the_last_waiter_says_nothing_about_retries() {
    let host = Host::new(Redis);
    let holder = Job::start(job_with_alert(&host));
    let waiter = job_with_alert(&host).sh("echo retried").start_waiting();
    process::freeze(waiter.pid());
    let expire = r#"redis.call('HSET', KEYS[1], redis.call('HKEYS', KEYS[1])[1], '{"expires":1}')"#;
    host.redis().command(&["EVAL", expire, "1", WAITERS_KEY]);

    holder.finish();
    process::thaw(waiter.pid());

    waiter.wait().expect_exact_stdout("retried\n");
    expect_nothing_about_retries(&host);
}

#[test]
fn a_waiter_that_has_left_the_queue_is_known_not_to_retry() {
    let host = Host::new(Redis);
    let holder = Job::start(job_with_alert(&host));
    let waiter = job_with_alert(&host).sh("true").start_waiting();
    waiter.signal(Signal::SIGTERM);
    waiter.wait();

    holder.finish();

    let alert = host.work.read("alert");
    assert!(
        alert.starts_with("[no] ") && alert.contains("no host is waiting to retry"),
        "{alert}"
    );
}
