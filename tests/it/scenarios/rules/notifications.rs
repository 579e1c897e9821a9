//! Rule 7: each incident gives one notification, and a healthy scenario gives none.
//!
//! Most of this rule is checked when every run has exited, because a crash is reported by a later run.

use super::Verdict;
use crate::scenarios::history::{History, LOSSES, Notification, OUTAGES, PlayedRun};
use crate::scenarios::step::{Flag, Verb};

/// The events that only `--notify-all` gets.
const OPTIONAL_EVENTS: [&str; 3] = ["terminated", "outage", "recovered"];

/// Whether a notification must be sent.
#[derive(Clone, Copy, PartialEq)]
enum Due {
    Yes,
    No,
    Unsure,
}

pub(in crate::scenarios) fn check(history: &History) -> Verdict {
    for run in history.runs.iter().filter(|run| run.has_hook()) {
        check_own_problem(history, run)?;
        check_optional_events(history, run)?;
    }
    for run in &history.runs {
        check_crash(history, run)?;
    }
    Ok(())
}

/// A crash is reported when the next run gets the lock, because that run may crash too.
pub(super) fn check_promptness(history: &History) -> Verdict {
    for run in history.runs.iter().filter(|run| run.is_exclusive()) {
        let is_successor = |next: &PlayedRun| run.started_before(next) && !next.has(Flag::Inside);
        let is_overdue = history.working().any(is_successor) && must_be_reported(history, run);
        if is_overdue && !may_have_been_reported(history, run) {
            broken!(
                7,
                "a crash isn't reported at the next start",
                "of {}",
                run.name
            );
        }
    }
    Ok(())
}

fn check_own_problem(history: &History, run: &PlayedRun) -> Verdict {
    let name = &run.name;
    let is_own_problem = |sent: &&Notification| {
        sent.event != "crashed" && !OPTIONAL_EVENTS.contains(&sent.event.as_str())
    };
    let sent: Vec<&Notification> = run.notifications.iter().filter(is_own_problem).collect();

    match (problem_is_due(history, run), &sent[..]) {
        (Due::Yes, []) => broken!(7, "a failure isn't reported", "of {name}"),
        (_, [_, _, ..]) => broken!(7, "a failure is reported twice", "of {name}"),
        (Due::No, [only]) if !is_about_a_crash(only) => {
            broken!(7, "a healthy run notifies", "{name}")
        }
        (Due::Yes, [only]) => {
            let event = only.event.as_str();
            let is_right = match run.exit_code() {
                Some(69) => event == "unavailable",
                Some(75) => event == "misconfigured",
                Some(77) => event == "failed" || event == "misconfigured",
                _ => event == "failed",
            };
            if !is_right && !event.is_empty() {
                broken!(7, "a failure has the wrong event", "{event} of {name}");
            }
        }
        _ => {}
    }
    Ok(())
}

/// A last step that is skipped for its key has to report that if an earlier step recorded the key.
fn shared_key_is_due(history: &History, last_step: &PlayedRun) -> Due {
    let may_have_recorded_key = |other: &&PlayedRun| {
        other.options.value(Flag::OnceKey) == last_step.options.value(Flag::OnceKey)
            && history.was_told(other, &[Verb::Succeed])
    };
    let (earlier_steps, whole_jobs): (Vec<_>, Vec<_>) = history
        .others(last_step)
        .filter(may_have_recorded_key)
        .partition(|other| other.has(Flag::StepOf) && !other.has(Flag::Keep));

    // The run reads the history with a second request, which a mishap can precede.
    let since = last_step.launched.round;
    let may_have_missed_record = history.happened(&LOSSES, since..)
        || history.happened(&OUTAGES, since..)
        || history.happened(&[Verb::Forget], since..)
        || history.was_cancelled(last_step);

    if earlier_steps.is_empty() {
        Due::No
    } else if whole_jobs.is_empty() && !may_have_missed_record {
        Due::Yes
    } else {
        Due::Unsure
    }
}

fn problem_is_due(history: &History, run: &PlayedRun) -> Due {
    if run.has(Flag::Keep) && run.was_skipped_as("done_for_key") {
        return shared_key_is_due(history, run);
    }

    let has_failed = run.exit_code() == Some(history.failure_code(run));
    let was_stopped = matches!(run.lost.as_deref(), Some("stop_requested" | "freed"));
    let has_lost_lock = run.lost.is_some() && !was_stopped;
    let was_refused = matches!(run.exit_code(), Some(69 | 77));
    let needs_attention = has_failed || has_lost_lock || was_refused;

    // A run that finds its lock gone or taken can't always tell whether `stop --force` or a mishap was
    // the cause.
    let since = run.launched.round;
    let may_mistake_cause = history.happened(&LOSSES, since..)
        || (has_lost_lock && history.happened(&[Verb::StopByForce], since..));

    // The manual doesn't say whether a deadlock counts as an invalid command line.
    let is_unclear = run.exit_code() == Some(64)
        || (run.lost.is_some() && may_mistake_cause)
        || (history.was_cancelled(run)
            && (needs_attention || history.was_told(run, &[Verb::Fail])));

    match (is_unclear, needs_attention) {
        (true, _) => Due::Unsure,
        (false, true) => Due::Yes,
        (false, false) => Due::No,
    }
}

fn check_optional_events(history: &History, run: &PlayedRun) -> Verdict {
    let name = &run.name;
    for event in OPTIONAL_EVENTS {
        let due = match event {
            _ if !run.has(Flag::NotifyAll) => Due::No,
            "terminated" => termination_is_due(history, run),
            "recovered" => recovery_is_due(history, run),
            _ if history.happened(&OUTAGES, ..) => Due::Unsure,
            _ => Due::No,
        };

        let notifications = run.notifications.iter();
        match (
            due,
            notifications.filter(|sent| sent.event == event).count(),
        ) {
            (Due::Yes, 0) => broken!(7, "an event isn't reported", "{event} of {name}"),
            (Due::No, 1..) => broken!(7, "an event is reported wrongly", "{event} of {name}"),
            (_, 2..) => broken!(7, "an event is reported twice", "{event} of {name}"),
            _ => {}
        }
    }
    Ok(())
}

fn termination_is_due(history: &History, run: &PlayedRun) -> Due {
    if !history.was_cancelled(run) {
        return Due::No;
    }

    let is_plain = !run.has(Flag::Inside) && !run.has(Flag::Stubborn);
    let was_ended_by_it = history.was_told(run, &[Verb::Terminate])
        && run.job.is_some()
        && run.lost.is_none()
        && !history.was_told_to_finish(run);
    if is_plain && was_ended_by_it {
        Due::Yes
    } else {
        Due::Unsure
    }
}

/// A success ends a series of failures.
fn recovery_is_due(history: &History, run: &PlayedRun) -> Due {
    let is_last_step = |run: &PlayedRun| !run.has(Flag::StepOf) || run.has(Flag::Keep);
    if !history.was_told(run, &[Verb::Succeed]) || !is_last_step(run) {
        return Due::No;
    }

    // Only runs that exit in different rounds have a certain order.
    let is_success = |run: &PlayedRun| run.exit_code() == Some(0) && !history.was_cancelled(run);
    let may_come_between = |first: &PlayedRun, other: &PlayedRun| {
        (first.exit_round()..=run.exit_round()).contains(&other.exit_round())
    };
    let comes_between = |first: &PlayedRun, other: &PlayedRun| {
        first.exit_round() < other.exit_round() && other.exit_round() < run.exit_round()
    };
    let erasures = [&[Verb::Forget][..], &LOSSES, &OUTAGES].concat();
    let is_undisturbed = !history.happened(&erasures, ..);

    let is_open_failure = |failed: &PlayedRun| {
        let has_failed = failed.exit_code() == Some(history.failure_code(failed))
            && !history.was_cancelled(failed)
            && !failed.has(Flag::Script);
        let may_end_it = |other: &PlayedRun| {
            history.was_told(other, &[Verb::Succeed, Verb::Release])
                && may_come_between(failed, other)
        };
        has_failed && failed.exit_round() < run.exit_round() && !history.others(run).any(may_end_it)
    };
    if is_undisturbed && is_success(run) && history.others(run).any(is_open_failure) {
        return Due::Yes;
    }

    // A crash can be recorded long after it happened.
    let may_be_open_failure = |other: &PlayedRun| {
        let ends_it = |success: &PlayedRun| {
            is_success(success)
                && is_last_step(success)
                && !success.has(Flag::Script)
                && comes_between(other, success)
        };
        let may_have_failed =
            history.was_told(other, &[Verb::Fail]) && !history.others(run).any(ends_it);
        may_have_failed || history.was_cancelled(other)
    };
    if is_undisturbed && !history.others(run).any(may_be_open_failure) {
        Due::No
    } else {
        Due::Unsure
    }
}

fn check_crash(history: &History, run: &PlayedRun) -> Verdict {
    let name = &run.name;
    let count = crash_reports(history)
        .filter(|report| names(report, run))
        .count();

    // A run that arrives before the holder has reconnected finds the expired lease of a snapshot.
    let is_misled = |finder: &PlayedRun| {
        let job = finder.job.as_ref();
        let moment = job.map_or(finder.launched, |job| job.started);
        finder.notifications.iter().any(is_about_a_crash)
            && history.was_affected_by(&[Verb::RestoreSnapshot], moment, moment)
            && history.may_overtake_holder(finder, moment)
    };
    if count > 0 && !may_have_crashed(history, run) && !history.others(run).any(is_misled) {
        broken!(7, "a crash is reported that didn't happen", "of {name}");
    }
    if count > 1 && !may_have_killed_a_hook(history) {
        broken!(7, "a crash is reported twice", "of {name}");
    }
    if must_be_reported(history, run) && !may_have_been_reported(history, run) {
        broken!(7, "a crash isn't reported", "of {name}");
    }
    Ok(())
}

fn is_about_a_crash(notification: &Notification) -> bool {
    notification.message.contains("crashed")
}

fn crash_reports(history: &History) -> impl Iterator<Item = &str> {
    let notifications = history.runs.iter().flat_map(|run| &run.notifications);
    let reports = notifications.filter(|notification| is_about_a_crash(notification));
    reports.map(|report| report.message.as_str())
}

fn names(report: &str, run: &PlayedRun) -> bool {
    report.contains(&format!(" on {} crashed", run.name))
}

fn may_have_been_reported(history: &History, run: &PlayedRun) -> bool {
    // A run that is skipped because the last attempt crashed doesn't say whose attempt that was.
    crash_reports(history)
        .any(|report| names(report, run) || report.contains("the previous run crashed"))
        || was_found_with_another_crash(history, run)
}

/// A run that finds crashes in several slots sends one notification, which names only one of them.
fn was_found_with_another_crash(history: &History, run: &PlayedRun) -> bool {
    let Some(crashed_in) = run.exit_round() else {
        return false;
    };

    history
        .others(run)
        .filter(|finder| run.started_before(finder) && finder.start_round() >= Some(crashed_in))
        .flat_map(|finder| &finder.notifications)
        .filter_map(|sent| {
            history
                .others(run)
                .find(|other| names(&sent.message, other))
        })
        .any(|named| {
            let could_share_lock = !run.is_exclusive() || !named.is_exclusive();
            could_share_lock && named.start_round().is_some_and(|start| start <= crashed_in)
        })
}

/// Whether a run with a hook was cancelled before the rules could wait for that hook.
fn may_have_killed_a_hook(history: &History) -> bool {
    history.runs.iter().any(|run| {
        let was_brief = run
            .start_round()
            .is_none_or(|start| Some(start) == run.exit_round());
        run.has_hook() && history.was_cancelled(run) && was_brief
    })
}

fn may_have_crashed(history: &History, run: &PlayedRun) -> bool {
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

fn must_be_reported(history: &History, run: &PlayedRun) -> bool {
    let was_killed = history.was_told(run, &[Verb::Kill, Verb::Crash]);
    let Some(since) = run
        .start_round()
        .filter(|_| was_killed && !run.has(Flag::Script))
    else {
        return false;
    };
    if history.was_told_to_finish(run) || run.lost.is_some() || may_have_killed_a_hook(history) {
        return false;
    }

    // A run without a hook may have found the crash, or the records may be gone.
    let is_deaf = |other: &PlayedRun| {
        !other.has_hook()
            && other
                .exit_round()
                .is_none_or(|exit| Some(exit) >= run.exit_round())
    };
    let has_listener = history
        .others(run)
        .any(|other| other.has_hook() && other.job.is_some() && other.launched.round > since);
    let erasures = [Verb::Forget, Verb::StopByForce, Verb::Stop];
    has_listener
        && !history.others(run).any(is_deaf)
        && !history.happened(&erasures, since..)
        && !history.happened(&LOSSES, since..)
}
