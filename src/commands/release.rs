//! `tasklock release`: releases a lock that was taken with `tasklock acquire`, or that is reserved
//! for the next step of a pipeline.

use std::time::Duration;

use anyhow::{Result, bail};

use super::held_lock::{self, HeldLock};
use super::{Client, own_status};
use crate::cli::ReleaseArgs;
use crate::config::Settings;
use crate::exit::Code;
use crate::model::limits::TIMEOUTS_WHILE_BUSY;
use crate::model::{
    Assessment, Circumstances, Claim, EndReservation, Failure, FailureKind, LockName, Release,
    ReleaseReason, RunOutcome, RunResult, Status,
};
use crate::output::stdout::print;
use crate::output::tokens::Tokens;
use crate::output::{describe, shell};
use crate::process::holder_process::{self, ReleaseError};
use crate::sys::Pid;
use crate::text::printable;

pub fn run(args: &ReleaseArgs, settings: &Settings) -> Result<Code> {
    match &args.step_of {
        Some(pipeline) => {
            let name = held_lock::require_name(&args.token)?;
            end_reservation(name, pipeline, settings)?;
        }
        None => release_own_lock(args, settings)?,
    }
    Ok(Code::Ok)
}

/// Cancels the reservation that keeps the lock for the next step of `pipeline`. Fails if one of the
/// pipeline's steps is still running.
fn end_reservation(name: &LockName, pipeline: &str, settings: &Settings) -> Result<()> {
    let mut client = Client::open(settings);
    let reply =
        client.retry(|store, timeout| store.admin().end_reservation(name, pipeline, timeout))?;

    // The ID may be a token that was passed in the wrong place.
    let pipeline = Tokens::probably_in([pipeline]).hide(&printable::escape(pipeline));
    match reply {
        EndReservation::Ended => print(&format!("{name}: no longer reserved for {pipeline}"))?,
        // This isn't an error, so that a pipeline's cleanup step can always run this command.
        EndReservation::NotReserved => print(&format!("{name}: not reserved for {pipeline}"))?,
        EndReservation::StepRunning(slot) => {
            let message = format!(
                "a step of {pipeline} is still running: \"{name}\" is {}; {}",
                describe::held(&slot),
                how_to_stop(name)
            );
            bail!(Failure::new(FailureKind::Busy, message));
        }
    }
    Ok(())
}

/// Releases the caller's lock. If a background process holds the lock for the caller
/// (`acquire --while`), this asks that process to release it. Otherwise, it uses the token.
fn release_own_lock(args: &ReleaseArgs, settings: &Settings) -> Result<()> {
    let lock = HeldLock::from_args(&args.token, settings)?;
    let mut client = held_lock::connect(settings);
    let status = own_status::read(&lock, &mut client);

    let background_holder = match &status {
        Ok(status) => held_lock::slot_of_script(status).and_then(|slot| Pid::new(slot.holder.pid)),
        // Even if the store is down, hand the release to the background holder. The holder retries
        // for longer than we would, and logs an error if it can't record the result.
        Err(_) => holder_process::find(lock.name().as_str()),
    };

    match background_holder {
        Some(pid) => {
            release_through_holder(pid, lock.name(), args.exit_code.unwrap_or(0), settings)?
        }
        None => release_with_token(&lock, &status?, args.exit_code, &mut client, settings)?,
    }
    Ok(())
}

/// Asks the background holder, which is the process that `acquire --while` started, to release its
/// lock.
fn release_through_holder(
    pid: Pid,
    name: &LockName,
    exit_code: u8,
    settings: &Settings,
) -> Result<(), Failure> {
    let busy_limit = if settings.location.is_local() {
        settings.store_timeout.saturating_mul(TIMEOUTS_WHILE_BUSY)
    } else {
        Duration::ZERO
    };

    holder_process::release(pid, exit_code, busy_limit).map_err(|error| match error {
        ReleaseError::NotPermitted => {
            Failure::usage(format!("only the user who holds \"{name}\" can release it"))
        }
        ReleaseError::TimedOut => Failure::new(
            FailureKind::Unresponsive,
            format!("\"{name}\" could not be released: it will be free when its lease expires"),
        ),
    })
}

/// Releases the lock with the caller's token, and records `exit_code` as the result. Fails if the
/// token belongs to the run that started us, because that run releases the lock itself.
fn release_with_token(
    lock: &HeldLock<'_>,
    status: &Status,
    exit_code: Option<u8>,
    client: &mut Client,
    settings: &Settings,
) -> Result<()> {
    let name = lock.name();
    let token = lock
        .token()
        .ok_or_else(|| not_held_by_script(name, status))?;
    held_lock::require_redis(settings)?;

    let slot = status.slot_of(token);
    if slot.is_some_and(|slot| held_lock::is_enclosing_run(&slot.holder)) {
        let message = format!(
            "\"{name}\" is held by the tasklock that started this command, and will be released \
             when the command exits"
        );
        return Err(Failure::usage(message).into());
    }

    let was_asked_to_stop = slot.is_some_and(|slot| slot.stop_requested_by.is_some());
    let outcome = match exit_code {
        Some(code) => RunOutcome::Exit(code),
        // The caller was asked to stop and gave no exit code, so assume that it didn't finish.
        None if was_asked_to_stop => RunOutcome::Lost,
        None => RunOutcome::Released,
    };

    let circumstances = Circumstances {
        was_stopped: was_asked_to_stop,
        ..Circumstances::default()
    };
    let result = RunResult {
        outcome,
        is_neutral: Assessment::of(outcome, circumstances).is_neutral(),
        elapsed: Duration::ZERO,
        finished_at: None,
        exit_code: None,
        last_line: None,
    };

    let claim = Claim::for_held_lock(name.clone(), token.clone());
    let reason = ReleaseReason::Ran(result);
    match client.retry(|store, timeout| store.release(&claim, &reason, timeout))? {
        Release::Lost(loss) => Err(with_advice(lock.lost(&loss), name, status).into()),
        _ => Ok(()),
    }
}

/// The error for a caller that has neither a token nor a background holder.
fn not_held_by_script(name: &LockName, status: &Status) -> Failure {
    let cause = if status.held().any(|slot| slot.holder.by_token) {
        format!("cannot release \"{name}\" without its --token")
    } else {
        format!("this script does not hold \"{name}\"")
    };
    let advice = how_to_free(name, status).unwrap_or_else(|| {
        let command = shell::Suggestion::for_lock("acquire", name.as_str()).flags("--while $$");
        format!("to hold it, first run: {command}")
    });

    let message = format!("{cause}; {advice}");
    Failure::new(FailureKind::NotHeld, message)
}

fn with_advice(mut failure: Failure, name: &LockName, status: &Status) -> Failure {
    if let Some(advice) = how_to_free(name, status) {
        failure.message += &format!("; {advice}");
    }
    failure
}

/// People often try `release` to free someone else's lock, so this gives the right command for that.
fn how_to_free(name: &LockName, status: &Status) -> Option<String> {
    if let Some(pipeline) = status.held().find_map(|slot| slot.reserved_for.as_deref()) {
        let command = shell::Suggestion::for_lock("release", name.as_str()).option(
            "--step-of",
            pipeline,
            "ID",
        );
        return Some(format!("to end the reservation, run: {command}"));
    }

    let is_running = status.held().any(|slot| slot.run().is_some());
    is_running.then(|| how_to_stop(name))
}

fn how_to_stop(name: &LockName) -> String {
    let command = shell::Suggestion::for_lock("stop", name.as_str());
    format!("to stop the job that holds it, run: {command}")
}
