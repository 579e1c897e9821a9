//! Looks up information about other processes.
//!
//! Any lookup can fail even though the process is alive. On Linux, /proc may be missing, may belong
//! to another PID namespace, or may hide the process from us (`hidepid`). macOS hides the details
//! of other users' processes. So never take a failed lookup to mean that the process has exited.
//! Use [`state`] for that, which asks the kernel directly if the process isn't listed.

use std::iter;

use super::Pid;
pub use super::os::process_table::{
    arguments, can_list_children, caught_signals, cgroups, children, descriptor_path,
    environment_variable, executable, id, ignored_signals, is_available, is_in_container, name,
    owner, parent, pipe, reads_null, start_time, state, title, with_outside_parent,
};

/// What a message calls the process table.
pub const NAME: &str = if cfg!(target_os = "linux") {
    "/proc"
} else {
    "the process table"
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    /// The process was stopped by a signal such as SIGSTOP or SIGTSTP.
    Stopped,
    /// The process has exited, but its parent hasn't reaped it yet.
    Zombie,
    Gone,
    /// The process exists, but we aren't allowed to see its state.
    Hidden,
}

impl State {
    pub fn has_exited(self) -> bool {
        matches!(self, State::Zombie | State::Gone)
    }
}

/// Uniquely identifies a pipe. The ID is the same for both ends of the pipe, in every process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PipeId(pub u64, pub u64);

/// Stands in for a start time that we aren't allowed to read.
const HIDDEN: u64 = u64::MAX;

/// Identifies a process even after its PID has been reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub pid: Pid,
    /// See [`start_time`].
    pub(super) started_at: u64,
}

impl Identity {
    pub fn of(pid: Pid) -> Option<Identity> {
        let started_at = start_time(pid)?;
        Some(Identity { pid, started_at })
    }

    /// Like [`Identity::of`], but also accepts a process that the process table hides. Such a
    /// process is only known by its PID.
    pub fn of_visible_or_hidden(pid: Pid) -> Identity {
        Identity::of(pid).unwrap_or(Identity {
            pid,
            started_at: HIDDEN,
        })
    }

    /// Whether the PID still belongs to this process. A zombie counts as existing.
    pub fn exists(self) -> bool {
        match Identity::of(self.pid) {
            Some(current) => current == self || self.started_at == HIDDEN,
            None => self.pid.exists(),
        }
    }

    pub fn has_exited(self) -> bool {
        state(self.pid).has_exited() || !self.exists()
    }
}

/// Returns our ancestors, starting with our parent.
pub fn ancestors() -> Vec<Pid> {
    iter::successors(parent(Pid::current()), |&pid| parent(pid)).collect()
}
