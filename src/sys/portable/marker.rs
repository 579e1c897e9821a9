//! Marks a command so that we can recognize its descendants, wherever they end up.
//!
//! A process passes two things on to its children: its environment and its open files. Either one
//! can get lost, as with `env -i` or Python's `subprocess`, so we use both. macOS also hides the
//! environment of system programs such as `/bin/sh`, and a job that runs without its lock
//! (`--on-unavailable run`) has no run ID in its environment.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::rc::Rc;

use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use super::process_table;
use crate::sys::Pid;

/// The lowest number for the marker's descriptor. Scripts use the low numbers for their own files.
const LOWEST_FD: i32 = 100;

#[derive(Clone, Debug)]
pub struct Marker {
    variable: &'static str,
    text: String,
    /// The read end of an empty pipe, or `None` if we have run out of descriptors.
    pipe: Option<Rc<OwnedFd>>,
    creator: Pid,
}

impl Marker {
    /// Creates a marker for the programs that this process and its helpers start from now on. The
    /// caller has to give the command an environment `variable` whose value contains `text`.
    pub fn new(variable: &'static str, text: &str) -> Marker {
        Marker {
            variable,
            text: text.to_owned(),
            pipe: inheritable_pipe().ok().map(Rc::new),
            creator: Pid::current(),
        }
    }

    /// A descriptor that has to stay open for as long as we are looking for the marker.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.pipe.as_ref().map(AsFd::as_fd)
    }

    /// Whether the process `pid` has inherited the marker from the command.
    pub(super) fn is_on(&self, pid: Pid) -> bool {
        self.is_in_environment(pid) || (self.has_pipe(pid) && !self.is_tasklock_or_helper(pid))
    }

    fn is_in_environment(&self, pid: Pid) -> bool {
        let value = process_table::environment_variable(pid, self.variable);
        value.is_some_and(|value| value.to_string_lossy().contains(&self.text))
    }

    fn has_pipe(&self, pid: Pid) -> bool {
        let Some(fd) = self.fd().and_then(|fd| u8::try_from(fd.as_raw_fd()).ok()) else {
            return false;
        };
        let theirs = process_table::pipe(pid, fd);
        theirs.is_some() && theirs == process_table::pipe(Pid::current(), fd)
    }

    /// Whether `pid` is tasklock or one of its children. Helpers inherit the marker's pipe, but
    /// aren't part of the job. This also matches the command if it is tasklock's own child, which is
    /// harmless because we find the command without the marker.
    fn is_tasklock_or_helper(&self, pid: Pid) -> bool {
        pid == self.creator
            || pid == Pid::current()
            || process_table::parent(pid) == Some(self.creator)
    }
}

fn inheritable_pipe() -> io::Result<OwnedFd> {
    let (reader, _) = io::pipe()?;
    let fd = fcntl_dupfd_cloexec(reader, LOWEST_FD)?;
    fcntl_setfd(&fd, FdFlags::empty())?;
    Ok(fd)
}
