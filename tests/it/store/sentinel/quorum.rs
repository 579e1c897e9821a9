//! Sentinels and masters are counted as servers, however they are spelled.

use rstest::rstest;

use crate::store::LOCK_KEY;
use crate::support::name_server::{HostWithDns, NameServer};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, MASTER, Watched, url_of};
use crate::support::{DONE, Host, Job};

/// Puts three Sentinels behind a name that resolves to all three.
fn sentinels_behind_one_name(fakes: &[Fake; 3], name_server: &NameServer) -> ([Proxy; 3], String) {
    let sentinels = Proxy::on_one_port(fakes.each_ref().map(Fake::address));
    name_server.point_to_proxies(&sentinels);

    let port = sentinels[0].address().port();
    (
        sentinels,
        format!("redis+sentinel://sentinels.test:{port}/{MASTER}"),
    )
}

/// The URL has one host name, which resolves to three Sentinels. The two that name `new` as the
/// master win, in whichever order the addresses come.
#[test]
fn each_address_of_a_name_has_a_vote() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let old = Server::start();
    let new = Server::start();

    for masters in [[&old, &new, &new], [&new, &old, &new], [&new, &new, &old]] {
        let fakes = masters.map(Fake::naming);
        let (_sentinels, url) = sentinels_behind_one_name(&fakes, &name_server);

        let job = Job::start(host.tasklock(&url, "--name job"));

        assert!(new.text(&["GET", LOCK_KEY]).is_some());
        job.finish().expect_code(DONE);
    }
}

/// The URL's host name resolves to three Sentinels, and a renewal needs a majority. The total stays
/// at three when DNS drops two of them, because otherwise the minority side of a partition would
/// become a majority.
#[test]
#[ignore = "slow"]
fn a_job_that_is_cut_off_with_one_sentinel_is_stopped_even_if_the_name_drops_the_others() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let master = Server::start();
    let fakes = [&master; 3].map(Fake::naming);
    let (sentinels, url) = sentinels_behind_one_name(&fakes, &name_server);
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
#[ignore = "slow"]
fn a_sentinel_that_is_listed_twice_votes_once() {
    let old = Server::start();
    let new = Server::start();
    let outdated = Fake::naming(&old);
    let current = Fake::naming(&new);
    let url = url_of(&[outdated.address(), outdated.address(), current.address()]);

    // The vote is a tie, however the duplicate is spelled.
    for spelling in ["127.0.0.1", "localhost", "[::ffff:127.0.0.1]"] {
        let host = Host::with_url(&url.replacen("127.0.0.1", spelling, 1));
        let run = host.tasklock("--name job --ttl 12s");
        run.args(["--store-timeout", "1s", "true"])
            .run()
            .expect_code(69);
    }
    assert_eq!(old.number(&["DBSIZE"]), 0);
}

#[test]
#[ignore = "slow"]
fn sentinels_agree_on_a_master_that_they_spell_differently() {
    let master = Server::start();
    let sentinels = ["localhost", "127.0.0.1"].map(|host| Fake::naming_host(host, &master));
    let host = Host::with_url(&url_of(&sentinels.each_ref().map(Fake::address)));
    let job = Job::start(host.tasklock("--name job --ttl 12s"));

    master.wait_for_renewal();
    master.wait_for_renewal();

    job.finish().expect_code(DONE).expect_silent();
}

#[rstest]
#[ignore = "slow"]
fn a_sentinel_with_a_second_address_counts_once(#[values(false, true)] listens_on_both: bool) {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let watched = Watched::start();

    // The name first.test has two addresses, which both belong to the first Sentinel.
    let [first, alias, second, third] =
        Proxy::on_one_port([0, 0, 1, 2].map(|index| watched.sentinels[index].address()));
    name_server.point_to_proxies([&first, &alias]);
    let url = url_of(&[first.address(), second.address(), third.address()])
        .replace(&first.address().ip().to_string(), "first.test");
    if !listens_on_both {
        alias.refuse();
    }

    host.tasklock(&url, "doctor")
        .run()
        .expect_in_stdout("a failed master is detected after");

    // Two of three Sentinels are a majority.
    third.set(Mode::BlackHole);
    host.tasklock(&url, "--name job true").run().expect_code(0);

    // One is not, even with two addresses.
    second.refuse();
    host.tasklock(&url, "--name job true").run().expect_code(69);
}

/// tasklock normally believes Sentinels that report how many of them there are. A new Sentinel
/// hasn't met the others yet, so the name's three addresses still count as three voters, and one
/// vote is too few.
#[test]
#[ignore = "slow"]
fn a_new_sentinel_that_knows_no_others_is_no_majority_of_its_name() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let master = Server::start();
    let monitor = format!("monitor {MASTER} 127.0.0.1 {} 2", master.address().port());
    let sentinel = Server::with()
        .sentinel()
        .config("sentinel", &monitor)
        .start();
    let fakes = [&master; 3].map(Fake::naming);
    let (addresses, url) = sentinels_behind_one_name(&fakes, &name_server);

    // Only one of the name's three addresses answers, and it leads to the new Sentinel.
    addresses[0].lead_to(sentinel.address());
    for address in &addresses[1..] {
        address.refuse();
    }

    let run = host.tasklock(&url, "--name job true").run();
    run.expect_code(69)
        .expect_in_stderr("(counted as 3, by address)");
}
