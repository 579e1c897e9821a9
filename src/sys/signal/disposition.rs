//! Gets and sets signal dispositions: whether a signal is ignored, is caught by a handler, or has
//! its default action.

use std::ffi::c_void;
use std::{mem, ptr};

use nix::libc::{self, c_int, siginfo_t};

use super::Signal;

pub(super) type Handler = extern "C" fn(c_int, *mut siginfo_t, *mut c_void);

pub(super) fn is_ignored(signal: Signal) -> bool {
    // SAFETY: an all-zero `sigaction` struct is valid. The new action is null, so the call only
    // reads the current disposition.
    unsafe {
        let mut current: libc::sigaction = mem::zeroed();
        libc::sigaction(signal.number(), ptr::null(), &raw mut current);
        current.sa_sigaction == libc::SIG_IGN
    }
}

pub(super) fn set_default(signal: Signal) {
    // SAFETY: `SIG_DFL` is a valid action, and doesn't install a handler.
    unsafe { install(signal, libc::SIG_DFL) }
}

pub(super) fn set_ignored(signal: Signal) {
    // SAFETY: `SIG_IGN` is a valid action, and doesn't install a handler.
    unsafe { install(signal, libc::SIG_IGN) }
}

/// Ignores a signal in tasklock, but not in the programs that it execs. We install a no-op handler
/// for this, because exec resets handlers to the default action but preserves `SIG_IGN`.
pub(super) fn set_ignored_until_exec(signal: Signal) {
    extern "C" fn do_nothing(_: c_int, _: *mut siginfo_t, _: *mut c_void) {}

    // SAFETY: a handler that does nothing is async-signal-safe.
    unsafe { set_handler(signal, do_nothing) }
}

/// Installs `handler` for `signal`. All other signals are blocked while the handler runs.
///
/// # Safety
///
/// The handler must make only async-signal-safe calls.
pub(super) unsafe fn set_handler(signal: Signal, handler: Handler) {
    // SAFETY: the caller guarantees that `handler` is async-signal-safe.
    unsafe { install(signal, handler as libc::sighandler_t) }
}

/// Sets the disposition of `signal` with sigaction(2).
///
/// # Safety
///
/// `action` must be `SIG_DFL`, `SIG_IGN`, or the address of an async-signal-safe [`Handler`].
unsafe fn install(signal: Signal, action: libc::sighandler_t) {
    // Apple's sigaction(2) says not to combine `SA_SIGINFO` with `SIG_DFL` or `SIG_IGN`.
    let flags = match action {
        libc::SIG_DFL | libc::SIG_IGN => 0,
        _ => libc::SA_SIGINFO | libc::SA_RESTART,
    };

    // SAFETY: an all-zero `sigaction` struct is valid, and the caller guarantees that `action` is
    // valid. We ignore the result because the call fails only for SIGKILL and SIGSTOP, whose
    // dispositions can't be changed.
    unsafe {
        let mut new: libc::sigaction = mem::zeroed();
        new.sa_sigaction = action;
        new.sa_flags = flags;
        libc::sigfillset(&raw mut new.sa_mask);
        libc::sigaction(signal.number(), &raw const new, ptr::null_mut());
    }
}
