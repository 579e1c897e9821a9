//! Finds the lock that the caller holds. `refresh`, `release` and `check` all need this.
//!
//! A caller can hold a lock in three ways:
//! - It has a token from `tasklock acquire --ttl`.
//! - It is a script that ran `tasklock acquire --while`, which started a process to hold the lock
//!   on the script's behalf. That process is called the *background holder*.
//! - It was started by a tasklock run (the *enclosing run*), which passes its token down in
//!   `TASKLOCK_TOKEN`. A nested run overwrites that token, so the outer runs are known only by their
//!   IDs in `TASKLOCK_CHAIN`.

use std::env;

use crate::cli::TokenArgs;
use crate::commands::Client;
use crate::config::{ChainLocks, Settings};
use crate::model::{Failure, FailureKind, Holder, LockName, Loss, Slot, Status, Token};
use crate::output::{describe, shell};
use crate::process::holder_process;
use crate::process::nesting::inherited_runs;
use crate::store::Location;
use crate::sys::Pid;
use crate::text::printable;

/// A lock that the caller claims to hold.
pub struct HeldLock<'a> {
    name: &'a LockName,
    /// `None` if the caller passed no token, as when a script uses `acquire --while`.
    token: Option<&'a Token>,
    location: &'a Location,
    chain_locks: &'a ChainLocks,
}

impl<'a> HeldLock<'a> {
    /// Takes the lock name and the token from the arguments. Fails if the name is missing, or if
    /// the caller has no token and is part of a run that went ahead without the lock.
    pub fn from_args(args: &'a TokenArgs, settings: &'a Settings) -> Result<HeldLock<'a>, Failure> {
        let name = require_name(args)?;
        let location = &settings.location;
        let chain_locks = settings.chain_locks();

        if args.token.is_none() && is_inside_unlocked_run(name) {
            let message = format!("this run does not hold \"{name}\" (--on-unavailable run)");
            return Err(Failure::new(FailureKind::NotHeld, message));
        }

        // A run's token can't hold a second lock file, so the token of an unrelated run counts as none.
        let is_unrelated = |token: &Token| {
            location.is_local()
                && chain_locks.has_token(token)
                && !chain_locks.may_include(name, location)
        };
        Ok(HeldLock {
            name,
            token: args.token.as_ref().filter(|token| !is_unrelated(token)),
            location,
            chain_locks,
        })
    }

    pub fn name(&self) -> &'a LockName {
        self.name
    }

    pub fn token(&self) -> Option<&'a Token> {
        self.token
    }

    /// Returns the caller's token.
    ///
    /// Call this only after ruling out a background holder (`acquire --while`), because the error
    /// for a missing token says that the script doesn't hold the lock at all.
    pub fn require_token(&self) -> Result<&'a Token, Failure> {
        let Some(token) = self.token else {
            let message = format!(
                "this script does not hold \"{}\": the lock was lost, released, or never acquired \
                 with \"{}\" (if you have a token, pass --token)",
                self.name,
                shell::Suggestion::for_lock("acquire", self.name.as_str()).flags("--while $$")
            );
            return Err(Failure::new(FailureKind::NotHeld, message));
        };

        Ok(token)
    }

    /// Finds the slot that the caller holds, in any of the three ways.
    pub fn find_slot<'s>(&self, status: &'s Status) -> Option<&'s Slot> {
        let slot = slot_of_script(status).or_else(|| status.slot_of(self.token?));

        // If the caller's own token has lost its slot, an outer run's slot is no substitute.
        if slot.is_some() || self.has_token_for_this_lock() {
            return slot;
        }
        status.held().find(|slot| is_enclosing_run(&slot.holder))
    }

    /// Whether a run may hold the lock for the caller, whatever the store says.
    pub fn may_be_held_by_run(&self) -> bool {
        if self.chain_locks.may_include(self.name, self.location) {
            return true;
        }

        // Inside a run, the caller may have been given the token of another run that isn't in the chain.
        let is_foreign_token = self
            .token
            .is_some_and(|token| !self.chain_locks.has_token(token));
        is_foreign_token && self.has_token_for_this_lock() && !inherited_runs().is_empty()
    }

    /// Whether the caller has a token, other than one that it has inherited for another lock.
    fn has_token_for_this_lock(&self) -> bool {
        let Some(token) = self.token else {
            return false;
        };

        let is_inherited = env::var("TASKLOCK_TOKEN").is_ok_and(|value| value == token.as_str());
        let is_in_other_lock =
            env::var("TASKLOCK_NAME").is_ok_and(|value| value != self.name.as_str());
        !(is_inherited && is_in_other_lock)
    }

    /// The error for a caller whose token no longer holds the lock.
    pub fn lost(&self, loss: &Loss) -> Failure {
        let reason = match loss {
            Loss::TakenOver(slot) => format!("it is {}", describe::held(slot)),
            Loss::Freed | Loss::Expired => {
                "the lease has expired, or the lock was released".to_owned()
            }
        };
        let message = format!("this token does not hold \"{}\": {reason}", self.name);
        Failure::new(FailureKind::NotHeld, message)
    }

    /// The error to return when `requester` has asked the caller to give up the lock.
    pub fn stop_requested(&self, requester: &str) -> Failure {
        let message = format!(
            "{} asked to stop \"{}\": stop the work, then release the lock",
            printable::escape(requester),
            self.name
        );
        Failure::new(FailureKind::NotHeld, message)
    }
}

pub fn require_name(args: &TokenArgs) -> Result<&LockName, Failure> {
    args.name
        .as_ref()
        .ok_or_else(|| Failure::usage("missing NAME: pass the lock name, or set TASKLOCK_NAME"))
}

/// Opens the store without warning about the configuration, because `acquire` has already done so.
pub fn connect(settings: &Settings) -> Client {
    Client::new(&settings.location, settings.store_timeout)
}

/// Fails if the store is a lock directory, where a token can't hold a lock.
pub fn require_redis(settings: &Settings) -> Result<(), Failure> {
    if settings.location.is_local() {
        return Err(Failure::config(
            "a token cannot hold a lock file, which is unlocked as soon as tasklock exits: use \
             Redis (--url), or run all steps in one script under tasklock",
        ));
    }
    Ok(())
}

/// Finds the slot that `acquire --while` is holding on behalf of the calling script, which can be
/// any ancestor of this process.
pub fn slot_of_script(status: &Status) -> Option<&Slot> {
    status
        .held()
        .find(|slot| is_holder_for_script(&slot.holder))
}

/// Whether `run` started this process, directly or indirectly.
pub fn is_enclosing_run(run: &Holder) -> bool {
    inherited_runs().contains(&run.id)
}

/// Whether `run` is the background process that `acquire --while` started to hold the lock for one
/// of our ancestors.
pub fn is_holder_for_script(run: &Holder) -> bool {
    Pid::new(run.pid).is_some_and(|pid| holder_process::is_for_ancestor(&run.id, pid))
}

/// Whether this process was started by a run that went ahead without holding the lock `name`
/// (`--on-unavailable run`).
fn is_inside_unlocked_run(name: &LockName) -> bool {
    env::var("TASKLOCK_NAME").is_ok_and(|value| value == name.as_str())
        && env::var("TASKLOCK_HELD").is_ok_and(|value| value == "0")
}
