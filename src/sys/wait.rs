//! Collects the exit statuses of child processes.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use nix::errno::Errno;
use nix::libc::{self, c_int};

use super::{Pid, SendError, Signal};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// A child either exited (and has now been reaped) or was stopped by a signal.
    Changed(Pid, ExitStatus),
    /// We have children, but none of them has exited or stopped since the last check.
    NoneReady,
    NoChildren,
}

/// Returns the next child that has exited or stopped, without blocking.
pub fn any_child() -> Wait {
    waitpid(-1, libc::WNOHANG | libc::WUNTRACED)
}

/// Returns whether the child `pid` has exited or stopped, without blocking.
pub fn child(pid: Pid) -> Wait {
    waitpid(pid.raw(), libc::WNOHANG | libc::WUNTRACED)
}

/// Reaps all children that have exited, and returns whether any children remain.
pub fn reap_all() -> bool {
    loop {
        match any_child() {
            Wait::Changed(..) => {}
            Wait::NoneReady => return true,
            Wait::NoChildren => return false,
        }
    }
}

/// Whether `pid` is a child of ours that is still running. Reaps the child if it has exited.
pub fn is_running_child(pid: Pid) -> bool {
    waitpid(pid.raw(), libc::WNOHANG) == Wait::NoneReady
}

/// Blocks until the child `pid` exits. Returns `None` if the child was already reaped.
pub fn for_exit(pid: Pid) -> Option<ExitStatus> {
    match waitpid(pid.raw(), 0) {
        Wait::Changed(_, status) => Some(status),
        Wait::NoneReady | Wait::NoChildren => None,
    }
}

/// Kills and reaps the child `pid`. If a sandbox refuses the signal, this returns without waiting.
pub fn kill_child(pid: Pid) -> Result<(), SendError> {
    // Once a child has been reaped, its pid may be reused by an unrelated process.
    if is_running_child(pid) {
        Signal::KILL.try_send(pid)?;
        for_exit(pid);
    }
    Ok(())
}

/// Calls waitpid(2), retrying on `EINTR`. We can't use nix's wrapper, because it loses the status
/// of a child that was killed by a real-time signal.
fn waitpid(target: libc::pid_t, flags: c_int) -> Wait {
    let mut status = 0;
    loop {
        // SAFETY: `status` outlives the call.
        let result = unsafe { libc::waitpid(target, &raw mut status, flags) };
        match Errno::result(result).map(Pid::new) {
            Ok(Some(pid)) => return Wait::Changed(pid, ExitStatus::from_raw(status)),
            Ok(None) => return Wait::NoneReady,
            Err(Errno::EINTR) => {}
            Err(_) => return Wait::NoChildren,
        }
    }
}
