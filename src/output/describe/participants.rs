//! Describes the participants that didn't get a lock, or that have stopped requesting it. A
//! participant is a `user@host` that has requested the lock at some point.

use std::time::Duration;

use super::{ANOTHER_PROGRAM, because, host, who};
use crate::model::attendance::{Absence, Attendance, Shortfall};
use crate::model::{Participant, Refusal, Status, StoreTime};
use crate::output::time::clock_time;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// How many participants are named in one list. The rest are only counted.
const MAX_NAMES: usize = 10;

/// Adjacent participants in a list are shown with a single timestamp if they requested the lock
/// within this time of each other.
const SAME_TIME: Duration = Duration::from_mins(1);

/// Explains why participants didn't run. Participants with the same explanation share a line, as in
/// `skipped (already done): root@web1, root@web2 (02:00:01)`. Requests from before the time
/// `refused_since` are left out.
pub fn absences(lock: &Status, refused_since: StoreTime) -> Vec<String> {
    let attendance = Attendance::of(lock);
    by_explanation(&attendance, refused_since)
        .iter()
        .map(|(explanation, members)| format!("{explanation}: {}", names_and_times(lock, members)))
        .collect()
}

/// Like [`absences`] for an alert, as in `skipped (already done) on web1` or `no longer seen on 3 hosts`.
pub(super) fn absences_briefly(lock: &Status, refused_since: StoreTime) -> Vec<String> {
    let attendance = Attendance::of(lock);
    by_explanation(&attendance, refused_since)
        .iter()
        .map(|(explanation, members)| match members[..] {
            [only] => format!("{explanation} on {}", host(&only.who)),
            _ => format!("{explanation} on {} hosts", members.len()),
        })
        .collect()
}

fn by_explanation<'a>(
    attendance: &'a Attendance<'_>,
    refused_since: StoreTime,
) -> Vec<(String, Vec<&'a Participant>)> {
    let mut groups: Vec<(String, Vec<&Participant>)> = Vec::new();
    for (participant, absence) in attendance.absences() {
        let explanation = match absence {
            Absence::Missing => "no longer seen".to_owned(),
            Absence::Refused(_) if participant.at < refused_since => continue,
            Absence::Refused(refusal) => refused(participant, &refusal),
        };
        match groups.iter_mut().find(|(known, _)| *known == explanation) {
            Some((_, members)) => members.push(participant),
            None => groups.push((explanation, vec![participant])),
        }
    }
    groups
}

/// Lists the hosts that have stopped requesting the lock, as in `web3, web4`.
pub fn missing_hosts(lock: &Status) -> String {
    let hosts: Vec<String> = Attendance::of(lock)
        .missing_hosts()
        .iter()
        .map(|participant| host(&participant.who))
        .collect();
    hosts.join(", ")
}

/// Says that too few hosts use the lock, as in
/// `only 2 of 3 hosts requested the lock in the last 1d2h, missing: root@web3 (02:00:01)`.
/// `period` is the period over which the hosts were counted. If it is `None`, only the current
/// holders and waiters were counted.
pub fn shortfall(lock: &Status, shortfall: &Shortfall<'_>, period: Option<Duration>) -> String {
    let activity = match period {
        Some(period) => format!("requested the lock in the last {}", show_duration(period)),
        None => "are holding or waiting for the lock".to_owned(),
    };

    let Shortfall {
        found,
        wanted,
        missing,
    } = shortfall;
    let mut text = format!("only {found} of {wanted} hosts {activity}");
    if !missing.is_empty() {
        text += &format!(", missing: {}", names_and_times(lock, missing));
    }
    text
}

/// Says why a participant didn't get the lock, as in
/// `skipped after waiting 5m (held by root@web3)`.
fn refused(participant: &Participant, refusal: &Refusal) -> String {
    let blocker = match &participant.by {
        Some(name) => who(name),
        None => ANOTHER_PROGRAM.to_owned(),
    };
    let cause = match refusal {
        Refusal::Waiting if participant.awaits_replicas => {
            return "started waiting for replicas".to_owned();
        }
        Refusal::Waiting => return "started waiting".to_owned(),
        Refusal::Interrupted => return "interrupted while waiting".to_owned(),
        Refusal::DoneInPeriod | Refusal::DoneForKey => return "skipped (already done)".to_owned(),
        Refusal::FailedInPeriod => "too many failures".to_owned(),
        Refusal::MinHold => "minimum hold of the last run".to_owned(),
        Refusal::DueTimeTaken => format!("already started by {blocker}"),
        Refusal::Replaced => format!("replaced by {blocker}"),
        Refusal::Overtaken if participant.by.is_none() => {
            "its pipeline was stopped or overtaken".to_owned()
        }
        Refusal::Overtaken => format!("overtaken by {blocker}"),
        Refusal::Outdated => format!("outdated by {blocker}"),
        Refusal::Paused => format!("paused by {blocker}"),
        Refusal::Held
        | Refusal::WaitOver
        | Refusal::WaiterAhead
        | Refusal::Unavailable
        | Refusal::Other(_) => match &participant.reserved_for {
            Some(pipeline) => format!("reserved for {}", escape(pipeline)),
            None => format!("held by {blocker}"),
        },
    };

    let reason = because(participant.shown_reason());
    match participant.waited {
        Some(millis) => {
            let waited = show_duration(Duration::from_millis(millis));
            format!("skipped after waiting {waited} ({cause}{reason})")
        }
        None => format!("skipped ({cause}{reason})"),
    }
}

/// Lists participants with the times of their requests, as in
/// `root@web1, root@web2 (02:00:01), root@web3 (01:30:01)`.
fn names_and_times(lock: &Status, participants: &[&Participant]) -> String {
    let (named, unnamed) = participants.split_at(participants.len().min(MAX_NAMES));

    let mut entries = Vec::new();
    for (index, participant) in named.iter().enumerate() {
        let name = who(&participant.who);
        let shares_time_with_next = named.get(index + 1).is_some_and(|next| {
            next.at
                .since(participant.at)
                .max(participant.at.since(next.at))
                <= SAME_TIME
        });
        if shares_time_with_next {
            entries.push(name);
        } else {
            entries.push(format!("{name} ({})", clock_time(lock.ago(participant.at))));
        }
    }

    let list = entries.join(", ");
    if unnamed.is_empty() {
        list
    } else {
        format!("{list} and {} others", unnamed.len())
    }
}
