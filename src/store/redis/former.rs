//! Keeps a lock occupied on the servers that its holder has left.
//!
//! When a name moves, hosts learn of it at different times, because their name servers cache
//! answers or are down. If the lease expired on the old server, a run that still uses that server
//! would start beside the holder. So the holder repeats each renewal there. The replies don't
//! matter, and no renewal waits for them.
//!
//! The two addresses may well belong to the same server. That is harmless, because every request
//! can be repeated.
//!
//! Conversely, a waiter that reaches the new server first pauses the lock there, so that the holder can
//! follow. With `--slots`, that protects only the holder that the waiter saw last.

use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

use redis::{Cmd, Value};
use socket2::SockAddr;

use super::client::deadline::time_left;
use super::client::{Connection, Endpoint, Receipt};
use super::error::Result;
use crate::model::StoreErrorKind;
use crate::sys;

/// How long an old server may take to answer. No renewal waits for it, so we can be generous.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The addresses that a holder has left and that still accept its renewals.
///
/// A name may rotate through many addresses of one server, so we keep only two. The first is the
/// old master. The latest is the new master if an outdated answer has led the holder away from it.
#[derive(Default)]
pub struct FormerServers {
    servers: Vec<FormerServer>,
}

/// A thread that sends requests to one address.
struct FormerServer {
    address: SockAddr,
    requests: Sender<Cmd>,
    /// Nothing is ever received. The thread drops the sender when it exits.
    exit: Receiver<()>,
}

impl FormerServers {
    /// Repeats the request that `receipt` stands for.
    pub fn repeat(&mut self, receipt: &Receipt, request: impl Fn() -> Cmd) {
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
            .retain(|former| former.requests.send(request()).is_ok());
    }

    /// Waits until the repeated requests have been answered, so that the process can exit.
    pub fn finish(self, deadline: Instant) {
        for FormerServer { requests, exit, .. } in self.servers {
            drop(requests);
            let _ = exit.recv_timeout(time_left(deadline));
        }
    }
}

impl FormerServer {
    /// Returns `None` if no thread can be started.
    fn start(endpoint: Endpoint) -> Option<FormerServer> {
        let (requests, inbox) = mpsc::channel();
        let (alive, exit) = mpsc::channel();
        let address = endpoint.address.clone();

        let work = move || {
            let _ = forward(&inbox, endpoint);
            drop(alive);
        };
        sys::thread::spawn("former-server", work).ok()?;
        Some(FormerServer {
            address,
            requests,
            exit,
        })
    }
}

/// Sends requests until the server becomes a replica or the connection breaks. We never reconnect,
/// because the address may by then belong to an unrelated server, which would get our password.
fn forward(inbox: &Receiver<Cmd>, endpoint: Endpoint) -> Result<()> {
    let mut connection = Connection::open(endpoint, Instant::now() + TIMEOUT)?;

    for request in inbox {
        // Any other error reply may pass, for example if the server is short of replicas.
        if let Err(error) = connection.query::<Value>(&request, Instant::now() + TIMEOUT)
            && (!error.is_reply() || error.kind() == StoreErrorKind::ReadOnly)
        {
            return Err(error);
        }
    }
    Ok(())
}
