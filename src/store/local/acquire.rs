//! One attempt to acquire a lock. [`Request::decide`] is the place to start reading.

use std::fs::File;
use std::mem;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use super::error::Result;
use super::files::LockFiles;
use super::hold::Hold;
use super::queue::{self, LiveWaiter, Ticket};
use super::reconcile::mark_killed_holders;
use super::slots::{self, Search};
use super::state::{Candidate, State, Vacancy};
use super::state_file::StateFile;
use super::wait::{FileWait, WaitingFor};
use super::{LocalStore, now};
use crate::model::{Holder, Queued, Refusal, Skip};
use crate::sys::user;

/// How often a waiter rechecks the lock while it waits for a wakeup. The kernel wakes the waiter
/// when the lock is released, but not when the lock is force-unlocked or a newer run with
/// `--replace` supersedes the waiter.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a waiter tries again if nothing will wake it.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub enum Outcome {
    Granted(Hold),
    Queued(Queued),
    Skipped(Skip),
}

/// The state that a run carries over between attempts to acquire the lock. Both fields are empty
/// unless the run is waiting.
#[derive(Debug, Default)]
pub struct Waiter {
    ticket: Option<Ticket>,
    waiting_for: WaitingFor,
}

impl Waiter {
    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.waiting_for.wake_fd()
    }
}

/// A single attempt to acquire the lock. The state file stays locked until this is dropped.
pub struct Request<'a> {
    store: &'a LocalStore,
    candidate: &'a Candidate<'a>,
    waiter: &'a mut Waiter,
    files: LockFiles,
    state_file: StateFile,
    /// Whether the state has to be saved. Most attempts by a waiter change nothing.
    has_changed: bool,
}

impl<'a> Request<'a> {
    /// Opens and locks the state file, waiting for up to `timeout`.
    pub fn begin(
        store: &'a LocalStore,
        candidate: &'a Candidate<'a>,
        waiter: &'a mut Waiter,
        timeout: Duration,
    ) -> Result<Request<'a>> {
        let (files, mut state_file) = store.open(&candidate.claim.name, timeout)?;

        // If the clock was set back, a pipeline's reservation may start in the future, so restart
        // it now. Save the new start time, or every later request would restart it again.
        let has_changed = state_file.state_mut().restart_future_reservation(now());
        Ok(Request {
            store,
            candidate,
            waiter,
            files,
            state_file,
            has_changed,
        })
    }

    /// Grants the lock, skips the run or lets it wait.
    pub fn perform(mut self) -> Result<Outcome> {
        let outcome = self.decide()?;
        if self.has_changed {
            self.store.save(&mut self.state_file)?;
        }
        Ok(outcome)
    }

    fn decide(&mut self) -> Result<Outcome> {
        let candidate = self.candidate;
        let was_waiting_for = mem::take(&mut self.waiter.waiting_for);
        let search = self.search_slots(&was_waiting_for)?;
        let vacancy = match search {
            Search::Vacancy { .. } => Vacancy::Found,
            _ => Vacancy::NotFound,
        };

        // Read the clock after `search_slots`, not before. When the search finds a crashed holder,
        // it sets that slot's expiry to the current time. With an earlier `now`, the slot would
        // still appear to be held.
        let now = now();
        let reason = self.state().reason_to_give_up(candidate, vacancy, now);
        self.has_changed |= self.state().record_crashes(candidate, reason.as_ref(), now);
        if let Some(reason) = reason {
            return Ok(self.give_up(reason, now));
        }

        let first_waiter = self.find_first_waiter(now);
        let obstacle = self
            .state()
            .find_obstacle(candidate.claim, vacancy, first_waiter, now);

        match (obstacle, search) {
            (None, Search::Vacancy { number, file }) => Ok(self.grant(number, file, now)),
            (Some(obstacle), _) if !candidate.waits => Ok(self.give_up(obstacle, now)),
            (obstacle, search) => {
                self.join_queue(now);
                self.waiter.waiting_for = self.choose_wait(search, was_waiting_for, now)?;
                Ok(Outcome::Queued(self.describe_wait(obstacle, now)))
            }
        }
    }

    fn state(&mut self) -> &mut State {
        self.state_file.state_mut()
    }

    fn search_slots(&mut self, was_waiting_for: &WaitingFor) -> Result<Search> {
        let state = self.state_file.state_mut();
        let search = slots::search(&self.files, state, self.candidate.claim, was_waiting_for)?;

        if !matches!(search, Search::Vacancy { .. }) {
            mark_killed_holders(state, &self.files, now());
        }
        Ok(search)
    }

    /// Returns the tickets of the waiters ahead of this run, in queue order. Some of those waiters
    /// may have died.
    fn waiters_ahead(&self, now: u64) -> Vec<u64> {
        let own_ticket = self.waiter.ticket.as_ref().map(Ticket::number);
        self.state_file
            .state()
            .waiters_ahead(self.candidate.claim, own_ticket, now)
    }

    fn find_first_waiter(&mut self, now: u64) -> Option<Holder> {
        let ahead = self.waiters_ahead(now);
        let state = self.state_file.state_mut();
        let first = queue::find_live(&self.files, state, ahead)?;
        Some(state.waiter(first.ticket))
    }

    /// Finds the live waiter that is directly ahead of this run in the queue.
    fn find_predecessor(&mut self, now: u64) -> Option<LiveWaiter> {
        let nearest_first = self.waiters_ahead(now).into_iter().rev();
        queue::find_live(&self.files, self.state_file.state_mut(), nearest_first)
    }

    fn give_up(&mut self, reason: Skip, now: u64) -> Outcome {
        let claim = self.candidate.claim;
        self.leave_queue();

        if reason == Skip::DoneForKey {
            self.has_changed |= self
                .state_file
                .state_mut()
                .record_deployed_sequence(claim, now);
        }

        let is_done = matches!(reason, Skip::DoneInPeriod | Skip::DoneForKey);
        if is_done && claim.holder.step_of.is_some() {
            let state = self.state_file.state_mut();
            queue::remove_dead_waiters(&self.files, state);
            self.has_changed |= state.pass_reservation_on(self.candidate, now);
        }
        Outcome::Skipped(reason)
    }

    /// Grants slot `number` to the run. `file` is the slot's lock file, and must already be locked.
    fn grant(&mut self, number: u32, file: Arc<File>, now: u64) -> Outcome {
        let candidate = self.candidate;
        self.leave_queue();
        self.has_changed = true;

        let state = self.state();
        let after_crash = state.clear_crashes(now);
        let record = state.grant(number, candidate.claim, candidate.started_at, now);
        record.uid = Some(user::id());
        let slot = record.clone();
        state.record_request(candidate.participant());

        Outcome::Granted(Hold::new(slot, file, after_crash))
    }

    /// Adds the run to the queue, or renews its ticket if it is already queued.
    fn join_queue(&mut self, now: u64) {
        let holder = &self.candidate.claim.holder;
        let state = self.state_file.state_mut();

        let renewed = self.waiter.ticket.take().filter(Ticket::renew);
        self.waiter.ticket = renewed.or_else(|| Ticket::take(&self.files, state));
        if let Some(ticket) = &self.waiter.ticket {
            self.has_changed |= state.join_queue(ticket.number(), holder, now);
        }
        self.has_changed |= state.announce_next_step(holder, now);

        if self.candidate.is_first {
            state.record_request(self.candidate.participant().because(Refusal::Waiting));
            self.has_changed = true;
        }
    }

    /// Gives up the run's ticket. The change doesn't have to be saved, because other runs ignore a
    /// queue entry whose ticket file is gone.
    fn leave_queue(&mut self) {
        if let Some(ticket) = self.waiter.ticket.take() {
            self.state().leave_queue(ticket.number());
        }
    }

    /// Decides what the run waits for until its next attempt.
    fn choose_wait(
        &mut self,
        search: Search,
        previous: WaitingFor,
        now: u64,
    ) -> Result<WaitingFor> {
        if let Some(predecessor) = self.find_predecessor(now) {
            return Ok(wait_for_predecessor(predecessor, previous));
        }

        let is_paused = self.state().paused(now).is_some();
        Ok(match search {
            Search::StillBlocked => previous,
            // Poll while the lock is paused. If this waiter locked the lock file, other runs would
            // mistake it for the holder.
            _ if is_paused => WaitingFor::NextPoll,
            Search::SlotZeroTaken(file) => WaitingFor::SlotZero(FileWait::exclusive(file)?),
            Search::OtherSlotsHeld(file) => {
                self.state().exclusive_waiter = Some(self.candidate.claim.holder.clone());
                self.has_changed |= !matches!(previous, WaitingFor::OtherSlots(_));
                WaitingFor::OtherSlots(file)
            }
            Search::Vacancy { .. } | Search::Full => WaitingFor::NextPoll,
        })
    }

    /// Builds the reply for a run that has to wait because of `obstacle`.
    fn describe_wait(&self, obstacle: Option<Skip>, now: u64) -> Queued {
        let state = self.state_file.state();
        let held = match obstacle {
            Some(Skip::Held(held)) => Some(held),
            _ => state.occupied_for(self.candidate.claim, now),
        };
        let retry_in = match self.waiter.wake_fd() {
            Some(_) => CHECK_INTERVAL,
            None => POLL_INTERVAL,
        };

        Queued {
            held,
            pause: state.paused(now).cloned(),
            now,
            position: None,
            retry_in,
        }
    }
}

/// Starts waiting for `predecessor` to leave the queue. Reuses `previous` if that is an unfinished
/// wait for the same waiter.
fn wait_for_predecessor(predecessor: LiveWaiter, previous: WaitingFor) -> WaitingFor {
    if let WaitingFor::Predecessor { ticket, wait } = &previous
        && *ticket == predecessor.ticket
        && !wait.take_finished()
    {
        return previous;
    }

    match FileWait::shared(Arc::new(predecessor.file)) {
        Ok(wait) => WaitingFor::Predecessor {
            ticket: predecessor.ticket,
            wait,
        },
        // The thread couldn't be started, for example because of a process limit, so poll instead.
        Err(_) => WaitingFor::NextPoll,
    }
}
