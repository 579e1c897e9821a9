//! The events that a run's supervisor reacts to: replies from the store, changes in the job's
//! processes, and signals.

use std::process::ExitStatus;

use crate::model::{Acquire, Ending, Failure, Refresh, Release, StoreError};
use crate::sys::{Pid, Signal, Tick};

/// The result of a request to the store. The `Tick` is the time just before the request was sent.
/// The lease is counted from that time, so that the run never overestimates how long it has left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Acquired(Tick, Result<AttemptOutcome, StoreError>),
    Probed(Tick, Result<(), StoreError>),
    Refreshed(Tick, Result<Refresh, StoreError>),
    Released(Result<Release, StoreError>),
}

/// The result of one attempt to acquire the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// The store's reply, which the run can act on directly.
    Replied(Acquire),
    /// The client has sat out an outage with this `error`, and the `reply` then reported a recovery pause.
    DelayedAfterOutage { reply: Acquire, error: StoreError },
    /// The lock is held by a run that is waiting for this run to exit, so waiting would deadlock.
    Nested,
}

impl AttemptOutcome {
    /// Whether the attempt may have left the run holding the lock or waiting in the queue.
    pub fn needs_release(&self) -> bool {
        match self {
            AttemptOutcome::Replied(Acquire::Granted(_) | Acquire::Queued(_))
            | AttemptOutcome::Nested => true,
            AttemptOutcome::DelayedAfterOutage { reply, .. } => matches!(reply, Acquire::Queued(_)),
            AttemptOutcome::Replied(Acquire::Skipped(_) | Acquire::Refused) => false,
        }
    }
}

/// A change in the processes that the lock protects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEvent {
    /// tasklock has received a signal, and now knows whether the job has received it too.
    Signal(Signal, Reach),
    /// The command's program couldn't be executed. `Exited` follows.
    NotStarted(Failure),
    /// Every process of the job has stopped, either after Ctrl-Z or because the job used the
    /// terminal from the background.
    Suspended,
    /// The main process has exited. This event repeats until `leftover` is `None`.
    Exited {
        /// The main process's exit status. It is usually `None` if the lock protects the script
        /// that called tasklock, because only a process's parent can get its exit status.
        status: Option<ExitStatus>,
        ending: Ending,
        /// A process that is still running, if any.
        leftover: Option<Leftover>,
    },
    /// SIGKILL has ended the job's work, but the guard of a nested run is still freeing its lock. This
    /// event repeats for at most a few seconds.
    FreeingNestedLocks,
    /// The main process and all of its descendants are gone, daemons included.
    TreeGone,
}

/// A process that outlived the main process and may still be doing the job's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leftover {
    /// The job was cancelled. This process has been signalled, and tasklock must wait for it to
    /// exit.
    Cancelled(Pid),
    /// The exit code suggests that the job was cancelled, but we can't be sure. This process may be
    /// a service that was left running on purpose, so it isn't signalled.
    Doubtful(Pid),
    /// This process seems to write the job's log, and has a moment to finish before it is signalled.
    LogReader(Pid),
    /// The job was cancelled, and a process is left that we can't find in the process table.
    Unseen,
}

impl Leftover {
    pub fn pid(self) -> Option<Pid> {
        match self {
            Leftover::Cancelled(pid) | Leftover::Doubtful(pid) | Leftover::LogReader(pid) => {
                Some(pid)
            }
            Leftover::Unseen => None,
        }
    }
}

/// Which processes a signal reached. This determines whether tasklock has to forward it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The job didn't receive the signal.
    TasklockOnly,
    /// The job received the signal too, because it was sent to the whole process group or to each
    /// process individually.
    WholeJob,
}
