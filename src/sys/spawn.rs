//! Starts a program the way a shell would, without ever blocking the caller.
//!
//! `std::process::Command` waits until its child has called exec, and that call can hang for as
//! long as a file server does. So [`spawn`] only forks. The child waits at a [`Gate`] until it is
//! told to go on, and then does everything that touches the program's file: it searches `PATH`,
//! calls exec, and falls back on `/bin/sh` for a script without a `#!` line. If it fails, it leaves
//! the reason at the gate and exits.

mod child;

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;

use nix::unistd::{self, ForkResult};
use serde::{Deserialize, Serialize};

use self::child::Child;
pub use self::child::{ExecError, Executable, find_program};
use super::{Pid, socket_pair, wait};

/// The name and value of an environment variable for the command. A value of `None` unsets it.
pub type Variable = (String, Option<OsString>);

/// A program to start.
#[derive(Clone, Debug)]
pub struct Program {
    /// The name of the program, followed by its arguments.
    pub args: Vec<OsString>,
    /// Whether the kernel should kill the program when the thread that spawned it exits. Only
    /// Linux can do that.
    pub dies_with_parent: bool,
}

/// The environment variables and files that a program gets, on top of those that tasklock inherited
/// from its caller.
///
/// To hand this to another process, serialize it and send [`Inheritance::fds`] along with it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inheritance {
    variables: Vec<Variable>,
    /// What each of the `files` is for.
    purposes: Vec<Purpose>,
    /// The files are shared instead of duplicated, because closing a duplicate of the lock file
    /// would release this process's fcntl(2) lock on it.
    #[serde(skip)]
    files: Vec<Arc<File>>,
    /// Our end of the gate, which a child of this process has to close.
    #[serde(skip)]
    own_end_of_gate: Option<RawFd>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    Stdin,
    Stdout,
    Stderr,
    /// The file stays open across the exec, under whichever number it has.
    LockFile,
    /// The child's end of the [`Gate`].
    Gate,
}

impl Inheritance {
    pub fn new(variables: Vec<Variable>) -> Inheritance {
        Inheritance {
            variables,
            ..Inheritance::default()
        }
    }

    pub fn insert(&mut self, purpose: Purpose, file: Arc<File>) {
        self.remove(purpose);
        self.purposes.push(purpose);
        self.files.push(file);
    }

    pub fn remove(&mut self, purpose: Purpose) -> Option<Arc<File>> {
        let index = self.purposes.iter().position(|&other| other == purpose)?;
        self.purposes.remove(index);
        Some(self.files.remove(index))
    }

    /// Creates the gate for one call to [`spawn`]. Keep it until that call has returned.
    pub fn add_gate(&mut self) -> io::Result<Gate> {
        self.remove(Purpose::Gate);

        let (own_end, child_end) = socket_pair::blocking()?;
        socket_pair::set_nonblocking(&own_end)?;
        self.own_end_of_gate = Some(own_end.as_raw_fd());
        self.insert(Purpose::Gate, Arc::new(child_end));
        Ok(Gate(own_end))
    }

    pub fn fds(&self) -> Vec<BorrowedFd<'_>> {
        self.files.iter().map(AsFd::as_fd).collect()
    }

    /// Completes a deserialized value with the descriptors that were sent along with it.
    pub fn set_fds(&mut self, fds: Vec<OwnedFd>) {
        self.files = fds.into_iter().map(|fd| Arc::new(fd.into())).collect();
    }
}

/// Holds a new child back before it executes its program. Signals for the child stay pending until
/// the gate opens. If the gate is dropped while it is closed, the child exits.
#[derive(Debug)]
pub struct Gate(File);

impl Gate {
    pub fn open(&self) {
        // The write fails only if the child has been killed, which its parent finds out anyway.
        let _ = (&self.0).write(&[1]);
    }

    /// Returns why the child couldn't execute its program, or `None` if it could. Call this once the
    /// child has exited.
    pub fn failure(&self) -> Option<ExecError> {
        let mut report = Vec::new();
        // The socket doesn't block, so an error only means that there is no more to read.
        let _ = (&self.0).read_to_end(&mut report);
        ExecError::from_report(&report)
    }
}

/// Which process group a program runs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessGroup {
    /// The program becomes the leader of a new process group.
    New,
    Join(Pid),
    /// The program stays in its parent's process group.
    Inherit,
}

/// Creates the process for `program`, which waits at the gate of `inheritance`. The caller is
/// responsible for reaping it, and must have a [`SignalInbox`](super::SignalInbox) open, so that the
/// child starts with its signals blocked.
pub fn spawn(program: &Program, inheritance: &Inheritance, group: ProcessGroup) -> io::Result<Pid> {
    let mut child = Child::prepare(program, inheritance)?;

    // SAFETY: other threads may be running, but `Child::run` makes only async-signal-safe calls and
    // doesn't allocate.
    let pid = match unsafe { unistd::fork() }? {
        ForkResult::Child => child.run(),
        // fork(2) gives the parent a positive PID, so this conversion never fails.
        ForkResult::Parent { child } => Pid::from_nix(child).ok_or(io::ErrorKind::InvalidData)?,
    };

    let joined = match group {
        ProcessGroup::New => pid.join_group(pid),
        ProcessGroup::Join(group) => pid.join_group(group),
        ProcessGroup::Inherit => Ok(()),
    };
    if let Err(error) = joined {
        // If the child can't be killed, it exits when the caller drops the gate.
        let _ = wait::kill_child(pid);
        return Err(error);
    }
    Ok(pid)
}

/// Returns the directories to search for programs: `PATH`, or a default if it is unset.
pub fn search_path() -> OsString {
    env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into())
}
