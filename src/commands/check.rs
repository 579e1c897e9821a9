//! `tasklock check`: succeeds if the caller still holds its lock, and hasn't been asked to stop.

use anyhow::Result;

use super::held_lock::{self, HeldLock};
use super::own_status;
use crate::cli::TokenArgs;
use crate::config::Settings;
use crate::exit::Code;
use crate::model::Loss;

pub fn run(args: &TokenArgs, settings: &Settings) -> Result<Code> {
    let lock = HeldLock::from_args(args, settings)?;
    let status = own_status::read(&lock, &mut held_lock::connect(settings))?;

    let Some(own_slot) = lock.find_slot(&status) else {
        lock.require_token()?;

        let loss = match status.held().next() {
            Some(slot) => Loss::TakenOver(slot.clone()),
            None => Loss::Expired,
        };
        return Err(lock.lost(&loss).into());
    };

    match &own_slot.stop_requested_by {
        Some(requester) => Err(lock.stop_requested(requester).into()),
        None => Ok(Code::Ok),
    }
}
