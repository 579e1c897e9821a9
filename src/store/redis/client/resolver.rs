//! Looks up host names, and remembers their addresses for the life of the process.
//!
//! The C library offers no way to cancel a lookup, and a single lookup can outlast a whole lease,
//! because glibc waits five seconds for each name server that is down. Lookups therefore run in
//! background threads. A request waits briefly for the lookup or not at all, and then falls back on
//! the previous answer. If there is no previous answer, the request fails with [`LookupError::Pending`], and the
//! caller retries with [`wait_for_lookups`](crate::store::wait_for_lookups).

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use socket2::SockAddr;

use super::classify::classify;
use super::deadline::{halfway, time_left};
use super::server::{Address, Server};
use crate::model::KnownHosts;
use crate::store::redis::error::{self, LookupError, SocketPathTooLong};
use crate::sys;
use crate::text::printable;

/// How long a request waits for a lookup. A healthy name server answers sooner.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// What this process knows about each host name.
static HOSTS: Mutex<BTreeMap<String, Host>> = Mutex::new(BTreeMap::new());

/// A host's addresses, each with port 0. We use `SocketAddr` because `IpAddr` can't store an IPv6
/// scope ID.
type Addresses = Result<Vec<SocketAddr>, LookupError>;

#[derive(Clone)]
struct Host {
    /// The last known addresses, or the last error if no lookup has succeeded. Until the first
    /// lookup finishes, the error is [`LookupError::Pending`].
    answer: Addresses,
    running_lookup: Option<Arc<Lookup>>,
    last_started_at: Option<Instant>,
    finished_lookups: u64,
}

impl Default for Host {
    fn default() -> Host {
        Host {
            answer: Err(LookupError::Pending),
            running_lookup: None,
            last_started_at: None,
            finished_lookups: 0,
        }
    }
}

/// The addresses of a server, without duplicates.
#[derive(Debug)]
pub struct Answer {
    pub addresses: Vec<SockAddr>,
    /// A number that changes whenever a lookup of the name finishes.
    pub lookup: u64,
}

/// How much time to spend on a name whose addresses we already know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// None: use the previous answer.
    Remembered,
    /// Look the name up again, but wait only as long as a healthy name server needs.
    Renewed,
    /// Look the name up again, and wait until the deadline.
    Awaited,
}

/// A copy of this process's DNS cache, for passing to another process.
pub fn known_hosts() -> KnownHosts {
    lock(&HOSTS)
        .iter()
        .filter_map(|(name, host)| Some((name.clone(), host.answer.clone().ok()?)))
        .collect()
}

/// Remembers the addresses of `hosts` as if this process had looked them up.
pub fn adopt_hosts(hosts: KnownHosts) {
    for (name, addresses) in hosts {
        record_answer(&name, &Ok(addresses));
    }
}

/// A lookup that requests can wait for.
struct Lookup {
    started_at: Instant,
    is_finished: Mutex<bool>,
    finished: Condvar,
}

impl Lookup {
    fn finish(&self) {
        *lock(&self.is_finished) = true;
        self.finished.notify_all();
    }

    fn wait_until(&self, deadline: Instant) {
        let is_finished = lock(&self.is_finished);
        let timeout = time_left(deadline);
        let _guard = self
            .finished
            .wait_timeout_while(is_finished, timeout, |is_finished| !*is_finished);
    }
}

/// Returns the socket addresses of a server.
pub fn resolve(server: &Server, freshness: Freshness, deadline: Instant) -> error::Result<Answer> {
    let answer = match server.address() {
        Address::Tcp { host, port } => resolve_host(host, *port, freshness, deadline),
        Address::Unix(path) => match SockAddr::unix(path) {
            Ok(address) => Ok(Answer {
                addresses: vec![address],
                lookup: 0,
            }),
            Err(_) => Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                SocketPathTooLong,
            )),
        },
    };
    answer.map_err(|error| classify(server, &error.into()))
}

/// Starts a lookup of the server's name, unless one was started within about the last `interval`.
pub fn renew_in_background(server: &Server, interval: Duration) {
    let Address::Tcp { host: name, .. } = server.address() else {
        return;
    };
    if fixed_addresses(name).is_some() {
        return;
    }

    // A caller that comes once per interval may be a little early, and shouldn't miss its turn.
    let host = remembered(name);
    let is_recent = |time: Instant| time.elapsed() < interval - interval / 10;
    if host.running_lookup.is_none() && !host.last_started_at.is_some_and(is_recent) {
        start_lookup(name);
    }
}

/// Whether the server's name was last looked up more than `interval` ago.
pub fn is_outdated(server: &Server, interval: Duration) -> bool {
    let Address::Tcp { host: name, .. } = server.address() else {
        return false;
    };
    let started_at = remembered(name).last_started_at;
    started_at.is_some_and(|time| time.elapsed() > interval)
}

/// How many servers have these addresses. IPv4 and IPv6 addresses are counted separately and the
/// larger count is returned, because adding them up would count a dual-stack server twice.
pub fn count_servers<'a>(addresses: impl IntoIterator<Item = &'a SockAddr>) -> usize {
    let (ipv6, others): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6());
    ipv6.len().max(others.len())
}

fn resolve_host(
    name: &str,
    port: u16,
    freshness: Freshness,
    deadline: Instant,
) -> io::Result<Answer> {
    let (found, lookup) = match fixed_addresses(name) {
        Some(addresses) => (addresses, 0),
        None => {
            let host = look_up(name, freshness, deadline);
            let found = host.answer.map_err(io::Error::other)?;
            (found, host.finished_lookups)
        }
    };

    let mut addresses = Vec::new();
    for mut address in found {
        // An IPv4 address can also be written in IPv6 notation, but it is still the same server.
        address.set_ip(address.ip().to_canonical());
        address.set_port(port);

        let address = SockAddr::from(address);
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(Answer { addresses, lookup })
}

/// The addresses of a host that needs no lookup.
fn fixed_addresses(name: &str) -> Option<Vec<SocketAddr>> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Some(vec![(address, 0).into()]);
    }

    // RFC 6761 reserves this name for loopback. If /etc/hosts lacks it, the C library would ask a
    // name server instead.
    let is_localhost = name.trim_end_matches('.').eq_ignore_ascii_case("localhost");
    is_localhost.then(|| {
        vec![
            (Ipv6Addr::LOCALHOST, 0).into(),
            (Ipv4Addr::LOCALHOST, 0).into(),
        ]
    })
}

/// Returns what we know about `name`, after waiting for a lookup as long as `freshness` allows.
fn look_up(name: &str, freshness: Freshness, deadline: Instant) -> Host {
    let host = remembered(name);
    if freshness == Freshness::Remembered && host.answer.is_ok() {
        return host;
    }

    let lookup = host.running_lookup.unwrap_or_else(|| start_lookup(name));
    let wait_ends_at = match host.answer {
        _ if freshness == Freshness::Awaited => deadline,
        Err(LookupError::Pending) => deadline.min(Instant::now() + WAIT_MAX),
        // We can fall back on the previous answer, so leave enough time for the request itself.
        _ => halfway(deadline).min(lookup.started_at + WAIT_MAX),
    };
    lookup.wait_until(wait_ends_at);
    remembered(name)
}

fn start_lookup(name: &str) -> Arc<Lookup> {
    let lookup = Arc::new(Lookup {
        started_at: Instant::now(),
        is_finished: Mutex::new(false),
        finished: Condvar::new(),
    });
    update(name, |host| {
        host.running_lookup = Some(Arc::clone(&lookup));
        host.last_started_at = Some(lookup.started_at);
    });

    let spawned = sys::thread::spawn("resolve", {
        let name = name.to_owned();
        let lookup = Arc::clone(&lookup);
        move || {
            record_answer(&name, &blocking_lookup(&name));
            lookup.finish();
        }
    });
    if let Err(error) = spawned {
        record_answer(name, &look_up_without_thread(name, &error));
        lookup.finish();
    }
    lookup
}

/// Handles a lookup when no thread can be started, for example because of a process limit.
///
/// If no lookup has succeeded yet, we assume that the run is still starting and holds no lease, so
/// a blocking lookup is safe. After that, the lease could expire while we block, so we return an
/// error instead.
fn look_up_without_thread(name: &str, error: &io::Error) -> Addresses {
    if known_hosts().is_empty() {
        return blocking_lookup(name);
    }

    Err(LookupError::NoThread(printable::io_error(error)))
}

fn record_answer(name: &str, answer: &Addresses) {
    update(name, |host| {
        host.running_lookup = None;
        host.finished_lookups += 1;

        // Don't overwrite known addresses with an error. Even if the name servers are down, the
        // addresses are probably still right.
        if answer.is_ok() || host.answer.is_err() {
            host.answer = answer.clone();
        }
    });
}

fn remembered(name: &str) -> Host {
    let hosts = lock(&HOSTS);
    hosts.get(name).cloned().unwrap_or_default()
}

fn update(name: &str, change: impl FnOnce(&mut Host)) {
    let mut hosts = lock(&HOSTS);
    change(hosts.entry(name.to_owned()).or_default());
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Looks up `name` with the system resolver, which blocks for as long as /etc/resolv.conf allows.
fn blocking_lookup(name: &str) -> Addresses {
    match sys::host::look_up(name) {
        Ok(addresses) if addresses.is_empty() => {
            Err(LookupError::Failed("it has no address".to_owned()))
        }
        Ok(addresses) => Ok(addresses),
        Err(error) => {
            // Strip the standard library's prefix, because our own error message already says that
            // the lookup failed.
            let message = error.to_string();
            let reason = message.trim_start_matches("failed to lookup address information: ");
            Err(LookupError::Failed(printable::io_error(&reason)))
        }
    }
}
