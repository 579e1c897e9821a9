//! The queue when the holder, a waiter or the server fails, and what it costs.

use std::thread;
use std::time::{Duration, Instant};

use tasklock::config::url::TlsFiles;
use tasklock::model::{Acquire, PauseRequest, Refresh, ReleaseReason, Skip};

use crate::store::{LOCK_KEY, SHORT_TIMEOUT, STATE_KEY, read_record, write_record};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{
    Client, FAILED, PREFIX, QUEUE, SUCCEEDED, TIMEOUT, TRY, location, wait_for_wake, wakes_within,
};
use crate::support::tls::Certificates;
use crate::support::{Host, Redis, wait_until};

/// Returns a client that holds the lock, and clients that have joined the queue in this order.
pub(super) fn holder_and_waiters<const N: usize>(
    host: &Host,
    waiters: [&str; N],
) -> (Client, [Client; N]) {
    let mut holder = host.client("holder");
    holder.acquire();
    let waiters = waiters.map(|who| {
        let mut waiter = host.client(who);
        waiter.queue();
        waiter
    });
    (holder, waiters)
}

#[test]
#[ignore = "slow"]
fn waiters_keep_their_order_after_data_loss_or_a_restart() {
    let host = Host::new(Redis);
    for restarts in [false, true] {
        let mut holder = host.client("holder");
        holder.acquire();
        let mut waiters = ["first", "second", "third"].map(|who| {
            // The order is rebuilt from how long each run says it has waited. The gaps have to be
            // longer than any delay of those requests on a busy machine.
            thread::sleep(Duration::from_millis(300));
            let mut waiter = host.client(who);
            waiter.queue();
            waiter
        });

        if restarts {
            host.redis().restart();
        } else {
            host.redis().command(&["FLUSHALL"]);
        }
        assert_eq!(holder.refresh(), Refresh::Retaken);

        // The waiters come back in reverse order.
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
#[ignore = "slow"]
fn a_waiter_sleeps_until_the_lease_of_a_crashed_holder_expires() {
    let host = Host::new(Redis);
    let mut crashed = host.client("holder").ttl(Duration::from_millis(1500));
    crashed.acquire();

    let mut waiter = host.client("waiter");
    let retry_in = waiter.queue().retry_in;
    assert!(retry_in <= Duration::from_millis(1501), "{retry_in:?}");

    let monitor = host.redis().monitor();
    waiter.wait_for_grant();
    let requests = monitor
        .names()
        .into_iter()
        .filter(|name| name == "EVALSHA")
        .count();
    assert!(requests <= 2, "{requests}");
}

/// A waiter's request says when the waiter stops waiting for the reply. The server must not grant
/// the lock after that time, because the run may have exited.
#[test]
#[ignore = "slow"]
fn a_request_that_a_frozen_server_reads_too_late_is_refused() {
    let host = Host::new(Redis);
    let (mut holder, [mut waiter]) = holder_and_waiters(&host, ["waiter"]);
    holder.finish(FAILED);
    let monitor = host.redis().monitor();

    host.redis().freeze();
    let reply = waiter.store.acquire(&waiter.claim, QUEUE, SHORT_TIMEOUT);
    assert!(reply.is_err());
    host.redis().thaw();

    wait_until!(monitor.names().contains(&"EVALSHA".to_owned()));
    assert_eq!(host.redis().text(&["GET", LOCK_KEY]), None);
    waiter.wait_for_grant();
}

/// The key belongs to another program, so the reply names no run, and nobody will wake the waiter.
/// The waiter is therefore told to retry when the key expires.
#[test]
#[ignore = "slow"]
fn a_waiter_gets_the_lock_when_a_plain_set_nx_lock_expires() {
    let host = Host::new(Redis);
    host.redis()
        .command(&["SET", LOCK_KEY, "1", "NX", "PX", "1500"]);

    let mut waiter = host.client("waiter");
    let queued = waiter.queue();
    assert!(queued.held.unwrap().run().is_none());
    assert!(queued.retry_in < Duration::from_millis(1502));
    waiter.wait_for_grant();
}

/// `frozen` is first in the queue, but sends no request after the release. It is passed over after
/// a second, so that a stuck waiter can't block the lock.
#[test]
#[ignore = "slow"]
fn a_free_lock_is_kept_for_the_first_waiter_for_a_second() {
    let host = Host::new(Redis);
    let (mut holder, [mut frozen, mut next]) = holder_and_waiters(&host, ["frozen", "next"]);

    holder.finish(FAILED);
    let freed_at = Instant::now();
    let reserved = Acquire::Skipped(Skip::WaiterAhead(frozen.claim.holder.clone()));
    assert_eq!(host.client("late").request(TRY), reserved);

    next.wait_for_grant();
    assert!(
        (1..5).contains(&freed_at.elapsed().as_secs()),
        "{:?}",
        freed_at.elapsed()
    );

    // The unresponsive waiter gets its position back with its next request.
    let mut late = host.client("late");
    late.queue();
    assert_eq!(
        (frozen.queue().position, late.queue().position),
        (Some(1), Some(2))
    );
}

/// A release wakes only the first waiter. If that waiter is skipped because of its `--once-key`, it
/// has to pass the wakeup on, or the free slot would stay unused until the next waiter retries.
#[test]
fn a_waiter_whose_job_is_already_done_wakes_the_next_waiter() {
    let host = Host::new(Redis);
    let [mut other, mut holder, mut done, mut next] =
        ["other", "holder", "done", "next"].map(|who| host.client(who).slots(2));
    for run in [&mut holder, &mut done] {
        run.claim.once_key = Some("monday".to_owned());
    }
    other.acquire();
    holder.acquire();
    done.queue();
    next.queue();

    holder.finish(SUCCEEDED);

    assert_eq!(done.request(QUEUE), Acquire::Skipped(Skip::DoneForKey));
    wait_for_wake(&*next.store);
}

#[test]
fn a_waiter_whose_connections_were_closed_keeps_its_position() {
    let host = Host::new(Redis);
    let (mut holder, [mut first, mut second]) = holder_and_waiters(&host, ["first", "second"]);

    for kind in ["pubsub", "normal"] {
        host.redis()
            .command(&["CLIENT", "KILL", "TYPE", kind, "SKIPME", "yes"]);
        assert_eq!(first.queue().position, Some(1));
        assert_eq!(second.queue().position, Some(2));
    }

    holder.finish(FAILED);
    wait_for_wake(&*first.store);
    first.wait_for_grant();
}

#[test]
#[ignore = "slow"]
fn a_waiter_whose_reply_is_late_keeps_its_turn() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let mut holder = Host::with_url(&server.url()).client("holder");
    holder.acquire();
    let [mut first, mut second] = [&proxy.url(), &server.url()].map(|url| {
        let mut waiter = Host::with_url(url).client("waiter");
        waiter.queue();
        waiter
    });

    proxy.set(Mode::SwallowReplies);
    first
        .store
        .acquire(&first.claim, QUEUE, SHORT_TIMEOUT)
        .unwrap_err();

    // Without its subscription, the waiter would be dropped after a second, like a killed waiter.
    assert!(first.store.wake_fd().is_some());
    holder.finish(FAILED);
    assert_eq!(second.queue().position, Some(2));
    proxy.set(Mode::Pass);
    first.wait_for_grant();
}

/// After data loss, the lock looks free although its job is still running. A waiter that has seen
/// the holder therefore pauses the lock, which gives the holder time to take it back. A user's
/// pause is left as it is.
#[test]
fn a_waiter_that_notices_data_loss_pauses_the_lock_for_two_seconds_unless_it_is_paused() {
    for is_paused in [false, true] {
        let host = Host::new(Redis);
        let (mut holder, [mut first, mut second]) = holder_and_waiters(&host, ["first", "second"]);

        host.redis().command(&["FLUSHALL"]);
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

        let pauses = [&mut first, &mut second].map(|waiter| waiter.queue().pause.unwrap());
        assert_eq!(pauses[0], pauses[1], "the second waiter does not extend it");
        assert_eq!(
            pauses[0].who,
            if is_paused { "root@adm" } else { "tasklock" }
        );
        assert_eq!(
            pauses[0].until.since(pauses[0].since).as_millis(),
            if is_paused { 3_600_000 } else { 2000 }
        );
        assert_eq!(holder.refresh(), Refresh::Retaken);
    }
}

/// A waiter has one connection for requests and one for Pub/Sub wakeups. A holder stays subscribed
/// so that it hears of stop requests, but needs only one connection.
#[test]
fn a_waiter_that_becomes_the_holder_renews_and_subscribes_on_one_connection() {
    let host = Host::new(Redis);
    let (mut holder, [mut waiter]) = holder_and_waiters(&host, ["waiter"]);
    assert_eq!(host.redis().subscriber_count(), 1);

    holder.finish(FAILED);
    waiter.wait_for_grant();
    waiter.renew();
    drop(holder);

    // The second connection is the test's own.
    wait_until!(host.redis().info("clients")["connected_clients"] == "2");
    assert_eq!(host.redis().subscriber_count(), 1);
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
    let store = location(&server.tls_url(), &files, PREFIX);
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| Client::new(&store, who));
    holder.acquire();
    waiter.queue();
    assert!(!wakes_within(&*waiter.store, Duration::ZERO));

    holder.finish(FAILED);
    wait_for_wake(&*waiter.store);
    waiter.wait_for_grant();
}

#[test]
#[ignore = "slow"]
fn a_waiter_that_cannot_subscribe_polls_and_keeps_its_turn() {
    // One server denies the user all channels, as Redis 7 does by default. The other lacks SUBSCRIBE.
    let user = "job on nopass resetchannels ~* +@all";
    let without_subscribe = Server::with()
        .user(user)
        .config("rename-command", "SUBSCRIBE \"\"");
    for server in [Server::with().user(user).start(), without_subscribe.start()] {
        let host = Host::with_url(&server.url().replace("//", "//job@"));
        let mut holder = host.client("holder");
        holder.acquire();
        let mut waiter = host.client("waiter");
        waiter.queue();

        // A waiter that logs in as the default user doesn't overtake it.
        let mut late = Host::with_url(&server.url()).client("late");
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

#[test]
#[ignore = "slow"]
fn a_slot_of_a_full_semaphore_is_available_as_soon_as_it_is_released() {
    let host = Host::new(Redis);
    let new_client = |who| host.client(who).slots(25);
    let mut runs: Vec<Client> = (0..25).map(|_| new_client("a")).collect();
    for run in &mut runs {
        run.acquire();
    }

    // A new run gets the slot, whatever the reason for the release.
    for (number, reason) in [(7, FAILED), (12, ReleaseReason::Cancelled), (20, SUCCEEDED)] {
        new_client("late").expect_skipped();
        // A holder that repeats its request gets its own slot again.
        assert_eq!(runs[number].acquire().slot, number as u32);
        runs[number].finish(reason);
        runs[number] = new_client("next");
        assert_eq!(runs[number].acquire().slot, number as u32);
    }

    // Waiters get the freed slots in order.
    let mut waiters = [0; 4].map(|_| new_client("waiter"));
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

    // Slot 17 is released behind the back of the summary.
    new_client("late").expect_skipped();
    let mut slot = read_record(host.redis(), "17");
    slot["ends"] = 0.into();
    write_record(host.redis(), "17", &slot.to_string());
    host.redis().command(&["HINCRBY", STATE_KEY, "runs", "1"]);
    assert_eq!(new_client("next").acquire().slot, 17);
}
