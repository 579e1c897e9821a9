//! `tasklock acquire --ttl`: takes a lease, and prints the token needed to refresh or release it.

use std::ffi::OsString;
use std::ops::ControlFlow::{Break, Continue};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context, Result};
use serde_json::json;

use super::conclude;
use crate::cli::{AcquireArgs, HoldFormat};
use crate::commands::held_lock::require_redis;
use crate::config::Settings;
use crate::exit::{Code, Exit};
use crate::model::lease::Timing;
use crate::model::{Claim, Failure, FailureKind, Grant, Holder, Plan, Token};
use crate::output::json::json_line;
use crate::output::shell;
use crate::output::stdout::{PrintError, try_print};
use crate::process::script;
use crate::run::session::Session;
use crate::run::setup::{identity, plan};
use crate::sys::{Pid, descriptor, process_table};

/// Acquires the lock and prints its token. If the token can't be printed, the lock is released
/// again. This works only with Redis.
pub fn acquire(args: &AcquireArgs, settings: &Settings) -> Result<Exit> {
    require_redis(settings)?;
    settings.refuse_child_flags(
        "requires --while, because a lock held by a token has no process to stop",
    )?;
    check_output(args)?;

    let mut session = Session::new(plan(args, settings)?, settings, &args.log)?;
    let grant = match session.acquire(settings)? {
        Continue(grant) => grant.context("the lock was not granted")?,
        Break(summary) => return Ok(conclude(&summary, session.plan(), args)),
    };

    let problem = match try_print(&format_grant(&session.plan().claim, &grant, args)) {
        Ok(()) => return Ok(Code::Ok.into()),
        Err(PrintError::Closed) => "cannot print the token: standard output is closed".to_owned(),
        Err(error) => error.to_string(),
    };

    // Nobody has received the token, so we have to release the lock ourselves. Telling the session
    // that the job failed to start makes it release the lock.
    let message = format!("{problem}; the lock was released again");
    let summary = session.supervise(Err(Failure::new(FailureKind::System, message)))?;
    Ok(conclude(&summary, session.plan(), args))
}

/// Checks that the caller will be able to use what we print.
fn check_output(args: &AcquireArgs) -> Result<(), Failure> {
    if output_format(args) == HoldFormat::Env && args.name.as_str().contains(shell::needs_quotes) {
        return Err(Failure::usage(
            "--format env: this lock name needs quotes in a shell, but $GITHUB_ENV does not allow \
             them; choose another name or format",
        ));
    }
    if args.token.is_none() && is_stdout_discarded() {
        return Err(Failure::usage(
            "standard output is closed or /dev/null, so the token would be lost: capture the \
             output, or choose a token with --token",
        ));
    }
    Ok(())
}

/// Whether standard output is /dev/null. This also covers a closed standard output, because Rust's
/// startup code opens /dev/null in its place.
fn is_stdout_discarded() -> bool {
    let stdout = descriptor::duplicate(io::stdout().as_raw_fd()).and_then(|file| file.metadata());
    match (stdout, fs::metadata("/dev/null")) {
        (Ok(stdout), Ok(null)) => stdout.rdev() == null.rdev(),
        _ => false,
    }
}

/// Builds the plan for acquiring the lease. The token is random unless `--token` was given.
fn plan(args: &AcquireArgs, settings: &Settings) -> Result<Plan> {
    let ttl = args
        .ttl
        .ok_or_else(|| Failure::usage("missing --ttl or --while"))?;

    // There is no command to stop, so the lease doesn't need to include a grace period.
    let kill_after = Some(Duration::ZERO);
    let timing = Timing::for_lease(ttl, kill_after, settings.explicit_store_timeout())
        .map_err(|error| Failure::usage(error.to_string()))?;

    settings.validate_acquire(&args.wait)?;

    let token = match &args.token {
        Some(token) => token.clone(),
        None => Token::random()?,
    };

    let (pid, program) = calling_script();
    let holder = Holder {
        pid: pid.get(),
        by_token: true,
        ..identity::holder(&args.wait, &program)?
    };
    let claim = Claim {
        holder,
        ..Claim::new(args.name.clone(), token, ttl)
    };
    Ok(plan::for_lock(claim, timing, &args.wait, settings))
}

/// The pid and name of the script that is taking the lock. We record the script as the holder,
/// because `tasklock acquire` exits immediately. If the script can't be identified, this falls back
/// to our own process.
fn calling_script() -> (Pid, OsString) {
    // In `$(tasklock acquire …)`, our parent is a subshell that is about to exit too. A subshell
    // has the same argv as the script that forked it, so keep walking up while the argv matches.
    let parent_args = Pid::parent().map(process_table::arguments);
    let script = process_table::ancestors()
        .into_iter()
        .take_while(|&pid| Some(process_table::arguments(pid)) == parent_args)
        .last();

    if let Some(pid) = script
        && let Some(name) = script::name_of(pid)
    {
        return (pid, name);
    }
    (Pid::current(), "tasklock acquire".into())
}

fn output_format(args: &AcquireArgs) -> HoldFormat {
    if args.json {
        HoldFormat::Json
    } else {
        args.format
    }
}

/// Formats the token and the fencing token in the requested output format. The JSON and env formats
/// also include the lock name and, with `--slots`, the slot number.
fn format_grant(claim: &Claim, grant: &Grant, args: &AcquireArgs) -> String {
    let name = claim.name.as_str();
    let token = claim.token.as_str();
    let fence = grant.fence.0;
    let slot = args.wait.slots.is_some().then_some(grant.slot);

    match output_format(args) {
        HoldFormat::Plain => format!("{token} {fence}"),
        HoldFormat::Json => {
            json_line(&json!({"name": name, "token": token, "fence": fence, "slot": slot}))
        }
        HoldFormat::Env => {
            let mut lines =
                format!("TASKLOCK_NAME={name}\nTASKLOCK_TOKEN={token}\nTASKLOCK_FENCE={fence}");
            if let Some(slot) = slot {
                lines += &format!("\nTASKLOCK_SLOT={slot}");
            }
            lines
        }
    }
}
