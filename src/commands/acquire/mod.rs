//! `tasklock acquire`: takes a lock that stays held after tasklock has exited, so that the lock can
//! span several commands.
//!
//! Start with `token.rs` for `--ttl`, or with `background.rs` for `--while`.

mod background;
mod token;

use anyhow::Result;
use tracing::warn;

use crate::cli::{AcquireArgs, options};
use crate::config::Settings;
use crate::exit::Exit;
use crate::model::{EventCode, Plan, Summary};
use crate::output::run::closing;

pub fn run(args: &AcquireArgs, settings: &Settings) -> Result<Exit> {
    if let Some(schedule) = settings.redacted(&options::SCHEDULE) {
        warn!(
            event = EventCode::ConfigIgnored.as_str(),
            "{}: acquire ignores this key (to have status --late watch the script, run the script \
             under tasklock --name instead)",
            schedule.origin
        );
    }

    match args.process {
        Some(pid) => background::hold_while(pid, args, settings),
        None => token::acquire(args, settings),
    }
}

/// Logs the reason if the lock couldn't be acquired, and returns the exit status.
fn conclude(summary: &Summary, plan: &Plan, args: &AcquireArgs) -> Exit {
    closing::log_not_started(summary, plan, None);
    Exit::of_run(&summary.outcome, args.conflict_exit_code)
}
