//! One attempt to acquire the lock, from a run's point of view. Besides the request itself, an
//! attempt may have to find the holders that the run is nested in, and to carry out `--replace`.

use std::time::Duration;

use super::nesting::{is_blocked_by_ancestors, is_waiting_for_us};
use super::replace::Replacer;
use crate::model::{Attempt, AttemptOutcome, Claim, Detail, Displaced, Holder, Slot, Verdict};
use crate::store::{LockAdmin, LockClient, Result};

/// A run that wants the lock, and what it has learned in its attempts so far.
#[derive(Clone)]
pub struct Applicant {
    /// The run's claim. Its `ancestors` grow as the run finds holders that it is nested in.
    claim: Claim,
    /// Whether the run has examined the holders at a time when no record seemed to be missing.
    has_checked_all_holders: bool,
    /// The ID of the holder that blocked the previous attempt.
    last_blocker: Option<String>,
    /// This is `None` until the first attempt of a run with `--replace`.
    replacer: Option<Replacer>,
}

/// What an attempt would lead to.
pub enum Prospect {
    Verdict(Verdict),
    /// The run can never get the lock, because it is nested in the holder.
    Deadlock,
}

impl Applicant {
    pub fn new(claim: Claim) -> Applicant {
        Applicant {
            claim,
            has_checked_all_holders: false,
            last_blocker: None,
            replacer: None,
        }
    }

    pub fn claim(&self) -> &Claim {
        &self.claim
    }

    pub fn set_min_hold(&mut self, min_hold: Duration) {
        self.claim.min_hold = min_hold;
    }

    /// Requests the lock, and joins the queue if the lock isn't free and the run waits. `age` returns
    /// how long ago the run started, and updates `attempt.waited` for each request.
    pub fn attempt(
        &mut self,
        store: &mut dyn LockClient,
        attempt: Attempt,
        age: &dyn Fn() -> Duration,
        timeout: Duration,
    ) -> Result<AttemptOutcome> {
        if self.claim.replace.is_some() && self.replacer.is_none() {
            let status = store
                .admin()
                .status(&self.claim.name, Detail::Summary, timeout)?;
            self.replacer = Some(Replacer::new(&status, age()));
        }

        let attempt = || Attempt {
            waited: age(),
            ..attempt
        };
        let mut reply = store.acquire(&self.claim, attempt(), timeout)?;
        if reply.is_blocked()
            && self.find_ancestors(store.admin(), reply.held(), reply.is_delay(), timeout)?
        {
            reply = store.acquire(&self.claim, attempt(), timeout)?;
        }

        if let Some(obstacle) = reply.held()
            && is_blocked_by_ancestors(store.admin(), &self.claim, obstacle, timeout)?
        {
            return Ok(AttemptOutcome::Nested);
        }

        if let Some(replacer) = &mut self.replacer {
            replacer.act_on(&mut reply, store.admin(), &self.claim, age, timeout)?;
        }
        Ok(AttemptOutcome::Replied(reply))
    }

    /// Finds out what [`Applicant::attempt`] would do, and changes nothing in the store.
    pub fn preview(
        &mut self,
        store: &mut dyn LockAdmin,
        waits: bool,
        timeout: Duration,
    ) -> Result<Prospect> {
        let attempt = Attempt {
            waits,
            waited: Duration::ZERO,
            follows_failure: false,
        };
        let mut reply = store.preview(&self.claim, attempt, timeout)?;
        if let Some(skip) = reply.as_ref().filter(|skip| skip.is_obstacle())
            && self.find_ancestors(store, skip.held(), skip.is_delay(), timeout)?
        {
            reply = store.preview(&self.claim, attempt, timeout)?;
        }
        let Some(reason) = reply else {
            return Ok(Prospect::Verdict(Verdict::Run));
        };

        if let Some(obstacle) = reason.held()
            && is_blocked_by_ancestors(store, &self.claim, obstacle, timeout)?
        {
            return Ok(Prospect::Deadlock);
        }
        let would_wait = reason.is_delay() || (waits && reason.is_obstacle());
        if !would_wait {
            return Ok(Prospect::Verdict(Verdict::Skip(reason)));
        }

        let mut displaced = Displaced::default();
        if self.claim.replace.is_some() {
            let status = store.status(&self.claim.name, Detail::Summary, timeout)?;
            displaced = Replacer::new(&status, Duration::ZERO).preview(store, &self.claim, &status);
            store.check_permission_to_stop(&self.claim.name, &displaced.slots)?;
        }
        Ok(Prospect::Verdict(Verdict::Wait { reason, displaced }))
    }

    /// Adds the holders that this run is nested in to its claim, and returns whether any of them
    /// weren't listed yet. Only a run that is blocked has to know, so a free lock costs nothing.
    /// `held` is the occupied slot that the store has reported, and `is_recovering` says whether it
    /// has reported a recovery pause.
    fn find_ancestors(
        &mut self,
        store: &mut dyn LockAdmin,
        held: Option<&Slot>,
        is_recovering: bool,
        timeout: Duration,
    ) -> Result<bool> {
        let known = self.claim.ancestors.len();

        // Examining a holder reads /proc, which thousands of waiters shouldn't do with every attempt.
        let blocker = held.map(|slot| slot.holder.id.clone());
        if blocker != self.last_blocker {
            self.add_ancestors(held.and_then(Slot::run));
            self.last_blocker = blocker;
        }

        // One complete check is enough, because a run that acquires the lock later can't have started
        // this one. A check during a recovery pause doesn't count, because the parent may not have taken
        // its slot back yet.
        if !self.has_checked_all_holders {
            let are_all_named = self.check_other_holders(store, held, timeout)?;
            self.has_checked_all_holders = are_all_named && !is_recovering;
        }
        Ok(self.claim.ancestors.len() > known)
    }

    /// Looks for ancestors beside the holder of `held`, and returns whether the store could name every
    /// holder. A run whose record was deleted looks like another program until it has restored that record.
    fn check_other_holders(
        &mut self,
        store: &mut dyn LockAdmin,
        held: Option<&Slot>,
        timeout: Duration,
    ) -> Result<bool> {
        // Beside an exclusive holder, there are only runs that are nested in it.
        if let Some(slot) = held
            && slot.is_exclusive()
            && !self.claim.is_nested_in(&slot.holder)
        {
            return Ok(slot.is_known());
        }

        let holders = store.holders(&self.claim.name, timeout)?;
        self.add_ancestors(holders.values());
        Ok(holders.values().all(Holder::is_run))
    }

    fn add_ancestors<'a>(&mut self, holders: impl IntoIterator<Item = &'a Holder>) {
        for run in holders {
            if !self.claim.is_nested_in(run) && is_waiting_for_us(run) {
                self.claim.ancestors.push(run.id.clone());
            }
        }
    }
}
