//! Chooses which error to report when no server has accepted a request.
//!
//! The choice matters beyond the message, because a transient error is retried, whereas a permanent
//! error such as a wrong password can end the run.

use std::cmp::Reverse;

use socket2::SockAddr;

use crate::model::StoreErrorKind;
use crate::store::redis::client::Server;
use crate::store::redis::error::{Error, NetworkError};

pub struct Failure {
    pub server: Server,
    /// The address that needn't be tried again in this round, if any.
    pub address: Option<SockAddr>,
    pub error: Error,
    pub standing: Standing,
}

/// How much a failure says about the lock's own server, from least to most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// A trial failed, or an idle connection was dead.
    Inconclusive,
    /// The server is in the URL or in the Cluster, but we don't know that it has the lock.
    Bystander,
    /// The server accepted our last successful request.
    Home,
    /// A node has redirected us to the server in this round.
    Named,
}

/// Returns `None` only if there are no failures.
pub fn choose(failures: &[Failure]) -> Option<&Failure> {
    let lowest_standing = match failures.iter().map(|failure| failure.standing).max()? {
        // The lock may have moved away from its home, so the other servers count as well.
        Standing::Home => Standing::Bystander,
        standing => standing,
    };
    let relevant = failures
        .iter()
        .filter(|failure| failure.standing >= lowest_standing);

    let (transient, permanent): (Vec<&Failure>, Vec<&Failure>) = furthest_per_server(relevant)
        .into_iter()
        .partition(|failure| failure.error.kind().is_transient());

    // A node that refuses us may be the only one, and may have nothing to do with the lock. Believe
    // it only if a second node agrees, and no server has shown that our settings work.
    let have_settings_worked = transient
        .iter()
        .any(|failure| failure.standing == Standing::Home || failure.error.is_reply());
    if transient.is_empty() || (permanent.len() > 1 && !have_settings_worked) {
        return permanent.first().copied();
    }

    // If we report a pending lookup, the caller waits for it, and that server may yet accept us.
    transient
        .into_iter()
        .min_by_key(|failure| failure.error.kind() != StoreErrorKind::Resolving)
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
