//! Builds the one-line message for the `--notify` hook. An *incident* is a problem that the hook
//! has to report, such as a failed command or a lost lock.

use super::holding::describe_cause;
use crate::model::duration::show_duration;
use crate::model::printable::escape;
use crate::model::{Claim, Failure, Incident, RunOutcome, Slot, Summary};
use crate::output::describe;
use crate::sys::host;

/// Describes a run's incidents, as in `"backup" on web3 failed: exit 3 after 12m, reason: nightly`.
/// `incidents` must not be empty.
pub fn for_run(claim: &Claim, summary: &Summary, incidents: &[Incident]) -> String {
    // A run can succeed and still have an incident, such as finding that the previous run crashed.
    let mut clauses = Vec::new();
    if summary.outcome.is_success() && !summary.was_interrupted {
        clauses.push(format!(
            "succeeded after {}",
            show_duration(summary.ran_for)
        ));
    }
    clauses.extend(incidents.iter().map(|incident| clause(incident, summary)));

    format!(
        "\"{}\" on {} {}{}",
        escape(claim.name.as_str()),
        host_and_holder(&claim.holder.who),
        clauses.join("; it "),
        describe::because(claim.holder.reason.as_deref())
    )
}

/// Describes a run that failed before it could request the lock `name`.
pub fn for_error(name: &str, failure: &Failure) -> String {
    let host = escape(&host::name());
    format!("\"{}\" on {host} {}", escape(name), not_started(failure))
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
fn clause(incident: &Incident, summary: &Summary) -> String {
    let duration = show_duration(summary.ran_for);
    match incident {
        Incident::CommandFailed(RunOutcome::Timeout) => format!("timed out after {duration}"),
        Incident::CommandFailed(outcome) => {
            format!("failed: {} after {duration}", describe::ending(*outcome))
        }
        Incident::NotStarted(failure) => not_started(failure),
        Incident::LockLost(cause) => {
            format!("lost its lock after {duration}: {}", describe_cause(cause))
        }
        Incident::StoreFailed(error) => format!("did not run: {}", escape(error)),
        Incident::RanUnlocked => "ran without the lock, because the store was unreachable".into(),
        Incident::PreviousRunCrashed(crashed) => found_crash(crashed),
        Incident::LastAttemptCrashed => {
            "did not run: the previous run crashed, and the job has no attempts left".into()
        }
    }
}

fn not_started(failure: &Failure) -> String {
    format!("could not start: {}", escape(&failure.message))
}

fn found_crash(crashed: &Slot) -> String {
    let who = describe::holder(crashed);
    format!("found that the previous run ({who}) had crashed")
}
