//! Defines what it means that a job was *cancelled*, and the weaker notion that it was
//! *interrupted*.
//!
//! The two answer different questions. A cancelled job is meant to be gone, so tasklock terminates
//! the processes that it leaves behind. An interrupted job merely doesn't count as a success. Ctrl-C
//! only interrupts a job that survives it, because programs such as psql(1) get SIGINT in normal use.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use crate::sys::Signal;

/// The exit code that timeout(1) returns when its command times out.
const TIMED_OUT: i32 = 124;

/// A shell reports a signal by exiting with the signal's number plus this offset.
const SIGNAL_OFFSET: i32 = 128;

/// Why a job's main process has exited. This decides whether the lock waits for the job's orphans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The process succeeded, failed or crashed by itself.
    Finished,
    /// The only sign of a cancellation is an exit code that wrappers use to report one.
    PossiblyCancelled,
    Cancelled(Signal),
}

impl Ending {
    /// `was_told_to_stop` says whether the job has received SIGTERM, or tasklock is stopping it.
    /// A process whose `status` is unknown counts as cancelled, which keeps the lock the longest.
    pub fn of(status: Option<ExitStatus>, was_told_to_stop: bool) -> Ending {
        let Some(status) = status.filter(|_| !was_told_to_stop) else {
            return Ending::Cancelled(Signal::TERM);
        };

        match (status.signal().map(Signal::from_number), status.code()) {
            (Some(signal), _) if signal.is_cancellation() => Ending::Cancelled(signal),
            (_, Some(TIMED_OUT)) => Ending::PossiblyCancelled,
            (_, Some(code)) if Signal::from_number(code - SIGNAL_OFFSET).is_cancellation() => {
                Ending::PossiblyCancelled
            }
            _ => Ending::Finished,
        }
    }
}

/// Returns the signal among `received` that has presumably made a command exit with `code`.
///
/// SIGTERM and SIGINT count regardless of the exit code. Many programs keep running after SIGHUP or
/// SIGQUIT, so those two count only if the exit code reports them.
pub fn interrupting_signal(received: &[Signal], code: u8) -> Option<Signal> {
    received.iter().copied().find(|signal| {
        matches!(*signal, Signal::TERM | Signal::INT)
            || signal.number() + SIGNAL_OFFSET == i32::from(code)
    })
}
