//! The operations behind subcommands such as `status` and `pause`.

use std::fs;
use std::time::Duration;

use wildmatch::WildMatch;

use super::error::{Error, Result};
use super::files::LockFiles;
use super::queue::{Line, Queue};
use super::reconcile::{read_state, reconcile};
use super::state::State;
use super::state_file::Patience;
use super::stop::{StopKind, stop};
use super::{LocalStore, now, output, preview, stop_request};
use crate::model::{
    Attempt, Claim, Detail, EndReservation, Forget, History, Holder, Holders, LockName,
    OutputChange, Participant, PauseRequest, Replacement, Reported, SavedOutputs, Skip, Slot,
    SlotState, Status, StoreError, StoreTime, Waiter,
};
use crate::store::{self, Listed, Listing, LockAdmin, without_runs};

impl LockAdmin for LocalStore {
    fn status(
        &mut self,
        name: &LockName,
        detail: Detail,
        timeout: Duration,
    ) -> store::Result<Status> {
        let (_name, history) =
            read_lock(&self.files(name)?, detail, timeout).map_err(about_one_lock)?;
        Ok(history.lock)
    }

    fn history(
        &mut self,
        name: &LockName,
        period: Duration,
        timeout: Duration,
    ) -> store::Result<History> {
        let detail = Detail::Recent(period);
        let (_name, history) =
            read_lock(&self.files(name)?, detail, timeout).map_err(about_one_lock)?;
        Ok(history)
    }

    fn holders(&mut self, name: &LockName, timeout: Duration) -> store::Result<Holders> {
        let patience = Patience::of_request(timeout);
        let state =
            read_state(&self.files(name)?, Detail::Summary, patience).map_err(about_one_lock)?;

        let now = now();
        let slots = state.slots.into_values();
        let held =
            slots.filter(|slot| matches!(slot.state(now), SlotState::Held | SlotState::Foreign));
        Ok(held.map(|slot| (slot.slot, slot.holder)).collect())
    }

    fn list(
        &mut self,
        pattern: &str,
        detail: Detail,
        timeout: Duration,
    ) -> store::Result<Listing<'_>> {
        Ok(without_runs(read_matching(self, pattern, detail, timeout)?))
    }

    fn list_histories(
        &mut self,
        pattern: &str,
        period: Duration,
        timeout: Duration,
    ) -> store::Result<Listing<'_, History>> {
        read_matching(self, pattern, Detail::Recent(period), timeout)
    }

    fn preview(
        &mut self,
        claim: &Claim,
        attempt: Attempt,
        timeout: Duration,
    ) -> store::Result<Option<Skip>> {
        Ok(preview::preview(self, claim, attempt, timeout)?)
    }

    fn saved_output(&mut self, name: &LockName, _timeout: Duration) -> store::Result<SavedOutputs> {
        Ok(output::read(&self.files(name)?.state_path())?)
    }

    fn change_output(
        &mut self,
        name: &LockName,
        change: &OutputChange,
        _timeout: Duration,
    ) -> store::Result<()> {
        Ok(output::change(&self.files(name)?.state_path(), change)?)
    }

    fn reported(
        &mut self,
        name: &LockName,
        timeout: Duration,
    ) -> store::Result<(Reported, StoreTime)> {
        let state = read_state(
            &self.files(name)?,
            Detail::Summary,
            Patience::of_request(timeout),
        )?;
        Ok((state.reported, now()))
    }

    fn change_reported(
        &mut self,
        name: &LockName,
        change: &mut dyn FnMut(&mut Reported, StoreTime),
        timeout: Duration,
    ) -> store::Result<()> {
        let (files, mut state_file) = self.open(name, Patience::of_request(timeout))?;
        let stored = state_file.state().reported.clone();

        change(&mut state_file.state_mut().reported, now());
        if state_file.state().reported != stored {
            self.save(&files, &mut state_file)?;
        }
        Ok(())
    }

    fn pause(
        &mut self,
        name: &LockName,
        request: &PauseRequest,
        timeout: Duration,
    ) -> store::Result<()> {
        Ok(self.edit(name, timeout, |state| state.begin_pause(request, now()))?)
    }

    fn resume(&mut self, name: &LockName, timeout: Duration) -> store::Result<()> {
        Ok(self.edit(name, timeout, |state| state.end_pause(now()))?)
    }

    fn request_stop(
        &mut self,
        name: &LockName,
        slots: &[Slot],
        requester: &Holder,
        timeout: Duration,
    ) -> store::Result<()> {
        Ok(stop(
            self,
            name,
            slots,
            StopKind::Request(requester),
            timeout,
        )?)
    }

    fn check_permission_to_stop(&mut self, name: &LockName, slots: &[Slot]) -> store::Result<()> {
        let files = self.files(name)?;
        for slot in slots.iter().filter(|slot| slot.run().is_some()) {
            stop_request::check_permission(&files, slot)?;
        }
        Ok(())
    }

    fn replace(
        &mut self,
        name: &LockName,
        replacement: &Replacement,
        slots: &[Slot],
        timeout: Duration,
    ) -> store::Result<()> {
        // The caller may hold the lock, and then must not open the lock files; see `Hold`.
        if slots.is_empty() {
            let record = |state: &mut State| state.record_replacement(replacement, now());
            return Ok(self.edit(name, timeout, record)?);
        }
        let kind = StopKind::Replace(replacement);
        Ok(stop(self, name, slots, kind, timeout)?)
    }

    fn force_unlock(
        &mut self,
        name: &LockName,
        slots: &[Slot],
        timeout: Duration,
    ) -> store::Result<()> {
        Ok(stop(self, name, slots, StopKind::Force, timeout)?)
    }

    fn end_reservation(
        &mut self,
        name: &LockName,
        pipeline: &str,
        timeout: Duration,
    ) -> store::Result<EndReservation> {
        // Don't create a state file for a mistyped name.
        if !self.files(name)?.has_state_file()? {
            return Ok(EndReservation::NotReserved);
        }

        let (files, mut state_file) = self.open(name, Patience::of_request(timeout))?;
        let state = state_file.state_mut();
        let now = now();
        reconcile(state, &files, now)?;

        let reply = state.end_reservation(pipeline, now);
        if reply == EndReservation::Ended {
            self.commit(&files, state_file)?;
        }
        Ok(reply)
    }

    fn forget(&mut self, name: &LockName, timeout: Duration) -> store::Result<Forget> {
        let (files, mut state_file) = self.open(name, Patience::of_request(timeout))?;
        let now = now();
        reconcile(state_file.state_mut(), &files, now)?;

        let state = state_file.state();
        if let Some(held) = state.occupied(now).next() {
            return Ok(Forget::Held(held));
        }

        let mut queue = Queue::read(&files);
        let (waiters, count) = queue.describe();
        if count > 0 {
            let first = waiters.into_iter().next().unwrap_or_default();
            return Ok(Forget::Awaited(first.holder));
        }

        // Looking for a live waiter removes all the others, and with them the files of the queue.
        queue.first(Line::Everyone);
        queue.save();

        let reply = match state.once.key {
            Some(_) => Forget::KeyForgotten,
            None => Forget::Forgotten,
        };
        output::delete(state_file.path());
        state_file.forget(&files)?;
        Ok(reply)
    }

    /// The kernel has already unlocked the file. But flock(1) may have taken it at once, so the
    /// waiters must no longer count on the recorded holder to wake them.
    fn expire(&mut self, claim: &Claim, slot: u32, timeout: Duration) -> store::Result<()> {
        if !self.files(&claim.name)?.has_state_file()? {
            return Ok(());
        }
        Ok(self.edit(&claim.name, timeout, |state| {
            if let Some(record) = state.slots.get_mut(&slot)
                && record.token == claim.token.as_str()
            {
                record.wakes_waiters = false;
                record.gone_at = Some(now());
            }
        })?)
    }

    fn retire(
        &mut self,
        name: &LockName,
        participant: &Participant,
        timeout: Duration,
    ) -> store::Result<()> {
        let retired = Participant {
            is_retired: true,
            ..participant.clone()
        };
        Ok(self.edit(name, timeout, |state| state.record_request(retired))?)
    }

    fn erase(&mut self, claim: &Claim, _timeout: Duration) {
        // This is a best-effort cleanup after a trial run by `tasklock doctor`, so errors are
        // ignored.
        if let Ok(files) = self.files(&claim.name) {
            let _ = fs::remove_file(files.state_path());
            let _ = fs::remove_file(files.slot_path(0));
        }
    }
}

/// Reads a lock's state and its queue. Also returns the lock's name, if the state file has it.
fn read_lock(
    files: &LockFiles,
    detail: Detail,
    timeout: Duration,
) -> Result<(Option<LockName>, History)> {
    let state = read_state(files, detail, Patience::of_request(timeout))?;
    let name = state.name.parse().ok();
    let (waiters, count) = Queue::read(files).describe();

    let mut history = state.into_history(now());
    history.lock.waiting = Some(count);
    history.lock.waiters = waiters.into_iter().map(Waiter::from).collect();
    Ok((name, history))
}

/// Converts an error of [`read_lock`], which only touches the files of one lock.
fn about_one_lock(error: Error) -> StoreError {
    StoreError {
        is_about_one_lock: true,
        ..error.into()
    }
}

/// Lists the locks that match `pattern`, each with the runs that `detail` calls for.
fn read_matching(
    store: &mut LocalStore,
    pattern: &str,
    detail: Detail,
    timeout: Duration,
) -> store::Result<Listing<'static, History>> {
    let pattern = WildMatch::new(pattern);
    let mut candidates = LockFiles::find_all(&store.lock_directory()?)?;

    // Keep locks with hashed file names for now. We need to read their state files to get the
    // real names before we can match the pattern.
    candidates.retain(|name, files| files.has_hashed_name() || pattern.matches(name.as_str()));

    let listing = candidates
        .into_iter()
        .filter_map(move |(name, files)| read_listed(name, &files, &pattern, detail, timeout));
    Ok(Box::new(listing.map(Ok)))
}

/// Reads one lock for a listing. Returns `None` if the lock doesn't match `pattern`, has no
/// records, or is another program's file that we can't use.
fn read_listed(
    name_from_file: LockName,
    files: &LockFiles,
    pattern: &WildMatch,
    detail: Detail,
    timeout: Duration,
) -> Option<Listed<History>> {
    let (name, history) = match read_lock(files, detail, timeout) {
        Ok(found) => found,
        // Many programs keep private files or symbolic links named `*.lock` in /run/lock.
        Err(_) if matches!(files.has_state_file(), Ok(false)) => return None,
        Err(error) => return Some(Listed::Unreadable(name_from_file, about_one_lock(error))),
    };

    let name = name.unwrap_or(name_from_file);
    let is_wanted = history.lock.is_recorded() && pattern.matches(name.as_str());
    is_wanted.then_some(Listed::Lock(name, history))
}
