//! Locks in JSON output.
//!
//! The field names are a public interface. Fields are printed in the order of their declaration,
//! which is alphabetical, and timestamps are in UTC.

use serde::Serialize;

use super::run::{HolderView, PastRunView};
use crate::model::attendance::Attendance;
use crate::model::{
    Due, GrantedSequence, LockName, PastRun, Pause, Refusal, Schedule, Slot, Status, Waiter,
};
use crate::output::time::utc_time;
use crate::text::duration::millis;

/// The current state of a lock, as `status`, `list` and `unlock` print it.
#[derive(Debug, Serialize)]
pub struct LockView<'a> {
    due_at: Option<String>,
    free: bool,
    holders: Vec<SlotView<'a>>,
    last_run: Option<PastRunView<'a>>,
    last_success_at: Option<String>,
    late: Option<bool>,
    min_hold_left_ms: Option<u64>,
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    participants: Option<Vec<ParticipantView>>,
    pause: Option<PauseView<'a>>,
    schedule: Option<String>,
    sequences: Vec<SequenceView<'a>>,
    /// How many runs have been skipped since the lock was last acquired.
    skips: u32,
    slots: u32,
    waiters: Vec<WaiterView<'a>>,
    /// The total number of waiters, which may be more than `waiters` lists. It is null if the store
    /// can't count them.
    waiting: Option<u32>,
}

impl<'a> LockView<'a> {
    /// Builds a view without the `participants` field, because not every subcommand fetches that
    /// data from the store.
    pub fn new(name: &'a LockName, lock: &'a Status) -> Self {
        let due = Due::of(lock);
        LockView {
            due_at: due.and_then(|due| utc_time(due.at)),
            free: lock.is_free(),
            holders: lock.held().map(SlotView::new).collect(),
            last_run: lock.last_run().map(PastRunView::new),
            last_success_at: lock.last_success.and_then(utc_time),
            late: due.map(|due| due.is_late),
            min_hold_left_ms: lock.min_hold_left().map(millis),
            name: name.shown(),
            participants: None,
            pause: lock.paused().map(PauseView::new),
            schedule: lock.schedule.as_ref().map(Schedule::text),
            sequences: lock.sequences.iter().map(SequenceView::new).collect(),
            skips: lock.skips,
            // A lock that has never been used has no recorded limit.
            slots: lock.capacity(),
            waiters: lock
                .waiters
                .iter()
                .map(|waiter| WaiterView::new(waiter, lock))
                .collect(),
            waiting: lock.waiting,
        }
    }

    pub fn with_participants(name: &'a LockName, lock: &'a Status) -> Self {
        LockView {
            participants: Some(participants(lock)),
            ..LockView::new(name, lock)
        }
    }
}

/// A lock with some of its finished runs, as `history` prints it.
#[derive(Debug, Serialize)]
pub struct HistoryView<'a> {
    holders: Vec<SlotView<'a>>,
    name: &'a str,
    participants: Vec<ParticipantView>,
    pause: Option<PauseView<'a>>,
    runs: Vec<PastRunView<'a>>,
    /// How many runs have been skipped since the lock was last acquired.
    skips: u32,
}

impl<'a> HistoryView<'a> {
    pub fn new(name: &'a LockName, lock: &'a Status, runs: &[&'a PastRun]) -> Self {
        HistoryView {
            holders: lock.held().map(SlotView::new).collect(),
            name: name.shown(),
            participants: participants(lock),
            pause: lock.paused().map(PauseView::new),
            runs: runs.iter().copied().map(PastRunView::new).collect(),
            skips: lock.skips,
        }
    }
}

/// An occupied slot. The fields that describe a run are null if the slot is reserved, or if another
/// program holds it.
#[derive(Debug, Serialize)]
struct SlotView<'a> {
    /// The fencing token.
    fence: Option<u64>,
    held_ms: Option<u64>,
    holder: Option<HolderView<'a>>,
    /// Either true or null. It is never false, because Redis can't tell whether a holder was
    /// killed.
    killed: Option<bool>,
    /// The time until the lease expires.
    left_ms: Option<u64>,
    reserved_for: Option<&'a str>,
    slot: u32,
    started_at: Option<String>,
    stop_requested_by: Option<&'a str>,
}

impl<'a> SlotView<'a> {
    fn new(slot: &'a Slot) -> Self {
        let is_held_by_run = slot.run().is_some();
        let started_at = if is_held_by_run {
            utc_time(slot.since)
        } else {
            None
        };

        SlotView {
            fence: is_held_by_run.then_some(slot.fence.0),
            held_ms: slot.age().map(millis),
            holder: slot.run().map(HolderView),
            killed: slot.is_killed.then_some(true),
            left_ms: slot.lease_left().map(millis),
            reserved_for: slot.reserved_for.as_deref(),
            slot: slot.slot,
            started_at,
            stop_requested_by: slot.stop_requested_by.as_deref(),
        }
    }
}

#[derive(Debug, Serialize)]
struct WaiterView<'a> {
    holder: HolderView<'a>,
    waited_ms: u64,
}

impl<'a> WaiterView<'a> {
    fn new(waiter: &'a Waiter, lock: &Status) -> Self {
        WaiterView {
            holder: HolderView(&waiter.holder),
            waited_ms: millis(lock.ago(waiter.since)),
        }
    }
}

#[derive(Debug, Serialize)]
struct PauseView<'a> {
    reason: Option<&'a str>,
    since: Option<String>,
    until: Option<String>,
    who: &'a str,
}

impl<'a> PauseView<'a> {
    fn new(pause: &'a Pause) -> Self {
        PauseView {
            reason: pause.reason.as_deref(),
            since: utc_time(pause.since),
            until: utc_time(pause.until),
            who: &pause.who,
        }
    }
}

/// The highest build number seen for one source in `--sequence [SOURCE:]N`, and the most recent run
/// with that number.
#[derive(Debug, Serialize)]
struct SequenceView<'a> {
    holder: HolderView<'a>,
    number: u64,
    /// Null if `--sequence` was given without a source.
    source: Option<&'a str>,
    started_at: Option<String>,
}

impl<'a> SequenceView<'a> {
    fn new(granted: &'a GrantedSequence) -> Self {
        let source = granted.source.as_str();
        SequenceView {
            holder: HolderView(&granted.holder),
            number: granted.number,
            source: (!source.is_empty()).then_some(source),
            started_at: utc_time(granted.at),
        }
    }
}

/// A `user@host` that has requested the lock, and how its latest request turned out.
#[derive(Debug, Serialize)]
struct ParticipantView {
    asked_at: Option<String>,
    /// Who was holding the lock at the time, or who had paused it.
    by: Option<String>,
    /// Why the participant didn't get the lock, or null if it did.
    cause: Option<Refusal>,
    reason: Option<String>,
    reserved_for: Option<String>,
    waited_ms: Option<u64>,
    who: String,
}

fn participants(lock: &Status) -> Vec<ParticipantView> {
    let attendance = Attendance::of(lock);
    attendance
        .participants()
        .iter()
        .map(|participant| ParticipantView {
            asked_at: utc_time(participant.at),
            by: participant.by.clone(),
            cause: attendance.refusal(participant),
            reason: participant.reason.clone(),
            reserved_for: participant.reserved_for.clone(),
            waited_ms: participant.waited,
            who: participant.who.clone(),
        })
        .collect()
}
