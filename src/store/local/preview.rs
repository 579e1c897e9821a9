//! Answers `--dry-run` with the checks that `acquire.rs` makes, and then discards the state.

use std::time::Duration;

use super::error::Result;
use super::files::LockFiles;
use super::open::check_creatable;
use super::queue::{Line, Queue};
use super::reconcile::{mark_if_killed, read_state, reconcile_higher_slots, reconcile_slot};
use super::state::{Candidate, Ruling, State, Vacancy};
use super::state_file::Patience;
use super::waiting::Place;
use super::{LocalStore, directory, now, slot_lock};
use crate::model::{Attempt, Claim, Detail, Skip};

/// Returns what would keep a new run from starting, or `None` if it would be granted the lock.
pub fn preview(
    store: &LocalStore,
    claim: &Claim,
    attempt: Attempt,
    timeout: Duration,
) -> Result<Option<Skip>> {
    if store.uses_default_directory()
        && let Some(path) = directory::missing_default()?
    {
        check_creatable(&path)?;
        return Ok(None);
    }

    let started_at = now() - attempt.waited;
    let candidate = Candidate {
        claim,
        waits: attempt.waits,
        is_first: true,
        started_at,
        first_started_at: started_at,
    };

    // Probe the lock files while the state file is locked, so that no run can see the probe.
    let files = store.files(&claim.name)?;
    let patience = Patience::of_request(timeout);
    if files.has_state_file()? {
        let (files, mut state_file) = store.open(&claim.name, patience)?;
        return check(&files, state_file.state_mut(), &candidate);
    }

    check_creatable(&files.state_path())?;
    let mut state = read_state(&files, Detail::Summary, patience)?;
    check(&files, &mut state, &candidate)
}

fn check(files: &LockFiles, state: &mut State, candidate: &Candidate<'_>) -> Result<Option<Skip>> {
    let claim = candidate.claim;
    let mut queue = Queue::read(files);
    state.restart_future_reservation(now());

    let vacancy = find_vacancy(files, state, claim)?;
    let now = now();
    let ahead = Place::default().waiter_ahead(&mut queue, Line::of(claim, state, now));
    let waiter_ahead = ahead.map(|ticket| ticket.holder());

    let mut reason = match state.judge(candidate, vacancy, waiter_ahead, now) {
        Ruling::Start => return Ok(None),
        Ruling::Blocked(reason) | Ruling::GiveUp(reason) => reason,
    };
    if let Skip::Held(held) = &mut reason {
        mark_if_killed(held, files, now);
    }
    Ok(Some(reason))
}

fn find_vacancy(files: &LockFiles, state: &mut State, claim: &Claim) -> Result<Vacancy> {
    let now = now();
    reconcile_slot(state, files, 0, now)?;
    reconcile_higher_slots(state, files, claim, now)?;

    for number in state.vacant_slots(claim, now) {
        if slot_lock::can_lock(files, number, state.slots.get(&number))? {
            return Ok(Vacancy::Found);
        }
        state.reconcile(number, true, now);
    }
    Ok(Vacancy::NotFound)
}
