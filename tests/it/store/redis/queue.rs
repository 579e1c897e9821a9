//! The queue when the holder, a waiter or the server fails, and what it costs.

use std::collections::HashSet;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, PauseRequest, Refresh, ReleaseReason, Skip};
use tasklock::store::Location;

use super::{BRIEF, KEY, STATE, at, start};
use crate::run::listening::listeners;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{
    Client, FAILED, PREFIX, QUEUE, SUCCEEDED, TIMEOUT, TRY, location, wait_for_wake, wakes_within,
};
use crate::support::tls::Certificates;
use crate::support::wait_until;

const WAITERS: [&str; 3] = ["a", "b", "c"];

/// A holder, and runs that wait for it.
pub(super) fn busy<const N: usize>(at: &Location, waiters: [&str; N]) -> (Client, [Client; N]) {
    let mut holder = Client::new(at, "holder");
    holder.acquire();
    let waiters = waiters.map(|who| {
        let mut waiter = Client::new(at, who);
        waiter.queue();
        waiter
    });
    (holder, waiters)
}

#[test]
fn a_repeated_request_still_reports_the_crash() {
    let (_server, at) = start();
    let [mut crashing, mut next] = ["a", "b"].map(|who| {
        let mut run = Client::new(&at, who);
        run.claim.once_since = Some(Duration::from_hours(12));
        run
    });
    crashing.claim.ttl = Some(BRIEF);
    crashing.acquire();
    let granted = next.wait_for_grant();
    assert_eq!(granted.after_crash.as_ref().unwrap().holder.who, "a");
    let repeated = next.request(TRY);
    let Acquire::Granted(repeated) = repeated else {
        panic!("{repeated:?}")
    };
    assert_eq!(
        (repeated.fence, repeated.slot),
        (granted.fence, granted.slot)
    );
    assert_eq!(repeated.after_crash.unwrap().holder.who, "a");
}

/// With `-q`, only the run that finds the second crash sends a mail.
#[test]
fn a_repeated_request_still_reports_the_crash_that_ends_the_attempts() {
    let (_server, at) = start();
    let [mut first, mut second, mut third, mut fourth] = ["a", "b", "c", "d"].map(|who| {
        let mut run = Client::new(&at, who);
        (run.claim.once_per, run.claim.once_attempts) = (Some(Duration::from_hours(1)), 2);
        run.claim.ttl = Some(Duration::from_millis(40));
        run
    });
    first.wait_for_grant();
    second.wait_for_grant();
    let replies = [third.wait(), fourth.request(TRY), third.request(TRY)];
    let skips = [
        Skip::CrashedInPeriod(2),
        Skip::FailedInPeriod(2),
        Skip::CrashedInPeriod(2),
    ];
    assert_eq!(replies, skips.map(Acquire::Skipped));
}

#[test]
fn the_order_outlives_lost_data_and_a_restart() {
    let (server, at) = start();
    for restarts in [false, true] {
        let (mut holder, []) = busy(&at, []);
        let mut waiters = WAITERS.map(|who| {
            // A server that lost its data learns how long each run has waited. On a busy machine, this
            // comes late, so the difference has to be larger.
            thread::sleep(Duration::from_millis(300));
            let mut waiter = Client::new(&at, who);
            waiter.queue();
            waiter
        });
        match restarts {
            true => server.restart(),
            false => drop(server.command(&["FLUSHALL"])),
        }
        assert_eq!(holder.refresh(), Refresh::Retaken);
        for waiter in waiters.iter_mut().rev() {
            waiter.queue();
        }
        for (index, waiter) in waiters.iter_mut().enumerate() {
            assert_eq!(waiter.queue().position, Some(index as u32 + 1));
        }
        for mut waiter in waiters {
            holder.finish(FAILED);
            waiter.wait_for_grant();
            holder = waiter;
        }
        holder.finish(FAILED);
    }
}

#[test]
fn a_waiter_asks_when_the_lease_of_a_crashed_holder_ends() {
    let (server, at) = start();
    let mut crashed = Client::new(&at, "holder");
    crashed.claim.ttl = Some(Duration::from_millis(1500));
    crashed.acquire();
    let mut waiter = Client::new(&at, "a");
    let retry_in = waiter.queue().retry_in;
    assert!(retry_in <= Duration::from_millis(1501), "{retry_in:?}");
    let monitor = server.monitor();
    waiter.wait_for_grant();
    let requests = monitor
        .names()
        .into_iter()
        .filter(|name| name == "EVALSHA")
        .count();
    assert!(requests <= 2, "{requests}");
}

#[test]
fn a_request_that_a_frozen_server_reads_too_late_is_refused() {
    let (server, at) = start();
    let (mut holder, [mut waiter]) = busy(&at, ["a"]);
    holder.finish(FAILED);
    let monitor = server.monitor();
    server.freeze();
    let brief = Duration::from_millis(100);
    assert!(waiter.store.acquire(&waiter.claim, QUEUE, brief).is_err());
    server.thaw();
    wait_until!(monitor.names().contains(&"EVALSHA".to_owned()));
    assert_eq!(server.text(&["GET", KEY]), None);
    waiter.wait_for_grant();
}

#[test]
fn a_waiter_gets_the_lock_after_a_job_on_the_common_recipe() {
    let (server, at) = start();
    server.command(&["SET", KEY, "1", "NX", "PX", "1500"]);
    let mut waiter = Client::new(&at, "a");
    let queued = waiter.queue();
    assert!(queued.held.unwrap().run().is_none() && queued.retry_in < Duration::from_millis(1502));
    waiter.wait_for_grant();
}

#[test]
fn a_free_lock_is_kept_for_the_first_waiter_for_a_second() {
    let (_server, at) = start();
    let (mut holder, [mut frozen, mut next]) = busy(&at, ["frozen", "next"]);
    holder.finish(FAILED);
    let freed_at = Instant::now();
    let reserved = Acquire::Skipped(Skip::WaiterAhead(frozen.claim.holder.clone()));
    assert_eq!(Client::new(&at, "late").request(TRY), reserved);
    next.wait_for_grant();
    assert!(
        (1..5).contains(&freed_at.elapsed().as_secs()),
        "{:?}",
        freed_at.elapsed()
    );
    // It did not lose its position for good.
    let mut late = Client::new(&at, "late");
    late.queue();
    assert_eq!(
        (frozen.queue().position, late.queue().position),
        (Some(1), Some(2))
    );
}

#[test]
fn a_waiter_that_is_not_needed_wakes_the_next_for_a_free_slot() {
    let (_server, at) = start();
    let mut runs = ["a", "b", "done", "next"].map(|who| {
        let mut run = Client::new(&at, who);
        run.claim.slots = 2;
        run
    });
    for run in &mut runs[1..3] {
        run.claim.once_key = Some("monday".to_owned());
    }
    let [mut a, mut b, mut done, mut next] = runs;
    a.acquire();
    b.acquire();
    done.queue();
    next.queue();
    b.finish(SUCCEEDED);
    assert_eq!(done.request(QUEUE), Acquire::Skipped(Skip::DoneForKey));
    wait_for_wake(&*next.store);
}

#[test]
fn a_waiter_whose_connections_were_closed_keeps_its_position() {
    let (server, at) = start();
    let (mut holder, [mut first, mut second]) = busy(&at, ["a", "b"]);
    for kind in ["pubsub", "normal"] {
        server.command(&["CLIENT", "KILL", "TYPE", kind, "SKIPME", "yes"]);
        assert_eq!(first.queue().position, Some(1));
        assert_eq!(second.queue().position, Some(2));
    }
    holder.finish(FAILED);
    wait_for_wake(&*first.store);
    first.wait_for_grant();
}

#[test]
fn a_waiter_whose_reply_is_late_keeps_its_turn() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let (mut holder, []) = busy(&at(&server.url()), []);
    let [mut first, mut second] = [&proxy.url(), &server.url()].map(|url| {
        let mut waiter = Client::new(&at(url), "a");
        waiter.queue();
        waiter
    });
    proxy.set(Mode::SwallowReplies);
    first.store.acquire(&first.claim, QUEUE, BRIEF).unwrap_err();

    // Without its subscription, the waiter would be dropped after a second, like a killed waiter.
    assert!(first.store.wake_fd().is_some());
    holder.finish(FAILED);
    assert_eq!(second.queue().position, Some(2));
    proxy.set(Mode::Pass);
    first.wait_for_grant();
}

#[test]
fn the_pause_after_lost_data_is_short_and_replaces_no_other() {
    for is_paused in [false, true] {
        let (server, at) = start();
        let (mut holder, [mut first, mut second]) = busy(&at, ["a", "b"]);
        server.command(&["FLUSHALL"]);
        if is_paused {
            let pause = PauseRequest {
                who: "root@adm".to_owned(),
                length: Duration::from_hours(1),
                reason: None,
            };
            first
                .store
                .admin()
                .pause(&first.claim.name, &pause, TIMEOUT)
                .unwrap();
        }
        let pauses = [&mut first, &mut second].map(|it| it.queue().pause.unwrap());
        assert_eq!(pauses[0], pauses[1], "the second waiter does not extend it");
        assert_eq!(
            pauses[0].who,
            if is_paused { "root@adm" } else { "tasklock" }
        );
        assert_eq!(
            pauses[0].until - pauses[0].since,
            if is_paused { 3_600_000 } else { 2000 }
        );
        assert_eq!(holder.refresh(), Refresh::Retaken);
    }
}

#[test]
fn a_holder_listens_on_the_connection_of_its_refreshes() {
    let (server, at) = start();
    let (mut holder, [mut waiter]) = busy(&at, ["a"]);
    assert_eq!(listeners(&server), 1);
    holder.finish(FAILED);
    waiter.wait_for_grant();
    waiter.renew();
    drop(holder);
    // The one of the waiter, and the one that asks.
    wait_until!(server.info("clients")["connected_clients"] == "2");
    assert_eq!(listeners(&server), 1);
    waiter.finish(FAILED);
}

#[test]
fn a_waiter_is_woken_through_tls() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let files = TlsFiles {
        ca: Some(certificates.ca()),
        ..TlsFiles::default()
    };
    let (mut holder, [mut waiter]) = busy(&location(&server.tls_url(), &files, PREFIX), ["a"]);
    assert!(!wakes_within(&*waiter.store, Duration::ZERO));
    holder.finish(FAILED);
    wait_for_wake(&*waiter.store);
    waiter.wait_for_grant();
}

#[test]
fn a_run_that_cannot_subscribe_waits_for_its_turn_by_asking() {
    // The default of Redis 7, and a server that does not know the command.
    let user = "job on nopass resetchannels ~* +@all";
    let without_subscribe = Server::with()
        .user(user)
        .config("rename-command", "SUBSCRIBE \"\"");
    for server in [Server::with().user(user).start(), without_subscribe.start()] {
        let at = at(&server.url().replace("//", "//job@"));
        let mut holder = Client::new(&at, "a");
        holder.acquire();
        let mut waiter = Client::new(&at, "b");
        waiter.queue();
        // Another waiter does not overtake it.
        let mut late = Client::new(&super::at(&server.url()), "c");
        assert_eq!(late.queue().position, Some(2));
        holder.finish(FAILED);
        assert!(matches!(
            late.request(TRY),
            Acquire::Skipped(Skip::WaiterAhead(_))
        ));
        waiter.wait_for_grant();
        waiter.finish(FAILED);
        late.wait_for_grant();
    }
}

/// Queues this many runs. They don't poll, so their records are extended to outlast a slow test.
fn lasting_queue(server: &Server, at: &Location, waiters: usize) -> Vec<Client> {
    const EXTEND: &str = "local waiter = cjson.decode(redis.call('HGET', KEYS[1], ARGV[1]))
        waiter.expires = waiter.expires + 3600000
        redis.call('HSET', KEYS[1], ARGV[1], cjson.encode(waiter))";

    let mut queue: Vec<Client> = (0..waiters).map(|_| Client::new(at, "a")).collect();
    for waiter in &mut queue {
        waiter.queue();
        let id = &waiter.claim.holder.id;
        server.command(&["EVAL", EXTEND, "1", "{task_lock:job}:waiters", id]);
    }
    queue
}

/// What the clients send in a hand-over, and how many commands the scripts call.
fn cost_of_a_hand_over(waiters: usize) -> (Vec<String>, usize) {
    let (server, at) = start();
    let mut holder = Client::new(&at, "holder");
    holder.acquire();
    let mut queue = lasting_queue(&server, &at, waiters);
    let monitor = server.monitor();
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

#[test]
fn a_hand_over_costs_the_same_however_many_wait() {
    let few = thread::spawn(|| cost_of_a_hand_over(10));
    let many = cost_of_a_hand_over(50);
    assert_eq!(many.0, ["EVALSHA", "EVALSHA"]);
    assert_eq!(few.join().unwrap(), many);
}

/// What the scripts do for the last waiter when it asks again.
fn cost_of_waiting(waiters: usize) -> usize {
    let (server, at) = start();
    Client::new(&at, "holder").acquire();
    let mut queue = lasting_queue(&server, &at, waiters);
    let monitor = server.monitor();
    queue[waiters - 1].queue();
    monitor.words_in_scripts()
}

#[test]
fn a_waiter_costs_the_same_however_many_wait() {
    assert_eq!(cost_of_waiting(10), cost_of_waiting(100));
}

/// Puts waiters at the front of the queue whose records don't expire, however slowly the test runs. Unless they
/// poll, they count as killed, because they have no subscription.
fn fill_queue(server: &Server, count: usize, polls: bool) {
    let record = format!(r#"{{"expires":9000000000000,"polls":{polls}}}"#);
    for position in 1..=count {
        let id = position.to_string();
        server.command(&["ZADD", "{task_lock:job}:queue", &id, &id]);
        server.command(&["HSET", "{task_lock:job}:waiters", &id, &record]);
    }
}

#[test]
fn a_run_far_back_asks_seldom_and_needs_one_script_and_one_connection() {
    let (server, at) = start();
    let (mut holder, []) = busy(&at, []);
    fill_queue(&server, 39, true);
    let mut near = Client::new(&at, "a");
    assert_eq!(near.queue().retry_in, Duration::from_secs(2));
    drop(near);
    wait_until!(listeners(&server) == 0);
    fill_queue(&server, 200, true);
    let monitor = server.monitor();
    let clients = || -> Vec<u64> {
        let list = server.text(&["CLIENT", "LIST"]).unwrap();
        let id = |line: &str| line.strip_prefix("id=")?.split(' ').next()?.parse().ok();
        list.lines().map(|line| id(line).unwrap()).collect()
    };
    // Some of the others may just be closing.
    let last = clients().into_iter().max().unwrap();
    let mut far = [(); 5].map(|()| Client::new(&at, "a"));
    let mut ask = || {
        far.iter_mut()
            .map(|waiter| waiter.queue().retry_in)
            .min()
            .unwrap()
    };
    assert!(ask() >= Duration::from_secs(10));
    assert_eq!(monitor.names(), ["EVALSHA", "SUBSCRIBE"].repeat(5));
    drop(monitor);
    ask();
    wait_until!(clients().into_iter().filter(|id| *id > last).count() == 5);
    // After all others have been killed at once, one of the five notices that the first of them is frozen.
    fill_queue(&server, 200, false);
    holder.finish(FAILED);
    wait_for_wake(&*far[1].store);
    far[1].wait_for_grant();
}

#[test]
fn runs_at_the_back_of_a_long_queue_spread_their_requests_over_a_fixed_cycle() {
    const CYCLE_MS: u64 = 45_000;

    let (server, at) = start();
    let (_holder, []) = busy(&at, []);
    fill_queue(&server, 300, true);

    let point_in_cycle = |waiter: &mut Client| {
        let queued = waiter.queue();
        let retry_in = queued.retry_in.as_millis() as u64;
        assert!((10_000..55_000).contains(&retry_in), "{queued:?}");
        (queued.now + retry_in) % CYCLE_MS
    };

    let mut points = HashSet::new();
    for _ in 0..30 {
        let mut waiter = Client::new(&at, "a");
        let point = point_in_cycle(&mut waiter);
        assert_eq!(point_in_cycle(&mut waiter), point);
        points.insert(point);
    }
    assert!(points.len() > 15, "{points:?}");
}

#[test]
fn a_free_lock_costs_a_run_that_would_wait_one_command() {
    let (server, at) = start();
    server.command(&["CONFIG", "RESETSTAT"]);
    let monitor = server.monitor();
    assert!(matches!(
        Client::new(&at, "a").request(QUEUE),
        Acquire::Granted(_)
    ));
    assert_eq!(monitor.names(), ["EVALSHA"]);
    assert_eq!(server.info("stats")["total_connections_received"], "2");
}

fn with_slots(slots: u32, at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.slots = slots;
    run
}

#[test]
fn a_full_lock_with_many_slots_is_free_at_once_when_a_run_ends() {
    let (server, at) = start();
    let one_of = |who| with_slots(25, &at, who);
    let mut runs: Vec<Client> = (0..25).map(|_| one_of("a")).collect();
    runs.iter_mut().for_each(|run| _ = run.acquire());
    for (number, end) in [(7, FAILED), (12, ReleaseReason::Cancelled), (20, SUCCEEDED)] {
        one_of("late").expect_skipped();
        // A lost reply is repeated.
        assert_eq!(runs[number].acquire().slot, number as u32);
        runs[number].finish(end);
        runs[number] = one_of("next");
        assert_eq!(runs[number].acquire().slot, number as u32);
    }
    let mut waiters = [0; 4].map(|_| one_of("waiter"));
    for (index, waiter) in waiters.iter_mut().enumerate() {
        let queued = waiter.queue();
        assert!(queued.position == Some(index as u32 + 1) && queued.held.is_some());
        assert!(waiter.queue().held.is_some());
    }
    for (number, waiter) in waiters.iter_mut().enumerate() {
        runs[number].finish(FAILED);
        wait_for_wake(&*waiter.store);
        assert_eq!(waiter.acquire().slot, number as u32);
    }
    // An earlier version releases a slot, and changes nothing else but the number of runs.
    one_of("late").expect_skipped();
    let record = server.text(&["HGET", STATE, "17"]).unwrap();
    let mut slot: Value = serde_json::from_str(&record).unwrap();
    slot["ends"] = 0.into();
    server.command(&["HSET", STATE, "17", &slot.to_string()]);
    server.command(&["HINCRBY", STATE, "runs", "1"]);
    assert_eq!(one_of("next").acquire().slot, 17);
}
