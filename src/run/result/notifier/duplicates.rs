//! Decides which of several nested runs reports an incident. `notify/nested.rs` passes their notes on.
//!
//! A crash and a recovery are never left out. Each belongs to the history of one lock, and a hook may
//! route or count its messages by the lock's name. An inner run that fails or is skipped counts as a
//! failure of the outer lock too, so the outer lock can recover without an earlier alarm. Conversely,
//! nobody hears of a termination if the outer run has only `--notify`, or if its script carries on.

use std::path::Path;

use crate::exit::{Code, Exit};
use crate::model::{Incident, Plan, Retry, RunOutcome, Summary};
use crate::notify::nested::{Note, ShellStatus, has_enclosing_run, note_about};
use crate::run::result::FinishedRun;
use crate::sys::{Pid, Signal};

/// Removes the incidents that a nested run has dealt with, and takes over a termination that a
/// nested run has left to us.
pub fn remove_handled(notes: &[Note], incidents: &mut Vec<Incident>, run: &FinishedRun<'_>) {
    let command = run.command_pid.map(Pid::get);
    let is_command_nested_run = only_runs_tasklock(run.plan)
        || notes
            .iter()
            .any(|note| matches!(note, Note::ExitOf { pid, .. } if Some(*pid) == command));

    // A script may tolerate a nested run's failure, and later fail with the same exit code for
    // a reason of its own. So a matching status only counts if there is no script in between,
    // or if it is one of the two codes that hardly any other program uses.
    let status = run.summary.command_status.map(Exit::from);
    let is_status_passed_on = status.is_some_and(|status| {
        let is_distinctive = status == Code::Skipped.into() || status == Code::Lost.into();
        (is_distinctive || is_command_nested_run) && notes.contains(&Note::Exit(status.into()))
    });

    // A script also passes a termination on if it exits with the code that stands for the signal.
    let terminated_by = notes.iter().find_map(|note| match *note {
        Note::ExitOf { pid, terminated_by } => {
            let signal = Signal::from_number(terminated_by?);
            let is_signals_code =
                status.map(ShellStatus::from) == Some(Exit::Signal(signal).into());
            (Some(pid) == command || is_signals_code).then_some(signal)
        }
        _ => None,
    });

    // The nested run can't have told anybody that our job won't be tried again.
    let has_given_up = matches!(run.summary.retry(run.plan), Some(Retry::OutOfAttempts(_)));

    incidents.retain_mut(|incident| match incident {
        Incident::CommandFailed(RunOutcome::Timeout) => true,
        Incident::CommandFailed(_) => match terminated_by {
            Some(signal) => {
                *incident = Incident::Terminated(signal);
                true
            }
            None => !is_status_passed_on || has_given_up,
        },
        Incident::LockLost(_) => !(is_status_passed_on && notes.contains(&Note::Loss)),
        _ => note_about(incident).is_none_or(|note| !notes.contains(&note)),
    });
}

/// Whether the job is one tasklock command. With `-c`, the shell in between only passes its status on.
fn only_runs_tasklock(plan: &Plan) -> bool {
    !plan.command.is_compound && Path::new(&plan.claim.holder.command).ends_with("tasklock")
}

/// Whether an enclosing run is going to report `incident`.
///
/// An enclosing run stops its command with SIGTERM, so only that run knows what a termination means.
/// In an outage, the inner and the outer run both lose their locks. If the outer run notices first,
/// the inner run ends up both cancelled and without its lock.
pub fn is_left_to_enclosing_run(incident: &Incident, summary: &Summary) -> bool {
    let may_be_its_doing = match incident {
        Incident::Terminated(_) => true,
        Incident::LockLost(_) => summary.interrupted_by.is_some(),
        _ => false,
    };
    may_be_its_doing && has_enclosing_run()
}

/// The signal that has terminated the job, according to `incidents`.
pub fn terminated_by(incidents: &[Incident]) -> Option<Signal> {
    incidents.iter().find_map(|incident| match incident {
        Incident::Terminated(signal) => Some(*signal),
        _ => None,
    })
}
