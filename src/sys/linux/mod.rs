//! The Linux implementation of the platform layer. `../portable` has the same files and functions.
//!
//! Start with `process_control.rs` and `process_table.rs`, on which the tracking of a job rests.

pub mod clock;
pub mod file_system;
pub mod lookup;
pub mod orphans;
pub mod process_control;
pub mod process_table;
mod scheduling;
pub mod scratch_file;

use std::ffi::c_int;
use std::io;

use nix::libc::{self, siginfo_t};
use nix::sys::prctl;

pub use self::lookup::answer_lookup;
use super::{Pid, Sender};

/// Linux keeps the flock(2) locks and the fcntl(2) record locks of a local file apart.
pub(super) const HAS_INDEPENDENT_RECORD_LOCKS: bool = true;

pub(super) fn initialize() {}

pub(super) fn is_real_time_signal(number: c_int) -> bool {
    (libc::SIGRTMIN()..=libc::SIGRTMAX()).contains(&number)
}

pub(super) fn sender_of(info: &siginfo_t) -> Sender {
    // `si_code` is positive only for signals that the kernel generates.
    if info.si_code > 0 {
        return Sender::Kernel;
    }

    // SAFETY: a process sent this signal, so the `si_pid` field is set.
    let pid = unsafe { info.si_pid() };
    Pid::new(pid).map_or(Sender::Unknown, Sender::Process)
}

/// Returns the integer that [`process_control::send_with_value`] attached to a signal, if any.
pub(super) fn attached_value(info: &siginfo_t) -> Option<i32> {
    if info.si_code != libc::SI_QUEUE {
        return None;
    }
    // SAFETY: we just checked that the code is `SI_QUEUE`, so the `si_value` field is set.
    let value = unsafe { info.si_value() };
    Some(value.sival_ptr.addr() as i32)
}

pub(super) fn disable_core_dumps() {
    let _ = prctl::set_dumpable(false);
}

/// If `error` indicates that the kernel lacks a system call, replaces it with a message saying
/// which Linux version tasklock needs. Other errors are returned unchanged.
pub(super) fn explain_old_kernel(error: io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(libc::ENOSYS | libc::EINVAL) => {
            io::Error::other("this kernel is too old: tasklock needs Linux 3.17 or later")
        }
        _ => error,
    }
}
