//! One attempt to acquire the lock, from a run's point of view. Besides the request itself, an
//! attempt may have to find the holders that the run is nested in, and to carry out `--replace`.

use std::time::Duration;

use super::nesting::{self, is_blocked_by_ancestors};
use super::replace::Replacer;
use crate::model::{Acquire, Attempt, AttemptOutcome, Claim, Detail};
use crate::store::{LockAdmin, LockClient, Result};

/// A run that wants the lock, and what it has learned in its attempts so far.
#[derive(Clone)]
pub struct Applicant {
    /// The run's claim. Its `ancestors` grow as the run finds holders that it is nested in.
    claim: Claim,
    has_checked_all_holders: bool,
    /// This is `None` until the first attempt of a run with `--replace`.
    replacer: Option<Replacer>,
}

impl Applicant {
    pub fn new(claim: Claim) -> Applicant {
        Applicant {
            claim,
            has_checked_all_holders: false,
            replacer: None,
        }
    }

    pub fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Requests the lock, and joins the queue if the lock isn't free and the run `waits`. `age`
    /// returns how long ago the run started.
    pub fn attempt(
        &mut self,
        store: &mut dyn LockClient,
        waits: bool,
        age: &dyn Fn() -> Duration,
        timeout: Duration,
    ) -> Result<AttemptOutcome> {
        if self.claim.replace.is_some() && self.replacer.is_none() {
            self.replacer = Some(Replacer::new(store.admin(), &self.claim, age, timeout)?);
        }

        let attempt = || Attempt {
            waits,
            waited: age(),
        };
        let mut reply = store.acquire(&self.claim, attempt(), timeout)?;
        if self.find_ancestors(store.admin(), &reply, timeout)? {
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

    /// Adds the holders that this run is nested in to its claim, and returns whether any of them
    /// weren't listed yet. Only a run that is blocked has to know, so a free lock costs nothing.
    fn find_ancestors(
        &mut self,
        store: &mut dyn LockAdmin,
        reply: &Acquire,
        timeout: Duration,
    ) -> Result<bool> {
        if !reply.is_blocked() {
            return Ok(false);
        }

        // The reply names at most one holder. Read the others once, unless that holder has the
        // lock to itself. A run that acquires the lock later can't have started this one.
        let mut slots: Vec<_> = reply.held().into_iter().cloned().collect();
        if !self.has_checked_all_holders && nesting::may_have_other_holders(reply) {
            let status = store.status(&self.claim.name, Detail::Summary, timeout)?;
            slots = status.running().cloned().collect();
        }
        self.has_checked_all_holders = true;

        let unlisted = nesting::unlisted_ancestors(&self.claim, &slots);
        let has_found_any = !unlisted.is_empty();
        self.claim.ancestors.extend(unlisted);
        Ok(has_found_any)
    }
}
