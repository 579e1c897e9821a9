//! Reads what Redis Cluster nodes say about each other.
//!
//! A run uses only one hash slot, so we don't keep a slot map. We send the first command to any
//! node, follow that node's redirection, and then stay connected to the right node.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use redis::{
    Cmd, ErrorKind, RedisError, ServerErrorKind, Value, cmd, from_redis_value, from_redis_value_ref,
};

use super::connection::Connection;
use super::resolver::{self, Freshness};
use super::server::Server;
use super::socket::Socket;
use crate::store::redis::error::Result;

/// The placeholder that a node announces if the Cluster prefers host names but the node has none.
const UNKNOWN_HOST: &str = "?";

/// A Cluster with fewer masters can't promote a replica by itself, because that takes a majority of the
/// masters. An operator still can.
const MASTERS_FOR_FAILOVER: usize = 3;

/// The nodes that the Cluster last listed. Clones share the list, so that a connection that is opened
/// late in a run, such as the one for recorded output, works even if the nodes in the URL are gone.
#[derive(Clone, Debug, Default)]
pub struct KnownNodes(Arc<Mutex<Vec<Server>>>);

impl KnownNodes {
    pub fn get(&self) -> Vec<Server> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub fn set(&self, nodes: &[Server]) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = nodes.to_vec();
    }
}

/// If `error` is a redirection, returns the node that it points to, and whether it is an `ASK`.
///
/// The node's address normally looks like `10.0.0.1:6379` or `::1:6379`. It can also be `:6379` for
/// a node on the same host, or `?:6379` for a node without a host name.
pub fn redirection(
    connection: &mut Connection,
    error: &RedisError,
    deadline: Instant,
) -> Option<(Server, bool)> {
    let (node, hash_slot) = error.redirect_node()?;
    let (host, port) = node.rsplit_once(':')?;
    let port = port.parse().ok()?;
    let is_asking = error.kind() == ErrorKind::Server(ServerErrorKind::Ask);

    let source = connection.endpoint().server.clone();
    if host != UNKNOWN_HOST {
        return Some((source.referral(host.to_owned(), port), is_asking));
    }

    // Look up the node's IP address with CLUSTER SLOTS. If that fails, assume that the node is on
    // the current host. Passing an empty host name to `referral` selects that host.
    let master = look_up_master(connection, hash_slot, deadline);
    let node = master.unwrap_or_else(|| source.referral(String::new(), port));
    Some((node, is_asking))
}

fn look_up_master(
    connection: &mut Connection,
    hash_slot: u16,
    deadline: Instant,
) -> Option<Server> {
    let reply = connection.query(&slots_command(), deadline).ok()?;
    let mut shards = parse_shards(reply, &connection.endpoint().server);
    shards
        .find(|shard| shard.hash_slots.contains(&hash_slot))?
        .master
}

/// Whether the server says that it isn't in a Cluster. Unlike `CLUSTER`, `HELLO` is allowed for every
/// user, so asking doesn't leave a denial in the server's ACL log.
pub fn is_standalone(connection: &mut Connection, deadline: Instant) -> Result<bool> {
    let reply = match connection.query(&cmd("HELLO"), connection.idle_deadline(deadline)) {
        Ok(reply) => reply,
        Err(error) if error.is_reply() => return Ok(false),
        Err(error) => return Err(error),
    };
    let fields: HashMap<String, Value> = from_redis_value(reply).unwrap_or_default();
    Ok(matches!(fields.get("mode"), Some(Value::BulkString(mode)) if mode == b"standalone"))
}

/// Whether the masters that this host can't reach are enough to replace the master behind `connection`.
/// If that master is cut off together with this host, it goes on accepting writes until its
/// `cluster-node-timeout` has passed.
///
/// A server that refuses to list the masters is trusted, so that a missing replica doesn't stop its jobs.
pub fn is_cut_off(connection: &mut Connection, deadline: Instant) -> Result<bool> {
    let masters = match connection.query(&slots_command(), deadline) {
        Ok(reply) => masters(reply, &connection.endpoint().server),
        Err(error) if error.is_reply() => return Ok(false),
        Err(error) => return Err(error),
    };
    if masters.len() < MASTERS_FOR_FAILOVER {
        return Ok(false);
    }

    let addresses: Vec<_> = masters
        .iter()
        .filter_map(|master| resolver::resolve(master, Freshness::Remembered, deadline).ok())
        .map(|answer| answer.addresses)
        .collect();

    // Only connect, because on a distant Cluster, TLS and a login would outlast the deadline.
    let half = masters.len().div_ceil(2);
    if Socket::can_reach(half, &addresses, deadline) {
        return Ok(false);
    }

    // The masters may have restarted at other addresses, which the next check will then try.
    for master in &masters {
        resolver::renew_in_background(master, Duration::ZERO);
    }
    Ok(true)
}

pub fn slots_command() -> Cmd {
    cmd("CLUSTER").arg("SLOTS").take()
}

/// Extracts the masters from a `CLUSTER SLOTS` reply, without duplicates. `source` is the node that
/// sent the reply.
pub fn masters(reply: Value, source: &Server) -> Vec<Server> {
    let mut masters = Vec::new();
    for master in parse_shards(reply, source).filter_map(|shard| shard.master) {
        add_if_new(&mut masters, master);
    }
    masters
}

/// Like [`masters`], but the replicas follow. The masters come first because they are the least
/// likely to have left the Cluster by the time we need them.
pub fn nodes(reply: Value, source: &Server) -> Vec<Server> {
    let mut nodes = masters(reply.clone(), source);
    for replica in parse_shards(reply, source).flat_map(|shard| shard.replicas) {
        add_if_new(&mut nodes, replica);
    }
    nodes
}

fn add_if_new(nodes: &mut Vec<Server>, node: Server) {
    if !nodes.iter().any(|known| known.is_same_as(&node)) {
        nodes.push(node);
    }
}

/// A range of hash slots, and the nodes that serve it.
struct Shard {
    hash_slots: RangeInclusive<u16>,
    master: Option<Server>,
    replicas: Vec<Server>,
}

/// Parses a `CLUSTER SLOTS` reply, skipping malformed entries. `source` is the node that sent the
/// reply.
fn parse_shards(reply: Value, source: &Server) -> impl Iterator<Item = Shard> {
    let entries: Vec<Vec<Value>> = from_redis_value(reply).unwrap_or_default();
    entries
        .into_iter()
        .filter_map(|entry| parse_shard(&entry, source))
}

fn parse_shard(entry: &[Value], source: &Server) -> Option<Shard> {
    let [first_slot, last_slot, master, replicas @ ..] = entry else {
        return None;
    };
    let first_slot = from_redis_value_ref(first_slot).ok()?;
    let last_slot = from_redis_value_ref(last_slot).ok()?;

    Some(Shard {
        hash_slots: first_slot..=last_slot,
        master: parse_node(master, source),
        replicas: replicas
            .iter()
            .filter_map(|node| parse_node(node, source))
            .collect(),
    })
}

/// Parses `[host, port, node ID, metadata]`. Before Redis 7, there is no metadata.
fn parse_node(node: &Value, source: &Server) -> Option<Server> {
    let Value::Array(fields) = node else {
        return None;
    };
    let port = from_redis_value_ref(fields.get(1)?).ok()?;

    // If the host is missing, pass an empty string, so that `referral` uses the same host as
    // `source`.
    let mut host: String = from_redis_value_ref(fields.first()?).unwrap_or_default();
    if host == UNKNOWN_HOST {
        host = fields.get(3).and_then(ip_address).unwrap_or_default();
    }
    Some(source.referral(host, port))
}

fn ip_address(metadata: &Value) -> Option<String> {
    let mut metadata: HashMap<String, String> = from_redis_value_ref(metadata).ok()?;
    metadata.remove("ip")
}
