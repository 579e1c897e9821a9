//! Forks helper processes, which keep running tasklock's own code instead of calling exec.

use std::io;

use nix::libc;
use nix::unistd::{self, ForkResult};

use super::{Pid, thread};

pub enum Forked {
    Parent { child: Pid },
    Child,
}

/// Forks the process. Fails with [`io::ErrorKind::ResourceBusy`] if any other thread is running.
///
/// After a multithreaded process forks, the child may only make async-signal-safe calls, because
/// another thread may have been holding a mutex at the time of the fork. Our helper processes do
/// much more than that, so no other thread may be running when we fork. Most helpers are forked before
/// the first thread starts. To replace a guard later, the launcher stops the threads first.
pub fn fork() -> io::Result<Forked> {
    if thread::any_running() {
        let message = "cannot fork while a thread is running";
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
    }

    // SAFETY: clippy.toml makes every thread start through our module `thread`, and we just checked
    // that none of those threads is running.
    let result = unsafe { unistd::fork() }?;
    Ok(match result {
        ForkResult::Parent { child } => Forked::Parent {
            // fork(2) gives the parent a positive PID, so this conversion never fails.
            child: Pid::from_nix(child).ok_or(io::ErrorKind::InvalidData)?,
        },
        ForkResult::Child => Forked::Child,
    })
}

/// Exits a forked child without running destructors or exit handlers, because that cleanup is the
/// parent's job.
pub fn exit_child() -> ! {
    // SAFETY: _exit(2) has no preconditions.
    unsafe { libc::_exit(0) }
}

/// Calls setsid(2) to make this process the leader of a new session with no controlling terminal.
/// Fails if this process is a process group leader.
pub fn start_session() -> io::Result<()> {
    unistd::setsid()?;
    Ok(())
}
