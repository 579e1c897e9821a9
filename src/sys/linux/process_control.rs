//! Linux-specific process control: subreapers, parent-death signals, pidfds and process names.

use std::ffi::{CString, c_char};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::OnceLock;
use std::{env, io, mem, ptr, slice};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::sys::prctl;
use rustix::process::{PidfdFlags, pidfd_open};

use super::process_table;
pub use super::scheduling::Scheduling;
use crate::sys::{Pid, SendError, Signal};

unsafe extern "C" {
    /// The C library's pointer to this process's `argv[0]`.
    static program_invocation_name: *mut c_char;
}

/// Makes this process a subreaper, so that orphaned descendants are reparented to us instead of to
/// PID 1. That way, we never lose track of a descendant.
pub fn adopt_orphans() {
    let _ = prctl::set_child_subreaper(true);
}

/// Asks the kernel to kill us when the thread that forked this process exits. This setting survives
/// an exec, and the function is async-signal-safe.
pub(in crate::sys) fn die_with_parent(parent: Pid) -> io::Result<()> {
    set_parent_death_signal(Signal::KILL, parent)
}

/// Asks the kernel to send us `signal` when `parent` exits.
///
/// This does nothing if the parent has several threads. The kernel sends the signal when the
/// *thread* that forked us exits, and a parent such as a CI runner may keep running after that.
pub fn signal_when_parent_exits(signal: Signal, parent: Pid) -> io::Result<()> {
    if process_table::thread_count(parent).is_some_and(|count| count > 1) {
        return Ok(());
    }
    set_parent_death_signal(signal, parent)
}

/// Fails if `parent` has already exited, because in that case the signal would never arrive.
fn set_parent_death_signal(signal: Signal, parent: Pid) -> io::Result<()> {
    prctl::set_pdeathsig(nix::sys::signal::Signal::try_from(signal.number())?)?;
    if Pid::parent() != Some(parent) {
        return Err(Errno::ESRCH.into());
    }
    Ok(())
}

/// Cancels the parent-death signal that was set by [`signal_when_parent_exits`].
pub fn outlive_parent() -> io::Result<()> {
    Ok(prctl::set_pdeathsig(None)?)
}

/// Opens a pidfd, a file descriptor that becomes readable when the process exits. This works even
/// if the process isn't our child. Returns `None` on failure, for example on kernels older than
/// 5.3, which don't have pidfds.
pub fn exit_descriptor(pid: Pid) -> Option<OwnedFd> {
    let pid = rustix::process::Pid::from_raw(pid.raw())?;
    pidfd_open(pid, PidfdFlags::empty()).ok()
}

/// Returns the wait status of a process that has just exited and isn't our child. `exit_fd` is its
/// [`exit_descriptor`]. Before Linux 6.15, the status is only known until the process is reaped.
pub fn exit_status(pid: Pid, exit_fd: &OwnedFd) -> Option<ExitStatus> {
    if let Some(status) = process_table::status_of_zombie(pid) {
        return Some(ExitStatus::from_raw(status));
    }

    // SAFETY: an all-zero `pidfd_info` is valid, and the request writes only to that struct.
    let mut info: libc::pidfd_info = unsafe { mem::zeroed() };
    info.mask = libc::PIDFD_INFO_EXIT.into();
    // SAFETY: as above. An older kernel rejects the request.
    let result = unsafe { libc::ioctl(exit_fd.as_raw_fd(), libc::PIDFD_GET_INFO, &raw mut info) };

    let has_status = result == 0 && info.mask & u64::from(libc::PIDFD_INFO_EXIT) != 0;
    has_status.then(|| ExitStatus::from_raw(info.exit_code))
}

/// Sends a signal with an integer attached. The receiver sees the integer as [`Delivery::value`].
///
/// [`Delivery::value`]: crate::sys::Delivery::value
pub fn send_with_value(signal: Signal, pid: Pid, value: u8) -> Result<(), SendError> {
    let value = libc::sigval {
        sival_ptr: ptr::without_provenance_mut(value.into()),
    };
    // SAFETY: `sival_ptr` only carries an integer, and is never dereferenced.
    SendError::check(unsafe { libc::sigqueue(pid.raw(), signal.number(), value) })
}

/// Sets the process name (`comm`), which `top` displays and `killall` matches against. The kernel
/// truncates the name to 15 bytes.
pub fn set_name(name: &str) {
    if let Ok(name) = CString::new(name) {
        let _ = prctl::set_name(&name);
    }
}

/// Replaces the command line that `ps` shows and `pkill -f` matches. The title is truncated to the
/// length of the original command line.
pub fn set_title(title: &str) {
    // Measure only once, because `env::args_os` reads the very memory that we are overwriting.
    static ORIGINAL_LENGTH: OnceLock<usize> = OnceLock::new();
    let length = *ORIGINAL_LENGTH.get_or_init(|| env::args_os().map(|arg| arg.len() + 1).sum());

    // SAFETY: the C library sets this pointer before `main`, and nothing changes it afterwards.
    let start = unsafe { program_invocation_name }.cast::<u8>();
    if start.is_null() || length == 0 {
        return;
    }

    // SAFETY: the kernel stores the arguments contiguously in writable memory, each with a NUL
    // terminator. No Rust references point into that memory, because `env::args_os` returns copies.
    let arguments = unsafe { slice::from_raw_parts_mut(start, length) };
    let shown = title.len().min(length - 1);
    arguments.fill(0);
    arguments[..shown].copy_from_slice(&title.as_bytes()[..shown]);
}

/// Tries to resize a pipe's buffer to `bytes`, and ignores errors. The default size is 64 KiB.
pub fn set_pipe_capacity(pipe: impl AsFd, bytes: i32) {
    let _ = fcntl(pipe, FcntlArg::F_SETPIPE_SZ(bytes));
}
