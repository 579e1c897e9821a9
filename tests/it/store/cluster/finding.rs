//! From the nodes of the URL to the one that has the lock.

use std::time::Duration;

use tasklock::config::url::TlsFiles;
use tasklock::model::{Claim, StoreError, StoreErrorKind};

use super::through;
use crate::store::redis::{at, failure};
use crate::support::cluster::{self, Cluster, url_of};
use crate::support::port::free_port;
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::store::{
    Client, FAILED, PREFIX, TRY, claim, fake_server, location, reply_and_close,
};
use crate::support::tls::Certificates;
use crate::support::{Cmd, wait_until};

#[test]
fn every_node_leads_to_the_lock() {
    let cluster = cluster::shared();
    let key = "task_lock:found";
    for node in &cluster.nodes {
        let mut run = Client::with(&through(node), claim("found", "a"));
        run.acquire();
        let token = cluster.master_of(key).text(&["GET", key]);
        assert_eq!(token.unwrap(), run.claim.token.as_str());
        run.finish(FAILED);
    }
}

#[test]
fn several_locks_are_forgotten_without_waiting_for_the_timeout() {
    let forget = Cmd::tasklock().args(["forget", "some", "other", "--store-timeout", "1h"]);
    forget.url(&cluster::shared().url()).run().expect_code(0);
}

#[test]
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
        let mut run = Client::with(&at(&url), claim("finding", "a"));
        let reply = run.store.acquire(&run.claim, TRY, Duration::from_secs(4));
        assert!(reply.is_ok(), "{url}: {reply:?}");
        run.finish(FAILED);
    }
}

/// A node that sends every request to `place`.
fn pointing_to(place: &str) -> String {
    let reply = format!("-MOVED 15747 {place}\r\n");
    fake_server(move |stream| reply_and_close(stream, reply.as_bytes()))
        .replace("redis:", "redis+cluster:")
}

#[test]
fn a_node_that_cannot_be_reached_is_shown_with_the_one_that_named_it() {
    let nowhere = format!("127.0.0.1:{}", free_port());
    let node = pointing_to(&nowhere);
    let place = node.split("//").nth(1).unwrap();
    let text = format!("cannot reach redis://{nowhere}: connection refused (named by {place})");
    // On a very busy machine, there may be no reply in time.
    wait_until!(failure(&at(&node)) == StoreError::unavailable(&text));
}

#[test]
fn a_redirection_may_name_only_a_port() {
    let server = Server::start();
    let node = pointing_to(&format!(":{}", server.address().port()));

    // With a second host in the URL, every kind of server is refused for being standalone.
    let error = failure(&at(&format!("{node},127.0.0.1:{}", free_port())));
    assert!(
        error
            .message
            .contains(&format!("{} is not a Redis Cluster", server.url())),
        "{error}"
    );
}

#[test]
fn independent_servers_are_refused_whatever_the_user_may_do() {
    // The second one is what the documented rules allow in Redis 6.2.
    for rules in ["+@all", "+@all -cluster +cluster|slots", "+@all -cluster"] {
        let rules =
            format!("job on nopass resetchannels ~task_lock:* ~{{task_lock:* &task_lock:* {rules}");
        let servers = [(); 2].map(|()| Server::with().user(&rules).start());
        let [one, all] =
            [&servers[..1], &servers].map(|it| at(&url_of(it).replace("//", "//job@")));
        let refused = |at| {
            let error = failure(at);
            assert_eq!(error.kind, StoreErrorKind::Misconfigured, "{error}");
            let advice = format!("not a Redis Cluster: use {}", servers[0].url());
            assert!(error.message.ends_with(&advice), "{error}");
            assert_eq!(servers[0].number(&["DBSIZE"]), 0);
        };
        refused(&all);
        // One alone excludes. It is refused only if it says itself that it is no Cluster.
        let admits_it = servers[0]
            .try_command(&["CLUSTER", "KEYSLOT", "job"])
            .is_err();
        if rules.ends_with("+@all") && admits_it {
            refused(&one);
        } else {
            let mut run = Client::with(&one, claim("job", "a"));
            run.acquire();
            run.renew();
            run.finish(FAILED);
        }
        // A real one is accepted, for each slot of a lock.
        let cluster = cluster::shared();
        cluster
            .nodes
            .iter()
            .for_each(|node| drop(node.command(&set_user(&rules))));
        for nodes in [&cluster.nodes[..1], &cluster.nodes] {
            let at = at(&url_of(nodes).replace("//", "//job@"));
            let mut runs = [(); 2].map(|()| {
                Client::with(
                    &at,
                    Claim {
                        slots: 2,
                        ..claim("rules", "a")
                    },
                )
            });
            for run in &mut runs {
                run.acquire();
                run.renew();
            }
            runs.iter_mut().for_each(|run| run.finish(FAILED));
        }
    }
}

/// Valkey 9.1 calculates the slot of a key without a Cluster, too. Here, PFCOUNT replies in place of CLUSTER.
#[test]
fn independent_servers_are_refused_even_if_they_know_the_slots_of_keys() {
    let server = || Server::with().config("rename-command", "CLUSTER \"\"");
    let servers = [(); 2].map(|()| server().config("rename-command", "PFCOUNT CLUSTER").start());
    assert_eq!(
        servers[0].number(&["CLUSTER", "KEYSLOT", "task_lock:job"]),
        0
    );
    let error = failure(&at(&url_of(&servers)));
    assert!(error.message.contains("is not a Redis Cluster"), "{error}");
    // One alone excludes.
    Client::new(&at(&url_of(&servers[..1])), "a").acquire();
}

fn set_user(rules: &str) -> Vec<&str> {
    ["ACL", "SETUSER"]
        .into_iter()
        .chain(rules.split(' '))
        .collect()
}

#[test]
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
        assert_eq!(failure(&at(&wrong)).kind, StoreErrorKind::Denied);
    }
}
