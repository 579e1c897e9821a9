//! Finds the master through Redis Sentinel.
//!
//! We treat a server as the master only while a majority of the Sentinels agree that it is. Nothing
//! less is reliable:
//!
//! - A Sentinel that is cut off from the others keeps naming the old master.
//! - An old master that was cut off or frozen still accepts writes.
//! - A Sentinel that refuses connections may be alive behind a firewall, so it still counts towards
//!   the total.
//! - A master with connected replicas may have been replaced anyway, because Sentinel can promote a
//!   replica that had already lost contact.
//!
//! Start with [`Sentinels`], which holds the vote. `roster.rs` keeps track of who may vote.

mod roster;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::iter;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use redis::{Cmd, FromRedisValue, cmd};
use socket2::SockAddr;

use self::roster::{Roster, Vote};
use super::classify::classify;
use super::connection::Connection;
use super::deadline::{first_share, time_left};
use super::resolver::{self, Freshness};
use super::router::progress;
use super::server::{Endpoint, Login, Server};
use super::target::Target;
use crate::model::StoreErrorKind;
use crate::store::redis::error::{Error, Result};
use crate::sys;

/// The Sentinels in a URL.
#[derive(Default)]
pub struct Sentinels {
    roster: Roster,
}

/// The fields of one Sentinel's reply to `SENTINEL MASTER`.
type View = HashMap<String, String>;

/// What `tasklock doctor` needs to know about the Sentinels.
pub struct Census {
    /// How many Sentinels the URL stands for.
    pub count: usize,
    /// The master's state and settings, according to each address that replied.
    pub views: Vec<View>,
}

/// The errors from the addresses that didn't answer, and from the names that couldn't be resolved.
#[derive(Default)]
struct Absences {
    addresses: Vec<(SockAddr, Error)>,
    names: Vec<Error>,
}

impl Sentinels {
    /// Collects the Sentinels' answers until a majority agree on the master, and returns the ways in
    /// which they spell that master.
    pub fn elect_master(&mut self, target: &Target, deadline: Instant) -> Result<Vec<Server>> {
        let name = master_name(target);
        let command = cmd("SENTINEL")
            .arg("get-master-addr-by-name")
            .arg(name)
            .take();

        let mut absences = Absences::default();
        let endpoints = self.find(target, &mut absences, deadline);

        // Leave time for a recount, in case a Sentinel stays silent.
        let may_overcount = self.roster.may_overcount();
        let vote_deadline = if may_overcount {
            deadline - time_left(deadline) / 4
        } else {
            deadline
        };

        let mut votes = Vec::new();
        let mut voters = Vec::new();
        let mut pending_master = None;
        for (sentinel, reply) in ask_all(endpoints, &command, vote_deadline) {
            let master = match reply {
                Ok(Some((host, port))) => sentinel.server.referral(host, port),
                Ok(None) => {
                    let error = Error::UnknownMaster {
                        sentinel: Box::new(sentinel.server),
                        name: name.to_owned(),
                    };
                    absences.addresses.push((sentinel.address, error));
                    continue;
                }
                Err(error) => {
                    absences.addresses.push((sentinel.address, error));
                    continue;
                }
            };
            voters.push(sentinel.clone());
            votes.push(Vote {
                voter: sentinel.address,
                master,
                addresses: Vec::new(),
            });

            pending_master = resolve_spellings(&mut votes, deadline);
            if let Some(spellings) = self.roster.winner(&votes) {
                return Ok(spellings);
            }
        }

        if may_overcount {
            let command = view_command(target);
            let replies = ask_all(voters, &command, deadline);
            let views: Vec<View> = replies.filter_map(|(_, reply)| reply.ok()).collect();
            self.recount(&views);
            if let Some(spellings) = self.roster.winner(&votes) {
                return Ok(spellings);
            }
        }

        let cause = pending_master.unwrap_or_else(|| self.explain_failed_vote(&votes, absences));
        if !cause.kind().is_transient() {
            return Err(cause);
        }

        let count = self.roster.size();
        let url = if count == target.servers().count() {
            target.to_string()
        } else {
            format!("{target} (counted as {count}, by address)")
        };
        Err(Error::NoMajority {
            url,
            cause: Box::new(cause),
        })
    }

    /// Tells the roster how many Sentinels there are according to `views`.
    fn recount(&mut self, views: &[View]) {
        if let Some(size) = views.iter().filter_map(reported_size).max() {
            self.roster.set_reported_size(size);
        }
    }

    /// Returns the address of every Sentinel whose name can be resolved.
    fn find(
        &mut self,
        target: &Target,
        absences: &mut Absences,
        deadline: Instant,
    ) -> Vec<Endpoint> {
        // Start all lookups before we wait for any. A name that is already known isn't waited for,
        // so its new answer is only used by the next vote.
        for server in target.servers() {
            resolver::renew_in_background(server, Duration::ZERO);
        }

        let mut answers = Vec::new();
        for server in target.servers() {
            match resolver::resolve(server, Freshness::Remembered, deadline) {
                Ok(answer) => answers.push(answer.addresses),
                Err(error) => {
                    answers.push(Vec::new());
                    absences.names.push(error);
                }
            }
        }
        self.roster.update(answers);

        let mut endpoints: Vec<Endpoint> = Vec::new();
        for (server, addresses) in target.servers().zip(self.roster.addresses()) {
            for address in addresses {
                if endpoints.iter().all(|known| known.address != *address) {
                    endpoints.push(Endpoint {
                        server: server.clone(),
                        address: address.clone(),
                    });
                }
            }
        }
        endpoints
    }

    /// Chooses the error to report when no server got a majority.
    fn explain_failed_vote(&self, votes: &[Vote], absences: Absences) -> Error {
        let voters: Vec<&SockAddr> = votes.iter().map(|vote| &vote.voter).collect();

        // If we report a pending DNS lookup, the caller will wait for it. Do that only if the
        // unresolved Sentinels could make up a majority.
        let is_pending = |error: &&Error| error.kind() == StoreErrorKind::Resolving;
        let pending: Vec<&Error> = absences.names.iter().filter(is_pending).collect();
        if let Some(&error) = pending.first()
            && self
                .roster
                .is_majority(self.roster.count(&voters) + pending.len())
        {
            return error.clone();
        }

        // A permanent error can end the run, so report one only if the Sentinels that refuse us
        // leave too few others for a majority.
        let (transient, permanent): (Vec<_>, Vec<_>) = absences
            .addresses
            .into_iter()
            .filter(|(address, _)| self.roster.is_missing(address, &voters))
            .partition(|(_, error)| error.kind().is_transient());
        let refusers: Vec<&SockAddr> = permanent.iter().map(|(address, _)| address).collect();
        let others = self.roster.size() - self.roster.count(&refusers);
        let candidates = if self.roster.is_majority(others) {
            transient
        } else {
            permanent
        };

        let errors = candidates.into_iter().map(|(_, error)| error);
        let failed_lookups = absences.names.iter().filter(|error| !is_pending(error));
        furthest(errors.chain(failed_lookups.cloned())).unwrap_or(Error::SentinelsDisagree)
    }
}

/// Asks every Sentinel in the URL about the master. Fails if one of them doesn't reply.
pub fn take_census(target: &Target, deadline: Instant) -> Result<Census> {
    let mut sentinels = Sentinels::default();
    let mut absences = Absences::default();
    let endpoints = sentinels.find(target, &mut absences, deadline);
    if let Some(error) = absences.names.into_iter().next() {
        return Err(error);
    }

    let command = view_command(target);
    let mut views = Vec::new();
    let mut present = Vec::new();
    for (sentinel, reply) in ask_all(endpoints, &command, deadline) {
        match reply {
            Ok(view) => {
                views.push(view);
                present.push(sentinel.address);
            }
            Err(error) => absences.addresses.push((sentinel.address, error)),
        }
    }

    sentinels.recount(&views);

    let present: Vec<&SockAddr> = present.iter().collect();
    let missing = absences
        .addresses
        .into_iter()
        .filter(|(address, _)| sentinels.roster.is_missing(address, &present));
    match furthest(missing.map(|(_, error)| error)) {
        Some(error) => Err(error),
        None => Ok(Census {
            count: sentinels.roster.size(),
            views,
        }),
    }
}

fn view_command(target: &Target) -> Cmd {
    cmd("SENTINEL")
        .arg("MASTER")
        .arg(master_name(target))
        .take()
}

/// How many Sentinels there are according to one of them.
///
/// A Sentinel remembers the peers that it can't reach, so a partition doesn't lower the number. A
/// new Sentinel may not have met its peers yet, but its quorum is normally a majority of them.
fn reported_size(view: &View) -> Option<usize> {
    let number = |field: &str| view.get(field)?.parse::<u16>().ok().map(usize::from);
    let known = number("num-other-sentinels")? + 1;
    let implied_by_quorum = (number("quorum")? * 2).saturating_sub(1);
    Some(known.max(implied_by_quorum))
}

fn master_name(target: &Target) -> &str {
    target.master().map_or("", |master| &master.name)
}

fn furthest(errors: impl Iterator<Item = Error>) -> Option<Error> {
    errors.min_by_key(|error| Reverse(progress(error)))
}

/// If the votes spell the master in different ways, fills in the addresses of each spelling.
/// Returns the error of a lookup that is still running, if there is one.
fn resolve_spellings(votes: &mut [Vote], deadline: Instant) -> Option<Error> {
    let first = &votes.first()?.master;
    if votes.iter().all(|vote| vote.master.is_same_as(first)) {
        return None;
    }

    let mut pending = None;
    for vote in votes.iter_mut().filter(|vote| vote.addresses.is_empty()) {
        match resolver::resolve(&vote.master, Freshness::Renewed, deadline) {
            Ok(answer) => vote.addresses = answer.addresses,
            Err(error) if error.kind() == StoreErrorKind::Resolving => pending = Some(error),
            // The vote still counts together with the votes that have the same spelling.
            Err(_) => {}
        }
    }
    pending
}

/// Sends `command` to all Sentinels concurrently, and yields their replies as they arrive.
///
/// Starting a thread can fail if the job has hit the user's or container's process limit. Any
/// Sentinels left without a thread are queried sequentially as the caller iterates.
fn ask_all<T: FromRedisValue + Send + 'static>(
    sentinels: Vec<Endpoint>,
    command: &Cmd,
    deadline: Instant,
) -> impl Iterator<Item = (Endpoint, Result<T>)> {
    let (sender, concurrent_replies) = mpsc::channel();
    let mut without_thread = Vec::new();

    for sentinel in sentinels {
        let spawned = sys::thread::spawn("sentinel", {
            let sender = sender.clone();
            let sentinel = sentinel.clone();
            let command = command.clone();
            move || {
                let reply = ask(&sentinel, &command, deadline);
                // Sending fails if a majority was reached without this reply.
                let _ = sender.send((sentinel, reply));
            }
        });
        if spawned.is_err() {
            without_thread.push(sentinel);
        }
    }

    // Split the remaining time evenly, so that one unresponsive Sentinel can't use all of it.
    let sequential_replies = iter::from_fn(move || {
        let own_deadline = first_share(deadline, without_thread.len());
        let sentinel = without_thread.pop()?;
        let reply = ask(&sentinel, command, own_deadline);
        Some((sentinel, reply))
    });
    sequential_replies.chain(concurrent_replies)
}

/// Sends a command to a Sentinel, and logs in only if the Sentinel demands it. The credentials in
/// the URL may be meant only for the master, and a Sentinel without a password would reject them.
fn ask<T: FromRedisValue>(sentinel: &Endpoint, command: &Cmd, deadline: Instant) -> Result<T> {
    let anonymous = Endpoint {
        server: sentinel.server.clone().with_login(Login::default()),
        address: sentinel.address.clone(),
    };
    let mut connection = Connection::open(anonymous, deadline)?;

    let reply = match connection.query_raw(command, deadline) {
        Err(error) if error.code() == Some("NOAUTH") => {
            connection.log_in_and_query(sentinel.server.login(), command, deadline)
        }
        reply => reply,
    };
    reply.map_err(|error| classify(&sentinel.server, &error))
}
