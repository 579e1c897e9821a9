//! Keeps a lock occupied on the servers that its holder has left.
//!
//! When a name moves, hosts learn of it at different times, because their name servers cache
//! answers or are down. If the lease expired on the old server, a run that still uses that server
//! would start beside the holder. So the holder repeats each renewal there. The replies don't
//! matter, and the holder never waits for them.
//!
//! The two addresses may well belong to the same server. That is harmless, because a renewal can be
//! repeated, even after the release.

use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use redis::{Cmd, Value};
use socket2::SockAddr;

use super::client::{Connection, Endpoint, Receipt, Server};
use super::error::Result;
use crate::sys;

/// How long an old server may take to answer. Nothing waits for it, so we can be generous.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses that a holder has left and that still accept its renewals.
///
/// A name may rotate through many addresses of one server, so we keep only two. The first is the
/// old master. The latest is the new master if an outdated answer has led the holder away from it.
#[derive(Default)]
pub struct FormerServers {
    servers: Vec<FormerServer>,
}

/// A thread that sends renewals to one address.
struct FormerServer {
    address: SockAddr,
    /// Each renewal comes with the current settings, because the password may have been rotated.
    renewals: Sender<(Server, Cmd)>,
}

impl FormerServers {
    /// Repeats the renewal that `receipt` stands for.
    pub fn repeat(&mut self, receipt: &Receipt, renewal: impl Fn() -> Cmd) {
        self.servers
            .retain(|former| Some(&former.address) != receipt.address());
        if let Some(address) = receipt.abandoned() {
            self.servers.truncate(1);
            self.servers.extend(FormerServer::start(address.clone()));
        }

        // Sending fails once the thread has exited.
        self.servers
            .retain(|former| former.renewals.send((receipt.server(), renewal())).is_ok());
    }
}

impl FormerServer {
    /// Returns `None` if no thread can be started.
    fn start(address: SockAddr) -> Option<FormerServer> {
        let (renewals, inbox) = mpsc::channel();
        let destination = address.clone();

        sys::thread::spawn("former-server", move || drop(forward(&inbox, &destination))).ok()?;
        Some(FormerServer { address, renewals })
    }
}

/// Sends renewals until one fails. The server is then gone or has become a
/// replica, and its address may later be given to an unrelated server.
fn forward(inbox: &Receiver<(Server, Cmd)>, address: &SockAddr) -> Result<()> {
    for (server, renewal) in inbox {
        let endpoint = Endpoint {
            server,
            address: address.clone(),
        };
        let deadline = Instant::now() + TIMEOUT;
        Connection::open(endpoint, deadline)?.query::<Value>(&renewal, deadline)?;
    }
    Ok(())
}
