//! Finding the master while some Sentinels are dead, frozen, or wrong.

use std::time::Instant;

use tasklock::model::StoreErrorKind;

use super::{BRIEF, KEY, SLACK, named_by};
use crate::run::{tasklock, wait_for_refresh};
use crate::store::redis::{at, failure};
use crate::support::port::free_port;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, MASTER, url_of};
use crate::support::store::{Client, FAILED};
use crate::support::{DONE, Job};

#[test]
fn a_frozen_or_dead_sentinel_costs_no_time() {
    let server = Server::start();
    let frozen = Server::with().sentinel().start();
    frozen.freeze();
    let dead = ([127, 0, 0, 1], free_port()).into();
    let fakes = [Fake::naming(&server), Fake::naming(&server)];
    for other in [frozen.address(), dead] {
        let at = at(&url_of(&[other, fakes[0].address(), fakes[1].address()]));
        let start = Instant::now();
        let mut run = Client::new(&at, "a");
        run.acquire();
        run.finish(FAILED);
        assert!(start.elapsed() < SLACK, "{:?}", start.elapsed());
    }
}

#[test]
fn a_minority_that_names_an_old_master_does_no_harm() {
    let (old, new) = (Server::start(), Server::start());
    let fakes = [Fake::naming(&old), Fake::naming(&new), Fake::naming(&new)];
    for order in [[0, 1, 2], [1, 0, 2], [1, 2, 0]] {
        let mut run = Client::new(&named_by(&order.map(|index| &fakes[index])), "a");
        run.acquire();
        // The master of a kept connection is checked again.
        fakes.iter().for_each(Fake::wait_until_outdated);
        run.renew();
        run.finish(FAILED);
    }
    assert_eq!(old.number(&["DBSIZE"]), 0);
    // A single Sentinel is not enough if the others do not answer.
    let silent = Server::with().sentinel().start();
    silent.freeze();
    let others = [silent.address(), ([127, 0, 0, 1], free_port()).into()];
    let error = failure(&at(&url_of(&[fakes[0].address(), others[0], others[1]])));
    assert_eq!(error.kind, StoreErrorKind::Unavailable, "{error}");
    assert!(
        error
            .message
            .starts_with("too few Sentinels of redis+sentinel://"),
        "{error}"
    );
    assert_eq!(old.number(&["DBSIZE"]), 0);
}

#[test]
fn sentinels_that_refuse_connections_do_not_vote() {
    let (old, new) = (Server::start(), Server::start());
    let fakes = [(); 3].map(|()| Fake::naming(&old));
    let proxies = fakes.each_ref().map(|fake| Proxy::start(fake.address()));
    let mut run = Client::new(&at(&url_of(&proxies.each_ref().map(Proxy::address))), "a");
    run.acquire();
    fakes[0].name(&new);
    for (refusing, is_confirmed) in [(&[0][..], true), (&[1, 2], false), (&[0, 1, 2], false)] {
        proxies.iter().for_each(Proxy::accept);
        refusing.iter().for_each(|index| proxies[*index].refuse());
        fakes.iter().for_each(Fake::wait_until_outdated);
        let reply = run.store.refresh(&run.claim, BRIEF);
        assert_eq!(reply.is_ok(), is_confirmed, "{refusing:?}: {reply:?}");
    }
    assert_eq!(new.number(&["DBSIZE"]), 0);
}

#[test]
fn a_job_goes_on_if_its_sentinels_are_soon_back() {
    let server = Server::start();
    let watch = format!("monitor {MASTER} 127.0.0.1 {} 1", server.address().port());
    let sentinel = Server::with().sentinel().config("sentinel", &watch).start();
    let mut job = Job::start(tasklock(&url_of(&[sentinel.address()])).arg("-v"));
    sentinel.kill();
    job.running
        .wait_for_stderr("cannot renew \"job\": too few Sentinels of ");
    sentinel.start_again();
    wait_for_refresh(&server);
    job.finish().expect_code(DONE);
}

#[test]
fn sentinels_that_elect_a_master_are_not_asked_all_the_time() {
    let server = Server::start();
    let fake = Fake::naming(&server);
    let proxy = Proxy::start(fake.address());
    server.kill();
    assert_eq!(
        failure(&at(&url_of(&[proxy.address()]))).kind,
        StoreErrorKind::Unavailable
    );
    assert!(proxy.connections() <= 5, "{}", proxy.connections());
}

#[test]
fn a_master_may_be_named_by_a_host_name() {
    let server = Server::start();
    let mut run = Client::new(&named_by(&[&Fake::naming_host("localhost", &server)]), "a");
    run.acquire();
    assert_eq!(server.number(&["EXISTS", KEY]), 1);
}

#[test]
fn a_sentinel_may_have_the_password_of_the_master_or_none() {
    let server = Server::with().password("secret").start();
    let watch = format!("monitor {MASTER} 127.0.0.1 {} 1", server.address().port());
    let sentinel = || Server::with().sentinel().config("sentinel", &watch);
    for sentinel in [sentinel().password("secret").start(), sentinel().start()] {
        let url = url_of(&[sentinel.address()]).replace("//", "//:secret@");
        let mut run = Client::new(&at(&url), "a");
        run.acquire();
        run.finish(FAILED);
    }
}

#[test]
fn a_short_run_sends_no_more_to_the_master_than_to_a_single_server() {
    let server = Server::start();
    let at = named_by(&[&Fake::naming(&server)]);
    let monitor = server.monitor();
    let mut run = Client::new(&at, "a");
    run.acquire();
    run.finish(FAILED);
    assert_eq!(monitor.names(), ["EVALSHA", "EVALSHA"]);
}
