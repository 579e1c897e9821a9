//! Subscriptions that die without a sign, and stop requests that the server forgets.

use std::time::Duration;

use tasklock::model::{Acquire, Refresh};

use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{FAILED, QUEUE, wait_for_wake, wakes_within};
use crate::support::{Host, Job, wait_until};

fn count_subscribe_requests(proxy: &Proxy) -> usize {
    let requests = proxy.requests();
    requests
        .iter()
        .filter(|args| args[0] == "SUBSCRIBE")
        .count()
}

#[test]
#[ignore = "slow"]
fn a_waiter_replaces_a_dead_subscription_and_keeps_its_turn() {
    for loses_both_connections in [false, true] {
        let server = Server::start();
        let direct = Host::with_url(&server.url());
        let [mut holder, mut later] = ["holder", "later"].map(|who| direct.client(who));
        holder.acquire();

        // A waiter subscribes on its first connection, and sends its requests on the second.
        let [mut for_messages, for_requests, healthy] =
            [(); 3].map(|()| Proxy::start(server.address()));
        if loses_both_connections {
            // After a request has gone unanswered, the waiter replaces its subscription without testing it.
            for_messages = for_messages.with_optional_faults();
        }
        let balancer = Proxy::start(server.address());
        balancer.lead_to_each(&[for_requests.address(), for_messages.address()]);
        let mut first = Host::with_url(&balancer.url()).client("first");
        first.queue();
        later.queue();
        assert!(count_subscribe_requests(&for_messages) > 0);

        // A firewall silently drops the subscription. New connections work.
        balancer.lead_to(healthy.address());
        for_messages.forget();
        if loses_both_connections {
            for_requests.forget();
        }
        wait_until!({
            assert_eq!(first.queue().position, Some(1));
            count_subscribe_requests(&for_requests) + count_subscribe_requests(&healthy) > 0
        });

        holder.finish(FAILED);
        wait_for_wake(&*first.store);
        first.wait_for_grant();
    }
}

/// A holder hears of stop requests through a Pub/Sub subscription. The proxy silently drops the
/// holder's connection, and the holder must subscribe on the new connection even though the renewal
/// has little time left.
#[test]
#[ignore = "slow"]
fn a_holder_subscribes_again_after_a_slow_reconnect() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let mut holder = Host::with_url(&proxy.url()).client("holder");
    holder.acquire();
    holder.renew();

    // Giving up on the old connection takes more than a quarter of this renewal's time.
    proxy.forget();
    wait_until!({
        holder
            .store
            .refresh(&holder.claim, Duration::from_secs(3))
            .is_ok()
    });

    // Pending wakeups are consumed, so that only the stop request can cause the next one.
    while wakes_within(&*holder.store, Duration::ZERO) {
        holder.renew();
    }

    Host::with_url(&server.url()).client("admin").request_stop();
    wait_for_wake(&*holder.store);
    assert!(matches!(holder.refresh(), Refresh::StopRequested(_)));
}

/// After data loss, the lock looks free although the job is still running. `stop` has to wait until
/// the holder has taken its lock back, and then repeat its request.
#[test]
#[ignore = "slow"]
fn stop_does_not_report_success_for_a_job_that_the_server_has_forgotten() {
    let server = Server::start();
    let job_path = Proxy::start(server.address());
    let stop_path = Proxy::start(server.address());
    let host = Host::with_url(&job_path.url());
    let job = Job::start(host.tasklock("--name job --ttl 5m"));
    server.wait_for_renewal();

    // The job can't hear of the request before the server forgets it.
    job_path.set(Mode::BlackHole);
    let stop = host.tasklock("stop job --wait 5m");
    let mut stop = stop.url(&stop_path.url()).start();
    wait_until!({
        server
            .text(&["HGET", "{task_lock:job}:state", "0"])
            .unwrap()
            .contains("\"stop\"")
    });
    server.command(&["FLUSHALL"]);

    // `stop` sees a free lock several times, and keeps waiting.
    stop_path.wait_for_requests(stop_path.requests().len() + 4);
    assert!(stop.is_running());

    job_path.set(Mode::Pass);
    job_path.cut();
    stop.wait().expect_code(0);
    job.wait().expect_code(79);
}

#[test]
fn a_waiter_stays_subscribed_although_its_request_connection_is_closed_again_and_again() {
    let server = Server::start();
    let direct = Host::with_url(&server.url());
    let [mut holder, mut waiter] = ["holder", "waiter"].map(|who| direct.client(who));
    holder.acquire();

    for _ in 0..6 {
        waiter.queue();
        server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    }

    holder.finish(FAILED);
    assert!(waiter.store.wake_fd().is_some());
    wait_for_wake(&*waiter.store);
}

#[test]
#[ignore = "slow"]
fn joining_the_queue_takes_no_more_than_five_replies() {
    let server = Server::with().password("secret").start();
    let with_password = |url: String| Host::with_url(&url.replace("://", "://:secret@"));
    let proxy = Proxy::start(server.address());
    let mut holder = with_password(format!("redis://{}", server.address())).client("holder");
    holder.acquire();

    // There is time for two logins, two scripts and the subscription, but not for a sixth reply.
    proxy.set(Mode::Delay(Duration::from_secs(2)));
    let mut waiter = with_password(proxy.url()).client("waiter");
    let reply = waiter
        .store
        .acquire(&waiter.claim, QUEUE, Duration::from_millis(11_900));

    assert!(matches!(reply, Ok(Acquire::Queued(_))), "{reply:?}");
}

/// After a failover, two runs may each have the lock from a different master. The later grant
/// normally wins, because the earlier record may be stale. A subscription proves that the earlier
/// holder is alive, so it keeps the lock.
#[test]
fn a_later_grant_from_another_master_does_not_evict_a_subscribed_holder() {
    for has_finished in [false, true] {
        let old = Server::start();
        let new = Server::start();
        let mut holder = Host::with_url(&new.url()).client("holder");
        holder.acquire();

        // A holder subscribes with its first renewal.
        holder.renew();
        let path = Proxy::start(old.address());
        let mut later = Host::with_url(&path.url()).client("later");
        later.acquire();

        // The later run, which got its lock from the old master, now reaches the holder's master.
        path.lead_to(new.address());
        path.cut();

        if has_finished {
            later.release(FAILED);
        } else {
            assert!(matches!(later.refresh(), Refresh::Lost(_)));
        }
        holder.renew();
    }
}
