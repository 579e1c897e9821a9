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

use super::client::{Connection, Endpoint, Receipt};
use super::error::Result;
use crate::model::StoreErrorKind;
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
    renewals: Sender<Cmd>,
}

impl FormerServers {
    /// Repeats the renewal that `receipt` stands for.
    pub fn repeat(&mut self, receipt: &Receipt, renewal: impl Fn() -> Cmd) {
        self.servers
            .retain(|former| Some(&former.address) != receipt.address());
        if let Some(address) = receipt.abandoned() {
            self.servers.truncate(1);
            self.servers.extend(FormerServer::start(Endpoint {
                server: receipt.server(),
                address: address.clone(),
            }));
        }

        // Sending fails once the thread has exited.
        self.servers
            .retain(|former| former.renewals.send(renewal()).is_ok());
    }
}

impl FormerServer {
    /// Returns `None` if no thread can be started.
    fn start(endpoint: Endpoint) -> Option<FormerServer> {
        let (renewals, inbox) = mpsc::channel();
        let address = endpoint.address.clone();

        sys::thread::spawn("former-server", move || drop(forward(&inbox, endpoint))).ok()?;
        Some(FormerServer { address, renewals })
    }
}

/// Sends renewals until the server becomes a replica or the connection breaks. We never reconnect,
/// because the address may by then belong to an unrelated server, which would get our password.
fn forward(inbox: &Receiver<Cmd>, endpoint: Endpoint) -> Result<()> {
    let mut connection = Connection::open(endpoint, Instant::now() + TIMEOUT)?;

    for renewal in inbox {
        // Any other error reply may pass, for example if the server is short of replicas.
        if let Err(error) = connection.query::<Value>(&renewal, Instant::now() + TIMEOUT)
            && (!error.is_reply() || error.kind() == StoreErrorKind::ReadOnly)
        {
            return Err(error);
        }
    }
    Ok(())
}
