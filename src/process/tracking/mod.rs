//! Finds the processes that belong to a job, and notices when its main process exits.
//!
//! Start with `command.rs`, which tracks a command that tasklock has started. `script.rs` does the
//! same for a script that has called `tasklock acquire --while`, and therefore isn't our child.

pub mod command;
pub mod script;

use std::os::fd::BorrowedFd;
use std::process::ExitStatus;

use super::helpers::guard::Guard;
use super::helpers::keepers::LockKeepers;
use super::kill::KillRound;
use super::signals::shutdown::Stop;
use super::table::scan::OutOfTime;
use super::table::snapshot::Snapshot;
use crate::model::{Failure, Leftover};
use crate::sys::{Pid, Signal, Tick};

/// Something that has happened to a job's main process, or to its guard.
#[derive(Debug)]
pub enum Change {
    Stopped(Signal),
    /// The process couldn't execute the command. `Exited` follows.
    NotExecuted(Failure),
    /// The status is `None` if it is unknown.
    Exited(Option<ExitStatus>),
    SignalForGuard(Signal),
    ManagerSignalledGuard(Signal),
}

/// What a job needs to know about its main process, which is a command or a script.
pub(super) trait Main {
    fn pid(&self) -> Pid;

    fn is_running(&self) -> bool;

    /// A descriptor that becomes readable when an update is due.
    fn wake_fd(&self) -> Option<BorrowedFd<'_>>;

    /// When to update again, unless the descriptor or a signal comes first.
    fn next_update(&self) -> Option<Tick>;

    /// Returns what has happened since the last update, oldest first.
    fn update(&mut self, stop: Stop) -> Vec<Change>;

    /// Lists the main process and its descendants.
    fn scan(&mut self, stop: Stop, deadline: Option<Tick>) -> Result<Snapshot, OutOfTime>;

    /// Sends SIGKILL to every process of the job, apart from `keepers` and a relay such as sudo(8).
    fn kill(&mut self, keepers: &mut LockKeepers, has_known_relay: bool) -> KillRound;

    /// Whether all of the job's processes are gone. `leftover` is what the last scan left to wait for.
    fn is_gone(&mut self, leftover: Option<Leftover>) -> bool;

    // Only a command has a gate, a guard and its own process group.

    fn is_at_gate(&self) -> bool {
        false
    }

    /// Lets the process start, unless it has already done so.
    fn open_gate(&mut self) {}

    /// Makes sure that the process never starts, unless it has already done so.
    fn abandon_gate(&mut self) {}

    fn guard(&self) -> Option<&Guard> {
        None
    }

    fn has_lost_guard(&self) -> bool {
        false
    }

    /// Whether the kernel says that processes are left, even if a scan can't find them.
    fn has_processes_left(&self) -> bool {
        false
    }

    /// Has the guard, if there is one, kill the job and free its slot.
    fn leave_to_guard(self: Box<Self>) {}

    /// Returns the process's own group, but only while the process is running. After that, the group ID
    /// may have been reused.
    fn own_group(&self) -> Option<Pid> {
        None
    }

    // Only a script releases its own lock, and exits without our getting its wait status.

    /// Takes note of `tasklock release`. Returns `false` if this kind of process can't call it.
    fn release(&mut self) -> bool {
        false
    }

    /// How a script has exited, if the system has told us.
    fn script_status(&self) -> Option<ExitStatus> {
        None
    }

    /// The status of a script that is known to have died from a signal other than Ctrl-C.
    fn fatal_status(&self) -> Option<ExitStatus> {
        None
    }
}
