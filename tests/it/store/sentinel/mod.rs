//! The master that Sentinel names: real servers and Sentinels, and fakes for what real ones cannot be
//! made to say.

use std::time::Duration;

use tasklock::store::Location;

use crate::store::redis::at;
use crate::support::redis::Server;
use crate::support::sentinel::{Fake, url_of};
use crate::support::wait_until;

mod counting;
mod finding;
mod following;
mod refusing;
mod replicas;
mod running;

const KEY: &str = "task_lock:job";

/// The timeout of requests that cannot succeed.
const BRIEF: Duration = Duration::from_millis(1500);
/// How late something may be on a busy machine.
const SLACK: Duration = Duration::from_secs(10);

fn named_by(fakes: &[&Fake]) -> Location {
    let addresses: Vec<_> = fakes.iter().map(|fake| fake.address()).collect();
    at(&url_of(&addresses))
}

/// A master, and a replica that has all of its data.
#[track_caller]
pub(super) fn pair() -> (Server, Server) {
    let master = Server::with()
        .config("repl-diskless-sync-delay", "0")
        .start();
    let port = master.address().port();
    let replica = Server::with()
        .config("replicaof", &format!("127.0.0.1 {port}"))
        .start();
    wait_until!(replica.info("replication")["master_link_status"] == "up");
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
