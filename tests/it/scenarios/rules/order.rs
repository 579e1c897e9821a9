//! Rule 3: waiters start in order. Rule 4: no lower `--sequence` starts after a higher one.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, Moment, OUTAGES, PlayedRun};
use crate::scenarios::step::{Flag, Verb};

pub(super) fn check(history: &History) -> Verdict {
    let is_new = |run: &&PlayedRun| run.start_round() == Some(history.now.round);
    for run in history.runs.iter().filter(is_new) {
        for other in history.others(run) {
            check_sequence(history, run, other)?;

            let started = run.job.as_ref().unwrap().started;
            let was_passed = other.is_waiting() || run.started_before(other);
            if was_passed && is_ahead(history, other, run, started) {
                broken!(
                    3,
                    "a waiter is overtaken",
                    "{} started before {}",
                    run.name,
                    other.name
                );
            }
        }
    }
    Ok(())
}

/// Whether `waiter` certainly has its turn before `run` at the moment `when`.
pub(super) fn is_ahead(
    history: &History,
    waiter: &PlayedRun,
    run: &PlayedRun,
    when: Moment,
) -> bool {
    if !waiter.has_queued || waiter.launched.round >= run.launched.round {
        return false;
    }

    // Nested runs go first, and so do the steps of a pipeline that has had the lock.
    let has_had_lock = |step: &PlayedRun| {
        let may_have_started =
            step.job.is_some() || step.lost.is_some() || history.was_signalled(step);
        step.shares_pipeline_with(run) && may_have_started
    };
    if run.has(Flag::Inside) || history.others(run).any(has_had_lock) {
        return false;
    }

    // A waiter that was out of touch may have lost its place to the runs that had arrived by then.
    let since_arrival = |verbs: &[Verb]| history.was_affected_by(verbs, run.launched, when);
    let was_suspended = history.is_suspended(waiter)
        || (history.was_told(waiter, &[Verb::Continue]) && since_arrival(&[Verb::Continue]));
    !was_suspended && !since_arrival(&LOSSES) && !since_arrival(&OUTAGES)
}

fn check_sequence(history: &History, run: &PlayedRun, newer: &PlayedRun) -> Verdict {
    if run.sequence().is_none() || newer.sequence() <= run.sequence() {
        return Ok(());
    }

    // The numbers have a backup, so deleting only the state file is no excuse.
    let erasures = [Verb::Forget, Verb::LoseData, Verb::DeleteAllFiles];
    let recorded = newer.start_round().unwrap_or(newer.launched.round);
    if history.happened(&erasures, recorded..) {
        return Ok(());
    }
    if history.happened(&[Verb::Flush], recorded..) && !restores_after_flush(history, newer) {
        return Ok(());
    }

    let (name, newer_name) = (&run.name, &newer.name);
    if newer.started_before(run) {
        broken!(4, "an outdated job starts", "{name} after {newer_name}");
    }
    if newer.launched.round < history.now.round && was_done_on_a_free_lock(history, newer) {
        broken!(
            4,
            "an outdated job starts after a build that was done",
            "{name} after {newer_name}"
        );
    }
    Ok(())
}

/// Whether `run` held the lock at the latest flush, and nothing has kept it from restoring its number.
fn restores_after_flush(history: &History, run: &PlayedRun) -> bool {
    let Some(job) = &run.job else {
        return false;
    };
    let has_finished_before = job
        .finished
        .is_some_and(|finished| history.happened(&[Verb::Flush], finished.round + 1..));

    let since_start = |verbs: &[Verb]| history.happened(verbs, job.started.round..);
    let is_hindered = since_start(&[Verb::Kill, Verb::Crash, Verb::StopByForce])
        || since_start(&OUTAGES)
        || history.ancestors(run).any(|outer| outer.lost.is_some());
    !has_finished_before && !is_hindered
}

/// A run that `--once-key` skips records its number, unless another run holds or reserves the lock.
fn was_done_on_a_free_lock(history: &History, run: &PlayedRun) -> bool {
    let round = run.launched.round;
    let may_have_had_lock = |other: &PlayedRun| {
        let was_gone = other.exit_round().is_some_and(|exit| exit < round);
        let keeps_lock =
            other.has(Flag::MinHold) || (other.has(Flag::StepOf) && !other.has(Flag::Keep));
        other.launched.round <= round && (!was_gone || keeps_lock)
    };

    run.was_skipped_as("done_for_key")
        && history.arrived_in_calm(run)
        && !history.others(run).any(may_have_had_lock)
}
