//! `tasklock acquire --while`: holds a lock until another process (usually the calling script)
//! exits.

use std::ops::ControlFlow::{Break, Continue};

use anyhow::{Context, Result};

use super::conclude;
use crate::cli::AcquireArgs;
use crate::config::Settings;
use crate::exit::Exit;
use crate::model::{Claim, CommandPolicy, Failure, FailureKind, Plan, RunOutcome, Token};
use crate::output::log;
use crate::process::holder_process::{self, HolderProcess, Messages, Role, TITLE_PREFIX};
use crate::process::script::Script;
use crate::process::{Job, script};
use crate::run::session::Session;
use crate::run::setup::{identity, plan};
use crate::sys::process_table::Identity;
use crate::sys::{Pid, SendError, process_table, user};

/// Forks a background holder, which acquires the lock and keeps it until the process with ID
/// `raw_pid` exits.
///
/// Like fork(2), this function returns in both processes. The foreground process returns as soon as
/// the holder has acquired the lock or given up.
pub fn hold_while(raw_pid: i32, args: &AcquireArgs, settings: &Settings) -> Result<Exit> {
    let watched = watchable_process(raw_pid)?;

    // Look up the user now, so that the holder finds the result in the cache. On macOS, the lookup
    // talks to a system daemon, which isn't safe in a child that has forked without calling exec.
    user::current();

    let role =
        holder_process::fork(watched.pid).context("cannot start a process in the background")?;
    let holder = match role {
        Role::Foreground(status) => return Ok(RunOutcome::from(status).into()),
        Role::Background(holder) => holder,
    };

    let mut session = Session::new(plan(watched.pid, args, settings)?, settings, &args.log)?;
    let summary = match session.acquire(settings)? {
        Break(summary) => summary,
        Continue(_) => {
            let job = watch_from_background(holder, watched, &session.plan().claim);
            session.supervise(job)?
        }
    };
    Ok(conclude(&summary, session.plan(), args))
}

/// Builds the plan (the claim on the lock, the timing and the policies) for holding the lock on
/// behalf of the `watched` process.
fn plan(watched: Pid, args: &AcquireArgs, settings: &Settings) -> Result<Plan> {
    let timing = settings.timing()?;
    settings.validate_acquire(&args.wait)?;

    let script = script::name_of(watched).unwrap_or_default();
    let description = format!("{TITLE_PREFIX}{watched} {}", script.display());

    // A lock file has no ttl, because it doesn't expire. Use zero, which the local store ignores.
    let ttl = timing.ttl().unwrap_or_default();
    let claim = Claim {
        holder: identity::holder(&args.wait, description.as_ref())?,
        ..Claim::new(args.name.clone(), Token::random()?, ttl)
    };

    Ok(Plan {
        command: CommandPolicy {
            is_script: true,
            ..plan::command_policy(&args.child)
        },
        ..plan::for_lock(claim, timing, &args.wait, settings)
    })
}

/// Detaches the holder from the terminal, and returns a job that tracks the watched process.
fn watch_from_background(
    holder: HolderProcess,
    watched: Identity,
    claim: &Claim,
) -> Result<Job, Failure> {
    // Start watching first, because detaching gives the holder a new parent and lets the script go on.
    let script = Script::watch(watched);
    match holder.detach(claim.name.as_str(), &claim.holder.id) {
        Ok(Messages::ToOwnStderr) => {}
        Ok(Messages::ToPath(path)) => log::redirect(path),
        Err(error) => {
            let message = format!("cannot move to the background: {error}");
            return Err(Failure::new(FailureKind::System, message));
        }
    }
    Ok(Job::of_script(script))
}

/// Checks that the argument of `--while` names a process that we can watch and stop. The result
/// identifies that process even if its ID is reused while we wait for the lock.
fn watchable_process(raw_pid: i32) -> Result<Identity, Failure> {
    if !process_table::is_available() {
        let message = "--while needs /proc, which this system does not have";
        return Err(Failure::new(FailureKind::System, message));
    }

    let refusal = |problem| Err(Failure::usage(format!("--while {raw_pid}: {problem}")));
    let Some(pid) = Pid::new(raw_pid) else {
        return refusal("expected a process ID, such as $$");
    };
    match pid.probe() {
        Err(SendError::NoSuchProcess) => refusal("there is no such process"),
        Err(SendError::NotPermitted) => refusal("that process belongs to another user"),
        Ok(()) if pid == Pid::INIT && !process_table::is_in_container() => {
            refusal("that is this host's init process; use $$")
        }
        Ok(()) if pid == Pid::current() => refusal("tasklock has replaced this shell: remove exec"),
        Ok(()) => Ok(Identity::of_visible_or_hidden(pid)),
    }
}
