//! A read-only snapshot of a lock, for subcommands such as `status`, `list` and `history`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::slot::starts_in_future;
use crate::model::{
    GrantedSequence, Holder, LockName, Participant, PastRun, Pause, Schedule, Sequence, SkipTally,
    Slot, StoreTime, Token, Waiter,
};

/// Snapshots of several locks, sorted by name.
pub type Locks = BTreeMap<LockName, Status>;

/// The holders of a lock, by the number of their slot. With lock files, a holder that has no record,
/// such as flock(1), is listed too, but without an ID.
pub type Holders = BTreeMap<u32, Holder>;

/// Which participants to read with a lock's status. Reading less makes long listings faster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// The slots, the queue, the pause and the last run.
    Summary,
    /// The summary and the participants.
    Participants,
    /// The summary and the participants, including those that only show in the runs of this period.
    Recent(Duration),
}

impl Detail {
    pub fn includes_participants(self) -> bool {
        self != Detail::Summary
    }

    /// How far back to read the history, or `None` if only the last run is needed.
    pub fn history(self) -> Option<Duration> {
        match self {
            Detail::Summary | Detail::Participants => None,
            Detail::Recent(period) => Some(period),
        }
    }
}

/// A snapshot of one lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The store's time when it took the snapshot.
    pub now: StoreTime,
    /// The slots that have a record or a holder, whether or not they are occupied.
    pub slots: Vec<Slot>,
    /// How many runs may hold the lock concurrently, according to the last run's `--slots`. This
    /// may be 0 if the lock has never been granted. See [`Status::capacity`].
    pub limit: u32,
    /// How many runs are waiting, or `None` if the store can't count them.
    pub waiting: Option<u32>,
    /// The first 100 waiters in the queue.
    pub waiters: Vec<Waiter>,
    /// Whether Redis has evicted the queue, so that `waiting` and `waiters` may leave out live waiters.
    pub is_queue_evicted: bool,
    /// The run that finished or crashed last. Only a [`History`](crate::model::History) has the
    /// earlier runs.
    pub last_run: Option<PastRun>,
    /// When the last successful run finished. In a pipeline, only the last step counts.
    pub last_success: Option<StoreTime>,
    /// How many runs have failed or crashed since the last run that succeeded.
    pub failures_in_a_row: u32,
    /// The highest build number for each source (as in `--sequence SOURCE:N`), sorted by source.
    pub sequences: Vec<GrantedSequence>,
    /// How many runs were skipped since the last grant.
    pub skips: u32,
    pub skip_tally: SkipTally,
    /// The most recent pause, even if it is over. Use [`Status::paused`] for the current pause.
    pub pause: Option<Pause>,
    /// If `pause` is a recovery pause, the pause that came before it.
    pub pause_before_recovery: Option<Pause>,
    pub schedule: Option<Schedule>,
    /// Everyone who has tried to acquire the lock. This is empty with [`Detail::Summary`].
    pub participants: Vec<Participant>,
    /// The requests that are missing from `participants` and were inferred from finished runs, because
    /// versions before 0.4 don't record participants.
    pub inferred_participants: Vec<Participant>,
}

impl Status {
    /// How much time passed between a recorded `time` and the snapshot.
    pub fn ago(&self, time: StoreTime) -> Duration {
        self.now.since(time)
    }

    /// The last success, unless a wrong clock has dated it in the future.
    pub fn plausible_success(&self) -> Option<StoreTime> {
        self.last_success
            .filter(|&time| !starts_in_future(time, self.now))
    }

    pub fn last_run(&self) -> Option<&PastRun> {
        self.last_run.as_ref()
    }

    /// Whether the store has any record of this lock. Fencing tokens don't count, because they
    /// remain after `tasklock forget`.
    pub fn is_recorded(&self) -> bool {
        self.last_run.is_some()
            || self.last_success.is_some()
            || self.skips > 0
            || self.schedule.is_some()
            || !self.sequences.is_empty()
            || !self.waiters.is_empty()
            || self.paused().is_some()
            || self.slots.iter().any(Slot::is_used)
    }

    /// Whether a run was granted the lock, was skipped or joined the queue at `time` or later.
    pub fn was_requested_since(&self, time: StoreTime) -> bool {
        self.slots.iter().any(|slot| slot.since >= time)
            || self.last_run().is_some_and(|run| run.started >= time)
            || self.waiters.iter().any(|waiter| waiter.since >= time)
            || self.skip_tally.last >= time
    }

    /// Whether a later build than `sequence` has been granted the lock.
    pub fn has_granted_after(&self, sequence: &Sequence) -> bool {
        self.sequences
            .iter()
            .any(|granted| granted.sequence().is_after(sequence))
    }

    /// The pause that is in effect, if any.
    pub fn paused(&self) -> Option<&Pause> {
        self.pause.as_ref().filter(|pause| !pause.is_over(self.now))
    }

    /// The most recent pause by a user, even if it is over.
    pub fn last_user_pause(&self) -> Option<&Pause> {
        let mut pauses = self.pause.iter().chain(&self.pause_before_recovery);
        pauses.find(|pause| !pause.is_recovery())
    }

    /// The occupied slots, including reserved slots and slots held by other programs.
    pub fn held(&self) -> impl Iterator<Item = &Slot> {
        self.slots.iter().filter(|slot| slot.is_occupied(self.now))
    }

    /// The slots that are held by a run or by another program. This leaves out a slot that is only
    /// reserved for the next step of a CI pipeline (`--step-of`).
    pub fn running(&self) -> impl Iterator<Item = &Slot> {
        self.held().filter(|slot| slot.reserved_for.is_none())
    }

    pub fn is_held(&self) -> bool {
        self.held().next().is_some()
    }

    /// How many runs may hold the lock right now. An exclusive holder leaves no slot available,
    /// even if the last run was nested in that holder and had `--slots`.
    pub fn capacity(&self) -> u32 {
        let mut taken = self.slots.iter().filter(|slot| slot.is_taken(self.now));
        if taken.next().is_some_and(Slot::is_exclusive) {
            return 1 + taken.count() as u32;
        }
        self.limit.max(1)
    }

    /// Whether the lock has an available slot and isn't paused. The queue isn't taken into account.
    pub fn is_free(&self) -> bool {
        let taken = self.slots.iter().filter(|slot| slot.is_taken(self.now));
        taken.count() < self.capacity() as usize && self.paused().is_none()
    }

    /// The longest remaining minimum hold among the unoccupied slots, if any.
    pub fn min_hold_left(&self) -> Option<Duration> {
        self.slots
            .iter()
            .filter_map(|slot| slot.min_hold_left(self.now))
            .max()
    }

    /// The slot that is held with `token`, if any.
    pub fn slot_of(&self, token: &Token) -> Option<&Slot> {
        self.held().find(|slot| slot.token == token.as_str())
    }
}
