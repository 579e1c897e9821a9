//! Logs the problems that a run can have while it holds the lock.
//!
//! The `event` field of each message is a stable code for JSON logs. `--quiet` shows only errors
//! and messages whose target is [`ALWAYS`].
//!
//! Several functions take a `pid`, which identifies the command or, once the command has exited, a
//! process that it left running. `None` means that the command has exited and we don't know the ID
//! of any such process.

use std::time::Duration;

use tracing::{error, info, warn};

use crate::model::lease::Expiry;
use crate::model::{
    EventCode, LockName, Loss, LossCause, Reaction, ReleaseFailure, Slot, StoreError,
};
use crate::output::describe;
use crate::output::log::{ALWAYS, Json};
use crate::output::time::{clock_time, clock_time_in};
use crate::sys::{Pid, process_table};
use crate::text::duration::{millis, show_duration};
use crate::text::printable;

/// Warns that the previous run crashed without recording a result, so this run is repeating the
/// job. `crashed` is the slot that the previous run held.
pub fn after_crash(name: &LockName, crashed: &Slot) {
    let mut run = describe::holder(crashed);
    if let Some(age) = crashed.age() {
        run += &format!(", {}", clock_time(age));
    }
    warn!(
        target: ALWAYS,
        event = EventCode::AfterCrash.as_str(),
        "the last run of \"{name}\" left no result ({run}): it was killed, or its host or Redis \
         went down; running the command again"
    );
}

/// Warns that a renewal has failed and the lock may be lost. `stop_in` is the time until the
/// command will be stopped, or `None` if it will keep running (as with `--on-lost continue`).
pub fn lock_at_risk(name: &LockName, error: &StoreError, stop_in: Option<Duration>) {
    let mut text = format!("cannot renew \"{name}\": {error}; trying again");
    if let Some(stop_in) = stop_in {
        let stop_in = show_duration(stop_in);
        text += &format!("; the command will be stopped in {stop_in} unless a renewal succeeds");
    }
    warn!(
        target: ALWAYS,
        event = EventCode::RefreshFailed.as_str(),
        error = error.message,
        "{text}"
    );
}

/// Warns that the lock disappeared from the store, and that this run has reacquired it.
pub fn retaken(name: &LockName, expiry: Expiry) {
    // The expiry tells us which store is in use: `Never` means a lock file, and `After` means a
    // lease in Redis.
    let problem = match expiry {
        Expiry::Never => format!("the lock file of \"{name}\" had been deleted"),
        Expiry::After(_) => format!(
            "the key of \"{name}\" had vanished from Redis (evicted, deleted, or lost in a restart)"
        ),
    };
    warn!(
        target: ALWAYS,
        event = EventCode::Retaken.as_str(),
        "{problem}; no other run had taken the lock, so this one keeps it"
    );
}

/// Warns that tasklock is about to be suspended (for example by Ctrl-Z), and can't renew its lease
/// until it is resumed.
pub fn suspending(name: &LockName, expires_in: Duration) {
    warn!(
        target: ALWAYS,
        event = EventCode::Suspended.as_str(),
        left_ms = millis(expires_in),
        "the lease on \"{name}\" expires in {} (at {}), because it is not renewed while the job is \
         suspended; resume the job before then",
        show_duration(expires_in),
        clock_time_in(expires_in)
    );
}

/// Reports that the run has lost the lock. `reaction` says what tasklock is doing about the
/// command.
pub fn lost(
    name: &LockName,
    cause: &LossCause,
    held_for: Duration,
    pid: Option<Pid>,
    reaction: Reaction,
) {
    let verb = match cause {
        LossCause::StopRequested(_) => "stopped",
        _ => "lost",
    };
    error!(
        event = EventCode::Lost.as_str(),
        held_ms = millis(held_for),
        cause = cause.json_name(),
        holder = cause.new_holder().map(|holder| display(Json(holder))),
        replaced_by = cause.replaced_by().map(|holder| display(Json(holder))),
        pid = pid.map(Pid::get),
        "{verb} \"{name}\" after {}: {}; {}",
        show_duration(held_for),
        describe_cause(cause),
        describe_reaction(reaction, pid)
    );
}

/// Reports that the command has exceeded `--max-runtime`, whose value is `limit`. `reaction` says
/// what tasklock is doing about the command.
pub fn timed_out(name: &LockName, limit: Duration, pid: Option<Pid>, reaction: Reaction) {
    error!(
        event = EventCode::Timeout.as_str(),
        limit_ms = millis(limit),
        pid = pid.map(Pid::get),
        "\"{name}\" ran longer than --max-runtime {}: {}",
        show_duration(limit),
        describe_reaction(reaction, pid)
    );
}

/// Reports a process that is still alive after repeated SIGKILLs. Without a `pid`, we couldn't find the
/// process, so none of them has reached it.
pub fn unkillable(name: &LockName, pid: Option<Pid>) {
    let process = describe_process(pid);
    let problem = match pid {
        Some(_) => format!(
            "{process} survived SIGKILL (it is PID 1, belongs to another user, or is stuck in the kernel)"
        ),
        None => format!(
            "cannot stop {process}, because {} does not show it",
            process_table::NAME
        ),
    };
    error!(
        event = EventCode::Unkillable.as_str(),
        pid = pid.map(Pid::get),
        "{problem}; \"{name}\" stays locked as long as possible"
    );
}

/// Warns that the command was cancelled a while ago, but one of its processes is still running.
///
/// We know that the command was cancelled, so the lock stays held until that process exits. See
/// [`lingering`] for the case where we aren't sure.
pub fn leftover(name: &LockName, pid: Option<Pid>) {
    warn!(
        target: ALWAYS,
        event = EventCode::Remains.as_str(),
        pid = pid.map(Pid::get),
        "the command was cut short, but {} is still running: \"{name}\" stays locked until it exits",
        describe_process(pid)
    );
}

/// Reports that the command left a process running, and that its exit code suggests it was
/// cancelled.
///
/// Unlike in [`leftover`], the cancellation is only a guess, and the process may be a service that
/// was started on purpose. So the lock stays held for at most `limit` (`--kill-after`).
pub fn lingering(name: &LockName, pid: Pid, limit: Duration) {
    info!(
        event = EventCode::Remains.as_str(),
        pid = pid.get(),
        "the command exited as if it had been cancelled, but pid {pid} is still running: \
         \"{name}\" stays locked for up to {}",
        show_duration(limit)
    );
}

/// Reports that the run has given up trying to release the lock, and what that means for the job.
pub fn release_failed(name: &LockName, failure: &ReleaseFailure) {
    let problem = if failure.command_succeeded {
        format!("\"{name}\" succeeded, but this could not be recorded")
    } else {
        format!("could not release \"{name}\"")
    };
    let reason = match &failure.error {
        Some(error) => &error.message,
        None => "no reply in time",
    };
    let consequence = match failure.expires_in {
        _ if failure.may_run_again => "; another host may run it again".to_owned(),
        Some(expires_in) => format!("; the lock expires in {}", show_duration(expires_in)),
        None => String::new(),
    };
    error!(
        event = EventCode::ReleaseFailed.as_str(),
        "{problem}: {reason}{consequence}"
    );
}

/// Says why the lock was lost, as in `the lease expired before it was renewed`.
pub fn describe_cause(cause: &LossCause) -> String {
    match cause {
        LossCause::Gone(Loss::TakenOver(slot)) => {
            format!("taken over by {}", describe::slot_holder(slot))
        }
        LossCause::Gone(Loss::Freed) => {
            "it was freed by force, or granted to another run".to_owned()
        }
        LossCause::Gone(Loss::Expired) => "the lease expired before it was renewed".to_owned(),
        // A stop request comes either from a newer run of tasklock (`--replace running`) or from a
        // person who ran `tasklock unlock`. `is_run()` is true in the first case.
        LossCause::StopRequested(run) if run.is_run() => {
            let reason = describe::because(run.reason.as_deref());
            format!("replaced by a newer run: {run}{reason}")
        }
        LossCause::StopRequested(user) => {
            format!("{} asked this run to stop", printable::escape(&user.who))
        }
        LossCause::NotRefreshed => {
            "the lease cannot be renewed in Redis and is about to expire".to_owned()
        }
        LossCause::Asleep => {
            "tasklock or the host was suspended until after the lease had expired".to_owned()
        }
    }
}

/// Says what is happening to the command after a timeout or a lost lock, as in `killing pid 4121`.
fn describe_reaction(reaction: Reaction, pid: Option<Pid>) -> String {
    let process = describe_process(pid);
    match reaction {
        Reaction::Stopping { signal, kill_in } => {
            format!(
                "stopping {process} ({signal}, KILL in {})",
                show_duration(kill_in)
            )
        }
        Reaction::Killing => format!("killing {process}"),
        Reaction::KeepsRunning => format!("{process} keeps running (--on-lost continue)"),
        Reaction::AlreadyExited => "noticed after the command had exited".to_owned(),
        Reaction::NotStarted => "the command was not started".to_owned(),
    }
}

/// Names a process in a message. `None` stands for an unidentified process that the command left
/// running when it exited.
pub fn describe_process(pid: Option<Pid>) -> String {
    match pid {
        Some(pid) => format!("pid {pid}"),
        None => "what the command left behind".to_owned(),
    }
}
