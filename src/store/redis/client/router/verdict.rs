//! Chooses which error to report when no server has accepted a request.
//!
//! The choice matters beyond the message, because a transient error is retried, whereas a permanent
//! error such as a wrong password can end the run.

use std::cmp::Reverse;

use socket2::SockAddr;

use crate::model::StoreErrorKind;
use crate::store::redis::client::Server;
use crate::store::redis::error::{Error, NetworkError};

/// A failed attempt to look up a server, or to send it the request.
pub struct Failure {
    pub server: Server,
    /// The address that needn't be tried again in this round, if any.
    pub address: Option<SockAddr>,
    pub error: Error,
    pub relevance: Relevance,
}

/// How much a failure says about the server that has the lock, ordered from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relevance {
    /// The server may be healthy, because all that failed was an idle connection, or a new address
    /// that we tried while the old address still worked.
    Inconclusive,
    /// The server is in the URL or in the Cluster, but nothing suggests that it has the lock.
    OtherServer,
    /// The server accepted our last successful request, so it had the lock at that time.
    LastWorkingServer,
    /// Another Cluster node has just told us that this server has the lock.
    RedirectionTarget,
}

/// Chooses the failure to report from all failures of a round, or returns `None` if there are none.
///
/// 1. Only the failures of the servers that are most likely to have the lock count. For example, if
///    a node redirects us to a server that rejects our password, it doesn't matter that a third node
///    is down.
/// 2. If those failures are all permanent, or all transient, one of them is reported.
/// 3. If there are both kinds, the transient error is reported, so that the request is repeated.
///    Otherwise one misconfigured node could end a run while the lock's own node is failing over. The
///    exception is when our settings are evidently wrong: at least two servers have refused us, and
///    no server has shown that it accepts the settings.
pub fn choose(failures: &[Failure]) -> Option<&Failure> {
    let (transient, permanent): (Vec<&Failure>, Vec<&Failure>) =
        furthest_per_server(most_relevant(failures))
            .into_iter()
            .partition(|failure| failure.error.kind().is_transient());

    // An error reply such as LOADING shows that the server has let us log in.
    let have_settings_worked = transient.iter().any(|failure| {
        failure.relevance == Relevance::LastWorkingServer || failure.error.is_reply()
    });
    let are_settings_wrong = permanent.len() > 1 && !have_settings_worked;
    if transient.is_empty() || are_settings_wrong {
        return permanent.first().copied();
    }

    // If we report a pending lookup, the caller waits for it, and that server may yet accept us.
    let pending_lookup = transient
        .iter()
        .find(|failure| failure.error.kind() == StoreErrorKind::Resolving);
    pending_lookup.or(transient.first()).copied()
}

/// Keeps the failures of the servers that are most likely to have the lock.
fn most_relevant(failures: &[Failure]) -> impl Iterator<Item = &Failure> {
    let highest = failures.iter().map(|failure| failure.relevance).max();
    let required = match highest {
        // The lock may have moved since the last request, so the other servers count as well.
        Some(Relevance::LastWorkingServer) => Relevance::OtherServer,
        Some(relevance) => relevance,
        None => Relevance::Inconclusive,
    };

    failures
        .iter()
        .filter(move |failure| failure.relevance >= required)
}

/// Keeps the failure that got furthest for each server. Many servers listen on only one of their
/// addresses, and "connection refused" from another address would hide the real problem.
fn furthest_per_server<'a>(failures: impl Iterator<Item = &'a Failure>) -> Vec<&'a Failure> {
    let mut by_server: Vec<Vec<&Failure>> = Vec::new();
    for failure in failures {
        let is_same_server =
            |group: &&mut Vec<&Failure>| group[0].server.is_same_as(&failure.server);
        match by_server.iter_mut().find(is_same_server) {
            Some(group) => group.push(failure),
            None => by_server.push(vec![failure]),
        }
    }

    by_server
        .into_iter()
        .filter_map(|group| {
            let failures = group.into_iter();
            failures.min_by_key(|failure| Reverse(progress(&failure.error)))
        })
        .collect()
}

/// How far a failed attempt got, ordered from least to most progress.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// This host can't use the address, for example because IPv6 is disabled.
    Unusable,
    Refused,
    TimedOut,
    Connected,
    /// The address belongs to a replica, which says less than the master's own error would.
    ReachedReplica,
    Answered,
}

pub fn progress(error: &Error) -> Progress {
    match error.without_referrer() {
        Error::Lookup { .. } | Error::CannotConnect { .. } => Progress::Unusable,
        Error::Unreachable { cause, .. } => match cause {
            NetworkError::Forbidden(_) | NetworkError::Other(_) => Progress::Unusable,
            NetworkError::Refused => Progress::Refused,
            NetworkError::ConnectTimeout => Progress::TimedOut,
            NetworkError::HandshakeTimeout | NetworkError::ReplyTimeout | NetworkError::Closed => {
                Progress::Connected
            }
        },
        error if error.kind() == StoreErrorKind::ReadOnly => Progress::ReachedReplica,
        _ => Progress::Answered,
    }
}
