//! Describes an occupied slot.
//!
//! An ordinary lock has one slot, and a semaphore (`--slots`) has several. A slot can be held by a
//! tasklock run, held by another program, or reserved for the next step of a pipeline.

use super::{ANOTHER_PROGRAM, because};
use crate::model::Slot;
use crate::output::time::{clock_time, clock_time_in};
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// Says who occupies the slot, as in
/// `held by root@web3 pid 4121 (./backup.sh) since 02:00:03 (14m), reason: nightly`.
pub fn held(slot: &Slot) -> String {
    if let Some(reservation) = reservation(slot) {
        return format!("reserved {reservation}");
    }

    let mut text = format!("held by {}", slot_holder(slot));
    if let Some(age) = slot.age() {
        text += &format!(" since {} ({})", clock_time(age), show_duration(age));
    }
    if let Some(who) = &slot.stop_requested_by {
        text += &format!(", asked to stop by {}", escape(who));
    }

    // Don't show the expiry of a lease that is being renewed, because readers would mistake it for
    // the time at which the job will finish.
    if let Some(left) = slot.lease_left()
        && !slot.is_refreshed()
    {
        text += &format!(", lease expires in {}", show_duration(left));
    }
    if let Some(run) = slot.run() {
        text += &because(run.reason.as_deref());
    }

    // We can't tell who has the file locked, so name both possibilities. It may be a process that
    // the killed run left behind, or flock(1) may have taken the lock since.
    if slot.is_killed {
        text += "; that run was killed, but its leftover processes or another program still hold \
                 the lock";
    }
    text
}

/// Identifies the slot's holder in full, as in `root@web3 pid 4121 (./backup.sh)`.
pub fn slot_holder(slot: &Slot) -> String {
    match slot.run() {
        Some(run) => run.to_string(),
        None => "a program other than tasklock".to_owned(),
    }
}

/// Identifies the slot's holder by name only, as in `root@web3`.
pub fn holder(slot: &Slot) -> String {
    if slot.is_known() {
        escape(&slot.holder.who)
    } else {
        ANOTHER_PROGRAM.to_owned()
    }
}

/// Describes the slot's reservation, if it has one, as in
/// `for the next step of 4711 until 14:02:11 (55s), reason: nightly`.
pub fn reservation(slot: &Slot) -> Option<String> {
    let pipeline = escape(slot.reserved_for.as_ref()?);
    let left = slot.lease_left()?;
    Some(format!(
        "for the next step of {pipeline} until {} ({}){}",
        clock_time_in(left),
        show_duration(left),
        because(slot.holder.reason.as_deref())
    ))
}

/// Says what the slot's holder is doing, as in `backup.sh, nightly`. The command's directory is
/// left out, so that the text fits into a table column.
pub fn command_and_reason(slot: &Slot) -> String {
    let holder = &slot.holder;
    let file_name = holder.command.rsplit('/').next();

    let parts = [
        file_name.filter(|name| !name.is_empty()),
        holder.step_of.as_deref(),
        holder.reason.as_deref(),
    ];
    let parts: Vec<&str> = parts.into_iter().flatten().collect();
    escape(&parts.join(", "))
}
