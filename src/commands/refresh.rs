//! `tasklock refresh`: refreshes the lease of a lock that the caller holds with a token.

use anyhow::Result;

use super::check;
use super::held_lock::{self, HeldLock};
use crate::cli::RefreshArgs;
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{Claim, Refresh};

pub fn run(args: &RefreshArgs, settings: &Settings) -> Result<Code> {
    let lock = HeldLock::from_args(&args.token, settings)?;

    // Without a token, the caller can only be holding the lock through `acquire --while`. That
    // background process refreshes the lease itself, so just check that the lock is still held.
    let Some(token) = lock.token() else {
        return check::run(&args.token, settings);
    };
    held_lock::require_redis(settings)?;

    let mut client = held_lock::connect(settings);
    let mut claim = Claim::for_held_lock(lock.name().clone(), token.clone());

    // Ignore `--ttl` if the lock belongs to the tasklock run that started us. That run schedules
    // its refreshes based on its own ttl, so a shorter lease could expire between refreshes.
    if args.ttl.is_some() {
        let status = client.status(lock.name())?;
        let slot = status.slot_of(token);
        if !slot.is_some_and(|slot| held_lock::is_enclosing_run(&slot.holder)) {
            claim.ttl = args.ttl;
        }
    }

    match client.retry(|store, timeout| store.refresh(&claim, timeout))? {
        Refresh::Held | Refresh::Retaken => Ok(Code::Ok),
        Refresh::StopRequested(requester) => Err(lock.stop_requested(&requester.who).into()),
        // The lock may not really be lost: a background holder may have it on the caller's behalf,
        // or a run may be about to retake it after a Redis restart. `check` handles both cases, and
        // otherwise explains the loss.
        Refresh::Lost(_) => check::run(&args.token, settings),
    }
}
