//! Translates a run's options into instructions for starting its command.

use std::time::Duration;

use super::session::Session;
use super::worker::HeldSlot;
use crate::cli::RunArgs;
use crate::model::{OnLost, Plan};
use crate::output::tokens;
use crate::process::{Capture, Grouping, Launcher, Lifetime, Program, Visibility};

/// How long to wait for a failed command's last line of output before releasing the lock. That line
/// may still be passing through a program such as `tee`.
const LAST_LINE_TIMEOUT: Duration = Duration::from_secs(1);

/// Forks the helper processes that will start and guard the command.
pub fn prepare<'a>(session: &Session, args: &'a RunArgs) -> Launcher<'a, HeldSlot> {
    let plan = session.plan();
    Launcher::new(
        program(args, plan),
        &plan.claim.holder.id,
        capture(args),
        |slot| {
            session.free_slot_of_killed_run(slot);
        },
    )
}

fn program<'a>(args: &'a RunArgs, plan: &Plan) -> Program<'a> {
    let grouping = if plan.shares_terminal || args.options.launch.foreground {
        Grouping::Shared
    } else {
        Grouping::Own
    };
    let lifetime = match plan.command.on_lost {
        OnLost::Stop => Lifetime::DiesWithTasklock,
        OnLost::Continue => Lifetime::Independent,
    };
    Program {
        args: &args.command,
        grouping,
        lifetime,
    }
}

/// How to capture the command's output, or `None` if no option needs the output.
fn capture(args: &RunArgs) -> Option<Capture> {
    let options = &args.options.output;
    let visibility = if options.output_on_failure {
        Visibility::OnFailure
    } else if options.record_last_line {
        Visibility::Immediate
    } else {
        return None;
    };

    // With a short ttl, wait less, so that the wait uses up only a small part of the lease.
    let last_line_timeout = LAST_LINE_TIMEOUT.min(args.options.locking.ttl / 10);
    let killed_message = format!("tasklock: \"{}\" failed: tasklock was killed\n", args.name);
    Some(Capture {
        visibility,
        last_line_timeout: options.record_last_line.then_some(last_line_timeout),
        killed_message: tokens::without_tokens(&killed_message),
    })
}
