//! A Redis Cluster: three masters, each with a replica.

use std::ops::Range;
use std::process::{Child, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use super::process::long_running;
use super::redis::{Builder, Server};
use super::{PATIENCE, wait_until};

pub(crate) const SLOTS: u16 = 16384;

const MASTERS: u16 = 3;

/// After this time without a reply, a node counts as dead. A replica takes over about
/// a second later.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a node keeps the votes of an election. If it is promoted again within this time, Redis 7.0
/// reuses those votes with their outdated epoch, and the previous master takes the slots back.
pub(crate) const VOTE_LIFETIME: Duration = NODE_TIMEOUT.saturating_mul(2);

/// The default of Redis.
const DEFAULT_NODE_TIMEOUT: Duration = Duration::from_secs(15);

/// Nodes 0, 1 and 2 are masters and share the slots in this order. Nodes 3, 4 and 5 are their
/// replicas.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Server>,
}

impl Cluster {
    /// Its replicas take over within seconds.
    #[track_caller]
    pub(crate) fn start() -> Cluster {
        let cluster = Cluster::with(|node| node);
        cluster.set_timeout(NODE_TIMEOUT);
        cluster
    }

    /// With additions to the configuration of the nodes. A node that is slow for a moment does not count as dead.
    #[track_caller]
    pub(crate) fn with(more: impl Fn(Builder) -> Builder + Sync) -> Cluster {
        let start = || {
            let builder = Server::with()
                .cluster_node()
                .config(
                    "cluster-node-timeout",
                    &NODE_TIMEOUT.as_millis().to_string(),
                )
                .config("repl-diskless-sync-delay", "0")
                // The other nodes learn of a replica when it has received something.
                .config("repl-ping-replica-period", "1");
            more(builder).start()
        };
        let nodes = thread::scope(|scope| {
            let starts: Vec<_> = (0..2 * MASTERS).map(|_| scope.spawn(start)).collect();
            starts
                .into_iter()
                .map(|start| start.join().unwrap())
                .collect()
        });
        let cluster = Cluster { nodes };
        cluster.join();
        cluster
    }

    #[track_caller]
    fn join(&self) {
        self.meet();
        for (index, master) in (0..MASTERS).zip(self.masters()) {
            let first = index * SLOTS / MASTERS;
            let end = (index + 1) * SLOTS / MASTERS;
            change_slots(master, "ADDSLOTS", first..end);
        }
        for (master, replica) in self
            .masters()
            .iter()
            .zip(&self.nodes[usize::from(MASTERS)..])
        {
            let id = id_of(master);
            // Once it knows of the master.
            wait_until!(replica.try_command(&["CLUSTER", "REPLICATE", &id]).is_ok());
        }
        self.wait_until_whole();
        self.set_timeout(DEFAULT_NODE_TIMEOUT);
    }

    #[track_caller]
    fn set_timeout(&self, timeout: Duration) {
        let millis = timeout.as_millis().to_string();
        for node in &self.nodes {
            node.command(&["CONFIG", "SET", "cluster-node-timeout", &millis]);
        }
    }

    /// A node gives up a handshake after its timeout. If the other one then reads the request, Redis 7.0 crashes.
    #[track_caller]
    fn meet(&self) {
        self.set_timeout(PATIENCE);
        for (index, node) in self.nodes.iter().enumerate() {
            node.command(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()]);
            for other in &self.nodes[..index] {
                let port = other.cluster_port().to_string();
                node.command(&["CLUSTER", "MEET", "127.0.0.1", &port]);
            }
        }
        wait_until!(
            self.nodes
                .iter()
                .all(|node| members(node) == self.nodes.len())
        );
        // The nodes gossip more often with a short timeout.
        self.set_timeout(NODE_TIMEOUT);
    }

    /// Waits until all nodes know each other, and every replica has its data.
    #[track_caller]
    pub(crate) fn wait_until_whole(&self) {
        for node in &self.nodes {
            wait_until!(is_ok(node) && replicas(node) == usize::from(MASTERS));
            wait_until!({
                let replication = node.info("replication");
                let link = replication.get("master_link_status");
                link.is_none_or(|link| link == "up")
            });
        }
    }

    /// The masters at the start.
    pub(crate) fn masters(&self) -> &[Server] {
        &self.nodes[..usize::from(MASTERS)]
    }

    /// The master of a key at the start.
    pub(crate) fn master_of(&self, key: &str) -> &Server {
        &self.nodes[self.index_of(key)]
    }

    pub(crate) fn replica_of(&self, key: &str) -> &Server {
        &self.nodes[self.index_of(key) + usize::from(MASTERS)]
    }

    /// A master that does not have the key at the start.
    pub(crate) fn other_than(&self, key: &str) -> &Server {
        &self.nodes[(self.index_of(key) + 1) % usize::from(MASTERS)]
    }

    fn index_of(&self, key: &str) -> usize {
        let slot = slot_of(&self.nodes[0], key);
        let index = (0..MASTERS).find(|index| slot < (index + 1) * SLOTS / MASTERS);
        usize::from(index.unwrap())
    }

    pub(crate) fn url(&self) -> String {
        url_of(&self.nodes)
    }
}

pub(crate) fn url_of<'a>(nodes: impl IntoIterator<Item = &'a Server>) -> String {
    let hosts = nodes.into_iter().map(|node| node.address().to_string());
    format!("redis+cluster://{}", hosts.collect::<Vec<_>>().join(","))
}

#[track_caller]
pub(crate) fn id_of(node: &Server) -> String {
    node.text(&["CLUSTER", "MYID"]).unwrap()
}

/// `how` is ADDSLOTS or DELSLOTS. Redis 6 knows no ranges.
#[track_caller]
pub(crate) fn change_slots(node: &Server, how: &str, slots: Range<u16>) {
    let slots: Vec<String> = slots.map(|slot| slot.to_string()).collect();
    let args = ["CLUSTER", how]
        .into_iter()
        .chain(slots.iter().map(String::as_str));
    node.command(&args.collect::<Vec<_>>());
}

#[track_caller]
pub(crate) fn slot_of(node: &Server, key: &str) -> u16 {
    u16::try_from(node.number(&["CLUSTER", "KEYSLOT", key])).unwrap()
}

/// Whether this node sees a working Cluster.
#[track_caller]
pub(crate) fn is_ok(node: &Server) -> bool {
    let info = node.text(&["CLUSTER", "INFO"]).unwrap();
    info.contains("cluster_state:ok")
}

#[track_caller]
pub(crate) fn is_master(node: &Server) -> bool {
    node.info("replication")["role"] == "master"
}

#[track_caller]
pub(crate) fn is_replica(node: &Server) -> bool {
    !is_master(node)
}

/// How many nodes this one knows, without those that have not introduced themselves.
#[track_caller]
fn members(node: &Server) -> usize {
    let nodes = node.text(&["CLUSTER", "NODES"]).unwrap();
    nodes
        .lines()
        .filter(|line| !line.contains("handshake"))
        .count()
}

#[track_caller]
fn replicas(node: &Server) -> usize {
    let nodes = node.text(&["CLUSTER", "NODES"]).unwrap();
    nodes.lines().filter(|line| line.contains("slave")).count()
}

/// A Cluster for all tests of this process that change nothing but locks of names of their own.
/// It ends with the process: a static value is never dropped.
#[track_caller]
pub(crate) fn shared() -> &'static Cluster {
    static SHARED: OnceLock<(Cluster, Child)> = OnceLock::new();
    let (cluster, _) = SHARED.get_or_init(|| {
        let cluster = Cluster::with(|node| node);
        let mut script = "cat; kill -9".to_owned();
        for node in &cluster.nodes {
            script += &format!(" {}", node.pid());
        }
        script += "; rm -rf";
        for node in &cluster.nodes {
            script += &format!(" '{}'", node.directory().display());
        }
        // However this process ends, the kernel closes the input of the script.
        let cleanup = long_running("/bin/sh")
            .args(["-c", &script])
            .env("PATH", super::tools::machine_path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        (cluster, cleanup)
    });
    cluster
}
