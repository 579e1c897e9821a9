//! A subscription that has died without a sign is replaced, and so is a stop request that the
//! server has forgotten.

use std::time::Duration;

use tasklock::model::{Acquire, Refresh};

use crate::run::{tasklock, wait_for_refresh};
use crate::store::redis::at;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{Client, FAILED, QUEUE, wait_for_wake, wakes_within};
use crate::support::{Cmd, Job, wait_until};

fn subscriptions(proxy: &Proxy) -> usize {
    let requests = proxy.requests();
    requests
        .iter()
        .filter(|words| words[0] == "SUBSCRIBE")
        .count()
}

#[test]
fn a_waiter_replaces_a_dead_subscription_and_keeps_its_turn() {
    for loses_both_connections in [false, true] {
        let server = Server::start();
        let direct = at(&server.url());
        let (mut holder, mut later) = (
            Client::new(&direct, "holder"),
            Client::new(&direct, "later"),
        );
        holder.acquire();

        // A waiter subscribes on its first connection, and sends its requests on the second.
        let paths = [(); 3].map(|()| Proxy::start(server.address()));
        let [for_messages, for_requests, healthy] = &paths;
        let balancer = Proxy::start(server.address());
        balancer.lead_to_each(&[for_requests.address(), for_messages.address()]);
        let mut first = Client::new(&at(&balancer.url()), "first");
        first.queue();
        later.queue();
        assert!(subscriptions(for_messages) > 0);

        balancer.lead_to(healthy.address());
        for_messages.forget();
        if loses_both_connections {
            for_requests.forget();
        }
        wait_until!({
            assert_eq!(first.queue().position, Some(1));
            subscriptions(for_requests) + subscriptions(healthy) > 0
        });

        holder.finish(FAILED);
        wait_for_wake(&*first.store);
        first.wait_for_grant();
    }
}

#[test]
fn a_holder_subscribes_again_after_a_slow_reconnect() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let mut holder = Client::new(&at(&proxy.url()), "holder");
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
    while wakes_within(&*holder.store, Duration::ZERO) {
        holder.renew();
    }

    Client::new(&at(&server.url()), "admin").request_stop();
    wait_for_wake(&*holder.store);
    assert!(matches!(holder.refresh(), Refresh::StopRequested(_)));
}

#[test]
fn stop_does_not_report_success_for_a_job_that_the_server_has_forgotten() {
    let server = Server::start();
    let (job_path, stop_path) = (
        Proxy::start(server.address()),
        Proxy::start(server.address()),
    );
    let job = Job::start(tasklock(&job_path.url()).args(["--ttl", "5m"]));
    wait_for_refresh(&server);

    // The job can't hear of the request before the server forgets it.
    job_path.set(Mode::BlackHole);
    let stop = Cmd::tasklock().args(["stop", "job", "--wait", "5m"]);
    let mut stop = stop.url(&stop_path.url()).start();
    wait_until!({
        server
            .text(&["HGET", "{task_lock:job}:state", "0"])
            .unwrap()
            .contains("\"stop\"")
    });
    server.command(&["FLUSHALL"]);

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
    let direct = at(&server.url());
    let (mut holder, mut waiter) = (
        Client::new(&direct, "holder"),
        Client::new(&direct, "waiter"),
    );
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
fn joining_the_queue_takes_no_more_than_five_replies() {
    let server = Server::with().password("secret").start();
    let with_password = |url: String| at(&url.replace("://", "://:secret@"));
    let proxy = Proxy::start(server.address());
    let mut holder = Client::new(
        &with_password(format!("redis://{}", server.address())),
        "holder",
    );
    holder.acquire();

    // There is time for two logins, two scripts and the subscription, but not for a sixth reply.
    proxy.set(Mode::Delay(Duration::from_secs(2)));
    let mut waiter = Client::new(&with_password(proxy.url()), "waiter");
    let reply = waiter
        .store
        .acquire(&waiter.claim, QUEUE, Duration::from_millis(11_900));

    assert!(matches!(reply, Ok(Acquire::Queued(_))), "{reply:?}");
}

#[test]
fn a_later_grant_from_another_master_does_not_evict_a_subscribed_holder() {
    for has_finished in [false, true] {
        let (old, new) = (Server::start(), Server::start());
        let mut holder = Client::new(&at(&new.url()), "holder");
        holder.acquire();
        holder.renew();
        let path = Proxy::start(old.address());
        let mut later = Client::new(&at(&path.url()), "later");
        later.acquire();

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
