//! Waits for a lock's holders to finish, after `stop` has asked them to stop or `pause --wait`
//! has paused the lock.
//!
//! The stop request or pause stays in effect even if we give up waiting. So the functions here take
//! a `reminder`, which is the message that tells the user so.

use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use tracing::warn;

use crate::commands::Client;
use crate::model::{Failure, FailureKind, LockName, Slot, Status};
use crate::output::describe;
use crate::output::log::{self, ALWAYS};
use crate::sys::{Signal, Tick, die_by};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until the holders in the snapshot `before` have released the lock, and returns the lock's
/// new status. Runs that have acquired the lock since the snapshot aren't waited for.
pub fn until_released(
    client: &mut Client,
    name: &LockName,
    before: &Status,
    deadline: Option<Tick>,
    reminder: &str,
) -> Result<Status> {
    poll_while(client, name, deadline, reminder, |slot| {
        has_same_holder(slot, before)
    })
}

/// Like [`until_released`], but also waits for any pipeline that held or had reserved the lock in
/// the snapshot `before`. A pipeline reserves the lock between its steps, so this waits for its
/// remaining steps too.
pub fn until_released_and_unreserved(
    client: &mut Client,
    name: &LockName,
    before: &Status,
    deadline: Option<Tick>,
    reminder: &str,
) -> Result<Status> {
    let pipelines: Vec<&str> = before.held().filter_map(pipeline_of).collect();
    poll_while(client, name, deadline, reminder, |slot| {
        has_same_holder(slot, before) || pipeline_of(slot).is_some_and(|id| pipelines.contains(&id))
    })
}

/// Whether the current holder of `slot` already held the lock in the snapshot `before`.
fn has_same_holder(slot: &Slot, before: &Status) -> bool {
    before
        .running()
        .any(|earlier| earlier.holder.id == slot.holder.id)
}

/// The ID of the pipeline that has reserved `slot`, or that is running a step in it.
fn pipeline_of(slot: &Slot) -> Option<&str> {
    slot.reserved_for
        .as_deref()
        .or(slot.holder.step_of.as_deref())
}

/// Polls the lock for as long as `is_awaited` returns true for any occupied slot, and then returns
/// the lock's status. Fails once `deadline` has passed. Without a deadline, this waits
/// indefinitely.
fn poll_while(
    client: &mut Client,
    name: &LockName,
    deadline: Option<Tick>,
    reminder: &str,
    is_awaited: impl Fn(&Slot) -> bool,
) -> Result<Status> {
    loop {
        let lock = client.status(name)?;
        let Some(slot) = lock.held().find(|slot| is_awaited(slot)) else {
            return Ok(lock);
        };

        if deadline.is_some_and(|deadline| Tick::now() >= deadline) {
            let message = format!("\"{name}\" is still {}; {reminder}", describe::held(slot));
            bail!(Failure::new(FailureKind::Busy, message));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Arranges for Ctrl-C to log `reminder` before it terminates tasklock.
pub fn remind_on_interrupt(reminder: String) {
    // Setting the handler fails if an earlier call has already set it, or if SIGINT is ignored, as
    // it is for a script's background jobs. In both cases, the current disposition is the right
    // one.
    let _ = ctrlc::try_set_handler(move || {
        warn!(target: ALWAYS, event = "interrupted", "{reminder}");
        log::finish();
        die_by(Signal::INT);
    });
}
