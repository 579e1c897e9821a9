//! Rule 5: a run that displaces others then starts, and never displaces a newer run or its own pipeline.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, PlayedRun};
use crate::scenarios::status::Status;
use crate::scenarios::step::{Flag, Verb};

pub(super) fn check(history: &History) -> Verdict {
    for victim in &history.runs {
        let Some(name) = &victim.replaced_by else {
            continue;
        };
        let Some(run) = history.run(name).filter(|run| run.has(Flag::Replace)) else {
            broken!(
                5,
                "a run is displaced without --replace",
                "{} by {name}",
                victim.name
            );
        };

        if let Some(symptom) = reason_to_spare(history, run, victim) {
            broken!(5, symptom, "{name} displaced {}", victim.name);
        }
        // After a data loss, a run can't see the minimum hold of a holder that hasn't restored its record
        // yet, so the run may displace another run and still be refused.
        let displaced_at = victim.exit.map_or(history.now, |exit| exit.seen);
        let was_misled = history.was_affected_by(&LOSSES, displaced_at, displaced_at);
        if !was_misled && gave_up_predictably(history, run) {
            broken!(
                5,
                "a run displaces another and then gives up",
                "{name} displaced {}",
                victim.name
            );
        }
    }
    Ok(())
}

/// Why `run` certainly must not displace `victim`.
fn reason_to_spare(history: &History, run: &PlayedRun, victim: &PlayedRun) -> Option<&'static str> {
    if run.is(victim) || history.is_inside(run, victim) {
        return Some("a run displaces itself");
    }
    if run.shares_pipeline_with(victim) {
        return Some("a run displaces its own pipeline");
    }
    let is_older_step = |step: &PlayedRun| {
        step.shares_pipeline_with(victim) && step.launched.round <= run.launched.round
    };
    // A holder can be stopped before its job has reported that it has started.
    let had_lock = victim.job.is_some() || victim.lost.is_some();
    let is_in_older_pipeline = had_lock && history.runs.iter().any(is_older_step);
    if victim.launched.round > run.launched.round && !is_in_older_pipeline {
        return Some("a run displaces a newer run");
    }
    if run.sequence().is_some()
        && victim.sequence() > run.sequence()
        && !has_lost_sequence(history, victim)
    {
        return Some("a run displaces a higher --sequence");
    }
    if run.replaces_holders() {
        return None;
    }

    if victim.job.is_some() {
        return Some("--replace waiting stops a holder");
    }
    let has_lock =
        |step: &PlayedRun| step.shares_pipeline_with(victim) && held_throughout(history, step, run);
    let is_current = history.runs.iter().any(has_lock);
    is_current.then_some("--replace waiting cuts into the current pipeline")
}

/// Whether the store may have lost the `--sequence` number of `holder` while its job was running. The
/// numbers then start afresh (guarantee 8).
fn has_lost_sequence(history: &History, holder: &PlayedRun) -> bool {
    let until = holder.exit_round().unwrap_or(history.now.round);
    holder.start_round().is_some_and(|since| {
        history.happened(
            &[Verb::LoseData, Verb::Flush, Verb::DeleteAllFiles],
            since..=until,
        )
    })
}

/// Whether `holder` had the lock for the whole round in which `run` arrived.
fn held_throughout(history: &History, holder: &PlayedRun, run: &PlayedRun) -> bool {
    let round = run.launched.round;
    let was_running = holder.job.as_ref().is_some_and(|job| {
        job.started.round < round && job.finished.is_none_or(|finished| finished.round > round)
    });
    was_running && history.arrived_in_calm(run)
}

/// Whether `run` exited without starting, for a reason that was there when it arrived.
fn gave_up_predictably(history: &History, run: &PlayedRun) -> bool {
    if run.job.is_some() || history.was_cancelled(run) || !history.arrived_in_calm(run) {
        return false;
    }

    // Nothing else happens in a calm round, so the reason can't have arisen later.
    if run.exit_round() == Some(run.launched.round) {
        return true;
    }

    let is_foreign = |other: &PlayedRun| history.user(other) != history.user(run);
    let can_be_reason = |other: &&PlayedRun| {
        let holds_on = run.was_skipped_as("min_hold") && other.has(Flag::MinHold);
        holds_on || (run.exit_code() == Some(77) && is_foreign(other))
    };
    let reasons = history.others(run).filter(can_be_reason);
    let last_start = reasons.filter_map(PlayedRun::start_round).max();

    // A run with --slots may have counted on another slot.
    run.is_exclusive() && last_start.is_some_and(|start| start < run.launched.round)
}

/// A run with `--replace` doesn't wait behind a run that it should have displaced.
pub(super) fn check_progress(history: &History, status: &Status) -> Verdict {
    if let Some(name) = status.asked_to_stop.first() {
        broken!(5, "a holder ignores a request to stop", "{name}");
    }

    for run in history.waiters() {
        let is_new = run.launched.round == history.now.round;
        if !is_new || !run.has(Flag::Replace) || !history.arrived_in_calm(run) {
            continue;
        }
        if may_hold_back(history, status, run) {
            continue;
        }

        for other in history.others(run) {
            let is_waiting = other.is_waiting() && !history.is_suspended(other);
            let is_holding = other.is_working() && run.replaces_holders() && run.is_exclusive();
            // A waiting step may belong to the pipeline that has the lock.
            let is_spared = reason_to_spare(history, run, other).is_some()
                || (is_waiting && other.has(Flag::StepOf));
            if (is_waiting || is_holding) && !is_spared {
                broken!(
                    5,
                    "an older run isn't displaced",
                    "{} by {}",
                    other.name,
                    run.name
                );
            }
        }
    }
    Ok(())
}

/// Whether something may keep `run` from starting, in which case it displaces nobody.
fn may_hold_back(history: &History, status: &Status, run: &PlayedRun) -> bool {
    let is_obstacle = |other: &PlayedRun| {
        let is_present = other.exit.is_none();
        let is_newer = run.sequence().is_some() && other.sequence() > run.sequence();
        let is_foreign = !history.store.is_redis() && history.user(other) != history.user(run);
        other.has(Flag::MinHold) || (is_present && (is_newer || is_foreign))
    };

    // A run that belongs to a holder displaces no waiter.
    let is_earlier_step =
        |other: &PlayedRun| run.shares_pipeline_with(other) && other.start_round().is_some();
    let belongs_to_holder = run.has(Flag::Inside) || history.others(run).any(is_earlier_step);

    status.is_paused || belongs_to_holder || history.others(run).any(is_obstacle)
}
