//! From the nodes of the URL to the one that has the lock.

use std::io::{Read, Write};
use std::time::Duration;

use tasklock::config::url::TlsFiles;
use tasklock::model::{StoreError, StoreErrorKind};

use crate::store::{LOCK_KEY, acquire_error};
use crate::support::cluster::{self, Cluster, slot_of, url_of};
use crate::support::listener::Listener;
use crate::support::port::free_port;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::store::{Client, FAILED, PREFIX, TRY, location, reply_and_close};
use crate::support::tls::Certificates;
use crate::support::{Host, wait_until};

#[test]
fn every_node_leads_to_the_lock() {
    let cluster = cluster::shared();
    let key = "task_lock:found";

    for node in &cluster.nodes {
        let host = Host::with_url(&url_of([node]));
        let mut run = host.client("run").lock("found");
        run.acquire();

        let token = cluster.master_of(key).text(&["GET", key]);
        assert_eq!(token.unwrap(), run.claim.token.as_str());
        run.finish(FAILED);
    }
}

/// "some" and "other" are the names of two locks. Requests to a Cluster can be repeated until
/// `--store-timeout`, which must not happen on a healthy Cluster.
#[test]
fn several_locks_are_forgotten_without_waiting_for_the_timeout() {
    let host = Host::with_url(&cluster::shared().url());

    // Waiting for this timeout would make the test hang.
    let forget = host.tasklock("forget some other --store-timeout 1h").run();

    forget.expect_code(0);
}

#[test]
#[ignore = "slow"]
fn dead_and_silent_nodes_leave_time_for_the_others() {
    let cluster = cluster::shared();
    let live = cluster.nodes[0].address().to_string();
    let proxy = Proxy::start(cluster.nodes[0].address());
    proxy.set(Mode::BlackHole);
    let (dead, silent) = (
        format!("127.0.0.1:{}", free_port()),
        proxy.address().to_string(),
    );

    for hosts in [
        [&dead, &silent, &live],
        [&silent, &live, &dead],
        [&silent, &silent, &live],
    ] {
        let url = format!("redis+cluster://{},{},{}", hosts[0], hosts[1], hosts[2]);
        let mut run = Host::with_url(&url).client("run").lock("finding");

        let reply = run.store.acquire(&run.claim, TRY, Duration::from_secs(4));
        assert!(reply.is_ok(), "{url}: {reply:?}");
        run.finish(FAILED);
    }
}

/// A node that sends every request to `place`.
fn node_redirecting_to(place: &str) -> Listener {
    let reply = format!("-MOVED 15747 {place}\r\n");
    Listener::start(move |stream| reply_and_close(stream, reply.as_bytes()))
}

fn cluster_url(node: &Listener) -> String {
    format!("redis+cluster://{}", node.address())
}

#[test]
#[ignore = "slow"]
fn a_node_that_cannot_be_reached_is_shown_with_the_one_that_named_it() {
    let nowhere = format!("127.0.0.1:{}", free_port());
    let node = node_redirecting_to(&nowhere);
    let place = node.address();
    let text = format!("cannot reach redis://{nowhere}: connection refused (named by {place})");
    // On a very busy machine, there may be no reply in time.
    wait_until!(acquire_error(&cluster_url(&node)) == StoreError::unavailable(&text));
}

#[test]
#[ignore = "slow"]
fn a_redirection_that_names_only_a_port_leads_to_the_same_host() {
    let server = Server::start();
    let node = node_redirecting_to(&format!(":{}", server.address().port()));

    // With two hosts in the URL, a standalone server is refused. The error shows which server was reached.
    let error = acquire_error(&format!("{},127.0.0.1:{}", cluster_url(&node), free_port()));
    assert!(
        error
            .message
            .contains(&format!("{} is not a Redis Cluster", server.url())),
        "{error}"
    );
}

/// A user with and without the CLUSTER command. The second entry is what the documented rules allow in
/// Redis 6.2.
const CLUSTER_PERMISSIONS: [&str; 3] = ["+@all", "+@all -cluster +cluster|slots", "+@all -cluster"];
const USER_RULES: &str = "job on nopass resetchannels ~task_lock:* ~{task_lock:* &task_lock:*";

/// Independent servers would each grant the same lock. tasklock has to recognize them even if ACL
/// rules deny its user some or all of the CLUSTER command.
#[test]
#[ignore = "slow"]
fn independent_servers_in_a_cluster_url_are_refused_whatever_the_user_may_do() {
    for commands in CLUSTER_PERMISSIONS {
        let user = format!("{USER_RULES} {commands}");
        let servers = [(); 2].map(|()| Server::with().user(&user).start());
        let expect_refused = |url: &str| {
            let error = acquire_error(url);
            assert_eq!(error.kind, StoreErrorKind::Misconfigured, "{error}");
            let advice = format!("not a Redis Cluster: use {}", servers[0].url());
            assert!(error.message.ends_with(&advice), "{error}");
            assert_eq!(servers[0].number(&["DBSIZE"]), 0);
        };

        expect_refused(&url_of(&servers).replace("//", "//job@"));

        // A single server provides mutual exclusion, so it is only refused if it says that it isn't a Cluster.
        let single_url = url_of(&servers[..1]).replace("//", "//job@");
        let says_so = servers[0]
            .try_command(&["CLUSTER", "KEYSLOT", "job"])
            .is_err();
        if commands == "+@all" && says_so {
            expect_refused(&single_url);
        } else {
            let mut run = Host::with_url(&single_url).client("run");
            run.acquire();
            run.renew();
            run.finish(FAILED);
        }
    }
}

/// tasklock refuses standalone servers in a Cluster URL. That check must not reject a real Cluster
/// if ACL rules deny the user some or all of the CLUSTER command, whichever slot of a semaphore the
/// run holds.
#[test]
fn a_real_cluster_is_accepted_whatever_the_user_may_do() {
    let cluster = cluster::shared();

    for commands in CLUSTER_PERMISSIONS {
        let set_user = format!("ACL SETUSER {USER_RULES} {commands}");
        for node in &cluster.nodes {
            node.command(&set_user.split(' ').collect::<Vec<_>>());
        }

        for nodes in [&cluster.nodes[..1], &cluster.nodes] {
            let host = Host::with_url(&url_of(nodes).replace("//", "//job@"));
            let mut runs = [(); 2].map(|()| host.client("run").lock("rules"));
            for run in &mut runs {
                run.claim.slots = 2;
                run.acquire();
                run.renew();
            }
            for run in &mut runs {
                run.finish(FAILED);
            }
        }
    }
}

/// Valkey 9.1 answers CLUSTER KEYSLOT even without a Cluster, so a reply proves nothing. The test
/// imitates that by renaming PFCOUNT, which replies 0 for unknown keys, to CLUSTER.
#[test]
#[ignore = "slow"]
fn independent_servers_are_refused_even_if_they_know_the_slots_of_keys() {
    let server = || Server::with().config("rename-command", "CLUSTER \"\"");
    let servers = [(); 2].map(|()| server().config("rename-command", "PFCOUNT CLUSTER").start());
    assert_eq!(
        servers[0].number(&["CLUSTER", "KEYSLOT", "task_lock:job"]),
        0
    );

    let error = acquire_error(&url_of(&servers));
    assert!(error.message.contains("is not a Redis Cluster"), "{error}");

    // A single server is accepted, because it provides mutual exclusion.
    Host::with_url(&url_of(&servers[..1])).client("a").acquire();
}

#[test]
#[ignore = "slow"]
fn every_node_gets_the_credentials_and_certificates_of_the_url() {
    let certificates = Certificates::new();
    let cluster = Cluster::with(|node| {
        node.tls_node(&certificates)
            .password("secret")
            .config("masterauth", "secret")
    });
    let files = TlsFiles {
        ca: Some(certificates.ca()),
        ..TlsFiles::default()
    };

    for node in &cluster.nodes {
        let url = node
            .tls_url()
            .replace("rediss://", "rediss+cluster://:secret@");
        let mut run = Client::new(&location(&url, &files, PREFIX), "a");
        run.acquire();
        run.renew();
        run.finish(FAILED);

        let wrong = url_of([node]).replace("//", "//:wrong@");
        assert_eq!(acquire_error(&wrong).kind, StoreErrorKind::Denied);
    }
}

#[test]
fn a_node_without_a_name_is_found_by_its_address() {
    needs!(LinuxHost);
    let cluster = cluster::shared();
    let master = cluster.master_of(LOCK_KEY);
    let (slot, port) = (slot_of(master, LOCK_KEY), master.address().port());

    // A Cluster that prefers host names redirects to "?" if a node has none, and only CLUSTER SLOTS has
    // the node's IP address. This fake node does the same, from an address where the master doesn't
    // listen.
    let node = Listener::on("127.0.0.2", move |mut stream| {
        let mut request = [0; 10_000];
        while let Ok(length @ 1..) = stream.read(&mut request) {
            let reply = match String::from_utf8_lossy(&request[..length]).contains("SLOTS") {
                true => format!(
                    "*1\r\n*3\r\n:0\r\n:16383\r\n*4\r\n$1\r\n?\r\n:{port}\r\n$2\r\nid\r\n\
                         *2\r\n$2\r\nip\r\n$9\r\n127.0.0.1\r\n"
                ),
                false => format!("-MOVED {slot} ?:{port}\r\n"),
            };
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });

    let mut run = Host::with_url(&cluster_url(&node)).client("run");
    run.acquire();
    run.renew();
    run.finish(FAILED);
}
