//! The portable implementation of the platform layer, for macOS and other Unix systems. `../linux`
//! has the same interface, and `docs/macos.md` lists what is weaker here.
//!
//! The same code runs on Linux if the cargo feature `portable` is enabled, which is how we test it.
//! The few calls that POSIX doesn't cover are in [`native`].
//!
//! Start with `orphans.rs`, which finds a job's processes without a subreaper.

pub mod clock;
pub mod file_system;
mod label;
pub mod lookup;
mod marker;
mod native;
pub mod orphans;
pub mod process_control;
pub mod process_table;
mod scheduling;
pub mod scratch_file;

use std::ffi::c_int;
use std::io;

use nix::libc::siginfo_t;
use rustix::process::{Resource, Rlimit, setrlimit};

pub use self::lookup::answer_lookup;
use super::{Sender, Signal};

/// On macOS and the BSDs, an flock(2) lock conflicts with the fcntl(2) record locks of its file.
pub(super) const HAS_INDEPENDENT_RECORD_LOCKS: bool = false;

pub(super) fn initialize() {
    label::reserve_space();
    lookup::remember_executable();
}

pub(super) fn is_real_time_signal(_number: c_int) -> bool {
    false
}

/// We never know the sender, because macOS doesn't record it for a signal that is blocked when it
/// arrives, and doesn't mark the signals that come from the terminal.
pub(super) fn sender_of(_info: &siginfo_t) -> Sender {
    Sender::Unknown
}

/// Returns the integer that [`process_control::send_with_value`] attached to a signal, if any.
pub(super) fn attached_value(info: &siginfo_t) -> Option<i32> {
    process_control::find_value(Signal::from_number(info.si_signo))
}

pub(super) fn disable_core_dumps() {
    let nothing = Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    let _ = setrlimit(Resource::Core, nothing);
}

/// Returns `error` unchanged. Only the Linux implementation adds a hint that the kernel is too old.
pub(super) fn explain_old_kernel(error: io::Error) -> io::Error {
    error
}
