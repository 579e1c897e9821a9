//! The niceness, which is the only setting that POSIX lets one process change in another.

use rustix::process::{getpriority_process, setpriority_process};

use crate::sys::Pid;

/// The niceness of this process at one moment.
pub struct Scheduling {
    niceness: Option<i32>,
}

impl Scheduling {
    pub fn current() -> Scheduling {
        Scheduling {
            niceness: getpriority_process(None).ok(),
        }
    }

    /// Gives `pid` our niceness if that has changed since `self` was recorded. Errors are ignored,
    /// because raising a priority takes a privilege that we may not have.
    pub fn pass_changes_to(&self, pid: Pid) {
        let now = Scheduling::current();
        if now.niceness != self.niceness
            && let Some(niceness) = now.niceness
        {
            let _ = setpriority_process(rustix::process::Pid::from_raw(pid.raw()), niceness);
        }
    }
}
