//! Infers which hosts have stopped trying to acquire a lock.
//!
//! tasklock doesn't know which hosts are supposed to run a job, or on what schedule. All it has is
//! the time of each participant's last two requests, so everything in this module is a heuristic.
//! The results are shown to users and monitoring systems, and never decide who gets a lock.
//!
//! A participant is a `user@host` that has requested the lock. Its `at` and `before` fields are the
//! times of its latest and previous request.
//!
//! The interval between those requests is measured for each lock, so the same rule works for hourly and
//! for weekly jobs without any configuration.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::{Holder, Participant, PastRun, Refusal, Status, StoreTime};
use crate::text::printable::escape;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

/// Report a refused request only if it came within this time of the lock's latest
/// request. Anything older belongs to an earlier scheduled run of the job.
const SAME_ROUND: Duration = Duration::from_hours(12);

/// A host that has been missing for longer than this is assumed to be gone for good.
const PRESUMED_RETIRED: Duration = Duration::from_hours(30 * 24);

/// The participants of one lock, and what can be concluded from their requests.
#[derive(Debug)]
pub struct Attendance<'a> {
    lock: &'a Status,
    participants: Vec<Participant>,
}

/// Why a participant didn't run the job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Absence {
    /// The host no longer requests the lock, although other hosts do.
    Missing,
    /// The participant requested the lock, but didn't get it.
    Refused(Refusal),
}

/// The details to report when fewer hosts than expected are using a lock.
#[derive(Debug)]
pub struct Shortfall<'a> {
    pub found: usize,
    pub wanted: usize,
    /// The previously seen hosts that most likely explain the shortfall.
    pub missing: Vec<&'a Participant>,
}

impl<'a> Attendance<'a> {
    pub fn of(lock: &'a Status) -> Self {
        let mut participants = latest_requests(lock);

        // Ignore requests dated in the future: the store's clock must have been wrong.
        let latest_plausible = lock.now + CLOCKS_DIFFER_MAX;
        participants.retain(|participant| participant.at <= latest_plausible);
        participants.retain(|participant| !participant.is_retired);

        // Hosts that share a crontab entry arrive in random order within the same minute. Ignore the
        // seconds, so that their order is stable.
        participants.sort_by_key(|participant| {
            (
                Reverse(participant.at.round_down(MINUTE)),
                participant.who.clone(),
            )
        });
        Attendance { lock, participants }
    }

    /// All participants, most recent first. Requests from the same minute are ordered by name.
    pub fn participants(&self) -> &[Participant] {
        &self.participants
    }

    /// The participants on one host, which may be given as `web3`, `web3.example.com` or `root@web3`.
    pub fn on_host(&self, name: &str) -> impl Iterator<Item = &Participant> {
        self.participants.iter().filter(move |participant| {
            let who = &participant.who;
            name == who || name == host(who) || name == escape(short_host(who))
        })
    }

    /// Why the participant's latest run didn't get the lock, or `None` if it got the lock.
    pub fn refusal(&self, participant: &Participant) -> Option<Refusal> {
        let recorded = participant.cause.clone()?;
        if participant.awaits_replicas {
            return Some(recorded);
        }

        // A waiter that is killed can't update its record, but it does disappear from the queue. We
        // can only rely on that if we see every waiter, and a long queue is listed only in part.
        let is_listed_in_full = self.lock.waiting == Some(self.lock.waiters.len() as u32);
        let is_queue_complete = is_listed_in_full && !self.lock.is_queue_evicted;
        if recorded == Refusal::Waiting && is_queue_complete && !self.is_waiting(participant) {
            return Some(Refusal::Interrupted);
        }
        Some(recorded)
    }

    /// The participants that didn't run the last time the job was due. Participants that are in
    /// the queue are left out.
    pub fn absences(&self) -> Vec<(&Participant, Absence)> {
        let missing = self.missing_hosts();
        let request_times = self.participants.iter().map(|participant| participant.at);
        let latest_request = request_times.max().unwrap_or_default();

        let mut absences = Vec::new();
        for participant in &self.participants {
            if missing.contains(&participant) {
                absences.push((participant, Absence::Missing));
            } else if let Some(refusal) = self.refusal(participant)
                && latest_request.since(participant.at) <= SAME_ROUND
                && !self.is_waiting(participant)
            {
                absences.push((participant, Absence::Refused(refusal)));
            }
        }
        absences
    }

    /// The most recent participant of each host that has stopped requesting the lock.
    pub fn missing_hosts(&self) -> Vec<&Participant> {
        let mut hosts = self.latest_of_each_host();
        hosts.retain(|participant| self.has_missed_two_turns(participant));
        hosts
    }

    /// Checks that at least `wanted` hosts use the lock. Returns `None` if there are enough.
    ///
    /// A host counts if it holds the lock or is waiting for it. If a `period` is given, a host also
    /// counts if it requested the lock within that period.
    pub fn shortfall(&self, wanted: usize, period: Option<Duration>) -> Option<Shortfall<'_>> {
        let active_hosts = self.hosts_holding_or_waiting();

        let mut found = 0;
        let mut missing = Vec::new();
        for participant in self.latest_of_each_host() {
            let is_recent = period.is_some_and(|period| self.lock.ago(participant.at) <= period);
            if is_recent || active_hosts.contains(host(&participant.who)) {
                found += 1;
            } else if !self.is_presumed_retired(participant) {
                missing.push(participant);
            }
        }

        if found >= wanted {
            return None;
        }

        // List regular hosts first, starting with the most recently seen.
        missing.sort_by_key(|participant| Reverse(participant.rank()));
        missing.truncate(wanted - found);
        Some(Shortfall {
            found,
            wanted,
            missing,
        })
    }

    /// Returns the most recent participant on each host. A host has several participants if several
    /// of its users request the lock.
    fn latest_of_each_host(&self) -> Vec<&Participant> {
        let mut seen = HashSet::new();
        let mut latest = Vec::new();
        for participant in &self.participants {
            if seen.insert(host(&participant.who)) {
                latest.push(participant);
            }
        }
        latest
    }

    fn hosts_holding_or_waiting(&self) -> HashSet<&str> {
        let holders = self.lock.held().map(|slot| &slot.holder);
        let waiters = self.lock.waiters.iter().map(|waiter| &waiter.holder);
        holders.chain(waiters).map(|run| host(&run.who)).collect()
    }

    fn is_waiting(&self, participant: &Participant) -> bool {
        let waiters = &self.lock.waiters;
        waiters
            .iter()
            .any(|waiter| waiter.holder.id == participant.id)
    }

    /// Whether this regular participant has missed two scheduled runs. We assume so if another
    /// participant has requested the lock twice since this one was last seen. The two requests must
    /// be far enough apart, because someone testing the job by hand may run it twice within
    /// minutes.
    fn has_missed_two_turns(&self, participant: &Participant) -> bool {
        if !participant.is_regular() || self.is_presumed_retired(participant) {
            return false;
        }

        // Hosts don't start at exactly the same time. Treat a request as part of the next scheduled
        // run if it comes at least half an interval after this participant's request.
        let interval = interval(participant);
        let next_turn = participant.at + interval / 2;
        let turn_after_next = next_turn + interval;
        self.participants
            .iter()
            .any(|other| other.before > next_turn && other.at > turn_after_next)
    }

    fn is_presumed_retired(&self, participant: &Participant) -> bool {
        let missing_since = participant.at + 2 * interval(participant);
        self.lock.now > missing_since + PRESUMED_RETIRED
    }
}

/// Returns each participant's latest request. Versions before 0.4 don't record participants, so
/// their requests are reconstructed from the history, the slots and the queue.
fn latest_requests(lock: &Status) -> Vec<Participant> {
    let mut latest = by_name(lock.participants.iter().chain(&lock.inferred_participants));

    for slot in lock.held() {
        add_request(&mut latest, &slot.holder, slot.since);
    }
    for waiter in &lock.waiters {
        add_request(&mut latest, &waiter.holder, waiter.since);
    }
    latest.into_values().collect()
}

/// Returns the participants whose latest request is among the `runs`, but not among the `recorded`
/// requests.
pub(super) fn infer_participants(recorded: &[Participant], runs: &[PastRun]) -> Vec<Participant> {
    let mut latest = by_name(recorded.iter());
    for run in runs {
        add_request(&mut latest, &run.holder, run.started);
    }

    latest.retain(|_, participant| !recorded.contains(participant));
    latest.into_values().collect()
}

fn by_name<'a>(
    participants: impl Iterator<Item = &'a Participant>,
) -> BTreeMap<&'a str, Participant> {
    participants
        .map(|participant| (participant.who.as_str(), participant.clone()))
        .collect()
}

/// Makes `run` the latest request of its participant, unless that run or a newer one is known.
fn add_request<'a>(
    latest: &mut BTreeMap<&'a str, Participant>,
    run: &'a Holder,
    started_at: StoreTime,
) {
    // An unknown participant gets a default record with `at` = 0, so any request is newer.
    let unknown = Participant::default();
    let known = latest.get(run.who.as_str()).unwrap_or(&unknown);
    if run.is_run() && known.at < started_at && known.id != run.id {
        // `after` carries over the request history from the participant's earlier record.
        let updated = Participant::new(run, started_at).after(known);
        latest.insert(&run.who, updated);
    }
}

/// Estimates how often the participant's job is scheduled, from its last two requests.
fn interval(participant: &Participant) -> Duration {
    let between_requests = participant.at.since(participant.before);
    between_requests.clamp(HOUR, PRESUMED_RETIRED)
}

/// Returns `web3.example.com` for `root@web3.example.com`.
fn host(who: &str) -> &str {
    who.rsplit_once('@').map_or(who, |(_user, host)| host)
}

/// Returns `web3` for `root@web3.example.com`.
pub fn short_host(who: &str) -> &str {
    let host = host(who);
    host.split_once('.').map_or(host, |(name, _domain)| name)
}
