//! The load that waiters put on the server.

use std::collections::HashSet;
use std::thread;
use std::time::Duration;

use tasklock::model::Acquire;

use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, QUEUE, wait_for_wake};
use crate::support::{Host, Redis, wait_until};

/// Queues this many runs. They don't poll, so their records are extended to outlast a slow test.
fn lasting_queue(server: &Server, host: &Host, waiters: usize) -> Vec<Client> {
    const EXTEND: &str = "local waiter = cjson.decode(redis.call('HGET', KEYS[1], ARGV[1]))
        waiter.expires = waiter.expires + 3600000
        redis.call('HSET', KEYS[1], ARGV[1], cjson.encode(waiter))";

    let mut queue: Vec<Client> = (0..waiters).map(|_| host.client("a")).collect();
    for waiter in &mut queue {
        waiter.queue();
        let id = &waiter.claim.holder.id;
        server.command(&["EVAL", EXTEND, "1", "{task_lock:job}:waiters", id]);
    }
    queue
}

/// What the clients send in a hand-over, and how many commands the scripts call.
fn cost_of_a_hand_over(waiters: usize) -> (Vec<String>, usize) {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    let mut queue = lasting_queue(host.redis(), &host, waiters);

    let monitor = host.redis().monitor();
    holder.finish(FAILED);
    wait_for_wake(&*queue[0].store);
    assert!(matches!(queue[0].request(QUEUE), Acquire::Granted(_)));
    // The end of a subscription may be reported, too.
    let names = monitor
        .names()
        .into_iter()
        .filter(|name| !name.ends_with("UNSUBSCRIBE"));
    (names.collect(), monitor.in_scripts().len())
}

/// A handover is a release followed by the first waiter's grant. This compares the Redis commands
/// for queues of 10 and 50 waiters.
#[test]
fn a_hand_over_costs_the_same_however_many_wait() {
    let few = thread::spawn(|| cost_of_a_hand_over(10));
    let (requests, calls_in_scripts) = cost_of_a_hand_over(50);

    // One request releases the lock, and one acquires it.
    assert_eq!(requests, ["EVALSHA", "EVALSHA"]);
    assert_eq!(few.join().unwrap(), (requests, calls_in_scripts));
}

/// How many arguments the scripts pass to Redis when the last waiter repeats its request.
fn redis_arguments_per_repeated_request(waiters: usize) -> usize {
    let host = Host::new(Redis);
    host.client("holder").acquire();
    let mut queue = lasting_queue(host.redis(), &host, waiters);

    let monitor = host.redis().monitor();
    queue[waiters - 1].queue();
    monitor.words_in_scripts()
}

#[test]
#[ignore = "slow"]
fn a_repeated_request_costs_the_same_with_10_and_100_waiters() {
    assert_eq!(
        redis_arguments_per_repeated_request(10),
        redis_arguments_per_repeated_request(100)
    );
}

enum FakeWaiters {
    Polling,
    /// A waiter that neither polls nor has a subscription counts as killed.
    Killed,
}

/// Puts waiters at the front of the queue whose records don't expire, however slowly the test runs.
fn fill_queue(server: &Server, count: usize, kind: FakeWaiters) {
    let polls = matches!(kind, FakeWaiters::Polling);
    let record = format!(r#"{{"expires":9000000000000,"polls":{polls}}}"#);
    for position in 1..=count {
        let id = position.to_string();
        server.command(&["ZADD", "{task_lock:job}:queue", &id, &id]);
        server.command(&["HSET", "{task_lock:job}:waiters", &id, &record]);
    }
}

/// The first 40 waiters repeat their requests every two seconds. Waiters further back sleep longer,
/// to limit the load on the server.
#[test]
#[ignore = "slow"]
fn the_fortieth_waiter_retries_every_two_seconds() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    fill_queue(host.redis(), 39, FakeWaiters::Polling);

    let queued = host.client("waiter").queue();

    assert_eq!(queued.retry_in, Duration::from_secs(2));
}

/// Five waiters join behind 200 others. To spare the server, such a waiter sleeps for at least ten
/// seconds between requests, and meanwhile keeps only its subscription open.
#[test]
#[ignore = "slow"]
fn a_waiter_far_back_rarely_retries_and_needs_one_script_and_one_connection() {
    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    fill_queue(host.redis(), 200, FakeWaiters::Polling);
    let monitor = host.redis().monitor();
    let connection_ids = || -> Vec<u64> {
        let list = host.redis().text(&["CLIENT", "LIST"]).unwrap();
        let id = |line: &str| line.strip_prefix("id=")?.split(' ').next()?.parse().ok();
        list.lines().map(|line| id(line).unwrap()).collect()
    };

    // Only newer connections are counted, because older ones may be just closing.
    let newest_id = connection_ids().into_iter().max().unwrap();
    let mut far = [(); 5].map(|()| host.client("a"));
    let mut shortest_retry_delay = || {
        far.iter_mut()
            .map(|waiter| waiter.queue().retry_in)
            .min()
            .unwrap()
    };

    assert!(shortest_retry_delay() >= Duration::from_secs(10));
    assert_eq!(monitor.names(), ["EVALSHA", "SUBSCRIBE"].repeat(5));

    drop(monitor);
    shortest_retry_delay();
    wait_until!(
        connection_ids()
            .into_iter()
            .filter(|id| *id > newest_id)
            .count()
            == 5
    );

    // If all waiters ahead are killed and the first of the five doesn't react, the second gets the lock.
    fill_queue(host.redis(), 200, FakeWaiters::Killed);
    holder.finish(FAILED);
    wait_for_wake(&*far[1].store);
    far[1].wait_for_grant();
}

/// Each of these waiters retries at a point in a 45-second cycle that is derived from its random
/// ID. Otherwise, runs that started together would all send their requests together.
#[test]
fn runs_at_the_back_of_a_long_queue_spread_their_requests_over_a_fixed_cycle() {
    const CYCLE_MS: u64 = 45_000;

    let host = Host::new(Redis);
    let mut holder = host.client("holder");
    holder.acquire();
    fill_queue(host.redis(), 300, FakeWaiters::Polling);

    let point_in_cycle = |waiter: &mut Client| {
        let queued = waiter.queue();
        let retry_in = queued.retry_in.as_millis() as u64;
        assert!((10_000..55_000).contains(&retry_in), "{queued:?}");
        (queued.now.as_millis() + retry_in) % CYCLE_MS
    };

    // Each waiter sticks to its point in the cycle, and most waiters have different points.
    let mut points = HashSet::new();
    for _ in 0..30 {
        let mut waiter = host.client("waiter");
        let point = point_in_cycle(&mut waiter);
        assert_eq!(point_in_cycle(&mut waiter), point);
        points.insert(point);
    }
    assert!(points.len() > 15, "{points:?}");
}

#[test]
fn a_free_lock_costs_a_run_that_would_wait_one_command() {
    let host = Host::new(Redis);
    host.redis().command(&["CONFIG", "RESETSTAT"]);
    let monitor = host.redis().monitor();

    assert!(matches!(
        host.client("a").request(QUEUE),
        Acquire::Granted(_)
    ));

    assert_eq!(monitor.names(), ["EVALSHA"]);

    // The second connection is the monitor's.
    assert_eq!(
        host.redis().info("stats")["total_connections_received"],
        "2"
    );
}
