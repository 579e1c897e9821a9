//! What tasklock and its guard tell each other.

use serde::{Deserialize, Serialize};

use crate::model::HeldSlot;
use crate::sys::spawn::Inheritance;
use crate::sys::{Pid, Signal};

/// The process group that the command runs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// The command gets its own process group. A signal sent to tasklock's group then reaches the
    /// command only once, when tasklock forwards it.
    Own,
    /// The command shares tasklock's process group. This is needed at a terminal, where only the
    /// foreground group can read keyboard input.
    Shared,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum GuardRequest {
    /// Always the first request: what the command inherits, and the slot to free if tasklock is killed.
    StartCommand(Inheritance, Option<HeldSlot>),
    /// Send this signal to a program such as sudo(8). There is no reply.
    SignalRelay(Signal, Pid),
    /// Kill the job and free its slot, as if tasklock had been killed.
    TakeOver,
    /// Exit, and leave the job's daemons and its slot alone.
    Exit,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum GuardMessage {
    /// The reply to [`GuardRequest::StartCommand`], which is always the first message. The error is an errno.
    Started(Result<Pid, i32>),
    Report(Report),
}

/// Something that the guard has noticed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Report {
    /// The command exited or was stopped. The value is the raw wait status.
    Command(i32),
    OrphanExited,
    /// The guard has no children left.
    NoneLeft,
    /// A process that isn't a service manager sent this signal to the guard.
    Signal(Signal),
    /// A service manager such as systemd sent this signal to the guard.
    SignalFromManager(Signal),
}
