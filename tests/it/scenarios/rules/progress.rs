//! Rule 2: nobody waits or is skipped while the lock is free, and every process exits.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, PlayedRun};
use crate::scenarios::status::Status;
use crate::scenarios::step::{Flag, Step, Verb};

pub(in crate::scenarios) fn step_is_over(is_over: bool, step: &Step) -> Verdict {
    if !is_over {
        broken!(2, "a subcommand hangs", "{step}");
    }
    Ok(())
}

pub(in crate::scenarios) fn no_process_is_left(command_lines: &[String]) -> Verdict {
    if !command_lines.is_empty() {
        broken!(2, "a process is left behind", "{command_lines:?}");
    }
    Ok(())
}

/// Each run is working, is waiting or has exited, and no job goes on that should have been stopped.
pub(super) fn check_processes(history: &History) -> Verdict {
    for run in &history.runs {
        let name = &run.name;
        if run.is_working() && must_end(history, run) {
            broken!(2, "a job isn't stopped", "{name}");
        }
        if run.exit.is_some() || run.is_working() || history.is_suspended(run) {
            continue;
        }

        if run.job.is_some() || run.skipped.is_some() || must_end(history, run) {
            broken!(2, "a run doesn't exit", "{name}");
        }
        if !run.has_queued || !run.has(Flag::Wait) {
            broken!(2, "a run neither starts nor waits", "{name}");
        }
    }
    Ok(())
}

fn must_end(history: &History, run: &PlayedRun) -> bool {
    let is_terminated = history.was_told(run, &[Verb::Terminate])
        && !(run.has(Flag::Stubborn) && run.job.is_some());
    let is_killed = history.was_told(run, &[Verb::Kill, Verb::Crash]);

    // The background jobs of a script that is killed keep running.
    let is_gone = |outer: &PlayedRun| !outer.has(Flag::Script) && !outer.is_working();
    let is_orphaned = history.ancestors(run).any(is_gone);

    let is_stopped = run.job.as_ref().is_some_and(|job| {
        let was_in_store = |round| !history.happened(&LOSSES, round..=round);
        let later_rounds = job.started.round + 1..=history.now.round;
        later_rounds
            .filter(|&round| was_in_store(round))
            .any(|round| history.happened(&[Verb::Stop, Verb::StopByForce], round..=round))
    });

    let is_over = history.was_told_to_finish(run) || run.lost.is_some() || run.exit.is_some();
    is_terminated || is_killed || is_orphaned || is_stopped || is_over
}

pub(super) fn check_waiters(history: &History, status: &Status) -> Verdict {
    for waiter in history.waiters() {
        let name = &waiter.name;
        if is_blocked(history, status, waiter) {
            continue;
        }

        if history.ancestors(waiter).any(PlayedRun::is_working) {
            broken!(2, "a nested run waits although it could start", "{name}");
        }
        broken!(2, "a run waits for a free lock", "{name}, with {status:?}");
    }
    Ok(())
}

/// A refused request changes nothing, so whatever kept a run out must still be there.
pub(super) fn check_skips(history: &History, status: &Status) -> Verdict {
    for run in &history.runs {
        let is_new = run.launched.round == history.now.round;
        let found_it_busy = ["held", "reserved", "paused"].map(|cause| run.was_skipped_as(cause));
        if !is_new || !found_it_busy.contains(&true) || !history.arrived_in_calm(run) {
            continue;
        }

        let is_busy = is_blocked(history, status, run)
            || history.waits_for_itself(run)
            || status.is_in_min_hold
            || history.previous_status.reserved_for.is_some();
        if !is_busy {
            broken!(
                2,
                "a run is skipped although it could start",
                "{}",
                run.name
            );
        }
    }
    Ok(())
}

fn is_blocked(history: &History, status: &Status, run: &PlayedRun) -> bool {
    if is_shut_out(history, status, run) {
        return true;
    }

    // A run that is nested in a holder goes before all waiters, which may be waiting for that holder.
    if history.ancestors(run).any(PlayedRun::is_working) {
        return false;
    }
    let has_reservation =
        run.pipeline().is_some() && run.pipeline() == status.reserved_for.as_deref();
    if has_reservation {
        return false;
    }

    history.waiters().any(|other| {
        let may_be_ahead =
            !other.is(run) && !super::order::is_ahead(history, run, other, history.now);
        may_be_ahead && is_shut_out(history, status, other)
    })
}

/// Whether `run` couldn't start even if it were first in the queue.
fn is_shut_out(history: &History, status: &Status, run: &PlayedRun) -> bool {
    let is_reserved =
        status.reserved_for.is_some() && status.reserved_for.as_deref() != run.pipeline();
    if status.is_paused || is_reserved {
        return true;
    }

    // A run that only its own ancestors keep out has to exit instead of waiting. So does a run that only
    // minimum holds keep out, but a nested run may wait for the end of a minimum hold beside its parent.
    let is_stranger = |holder: &PlayedRun| !history.is_inside(run, holder);
    let may_share = !run.is_exclusive() && history.ancestors(run).any(PlayedRun::is_working);
    let is_worth_waiting_for = |other: &PlayedRun| {
        let holds_on = other.has(Flag::MinHold) && other.job.is_some();
        is_stranger(other) && (other.is_working() || (may_share && holds_on))
    };
    if !history.runs.iter().any(is_worth_waiting_for) {
        return false;
    }

    let needs_all = |holder: &PlayedRun| holder.is_exclusive() && is_stranger(holder);
    if run.is_exclusive() || history.working().any(needs_all) {
        return true;
    }

    // A script may have any slot, and a minimum hold keeps the slot of a job that has finished.
    let occupies_slot = |holder: &&PlayedRun| {
        let is_present = holder.is_working() || holder.has(Flag::MinHold);
        let slot = holder.job.as_ref().map(|job| job.slot);
        is_present && slot.is_some_and(|slot| slot.is_none_or(|slot| slot < run.slots()))
    };
    history.runs.iter().filter(occupies_slot).count() as u32 >= run.slots()
}
