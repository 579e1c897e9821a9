//! One attempt to acquire a lock. [`attempt`] is the place to start reading.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use super::error::{Error, Result};
use super::files::LockFiles;
use super::hold::Hold;
use super::queue::{Line, Queue};
use super::reconcile::{mark_if_killed, reconcile_higher_slots, reconcile_slot};
use super::state::{Candidate, Ruling, State, Vacancy};
use super::state_file::Patience;
use super::store::finish_request;
use super::waiting::{Holdup, Place};
use super::{LocalStore, mark, now, slot_lock};
use crate::model::{Queued, Refusal, Skip, StoreTime};
use crate::sys::user;

/// How long a queued run waits for the state file in one attempt. If another process keeps that file
/// locked, the run still has to renew its ticket, or it would lose its turn.
const QUEUED_TIMEOUT: Duration = Duration::from_secs(1);

pub enum Decision {
    Granted(Hold),
    Queued(Queued),
    Skipped(Skip),
}

/// Grants the lock, skips the run or lets it wait. Unless the run waits, the caller has to drop
/// `place` afterwards.
pub fn attempt(
    store: &LocalStore,
    candidate: &Candidate<'_>,
    place: &mut Place,
    mut patience: Patience,
) -> Result<Decision> {
    let name = &candidate.claim.name;
    let mut rehearsed_reply = None;
    if place.ticket().is_some() {
        match place.glance(&store.files(name)?, candidate) {
            Some(glance) if !glance.is_update_due => return Ok(Decision::Queued(glance.reply)),
            // The update can wait for a later poll. On an overloaded host, hundreds of waiters may
            // have one to make, and if they all insisted, they would starve the run whose turn it is.
            Some(glance) => {
                rehearsed_reply = Some(glance.reply);
                patience = Patience::NONE;
            }
            None => patience = patience.capped(QUEUED_TIMEOUT),
        }
    }

    let (files, mut state_file) = match (store.open(name, patience), rehearsed_reply) {
        (Err(Error::StateLocked { .. }), Some(reply)) => return Ok(Decision::Queued(reply)),
        (opened, _) => opened?,
    };
    let mut queue = Queue::read(&files);
    let stored = state_file.state().clone();

    let decider = Decider {
        files: &files,
        state: state_file.state_mut(),
        queue: &mut queue,
        candidate,
        place,
    };
    let decision = decider.decide()?;

    if *state_file.state() != stored {
        store.save(&files, &mut state_file)?;
    }
    if matches!(decision, Decision::Queued(_)) {
        queue.save();
    } else {
        finish_request(state_file, queue);
    }
    Ok(decision)
}

/// A slot that the run can have. Its file stays locked until it is closed.
struct LockedSlot {
    number: u32,
    file: Arc<File>,
}

/// Decides an attempt while the state file is locked, and updates the state and the queue in memory.
struct Decider<'a, 'q> {
    files: &'a LockFiles,
    state: &'a mut State,
    queue: &'a mut Queue<'q>,
    candidate: &'a Candidate<'a>,
    place: &'a mut Place,
}

impl Decider<'_, '_> {
    fn decide(mut self) -> Result<Decision> {
        let candidate = self.candidate;
        let claim = candidate.claim;

        // If the clock was set back, a pipeline's reservation may start in the future.
        self.state.restart_future_reservation(now());

        let slot = self.lock_slot()?;
        let vacancy = match slot {
            Some(_) => Vacancy::Found,
            None => Vacancy::NotFound,
        };

        // Read the clock after `lock_slot`, not before. When the search finds a crashed holder, it
        // sets that slot's expiry to the current time. With an earlier `now`, the slot would still
        // appear to be held.
        let now = now();

        // A waiter that was passed over has to return to its place before it can tell who is ahead.
        self.place.join(self.state, self.queue, claim, now);
        let ahead = self
            .place
            .waiter_ahead(self.queue, Line::of(claim, self.state, now));
        let waiter_ahead = ahead.map(|ticket| ticket.holder());

        let ruling = self.state.judge(candidate, vacancy, waiter_ahead, now);
        self.state.record_crashes(candidate, &ruling, now);
        self.state.record_schedule(claim, &ruling, now);
        Ok(match (ruling, slot) {
            (Ruling::Start, Some(slot)) => self.grant(slot, now),
            (Ruling::Start, None) => self.wait(None, now),
            (Ruling::Blocked(obstacle), _) if candidate.waits => self.wait(Some(obstacle), now),
            (Ruling::Blocked(reason) | Ruling::GiveUp(reason), _) => self.give_up(reason, now),
        })
    }

    /// Locks the best slot that the run could take. Along the way, updates the slot records to match
    /// the lock files.
    fn lock_slot(&mut self) -> Result<Option<LockedSlot>> {
        let now = now();
        let mut slot_zero = self.place.take_locked_file(self.files);

        // The kernel may have handed us a new file, while the holder still has the deleted one.
        if slot_zero.is_some() && mark::is_on_slot(self.files, 0, self.state.slots.get(&0)) {
            slot_zero = None;
        }

        // Slot 0 is examined whatever its record says, because flock(1) leaves no record.
        match slot_zero {
            Some(_) => self.state.reconcile(0, false, now),
            None => reconcile_slot(self.state, self.files, 0, now)?,
        }
        reconcile_higher_slots(self.state, self.files, self.candidate.claim, now)?;

        // If the whole directory was deleted, the holders' marks are gone too. Give every holder
        // time to notice, and to restore its files.
        if self.place.has_just_lost_ticket() {
            return Ok(None);
        }

        // A slot can still turn out to be locked. For example, `flock -s` occupies slot 0, but unlike
        // an exclusive lock it doesn't keep the run from trying the other slots.
        for number in self.state.vacant_slots(self.candidate.claim, now) {
            let file = match slot_zero.take_if(|_| number == 0) {
                Some(file) => Some(file),
                None => slot_lock::try_lock(self.files, number, self.state.slots.get(&number))?,
            };
            match file {
                Some(file) => return Ok(Some(LockedSlot { number, file })),
                None => self.state.reconcile(number, true, now),
            }
        }
        Ok(None)
    }

    fn grant(&mut self, slot: LockedSlot, now: StoreTime) -> Decision {
        let candidate = self.candidate;
        self.leave_queue();

        let state = &mut *self.state;
        let after_crash = state.clear_crashes(now);
        let record = state.grant(
            slot.number,
            candidate.claim,
            candidate.earliest_start(),
            now,
        );
        record.uid = Some(user::id());
        let record = record.clone();
        state.record_request(candidate.participant());
        self.queue.move_steps_to_front(state, now);

        Decision::Granted(Hold::new(self.files, record, slot.file, after_crash))
    }

    fn give_up(&mut self, mut reason: Skip, now: StoreTime) -> Decision {
        let claim = self.candidate.claim;
        self.leave_queue();

        if reason == Skip::DoneForKey {
            self.state.record_deployed_sequence(claim, now);
        }
        if reason.means_done() {
            self.state.pass_reservation_on(self.candidate, now);
        }
        if let Skip::Held(held)
        | Skip::Paused {
            held: Some(held), ..
        } = &mut reason
        {
            mark_if_killed(held, self.files, now);
        }
        Decision::Skipped(reason)
    }

    fn wait(&mut self, obstacle: Option<Skip>, now: StoreTime) -> Decision {
        let candidate = self.candidate;
        let claim = candidate.claim;
        if candidate.is_first {
            let participant = candidate.participant().because(Refusal::Waiting);
            self.state.record_request(participant);
        }

        self.place.take_ticket(self.files, self.queue, now);
        self.place.join(self.state, self.queue, claim, now);
        let ahead = self
            .place
            .waiter_ahead(self.queue, Line::of(claim, self.state, now));

        let holdup = Holdup {
            obstacle,
            ahead,
            now,
        };
        let queued = self
            .place
            .settle_down(self.files, self.state, self.queue, candidate, holdup);
        self.place.confirm(&queued);
        Decision::Queued(queued)
    }

    fn leave_queue(&mut self) {
        if let Some(ticket) = self.place.ticket() {
            self.queue.leave(ticket);
        }
    }
}
