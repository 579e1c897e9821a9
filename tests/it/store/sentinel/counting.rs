//! Sentinels and masters are counted as servers, however they are spelled.

use super::KEY;
use crate::run::{tasklock, wait_for_refresh};
use crate::support::name_server::{Host, NameServer};
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, MASTER, url_of};
use crate::support::{DONE, Job};

/// Three Sentinels that name these masters, behind a name that resolves to all three.
fn behind_one_name(masters: [&Server; 3], name_server: &NameServer) -> ([Proxy; 3], String) {
    let sentinels = Proxy::on_one_port(masters.map(|master| Fake::naming(master).address()));
    name_server.point_to_proxies(&sentinels);

    let port = sentinels[0].address().port();
    (
        sentinels,
        format!("redis+sentinel://sentinels.test:{port}/{MASTER}"),
    )
}

#[test]
fn each_address_of_a_name_has_a_vote() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = Host::with_resolv_conf(&name_server.line());
    let (old, new) = (Server::start(), Server::start());

    for masters in [[&old, &new, &new], [&new, &old, &new], [&new, &new, &old]] {
        let (_sentinels, url) = behind_one_name(masters, &name_server);

        let job = Job::start(host.tasklock(&url, "--name job"));

        assert!(new.text(&["GET", KEY]).is_some());
        job.finish().expect_code(DONE);
    }
}

#[test]
fn a_job_that_is_cut_off_with_one_sentinel_is_stopped_even_if_the_name_drops_the_others() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = Host::with_resolv_conf(&name_server.line());
    let master = Server::start();
    let (sentinels, url) = behind_one_name([&master; 3], &name_server);
    let job = Job::start(host.tasklock(&url, "--name job --ttl 6s"));

    name_server.point_to_proxies(&sentinels[..1]);
    for sentinel in &sentinels[1..] {
        sentinel.refuse();
    }

    job.wait()
        .expect_code(79)
        .expect_in_stderr("(counted as 3, by address)");
}

#[test]
fn a_sentinel_that_is_listed_twice_votes_once() {
    let (old, new) = (Server::start(), Server::start());
    let (outdated, current) = (Fake::naming(&old), Fake::naming(&new));
    let url = url_of(&[outdated.address(), outdated.address(), current.address()]);

    for spelling in ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"] {
        let run = tasklock(&url.replacen("127.0.0.1", spelling, 1));
        run.args(["--store-timeout", "1s", "true"])
            .run()
            .expect_code(69);
    }
    assert_eq!(old.number(&["DBSIZE"]), 0);
}

#[test]
fn sentinels_agree_on_a_master_that_they_spell_differently() {
    let master = Server::start();
    let sentinels = ["localhost", "127.0.0.1"].map(|host| Fake::naming_host(host, &master));
    let job = Job::start(tasklock(&url_of(&sentinels.each_ref().map(Fake::address))));

    wait_for_refresh(&master);
    wait_for_refresh(&master);

    job.finish().expect_code(DONE).expect_silent();
}
