//! Keeps a lock occupied on the server that its holder has left.
//!
//! When a name moves, hosts learn of it at different times, because their name servers cache
//! answers or are down. If the lease expired on the old server, a run that still uses that server
//! would start beside the holder. So the holder repeats each renewal there. The replies don't
//! matter, and the holder never waits for them.
//!
//! The two addresses may well belong to the same server. That is harmless, because a renewal can be
//! repeated, even after the release.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use redis::{Cmd, Value};

use super::client::{Connection, Endpoint};
use crate::sys;

/// How long the old server may take to answer. Nothing waits for it, so we can be generous.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A thread that sends renewals to one address. It exits at the first failure, because the server
/// is then gone or has become a replica, and its address may later be given to an unrelated server.
pub struct FormerServer {
    renewals: mpsc::Sender<Cmd>,
}

impl FormerServer {
    /// Returns `None` if no thread can be started.
    pub fn new(endpoint: Endpoint) -> Option<FormerServer> {
        let (renewals, inbox) = mpsc::channel();
        let work = move || {
            for renewal in inbox {
                let deadline = Instant::now() + TIMEOUT;
                let result = Connection::open(endpoint.clone(), deadline)
                    .and_then(|mut connection| connection.query::<Value>(&renewal, deadline));
                if result.is_err() {
                    return;
                }
            }
        };

        sys::thread::spawn("former-server", work).ok()?;
        Some(FormerServer { renewals })
    }

    /// Queues `renewal`. Returns `false` if the server has failed to accept an earlier renewal.
    pub fn repeat(&self, renewal: Cmd) -> bool {
        self.renewals.send(renewal).is_ok()
    }
}
