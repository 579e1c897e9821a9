//! What a run tells its guard, so that the guard can free the run's slot if tasklock is killed.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The addresses of each host name that a process has looked up.
pub type KnownHosts = BTreeMap<String, Vec<SocketAddr>>;

/// The slot that a run holds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeldSlot {
    pub number: u32,
    /// The guard was forked before the run looked up these hosts, and DNS may be down by the time
    /// it needs the store.
    pub known_hosts: KnownHosts,
}
