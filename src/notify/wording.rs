//! Builds the one-line message for a hook. An *incident* is something that the hook has to report,
//! such as a failed command or a lost lock.

use std::path::Path;
use std::time::Duration;

use crate::model::lease::Expiry;
use crate::model::{
    Assessment, Failure, Holder, Incident, LockName, Outcome, Plan, Retry, RunOutcome, Slot,
    Summary,
};
use crate::output::run::describe_cause;
use crate::output::time::{clock_time, store_minute};
use crate::output::{describe, shell};
use crate::sys::host;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// What a message can say about a run, apart from its incidents.
pub struct Facts<'a> {
    pub plan: &'a Plan,
    /// How the run turned out, or `None` if it is still under way.
    pub summary: Option<&'a Summary>,
    /// How long ago the last crashed run in the history started, if the history was read.
    pub crash_age: Option<Duration>,
    /// The process that keeps the lock although the command has exited, as in `pid 4121`.
    pub leftover: Option<String>,
}

impl<'a> Facts<'a> {
    pub fn of(plan: &'a Plan, summary: Option<&'a Summary>) -> Facts<'a> {
        Facts {
            plan,
            summary,
            crash_age: None,
            leftover: None,
        }
    }
}

/// Describes a run's incidents, as in `"backup" on web3 failed: exit 3 after 12m, command: backup.sh`.
/// `incidents` must not be empty.
pub(super) fn for_run(incidents: &[Incident], facts: &Facts<'_>) -> String {
    if let [Incident::PreviousRunCrashed(slot)] = incidents {
        return for_crash(slot, facts.plan);
    }

    // A run can succeed and still have an incident, such as running without the lock.
    let mut clauses = Vec::new();
    if let Some(summary) = facts.summary
        && matches!(
            summary.assessment,
            Some(Assessment::Success | Assessment::StepDone)
        )
        && !matches!(incidents, [Incident::Recovered(_), ..])
    {
        let duration = show_duration(summary.ran_for);
        clauses.push(format!("succeeded after {duration}"));
    }
    clauses.extend(incidents.iter().map(|incident| clause(incident, facts)));

    let claim = &facts.plan.claim;
    let has_run = facts
        .summary
        .is_some_and(|summary| matches!(summary.outcome, Outcome::Ran(_)));
    let program = has_run.then(|| program(&claim.holder, facts.plan));
    let retry = facts.summary.and_then(|summary| summary.retry(facts.plan));
    let leftover = facts.leftover.as_ref();
    let leftover =
        leftover.map(|process| format!("; {process} is still running and keeps the lock"));
    format!(
        "\"{}\" on {} {}{}{}{}{}",
        escape(claim.name.as_str()),
        host_and_holder(&claim.holder.who),
        clauses.join("; it "),
        program.unwrap_or_default(),
        describe::because(claim.holder.reason.as_deref()),
        retry.map(next_attempt).unwrap_or_default(),
        leftover.unwrap_or_default()
    )
}

/// Describes the crash of the run in `slot`, which the current run has only found.
fn for_crash(slot: &Slot, plan: &Plan) -> String {
    format!(
        "\"{}\" on {} {} (started {}){}{}; the next run started on {}",
        escape(plan.claim.name.as_str()),
        describe::host(&slot.holder.who),
        crashed(plan),
        store_minute(slot.since),
        program(&slot.holder, plan),
        describe::because(slot.holder.reason.as_deref()),
        host_and_holder(&plan.claim.holder.who)
    )
}

/// Describes a run that failed before it could request the lock `name`.
pub(super) fn for_error(name: &str, failure: &Failure) -> String {
    let host = escape(&host::name());
    format!("\"{}\" on {host} {}", escape(name), not_started(failure))
}

/// Describes why `status --alert` couldn't check anything.
pub(super) fn for_check_error(failure: &Failure) -> String {
    escape(&format!("check on {} failed: {failure}", host::name()))
}

/// The command that tells more about a run's `incidents`, unless the message says all there is.
pub(super) fn next_step(incidents: &[Incident], name: &LockName) -> Option<String> {
    match incidents.first()? {
        Incident::Recovered(_) | Incident::NotStarted(_) => None,
        Incident::StoreFailed(_)
        | Incident::RanUnlocked
        | Incident::WaitingForStore(_)
        | Incident::SuccessNotRecorded => Some("tasklock doctor".to_owned()),
        Incident::CommandFailed(_)
        | Incident::LockLost(_)
        | Incident::Terminated(_)
        | Incident::PreviousRunCrashed(_)
        | Incident::LastAttemptCrashed => Some(shell::command_for_chat("history", name.as_str())),
    }
}

/// Explains the silence that is going to follow a message.
pub(super) fn repeats_held_back(interval: Duration, is_for_host: bool) -> String {
    let interval = show_duration(interval);
    if is_for_host {
        format!("this host holds back repeats of this alert for up to {interval}")
    } else {
        format!("this alert's repeats are held back for {interval}")
    }
}

/// Explains why the host's other jobs are silent about a problem that they have too.
pub(super) fn stands_for_all_jobs(interval: Duration) -> String {
    format!(
        "this alert stands for all of this host's jobs, and its repeats are held back for up to {}",
        show_duration(interval)
    )
}

/// The host that has noticed a late job isn't the place to look, so it is only named at the end.
pub(super) fn checked_on() -> String {
    format!("checked on {}", escape(&host::name()))
}

/// Names the program that the message is about, because several jobs can share a lock. If `-c` runs
/// several commands, we don't know which of them to blame, so none is named. Nor is a nested tasklock.
fn program(holder: &Holder, plan: &Plan) -> String {
    let is_unknown = plan.command.is_compound && holder.command == plan.claim.holder.command;
    if holder.command.is_empty() || is_unknown || Path::new(&holder.command).ends_with("tasklock") {
        return String::new();
    }
    format!(", command: {}", escape(&holder.command))
}

/// The host's name, followed by `who` in parentheses unless `who` has the default form,
/// `user@host`.
fn host_and_holder(who: &str) -> String {
    let host = host::name();
    if who.ends_with(&format!("@{host}")) {
        escape(&host)
    } else {
        escape(&format!("{host} ({who})"))
    }
}

/// Describes an incident as a verb phrase, such as `timed out after 5m`. The caller puts the lock
/// name and the host in front of it.
fn clause(incident: &Incident, facts: &Facts<'_>) -> String {
    let ran_for = facts.summary.map(|summary| summary.ran_for);
    let duration = show_duration(ran_for.unwrap_or_default());

    match incident {
        Incident::CommandFailed(RunOutcome::Timeout) => format!("timed out after {duration}"),
        Incident::CommandFailed(outcome) => {
            format!("failed: {} after {duration}", describe::ending(*outcome))
        }
        Incident::NotStarted(failure) => not_started(failure),
        Incident::LockLost(cause) => {
            let status = facts.summary.and_then(|summary| summary.command_status);
            let result = if status.is_some() {
                " and has exited"
            } else {
                ""
            };
            format!(
                "lost its lock after {duration}{result}: {}",
                describe_cause(cause)
            )
        }
        Incident::StoreFailed(error) => format!("did not run: {}", escape(&error.message)),
        Incident::RanUnlocked => "ran without the lock, because the store was unavailable".into(),
        Incident::PreviousRunCrashed(slot) => {
            format!(
                "found that the previous run on {} {}",
                describe::host(&slot.holder.who),
                crashed(facts.plan)
            )
        }
        Incident::LastAttemptCrashed => {
            let started = facts
                .crash_age
                .map(|age| format!(" (started {})", clock_time(age)));
            format!(
                "did not run: the previous run {}{}",
                crashed(facts.plan),
                started.unwrap_or_default()
            )
        }
        Incident::Terminated(signal) => format!("was terminated by SIG{signal} after {duration}"),
        Incident::WaitingForStore(error) => {
            format!("is waiting for the store: {}", escape(&error.message))
        }
        Incident::SuccessNotRecorded => "could not record that in the store".into(),
        Incident::Recovered(failures) => {
            let failures = count(*failures, "failure");
            format!("recovered: succeeded after {duration}, following {failures}")
        }
    }
}

/// An expired lease looks the same whether its run crashed or finished during an outage.
fn crashed(plan: &Plan) -> &'static str {
    match plan.timing.expiry {
        Expiry::Never => "crashed",
        Expiry::After(_) => "crashed or lost contact with Redis",
    }
}

fn not_started(failure: &Failure) -> String {
    format!("could not start: {}", escape(&failure.message))
}

fn next_attempt(retry: Retry) -> String {
    match retry {
        Retry::ByWaiter => "; another host will retry".to_owned(),
        Retry::NobodyWaits => "; no host is waiting to retry".to_owned(),
        Retry::OutOfAttempts(attempts) => format!("; gave up after {}", count(attempts, "attempt")),
    }
}

fn count(number: u32, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}
