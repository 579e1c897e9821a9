//! Rule 7: each failure or crash gives one notification, and a healthy scenario gives none.
//!
//! This rule is checked when every run has exited, because a crash is reported by a later run.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, OUTAGES, Run};
use crate::scenarios::step::{Flag, Verb};

pub(in crate::scenarios) fn check(history: &History) -> Verdict {
    for run in history.runs.iter().filter(|run| run.has(Flag::Notify)) {
        check_own_outcome(history, run)?;
    }

    let reports = history.runs.iter().flat_map(|run| &run.notifications);
    let reports: Vec<&String> = reports.filter(|text| is_about_a_crash(text)).collect();
    for run in &history.runs {
        let name = &run.name;
        let names_run = |text: &str| {
            text.split_once("found that")
                .is_some_and(|(_, rest)| rest.contains(&format!("({name})")))
        };
        let count = reports.iter().filter(|text| names_run(text)).count();

        if count > 0 && !may_have_crashed(history, run) {
            broken!(7, "a crash is reported that didn't happen", "of {name}");
        }
        if count > 1 {
            broken!(7, "a crash is reported twice", "of {name}");
        }
        // A run that is skipped because the last attempt crashed doesn't say whose attempt that was.
        let is_unnamed = reports.iter().any(|text| text.contains("no attempts left"));
        if count == 0 && !is_unnamed && must_be_reported(history, run) {
            broken!(7, "a crash isn't reported", "of {name}");
        }
    }
    Ok(())
}

fn is_about_a_crash(notification: &str) -> bool {
    notification.contains("crashed")
}

fn check_own_outcome(history: &History, run: &Run) -> Verdict {
    let name = &run.name;
    let own = run
        .notifications
        .iter()
        .filter(|text| !is_about_a_crash(text))
        .count();

    let has_failed = run.exit_code() == Some(history.failure_code(run));
    let was_stopped = matches!(run.lost.as_deref(), Some("stop_requested" | "freed"));
    let has_lost_lock = run.lost.is_some() && !was_stopped;
    let was_refused = matches!(run.exit_code(), Some(69 | 77));
    let needs_attention = has_failed || has_lost_lock || was_refused;

    // The manual doesn't say whether a deadlock counts as an invalid command line. A run that finds its
    // lock gone or taken can't always tell whether `stop --force` or a mishap was the cause.
    let may_mistake_cause = history.happened(&LOSSES, run.launched.round..)
        || (!was_stopped && history.happened(&[Verb::StopByForce], run.launched.round..));
    let is_unclear = run.exit_code() == Some(64)
        || history.was_cancelled(run) && history.was_told(run, &[Verb::Fail])
        || (run.lost.is_some() && may_mistake_cause);

    if run.notifications.len() > 1 {
        broken!(7, "a run notifies twice", "{name}");
    }
    if needs_attention && run.notifications.is_empty() && !history.was_cancelled(run) && !is_unclear
    {
        broken!(7, "a failure isn't reported", "of {name}");
    }
    if own > 0 && !needs_attention && !is_unclear {
        broken!(7, "a healthy run notifies", "{name}");
    }
    Ok(())
}

fn may_have_crashed(history: &History, run: &Run) -> bool {
    let was_killed = history.was_told(run, &[Verb::Kill, Verb::Crash]);
    let was_cut_off =
        history.was_cancelled(run) && (run.has(Flag::Inside) || run.has(Flag::Script));

    // The lock may have been granted to a run that never heard of it, and then expired.
    let missed_its_grant = run.job.is_none()
        && run
            .exit
            .is_some_and(|exit| history.was_affected_by(&OUTAGES, run.launched, exit.seen));
    was_killed || was_cut_off || missed_its_grant
}

fn must_be_reported(history: &History, run: &Run) -> bool {
    let was_killed = history.was_told(run, &[Verb::Kill, Verb::Crash]);
    let Some(since) = run
        .start_round()
        .filter(|_| was_killed && !run.has(Flag::Script))
    else {
        return false;
    };
    if history.was_told_to_finish(run) || run.lost.is_some() {
        return false;
    }

    // A run without a hook may have found the crash, or the records may be gone.
    let is_deaf = |other: &Run| !other.has(Flag::Notify) && other.exit_round() >= run.exit_round();
    let has_listener = history
        .others(run)
        .any(|other| other.has(Flag::Notify) && other.launched.round > since);
    let erasures = [Verb::Forget, Verb::StopByForce, Verb::Stop];
    has_listener
        && !history.others(run).any(is_deaf)
        && !history.happened(&erasures, since..)
        && !history.happened(&LOSSES, since..)
}
