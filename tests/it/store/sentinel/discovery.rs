//! Finding the master while some Sentinels are dead, frozen, or wrong.

use std::time::Instant;

use tasklock::model::StoreErrorKind;

use super::{sentinel_monitoring, url_of_fakes};
use crate::store::{BUSY_MACHINE_MARGIN, LOCK_KEY, SHORT_TIMEOUT, acquire_error};
use crate::support::port::free_port;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, url_of};
use crate::support::store::FAILED;
use crate::support::{DONE, Host, Job};

/// The two working Sentinels are a majority, so the run doesn't wait for the third to time out.
#[test]
#[ignore = "slow"]
fn a_frozen_or_dead_sentinel_costs_no_time() {
    let server = Server::start();
    let frozen = Server::with().sentinel().start();
    frozen.freeze();
    let dead = ([127, 0, 0, 1], free_port()).into();
    let sentinels = [Fake::naming(&server), Fake::naming(&server)];

    for other in [frozen.address(), dead] {
        let host = Host::with_url(&url_of(&[
            other,
            sentinels[0].address(),
            sentinels[1].address(),
        ]));
        let started_at = Instant::now();
        let mut run = host.client("run");
        run.acquire();
        run.finish(FAILED);
        assert!(
            started_at.elapsed() < BUSY_MACHINE_MARGIN,
            "{:?}",
            started_at.elapsed()
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_minority_that_names_an_old_master_is_outvoted() {
    let old = Server::start();
    let new = Server::start();
    let sentinels = [Fake::naming(&old), Fake::naming(&new), Fake::naming(&new)];

    for order in [[0, 1, 2], [1, 0, 2], [1, 2, 0]] {
        let url = url_of_fakes(&order.map(|index| &sentinels[index]));
        let mut run = Host::with_url(&url).client("run");
        run.acquire();

        // Once the answers are outdated, a renewal asks the Sentinels again.
        for sentinel in &sentinels {
            sentinel.wait_until_outdated();
        }
        run.renew();
        run.finish(FAILED);
    }
    assert_eq!(old.number(&["DBSIZE"]), 0);
}

#[test]
#[ignore = "slow"]
fn one_sentinel_of_three_is_not_enough_if_the_others_do_not_answer() {
    let old = Server::start();
    let answering = Fake::naming(&old);
    let silent = Server::with().sentinel().start();
    silent.freeze();
    let dead = ([127, 0, 0, 1], free_port()).into();

    let error = acquire_error(&url_of(&[answering.address(), silent.address(), dead]));

    assert_eq!(error.kind, StoreErrorKind::Unavailable, "{error}");
    assert!(
        error
            .message
            .starts_with("too few Sentinels of redis+sentinel://"),
        "{error}"
    );
    assert_eq!(old.number(&["DBSIZE"]), 0);
}

/// A renewal counts only if two of the three Sentinels name the same master. A Sentinel that
/// refuses connections still counts towards the three, because it may be alive behind a firewall.
#[test]
#[ignore = "slow"]
fn sentinels_that_refuse_connections_do_not_vote() {
    let old = Server::start();
    let new = Server::start();
    let sentinels = [(); 3].map(|()| Fake::naming(&old));
    let proxies = sentinels
        .each_ref()
        .map(|sentinel| Proxy::start(sentinel.address()));
    let mut run = Host::with_url(&url_of(&proxies.each_ref().map(Proxy::address))).client("run");
    run.acquire();

    // Sentinel 0 now disagrees, so a renewal needs the votes of both 1 and 2.
    sentinels[0].name(&new);

    for (refusing, is_confirmed) in [(&[0][..], true), (&[1, 2], false), (&[0, 1, 2], false)] {
        for proxy in &proxies {
            proxy.accept();
        }
        for &index in refusing {
            proxies[index].refuse();
        }
        for sentinel in &sentinels {
            sentinel.wait_until_outdated();
        }
        let reply = run.store.refresh(&run.claim, SHORT_TIMEOUT);
        assert_eq!(reply.is_ok(), is_confirmed, "{refusing:?}: {reply:?}");
    }
    assert_eq!(new.number(&["DBSIZE"]), 0);
}

#[test]
#[ignore = "slow"]
fn a_job_survives_a_short_outage_of_its_sentinel() {
    let server = Server::start();
    let sentinel = sentinel_monitoring(server.address()).start();
    let host = Host::with_url(&url_of(&[sentinel.address()]));
    let mut job = Job::start(host.tasklock("--name job --ttl 12s -v"));

    sentinel.kill();
    job.running
        .wait_for_stderr("cannot renew \"job\": too few Sentinels of ");

    sentinel.start_again();
    server.wait_for_renewal();
    job.finish().expect_code(DONE);
}

#[test]
#[ignore = "slow"]
fn sentinels_are_not_flooded_with_requests_while_the_master_is_down() {
    let server = Server::start();
    let sentinel = Fake::naming(&server);
    let proxy = Proxy::start(sentinel.address());
    server.kill();

    assert_eq!(
        acquire_error(&url_of(&[proxy.address()])).kind,
        StoreErrorKind::Unavailable
    );
    assert!(proxy.connections() <= 5, "{}", proxy.connections());
}

#[test]
fn a_master_may_be_named_by_a_host_name() {
    let server = Server::start();
    let sentinel = Fake::naming_host("localhost", &server);
    let mut run = Host::with_url(&url_of_fakes(&[&sentinel])).client("run");

    run.acquire();
    assert_eq!(server.number(&["EXISTS", LOCK_KEY]), 1);
}

#[test]
fn a_sentinel_may_have_the_password_of_the_master_or_none() {
    let server = Server::with().password("secret").start();
    let sentinel = || sentinel_monitoring(server.address());

    for sentinel in [sentinel().password("secret").start(), sentinel().start()] {
        let url = url_of(&[sentinel.address()]).replace("//", "//:secret@");
        let mut run = Host::with_url(&url).client("run");
        run.acquire();
        run.finish(FAILED);

        let host = Host::with_url(&url_of(&[sentinel.address()]));
        host.work.write("password", "secret\n");
        host.tasklock("--name job --password-file password true")
            .run()
            .expect_code(0);
    }
}

#[test]
fn a_sentinel_with_a_password_of_its_own_does_not_get_that_of_the_password_file() {
    let server = Server::with().password("secret").start();
    let sentinel = sentinel_monitoring(server.address())
        .password("other")
        .start();
    let host = Host::with_url(&(url_of(&[sentinel.address()]) + "?sentinel_password=other"));
    host.work.write("password", "secret\n");

    host.tasklock("--name job --password-file password true")
        .run()
        .expect_code(0);
}

/// One script acquires the lock and one releases it. Using Sentinel adds no command on the master.
#[test]
fn a_short_run_sends_no_more_to_the_master_than_to_a_single_server() {
    let server = Server::start();
    let sentinel = Fake::naming(&server);
    let host = Host::with_url(&url_of_fakes(&[&sentinel]));
    let monitor = server.monitor();

    let mut run = host.client("run");
    run.acquire();
    run.finish(FAILED);

    assert_eq!(monitor.names(), ["EVALSHA", "EVALSHA"]);
}
