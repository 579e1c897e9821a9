//! Sentinel. Fake Sentinels stand in where real ones cannot be made to give a certain answer.

use std::net::SocketAddr;

use crate::support::redis::{Builder, Server};
use crate::support::sentinel::{Fake, MASTER, url_of, wait_for_copy};
use crate::support::wait_until;

mod discovery;
mod failover_jobs;
mod failover_requests;
mod giving_back;
mod misconfiguration;
mod missing_replicas;
mod quorum;
mod replicas;

fn url_of_fakes(sentinels: &[&Fake]) -> String {
    let addresses: Vec<_> = sentinels
        .iter()
        .map(|sentinel| sentinel.address())
        .collect();
    url_of(&addresses)
}

/// The configuration of a real Sentinel that monitors `master` on its own.
pub(crate) fn sentinel_monitoring(master: SocketAddr) -> Builder {
    let monitor = format!("monitor {MASTER} 127.0.0.1 {} 1", master.port());
    Server::with().sentinel().config("sentinel", &monitor)
}

/// A master, and a replica that has all of its data.
#[track_caller]
pub(super) fn master_and_replica() -> (Server, Server) {
    let master = Server::with()
        .config("repl-diskless-sync-delay", "0")
        .start();
    let port = master.address().port();
    let replica = Server::with()
        .config("replicaof", &format!("127.0.0.1 {port}"))
        .start();
    wait_until!(replica.info("replication")["master_link_status"] == "up");

    // The master only starts to stream its writes after the replica's first acknowledgement, which
    // can come a second later. A message is replicated like a write, but leaves no key behind.
    master.command(&["PUBLISH", "ready", ""]);
    wait_for_copy(&master, &replica);
    (master, replica)
}

pub(super) fn promote(server: &Server) {
    server.command(&["REPLICAOF", "NO", "ONE"]);
}

/// Makes `server` a replica, and leaves its clients connected.
fn demote(server: &Server, master: &Server) {
    server.command(&[
        "REPLICAOF",
        "127.0.0.1",
        &master.address().port().to_string(),
    ]);
}
