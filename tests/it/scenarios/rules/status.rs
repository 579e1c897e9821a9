//! Rule 6: `status --json` agrees with reality.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, PlayedRun};
use crate::scenarios::status::Status;
use crate::scenarios::step::{Flag, Verb};

/// How long Redis may list a waiter that was killed.
const KILLED_WAITER_SECONDS: u64 = 70;

/// These checks are independent, so that a scenario can go on without one that has failed.
pub(super) const CHECKS_OF_RUNS: [fn(&History, &Status) -> Verdict; 3] =
    [check_free, check_holders, check_waiters];

fn check_free(history: &History, status: &Status) -> Verdict {
    let most_slots = history.runs.iter().map(PlayedRun::slots).max().unwrap_or(1);
    let is_full = history.working().count() as u32 >= most_slots;

    // A semaphore counts as free for as long as it has a free slot.
    let fills_lock = |run: &&PlayedRun| run.is_exclusive() || is_full;
    if let Some(run) = history
        .working()
        .find(fills_lock)
        .filter(|_| status.is_free)
    {
        broken!(6, "status says free while a job runs", "{}", run.name);
    }

    let has_obstacle = status.is_paused || status.is_in_min_hold || status.reserved_for.is_some();
    if !status.is_free && status.holders.is_empty() && !has_obstacle {
        broken!(6, "status says busy without a reason", "{status:?}");
    }
    Ok(())
}

fn check_holders(history: &History, status: &Status) -> Verdict {
    for run in history.working() {
        if !status.holders.contains(&run.name) {
            broken!(6, "status omits a holder", "{}, in {status:?}", run.name);
        }
    }
    for name in &status.holders {
        if !history.run(name).is_some_and(PlayedRun::is_working) {
            broken!(6, "status lists a holder that is gone", "{name}");
        }
    }
    Ok(())
}

fn check_waiters(history: &History, status: &Status) -> Verdict {
    for run in history.waiters() {
        if !status.waiters.contains(&run.name) {
            broken!(6, "status omits a waiter", "{}, in {status:?}", run.name);
        }
    }
    for name in &status.waiters {
        let run = history.run(name);
        if !run.is_some_and(|run| may_be_queued(history, run)) {
            broken!(6, "status lists a waiter that is gone", "{name}");
        }
    }
    if status.waiting != status.waiters.len() {
        broken!(6, "status miscounts the waiters", "{status:?}");
    }
    Ok(())
}

fn may_be_queued(history: &History, run: &PlayedRun) -> bool {
    let Some(exit) = run.exit else {
        return run.is_waiting();
    };

    let was_killed = matches!(exit.code, None | Some(137));
    let lingers_until = exit.seen.time + history.pace.seconds(KILLED_WAITER_SECONDS);
    history.store.is_redis() && was_killed && history.now.time < lingers_until
}

/// The status shows a pause, a reservation or a minimum hold if there must be one, and only if there may be.
pub(super) fn check_obstacles(history: &History, status: &Status) -> Verdict {
    check_pause(history, status)?;
    check_reservation(history, status)?;

    let may_hold_on = |run: &PlayedRun| {
        let may_have_started = run.job.is_some() || run.skipped.is_none();
        let was_ended = run
            .exit_round()
            .is_some_and(|exit| history.happened(&[Verb::StopByForce], exit + 1..));
        run.has(Flag::MinHold) && may_have_started && !was_ended
    };
    if status.is_in_min_hold && !history.runs.iter().any(may_hold_on) {
        broken!(6, "a minimum hold comes from nowhere", "{status:?}");
    }
    Ok(())
}

fn check_pause(history: &History, status: &Status) -> Verdict {
    let was_paused = history.last_of(&[Verb::Pause, Verb::Resume], "") == Some(Verb::Pause);

    // The driver waits until a recovery pause is over, even if that pause has replaced a user's lost pause.
    if status.is_recovering || (status.is_paused && !was_paused) {
        broken!(6, "a pause comes from nowhere", "{status:?}");
    }

    let verbs = [&[Verb::Pause, Verb::Resume][..], &LOSSES].concat();
    if !status.is_paused && history.last_of(&verbs, "") == Some(Verb::Pause) {
        broken!(6, "a pause has vanished", "{status:?}");
    }
    Ok(())
}

fn check_reservation(history: &History, status: &Status) -> Verdict {
    // The runs that may have been the last to get the lock.
    let outer_runs = || {
        history
            .runs
            .iter()
            .filter(|run| run.job.is_some() && !run.has(Flag::Inside))
    };
    let is_last = |run: &&PlayedRun| !outer_runs().any(|later| run.started_before(later));
    let last_runs: Vec<&PlayedRun> = outer_runs().filter(is_last).collect();

    if let Some(pipeline) = status.reserved_for.as_deref() {
        let is_step = |run: &PlayedRun| run.pipeline() == Some(pipeline);
        // A step that is already waiting goes before other pipelines, whatever happened before it.
        let has_waiting_step = history
            .runs
            .iter()
            .any(|run| is_step(run) && run.is_waiting());
        let may_be_reserved = last_runs
            .iter()
            .any(|run| is_step(run) && may_reserve(history, run));
        if !has_waiting_step && !may_be_reserved {
            broken!(
                2,
                "the lock is reserved for a pipeline that is over",
                "{pipeline}"
            );
        }
    }

    if let [step] = last_runs[..]
        && must_reserve(history, step)
        && status.reserved_for.as_deref() != step.pipeline()
    {
        broken!(
            6,
            "a reservation has vanished",
            "after {}, in {status:?}",
            step.name
        );
    }
    Ok(())
}

fn may_reserve(history: &History, step: &PlayedRun) -> bool {
    let is_freed_later = history.steps.iter().any(|played| {
        let frees = match played.step.verb {
            Verb::Stop | Verb::StopByForce => true,
            Verb::ReleasePipeline => Some(played.step.target.as_str()) == step.pipeline(),
            _ => false,
        };
        frees
            && step
                .exit_round()
                .is_some_and(|exit| exit < played.began.round)
    });
    let continues = history.was_told(step, &[Verb::Succeed]) && !step.has(Flag::Keep);
    continues && !is_freed_later
}

fn must_reserve(history: &History, step: &PlayedRun) -> bool {
    let has_succeeded = step.exit_code() == Some(0) && !history.was_cancelled(step);
    if !step.has(Flag::StepOf) || step.has(Flag::Keep) || !has_succeeded {
        return false;
    }

    let since = step.exit_round().unwrap();
    let may_have_ended_it = |run: &PlayedRun| {
        let was_active = run.exit_round().is_none_or(|exit| exit >= since);
        let changed_nothing = run.was_skipped_as("held") || run.was_skipped_as("paused");
        was_active && !changed_nothing && (run.shares_pipeline_with(step) || run.replaces_holders())
    };
    let frees = [
        Verb::Stop,
        Verb::StopByForce,
        Verb::ReleasePipeline,
        Verb::Forget,
    ];

    !history.others(step).any(may_have_ended_it)
        && !history.happened(&frees, since..)
        && !history.happened(&LOSSES, since..)
}
