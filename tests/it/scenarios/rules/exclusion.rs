//! Rule 1: no more jobs run than the lock allows.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, OUTAGES, PlayedRun};
use crate::scenarios::step::{Flag, Verb};

/// Two jobs never overlap without an excuse, however briefly.
pub(super) fn check_at_any_moment(history: &History) -> Verdict {
    check_overlaps(history, "jobs overlap", |run| {
        // The manual allows an overlap until the old holder notices that its lock is gone. Deleting
        // lock files is no excuse, because the holder also locks the directory.
        let started = run.job.as_ref().unwrap().started;
        !history.may_overtake_holder(run, started)
            && !history.was_affected_by(&[Verb::StopByForce], started, started)
    })
}

pub(super) fn check(history: &History) -> Verdict {
    check_overlaps(history, "jobs overlap for too long", |_| true)?;

    let is_new = |run: &&PlayedRun| run.start_round() == Some(history.now.round);
    for run in history.runs.iter().filter(is_new) {
        check_pause(history, run)?;
        check_reservation(history, run)?;
        check_min_hold(history, run)?;
        check_repetition(history, run)?;
    }
    Ok(())
}

fn check_overlaps(
    history: &History,
    symptom: &'static str,
    has_no_excuse: impl Fn(&PlayedRun) -> bool,
) -> Verdict {
    let accused: Vec<&PlayedRun> = history.working().filter(|run| has_no_excuse(run)).collect();
    let started = |run: &PlayedRun| run.job.as_ref().unwrap().started.time;

    for run in accused {
        let slot = run.job.as_ref().unwrap().slot;
        if slot.is_some_and(|slot| slot >= run.slots()) {
            broken!(1, "a slot is out of range", "{} has {slot:?}", run.name);
        }

        let is_earlier = |other: &&PlayedRun| other.is_working() && started(other) <= started(run);
        let earlier: Vec<&PlayedRun> = history.others(run).filter(is_earlier).collect();
        if let Some(other) = earlier.iter().find(|other| conflict(history, run, other)) {
            broken!(1, symptom, "{} runs beside {}", run.name, other.name);
        }

        // Counting also covers the scripts, whose slots are unknown.
        let limits = earlier.iter().map(|other| other.slots());
        let limit = limits.fold(run.slots(), u32::max);
        if earlier.len() as u32 >= limit {
            broken!(1, symptom, "{} jobs run", earlier.len() + 1);
        }
    }
    Ok(())
}

/// Whether two runs that have both started can't have the lock together.
fn conflict(history: &History, one: &PlayedRun, other: &PlayedRun) -> bool {
    let shuts_out =
        |outer: &PlayedRun, run: &PlayedRun| outer.is_exclusive() && !history.is_inside(run, outer);
    let slot = |run: &PlayedRun| run.job.as_ref().unwrap().slot;

    shuts_out(one, other)
        || shuts_out(other, one)
        || (slot(one).is_some() && slot(one) == slot(other))
}

fn check_pause(history: &History, run: &PlayedRun) -> Verdict {
    let round = history.now.round;
    let may_have_ended =
        history.happened(&[Verb::Resume], round..) || history.happened(&LOSSES, round..);

    if history.previous_status.is_paused && !may_have_ended {
        broken!(1, "a job starts during a pause", "{}", run.name);
    }
    Ok(())
}

fn check_reservation(history: &History, run: &PlayedRun) -> Verdict {
    let Some(pipeline) = history.previous_status.reserved_for.as_deref() else {
        return Ok(());
    };
    let round = history.now.round;

    let can_end_it = |other: &PlayedRun| {
        let is_active = other.exit_round().is_none_or(|exit| exit == round);
        is_active && (other.pipeline() == Some(pipeline) || other.replaces_holders())
    };
    let frees = [
        Verb::Stop,
        Verb::StopByForce,
        Verb::ReleasePipeline,
        Verb::Forget,
    ];
    let may_have_ended = history.runs.iter().any(can_end_it)
        || history.happened(&frees, round..)
        || history.happened(&LOSSES, round..);

    if !may_have_ended {
        let name = &run.name;
        broken!(
            1,
            "a job starts during a reservation",
            "{name}, although {pipeline} has the lock"
        );
    }
    Ok(())
}

fn check_min_hold(history: &History, run: &PlayedRun) -> Verdict {
    for earlier in history.others(run) {
        let has_finished_normally = history.was_told_to_finish(earlier)
            && !history.was_cancelled(earlier)
            && earlier.lost.is_none();
        let holds_on = earlier.has(Flag::MinHold) && earlier.pipeline().is_none();
        if !holds_on || !has_finished_normally || !earlier.started_before(run) {
            continue;
        }

        let since = earlier.start_round().unwrap();
        let may_have_ended = history.happened(&[Verb::StopByForce, Verb::Forget], since..)
            || history
                .runs
                .iter()
                .any(|other| may_have_ended_hold(history, other, earlier, run))
            || history.happened(&LOSSES, since..);
        // A nested run could only have its slot beside an exclusive job, which then holds on to nothing.
        let is_nested = run.has(Flag::Inside) || earlier.has(Flag::Inside);
        if !may_have_ended && !is_nested && conflict(history, run, earlier) {
            broken!(
                1,
                "a job starts during a minimum hold",
                "{} after {}",
                run.name,
                earlier.name
            );
        }
    }
    Ok(())
}

/// Whether `other` is a rerun that may have got the lock after `earlier`, and no later than `run`.
fn may_have_ended_hold(
    history: &History,
    other: &PlayedRun,
    earlier: &PlayedRun,
    run: &PlayedRun,
) -> bool {
    if !other.has(Flag::Rerun) || other.is(earlier) {
        return false;
    }
    if other.job.is_some() {
        return !other.started_before(earlier) && !run.started_before(other);
    }

    // A rerun may have been granted the lock, and been interrupted before its job could say so.
    let was_interrupted = history.was_cancelled(other)
        || other.lost.is_some()
        || history.was_affected_by(&OUTAGES, other.launched, history.now);
    let was_over = other
        .exit_round()
        .is_some_and(|exit| Some(exit) < earlier.start_round());
    was_interrupted && !was_over
}

/// The `--once-*` options keep a job from running again after a success.
fn check_repetition(history: &History, run: &PlayedRun) -> Verdict {
    for earlier in history.others(run) {
        let has_succeeded = earlier.exit_code() == Some(0) && !history.was_cancelled(earlier);
        let was_over = earlier.started_before(run)
            && (conflict(history, run, earlier) || earlier.exit_round() < Some(run.launched.round));
        if !has_succeeded || !was_over || earlier.has(Flag::Script) {
            continue;
        }

        // For a rerun, only a job counts that was told to finish during the rerun's wait.
        let has_waited_for_it = history.arrived_in_calm(run)
            && history.steps.iter().any(|played| {
                let is_success =
                    played.step.verb == Verb::Succeed && played.step.target == earlier.name;
                is_success && played.began.round > run.launched.round
            });
        if run.has(Flag::Rerun) && !has_waited_for_it {
            continue;
        }

        let since = earlier.start_round().unwrap();
        if history.happened(&[Verb::Forget], since..) || history.happened(&LOSSES, since..) {
            continue;
        }

        // Only the last step of a pipeline counts as a success, but any step records its key.
        let counts = earlier.pipeline().is_none() || earlier.has(Flag::Keep);
        let has_period = |run: &PlayedRun| run.has(Flag::OncePer) && !run.has(Flag::Rerun);
        let same_period = run.has(Flag::OnceSince) || (has_period(run) && has_period(earlier));
        let key = run.options.value(Flag::OnceKey);
        let may_have_changed_key = |other: &PlayedRun| {
            let has_other_key =
                other.has(Flag::OnceKey) && other.options.value(Flag::OnceKey) != key;
            has_other_key && other.exit_round().is_none_or(|exit| exit >= since)
        };
        let same_key = key.is_some()
            && earlier.options.value(Flag::OnceKey) == key
            && !history.runs.iter().any(may_have_changed_key);

        if (counts && same_period) || same_key {
            broken!(
                1,
                "a job that is done runs again",
                "{} after {}",
                run.name,
                earlier.name
            );
        }
    }
    Ok(())
}
