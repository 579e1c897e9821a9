//! Substitutes for Linux's process control, where POSIX allows one.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::label;
pub use super::label::{set_name, set_title};
use super::process_table;
pub use super::scheduling::Scheduling;
use crate::sys::{Pid, SendError, Signal, thread, user};

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The process name of a sender in [`send_with_value`].
const SENDER_NAME: &str = "lock-signal";

static IS_TIED_TO_PARENT: AtomicBool = AtomicBool::new(false);

/// Does nothing, because there are no subreapers. See [`super::orphans`] for what we do instead.
pub fn adopt_orphans() {}

/// Does nothing, because there is no equivalent of Linux's parent-death signal, and a thread that
/// watched the parent wouldn't survive the exec.
pub(in crate::sys) fn die_with_parent(_parent: Pid) -> io::Result<()> {
    Ok(())
}

/// Sends us `signal` when `parent` exits. This starts a thread, so don't fork afterwards.
pub fn signal_when_parent_exits(signal: Signal, parent: Pid) -> io::Result<()> {
    IS_TIED_TO_PARENT.store(true, Ordering::SeqCst);

    // Carry on without the thread if a process limit leaves no room for it. The signal only saves us
    // from waiting for a lock that nobody needs anymore.
    let _ = thread::spawn("parent", move || {
        while Pid::parent() == Some(parent) {
            std::thread::sleep(PARENT_CHECK_INTERVAL);
        }
        if IS_TIED_TO_PARENT.load(Ordering::SeqCst) {
            signal.send(Pid::current());
        }
    });
    Ok(())
}

/// Cancels the signal that was requested by [`signal_when_parent_exits`].
pub fn outlive_parent() -> io::Result<()> {
    IS_TIED_TO_PARENT.store(false, Ordering::SeqCst);
    Ok(())
}

/// Returns `None`, because POSIX has no descriptor that reports the exit of a process.
pub fn exit_descriptor(_pid: Pid) -> Option<OwnedFd> {
    None
}

/// Returns `None`, because POSIX gives a process's exit status only to its parent.
pub fn exit_status(_pid: Pid, _exit_fd: &OwnedFd) -> Option<ExitStatus> {
    None
}

/// Sends a signal with an integer attached. The receiver sees the integer as [`Delivery::value`].
///
/// macOS has no sigqueue(3), so we show the value in our process title, where the receiver looks it
/// up. The caller therefore has to keep running until the receiver has handled the signal.
///
/// [`Delivery::value`]: crate::sys::Delivery::value
pub fn send_with_value(signal: Signal, pid: Pid, value: u8) -> Result<(), SendError> {
    set_name(SENDER_NAME);
    set_title(&format!("{}{value}", title_prefix(signal, pid)));
    signal.try_send(pid)
}

/// Finds the value that a process of our own user, or of root, has sent us with `signal`.
pub(super) fn find_value(signal: Signal) -> Option<i32> {
    // tasklock attaches values only to SIGURG, so don't scan the process table for other signals.
    if signal != Signal::URG {
        return None;
    }

    let prefix = title_prefix(signal, Pid::current());
    let first_arguments = process_table::first_arguments_of_users(&[user::id(), 0]);
    first_arguments.iter().find_map(|argument| {
        let (SENDER_NAME, title) = label::parse(argument) else {
            return None;
        };
        title.strip_prefix(&prefix)?.parse().ok()
    })
}

fn title_prefix(signal: Signal, receiver: Pid) -> String {
    format!("{signal} {receiver} ")
}

/// Does nothing, because POSIX has no way to resize a pipe.
pub fn set_pipe_capacity(_pipe: impl AsFd, _bytes: i32) {}
