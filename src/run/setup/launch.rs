//! Translates a run's options into instructions for starting its command, including the environment
//! variables that tell the command about its lock.

use std::ffi::OsString;
use std::time::Duration;

use crate::cli::RunArgs;
use crate::config::{Settings, recording_opt_outs};
use crate::model::{Claim, Grant, HeldSlot, MainProcess, OnLost, Plan};
use crate::output::log;
use crate::process::nesting::CHAIN;
use crate::process::{Capture, Grouping, Launcher, StoreAccess, Visibility};
use crate::run::session::Session;
use crate::run::session::worker::Worker;
use crate::run::setup::secrets;
use crate::sys::Pid;
use crate::sys::spawn::{Program, Variable};

/// How long to wait for a failed command's last line of output before releasing the lock. That line
/// may still be passing through a program such as `tee`.
const LAST_LINE_TIMEOUT: Duration = Duration::from_secs(1);

/// Forks the helper processes that will start and guard the command.
pub fn prepare(
    session: &Session,
    args: &RunArgs,
    settings: &Settings,
    messenger: Option<Pid>,
) -> Launcher {
    let plan = session.plan();
    let program = Program {
        args: args.argv(),
        dies_with_parent: plan.command.on_lost == OnLost::Stop,
    };

    let kind = match args.shell_text() {
        Some(_) => MainProcess::own_shell(&plan.command.success_codes),
        None => MainProcess::Program,
    };

    let run_id = &plan.claim.holder.id;
    Launcher::new(
        program,
        kind,
        grouping(args, plan),
        run_id,
        capture(args, plan, settings),
        messenger,
        session.worker(),
    )
}

impl StoreAccess for Worker {
    fn stop_threads(&mut self) {
        self.stop_thread();
        log::finish();
    }

    fn free_slot(&self, slot: HeldSlot) {
        self.end_lease(slot);
    }
}

fn grouping(args: &RunArgs, plan: &Plan) -> Grouping {
    if plan.shares_terminal || args.options.launch.foreground {
        Grouping::Shared
    } else {
        Grouping::Own
    }
}

/// How to capture the command's output, or `None` if no option needs the output.
fn capture(args: &RunArgs, plan: &Plan, settings: &Settings) -> Option<Capture> {
    let options = &args.options.output;
    let records_last_line = options.record_last_line || options.record_output;
    let visibility = if options.output_on_failure {
        Visibility::OnFailure
    } else if records_last_line {
        Visibility::Immediate
    } else {
        return None;
    };

    // With a short ttl, wait less, so that the wait uses up only a small part of the lease.
    let last_line_timeout = LAST_LINE_TIMEOUT.min(args.options.locking.ttl / 10);
    Some(Capture {
        visibility,
        last_line_timeout: records_last_line.then_some(last_line_timeout),
        keeps_tail: options.record_output,
        secrets: secrets::collect(args, plan, settings),
        killed_message: format!("\"{}\" failed: tasklock was killed", args.name),
        format_message: log::format_message,
    })
}

/// The changes to make to the command's environment. `grant` is `None` if the command runs without
/// the lock (`--on-unavailable run`).
///
/// A variable that doesn't apply to this run is removed, so that the command can't mistake an
/// enclosing run's value for its own.
pub fn environment(
    claim: &Claim,
    grant: Option<&Grant>,
    args: &RunArgs,
    settings: &Settings,
) -> Vec<Variable> {
    let mut variables = settings.exports.clone();
    variables.extend(recording_opt_outs(&args.options.output, settings.layers()));
    variables.push(set("TASKLOCK_NAME", claim.name.as_str()));

    // The chain lists the IDs of the runs that hold a lock around the command, outermost first.
    // Nested runs use it to detect deadlocks.
    let mut chain = claim.ancestors.clone();
    if let Some(grant) = grant {
        variables.push(set("TASKLOCK_FENCE", grant.fence.to_string()));
        variables.push(set("TASKLOCK_TOKEN", claim.token.as_str()));
        variables.push(set("TASKLOCK_HELD", "1"));
        chain.push(claim.holder.id.clone());
        variables.push(
            settings
                .chain_locks()
                .for_command(claim, &settings.location),
        );
    } else {
        variables.push(remove("TASKLOCK_FENCE"));
        variables.push(remove("TASKLOCK_TOKEN"));
        variables.push(set("TASKLOCK_HELD", "0"));
    }

    match grant {
        Some(grant) if args.options.wait.slots.is_some() => {
            variables.push(set("TASKLOCK_SLOT", grant.slot.to_string()));
        }
        _ => variables.push(remove("TASKLOCK_SLOT")),
    }

    if chain.is_empty() {
        variables.push(remove(CHAIN));
    } else {
        variables.push(set(CHAIN, chain.join(",")));
    }
    variables
}

fn set(name: &str, value: impl Into<OsString>) -> Variable {
    (name.to_owned(), Some(value.into()))
}

fn remove(name: &str) -> Variable {
    (name.to_owned(), None)
}
