//! Rule 8: nothing panics, and every exit code, skip and lost lock has a reason that the manual gives.

use super::Verdict;
use crate::scenarios::history::{Exit, History, OUTAGES, PlayedRun};
use crate::scenarios::step::{Flag, Verb};

/// How a shell reports death by SIGKILL and by SIGTERM.
const KILLED: i32 = 137;
const TERMINATED: i32 = 143;

pub(super) fn check_panics(history: &History) -> Verdict {
    if let Some(output) = &history.panic {
        broken!(8, "tasklock panics", "{output}");
    }
    Ok(())
}

pub(super) fn check(history: &History) -> Verdict {
    for played in history.steps_of_round(history.now.round) {
        let Some((code, messages)) = &played.result else {
            continue;
        };
        let can_find_it_busy = matches!(played.step.verb, Verb::Forget | Verb::ReleasePipeline);

        // `stop` can't find a holder that hasn't restored its deleted record yet, and says so.
        let deletions = [Verb::DeleteStateFile, Verb::DeleteAllFiles];
        let can_miss_holder = played.step.verb == Verb::Stop
            && history.was_affected_by(&deletions, played.began, played.began);

        // A killed run's processes keep its lock file for a moment, and `stop` can't ask them to stop.
        let has_met_killed_holder = messages.contains("that run was killed")
            && history.happened(&[Verb::Kill, Verb::Crash], history.now.round..);

        let may_be_busy = can_find_it_busy || can_miss_holder || has_met_killed_holder;
        if *code != 0 && !(*code == 75 && may_be_busy) {
            broken!(
                8,
                "a subcommand fails",
                "{} exited with {code}: {messages}",
                played.step
            );
        }
    }

    for run in &history.runs {
        let Some(exit) = run.exit.filter(|exit| exit.seen.round == history.now.round) else {
            continue;
        };
        if let Some(cause) = &run.lost {
            check_loss(history, run, cause)?;
        }
        if let Some(cause) = &run.skipped {
            check_skip(history, run, cause)?;
        }
        if let Some(code) = exit
            .code
            .filter(|&code| !is_right_code(history, run, exit, code))
        {
            broken!(8, symptom_of_code(code), "{} exited with {code}", run.name);
        }
    }
    Ok(())
}

fn symptom_of_code(code: i32) -> &'static str {
    match code {
        64 => "a run is refused as a deadlock or usage error",
        69 => "a run finds a healthy store unavailable",
        77 => "a run is denied permission",
        _ => "a run has the wrong exit code",
    }
}

fn is_right_code(history: &History, run: &PlayedRun, exit: Exit, code: i32) -> bool {
    let has_started = run.job.is_some();
    let is_cancelled = history.was_cancelled(run);
    let was_stopped_as_script = run.has(Flag::Script) && run.lost.is_some();

    match code {
        0 => history.was_told(run, &[Verb::Succeed, Verb::Release]),
        KILLED | TERMINATED => is_cancelled || was_stopped_as_script,
        64 => !has_started && history.waits_for_itself(run),
        69 => {
            let had_outage = history.was_affected_by(&OUTAGES, run.launched, exit.seen);
            !has_started && had_outage && !run.has(Flag::Wait)
        }
        75 => run.skipped.is_some() && !is_refused_as_late(run),
        77 => !has_started && may_not_stop_a_holder(history, run),
        // `tasklock release` exits with 79 if the script has lost its lock without noticing.
        79 => {
            run.lost.is_some() || is_refused_as_late(run) || may_have_lost_unnoticed(history, run)
        }
        _ => code == history.failure_code(run) && history.was_told(run, &[Verb::Fail]),
    }
}

fn is_refused_as_late(run: &PlayedRun) -> bool {
    run.was_skipped_as("outdated") || run.was_skipped_as("overtaken")
}

fn may_have_lost_unnoticed(history: &History, run: &PlayedRun) -> bool {
    let has_competition = history.steps_of_round(history.now.round).count() > 1;
    history.was_told(run, &[Verb::Release]) && has_competition
}

/// With lock files, an ordinary user can't stop the job of another user.
fn may_not_stop_a_holder(history: &History, run: &PlayedRun) -> bool {
    let user = history.user(run);
    let is_foreign = |other: &PlayedRun| other.job.is_some() && history.user(other) != user;
    !history.store.is_redis()
        && run.replaces_holders()
        && user.is_some()
        && history.others(run).any(is_foreign)
}

fn check_loss(history: &History, run: &PlayedRun, cause: &str) -> Verdict {
    let since = run.start_round().unwrap_or(history.now.round);
    let was_asked =
        run.replaced_by.is_some() || history.happened(&[Verb::Stop, Verb::StopByForce], since..);

    // A holder takes its lock back after a data loss in Redis, unless another run was quicker.
    let now = history.now;
    let was_overtaken = history.others(run).any(|other| {
        let was_active = other.exit_round().is_none_or(|exit| exit == now.round);
        let may_have_started = other
            .start_round()
            .map_or(other.skipped.is_none() && other.exit.is_some(), |start| {
                start >= since
            });
        was_active && may_have_started && history.may_overtake_holder(other, now)
    });

    // `forget` can be quicker too, because an old snapshot shows the holder's lease as expired.
    let was_forgotten = history.was_affected_by(&[Verb::RestoreSnapshot], now, now)
        && history.happened(&[Verb::Forget], now.round..);

    if !was_asked && !was_overtaken && !was_forgotten && !history.was_cancelled(run) {
        broken!(
            8,
            "a job loses its lock without a reason",
            "{} ({cause})",
            run.name
        );
    }
    Ok(())
}

fn check_skip(history: &History, run: &PlayedRun, cause: &str) -> Verdict {
    let any_other = |test: &dyn Fn(&PlayedRun) -> bool| history.others(run).any(test);
    let may_have_started = |other: &PlayedRun| {
        other.job.is_some() || (other.exit.is_some() && other.skipped.is_none())
    };
    let may_have_succeeded = |other: &PlayedRun| {
        let was_over = other
            .exit_round()
            .is_some_and(|exit| exit < run.launched.round);
        let is_ignored = run.has(Flag::Rerun) && was_over;
        history.was_told(other, &[Verb::Succeed, Verb::Release]) && !is_ignored
    };

    let has_reason = match cause {
        // Rule 2 checks that the lock was busy.
        "held" | "reserved" => !run.has(Flag::Wait),
        // Only a user's pause skips a run. A recovery pause just delays it.
        "paused" => !run.has(Flag::Wait) && history.happened(&[Verb::Pause], ..),
        "replaced" => run.replaced_by.is_some(),
        "min_hold" if run.has(Flag::Rerun) => false,
        "min_hold" => any_other(&|other| other.has(Flag::MinHold) && may_have_started(other)),
        "outdated" => {
            run.sequence().is_some() && any_other(&|other| other.sequence() > run.sequence())
        }
        "overtaken" => {
            let has_begun =
                any_other(&|other| other.shares_pipeline_with(run) && may_have_started(other));
            let has_rival =
                any_other(&|other| !other.shares_pipeline_with(run) && may_have_started(other));
            let was_stopped = history.happened(&[Verb::Stop, Verb::StopByForce], ..);
            has_begun && (has_rival || was_stopped)
        }
        "done_in_period" => any_other(&may_have_succeeded),
        "failed_in_period" => {
            any_other(&|other| may_have_started(other) && other.exit_code() != Some(0))
        }
        "done_for_key" => {
            check_key_is_current(history, run)?;
            any_other(&|other| has_same_key(run, other) && may_have_succeeded(other))
        }
        _ => false,
    };

    if !has_reason {
        broken!(
            8,
            "a run is skipped without a reason",
            "{} ({cause})",
            run.name
        );
    }
    Ok(())
}

fn has_same_key(run: &PlayedRun, other: &PlayedRun) -> bool {
    run.options.value(Flag::OnceKey) == other.options.value(Flag::OnceKey)
}

/// A key is no longer done once the job of another key has begun.
fn check_key_is_current(history: &History, run: &PlayedRun) -> Verdict {
    for other in history.others(run) {
        if !other.has(Flag::OnceKey) || has_same_key(run, other) {
            continue;
        }

        let changed_in = other.start_round();
        let Some(changed_in) = changed_in.filter(|&round| round < run.launched.round) else {
            continue;
        };

        let may_have_restored = |same: &PlayedRun| {
            has_same_key(run, same)
                && same.job.is_some()
                && same.exit_round().is_none_or(|exit| exit >= changed_in)
                && !(same.started_before(other) && same.is_exclusive() && !other.has(Flag::Inside))
        };
        if !history.others(run).any(may_have_restored) {
            broken!(
                8,
                "a run is skipped as done after another key",
                "{} after {}",
                run.name,
                other.name
            );
        }
    }
    Ok(())
}
