//! Waits for a lock's holders to finish, after `stop` has asked them to stop or `pause --wait`
//! has paused the lock.
//!
//! We wait while a holder is listed or its file is locked. A Redis server that has lost data may not
//! list a job that is still running. So if Redis has forgotten a run or one of its renewals, we wait
//! until the run's end is recorded, or for a full ttl from noticing the loss. By then, the job has
//! either taken its lock back or been stopped. A run that leaves no record, for example because it
//! gave up before starting its command, looks like such a loss.
//!
//! The stop request or pause stays in effect even if we give up waiting. So the functions here take
//! a `reminder`, which is the message that tells the user so.

use std::collections::HashSet;
use std::thread;
use std::time::Duration;

use anyhow::{Result, bail};
use tracing::warn;

use super::Client;
use crate::model::limits::HISTORY_MAX;
use crate::model::{
    EventCode, Failure, FailureKind, History, Holder, LockName, Slot, SlotState, Status,
};
use crate::output::describe;
use crate::output::log::{self, ALWAYS};
use crate::sys::thread::on_interrupt;
use crate::sys::{Signal, Tick, die_by};
use crate::text::duration::show_duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits until the holders in the snapshot `before` have released the lock, and returns the lock's
/// new status. Runs that have acquired the lock since the snapshot aren't waited for.
///
/// The holders have been asked to stop in the name of `requester`. If the store loses that request,
/// we repeat it.
pub fn until_stopped(
    client: &mut Client,
    name: &LockName,
    before: &Status,
    requester: &Holder,
    deadline: Option<Tick>,
    reminder: &str,
) -> Result<Status> {
    let mut watch = Watch::new(name, before, deadline, reminder);
    loop {
        let lock = client.status(name)?;

        let mut unaware: Vec<Slot> = lock.running().cloned().collect();
        unaware.retain(|slot| {
            slot.run().is_some()
                && slot.stop_requested_by.is_none()
                && has_same_holder(slot, before)
        });
        if !unaware.is_empty() {
            client.retry(|store, timeout| {
                store
                    .admin()
                    .request_stop(name, &unaware, requester, timeout)
            })?;
        }

        if watch.is_over(client, &lock, |slot| may_have_same_holder(slot, before))? {
            return Ok(lock);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until the holders in the snapshot `before` have released the lock, and for any pipeline
/// that held or had reserved the lock in that snapshot. A pipeline reserves the lock between its
/// steps, so this waits for its remaining steps too.
pub fn until_released_and_unreserved(
    client: &mut Client,
    name: &LockName,
    before: &Status,
    deadline: Option<Tick>,
    reminder: &str,
) -> Result<Status> {
    let pipelines: Vec<&str> = before.held().filter_map(Slot::pipeline).collect();
    let is_awaited = |slot: &Slot| {
        may_have_same_holder(slot, before)
            || slot.pipeline().is_some_and(|id| pipelines.contains(&id))
    };

    let mut watch = Watch::new(name, before, deadline, reminder);
    loop {
        let lock = client.status(name)?;
        if watch.is_over(client, &lock, is_awaited)? {
            return Ok(lock);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Whether the current holder of `slot` already held the lock in the snapshot `before`.
fn has_same_holder(slot: &Slot, before: &Status) -> bool {
    before
        .running()
        .any(|earlier| is_same_holder(earlier, slot))
}

/// Whether two records describe the same holder. A script that repeats `acquire --token` gets a new
/// ID, but keeps its slot and its fencing token.
fn is_same_holder(earlier: &Slot, later: &Slot) -> bool {
    let are_runs = earlier.holder.is_run() && later.holder.is_run();
    let is_same_grant = are_runs && earlier.slot == later.slot && earlier.fence == later.fence;
    is_same_grant || earlier.holder.id == later.holder.id
}

/// Like [`has_same_holder`], but allows for a state file that has lost the holder's record, either
/// before the snapshot or since. Until the holder restores that record, the slot seems to be held by
/// another program or by an earlier run.
fn may_have_same_holder(slot: &Slot, before: &Status) -> bool {
    if has_same_holder(slot, before) {
        return true;
    }

    // Leave out runs in Redis, which have a TTL, because `Watch` notices if Redis forgets them.
    let earlier = before.running().find(|earlier| earlier.slot == slot.slot);
    let Some(earlier) = earlier.filter(|earlier| earlier.ttl.is_none()) else {
        return false;
    };

    match earlier.run() {
        // A slot's fencing token only increases, so a lower one means that the record was lost.
        Some(_) => slot.fence < earlier.fence,
        // The snapshot didn't name the holder, so it may be any run that had the slot by then.
        None => slot.run().is_some() && slot.since <= before.now,
    }
}

/// Follows the awaited holders of a lock from one poll to the next.
struct Watch<'a> {
    name: &'a LockName,
    /// The runs that may still be running.
    runs: Vec<AwaitedRun>,
    /// The IDs of the runs that we have reported for not renewing their leases.
    reported: HashSet<String>,
    deadline: Option<Tick>,
    reminder: &'a str,
}

impl<'a> Watch<'a> {
    fn new(
        name: &'a LockName,
        before: &Status,
        deadline: Option<Tick>,
        reminder: &'a str,
    ) -> Watch<'a> {
        Watch {
            name,
            runs: before.running().filter_map(AwaitedRun::new).collect(),
            reported: HashSet::new(),
            deadline,
            reminder,
        }
    }

    /// Whether all awaited holders have finished, given the latest status. Fails if they haven't and
    /// the deadline has passed.
    fn is_over(
        &mut self,
        client: &mut Client,
        lock: &Status,
        is_awaited: impl Fn(&Slot) -> bool,
    ) -> Result<bool> {
        let name = self.name;
        let awaited: Vec<&Slot> = lock.held().filter(|slot| is_awaited(slot)).collect();

        let mut runs: Vec<AwaitedRun> = awaited
            .iter()
            .copied()
            .filter_map(AwaitedRun::new)
            .collect();
        for mut run in self.runs.drain(..) {
            if run.is_forgotten(lock, name, client)? && run.may_still_be_running() {
                runs.retain(|other| !is_same_holder(&run.slot, &other.slot));
                runs.push(run);
            }
        }
        self.runs = runs;

        let state = if let Some(slot) = awaited.first() {
            format!("is still {}; {}", describe::held(slot), self.reminder)
        } else if let Some(run) = self.runs.first() {
            let holder = describe::slot_holder(&run.slot);
            format!(
                "may still be in use by {holder}, because Redis may have lost its data; try again"
            )
        } else {
            return Ok(true);
        };
        if self.deadline.is_some_and(|time| Tick::now() >= time) {
            bail!(Failure::new(
                FailureKind::Busy,
                format!("\"{name}\" {state}")
            ));
        }

        for slot in awaited {
            if slot.has_stopped_renewing()
                && !self.has_lost_renewals(slot)
                && self.reported.insert(slot.holder.id.clone())
            {
                report_missed_renewals(name, slot);
            }
        }
        Ok(false)
    }

    /// Whether Redis has gone back to an earlier lease of `slot`, which then says nothing about its holder.
    fn has_lost_renewals(&self, slot: &Slot) -> bool {
        let mut forgotten = self.runs.iter().filter(|run| run.forgotten_at.is_some());
        forgotten.any(|run| is_same_holder(&run.slot, slot))
    }
}

fn report_missed_renewals(name: &LockName, slot: &Slot) {
    warn!(
        event = EventCode::Waiting.as_str(),
        "{} has stopped renewing \"{name}\", perhaps because its host is down; its lease expires in {}",
        describe::slot_holder(slot),
        show_duration(slot.lease_left().unwrap_or_default())
    );
}

/// A run with a lease.
struct AwaitedRun {
    /// The run's slot, as of the last poll before the store forgot anything.
    slot: Slot,
    ttl: Duration,
    /// When we noticed that the store had forgotten the run's lease.
    forgotten_at: Option<Tick>,
}

impl AwaitedRun {
    /// Returns `None` unless a run holds `slot` with a lease. A lock file has no lease, and the
    /// kernel doesn't forget its holder.
    fn new(slot: &Slot) -> Option<AwaitedRun> {
        slot.run()?;
        Some(AwaitedRun {
            slot: slot.clone(),
            ttl: Duration::from_millis(slot.ttl?),
            forgotten_at: None,
        })
    }

    /// Whether Redis knows less about the run than it did: either it lists an older lease, or it
    /// neither lists the run nor has a record of its end.
    fn is_forgotten(&self, lock: &Status, name: &LockName, client: &mut Client) -> Result<bool> {
        match lock.running().find(|slot| is_same_holder(&self.slot, slot)) {
            Some(listed) => Ok(listed.renewed_at() < self.slot.renewed_at()),
            None => Ok(!self.has_ended(lock, name, client)?),
        }
    }

    /// Whether the lease that Redis has forgotten may still be valid. The first call starts the clock.
    fn may_still_be_running(&mut self) -> bool {
        let now = Tick::now();
        now < *self.forgotten_at.get_or_insert(now) + self.ttl
    }

    /// Whether the store knows that the run has released its slot or has crashed.
    fn has_ended(&self, lock: &Status, name: &LockName, client: &mut Client) -> Result<bool> {
        let fence = self.slot.fence;

        // Fencing tokens only increase, so a missing or lower token means that data was lost.
        let record = lock.slots.iter().find(|slot| slot.slot == self.slot.slot);
        let Some(record) = record.filter(|slot| slot.fence >= fence) else {
            return Ok(false);
        };

        // An expired lease means a crash, unless the record comes from a snapshot.
        if record.fence == fence {
            let is_from_snapshot = self.forgotten_at.is_some() || record.ends < self.slot.now;
            return Ok(record.state(lock.now) != SlotState::Crashed || !is_from_snapshot);
        }

        // Another run has taken the slot, perhaps because the store had forgotten this run.
        let full =
            client.retry(|store, timeout| store.admin().history(name, History::WHOLE, timeout))?;
        let is_recorded = full.runs.iter().any(|run| run.fence == fence);

        // Newer runs may have pushed this run out of a full history, but they would have pushed out
        // the older runs first. A crashed run has no duration, so we can't tell whether it is older.
        let has_older_run = full
            .runs
            .iter()
            .any(|run| run.duration_ms.is_some() && run.ended() < self.slot.since);
        let is_pushed_out = full.runs.len() >= HISTORY_MAX && !has_older_run;
        Ok(is_recorded || is_pushed_out)
    }
}

/// Arranges for Ctrl-C to log `reminder` before it terminates tasklock.
pub fn remind_on_interrupt(reminder: String) {
    // Setting the handler fails if an earlier call has already set it, or if SIGINT is ignored, as
    // it is for a script's background jobs. In both cases, the current disposition is the right
    // one.
    let _ = on_interrupt(move || {
        warn!(target: ALWAYS, event = EventCode::Interrupted.as_str(), "{reminder}");
        log::finish();
        die_by(Signal::INT);
    });
}
