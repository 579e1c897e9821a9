//! What the supervisor has to tell the user. The `output` module chooses the wording, and decides
//! which notices are shown.

use std::time::Duration;

use super::lease::Expiry;
use crate::model::{Fence, LossCause, Queued, Slot, StoreError, Summary};
use crate::sys::{Pid, Signal, Tick};

/// Something that happened during a run.
///
/// A *refresh* is a request that renews the lease on the lock.
///
/// A `pid` names the command or, once the command has exited, a process that it left behind. It is
/// `None` if no such process is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The run is in the queue. This notice is sent after every reply from the store, to keep the
    /// status line current.
    Waiting {
        queued: Queued,
        /// When the run will give up, or `None` if it waits forever.
        until: Option<Tick>,
        /// Whether it is time to log another message. This is ignored if the terminal shows a live
        /// status line instead.
        is_due: bool,
    },
    /// A run without `--wait` sleeps for this long because of a recovery pause.
    Delayed(Duration),
    /// The store is unavailable to a waiting run. This notice is sent after every failed attempt.
    WaitingForStore {
        error: StoreError,
        outage: Outage,
    },
    /// The lock was granted after a long outage.
    StoreIsBack,
    Acquired {
        fence: Fence,
        waited: Duration,
    },
    /// The previous run crashed without recording a result. The value is the slot that it held.
    AfterCrash(Slot),
    /// The command is started without the lock (`--on-unavailable run`).
    RunningUnlocked(StoreError),

    Refreshed,
    /// A refresh has failed, but either the lock isn't at risk yet or the user has already been
    /// warned.
    RefreshFailed(StoreError),
    /// A refresh has failed, and the lock is in danger.
    LockAtRisk {
        error: StoreError,
        /// When the command will be stopped, if it will be stopped at all.
        stop_in: Option<Duration>,
    },
    /// A refresh has succeeded after [`Notice::LockAtRisk`].
    OutageOver,
    /// The lock had vanished from the store, and the run has reacquired it. The value says whether
    /// the lock is a Redis lease or a lock file.
    Retaken(Expiry),
    /// tasklock is about to be suspended, and can't renew the lease until it is resumed.
    Suspending {
        expires_in: Duration,
    },
    Lost {
        cause: LossCause,
        held_for: Duration,
        pid: Option<Pid>,
        reaction: Reaction,
    },

    /// A termination signal is ignored, because the same signal has only just been handled.
    RepeatedSignal(Signal),
    /// The command has exceeded `--max-runtime`.
    TimedOut {
        limit: Duration,
        pid: Option<Pid>,
        reaction: Reaction,
    },
    /// A process has survived repeated SIGKILLs.
    Unkillable {
        pid: Option<Pid>,
    },
    /// The command was cancelled a while ago, but one of its processes still hasn't exited.
    Leftover {
        pid: Option<Pid>,
        /// How the run would turn out if that process exited now.
        summary: Box<Summary>,
    },
    /// The command may have been cancelled, so the lock is kept for a process that it left behind.
    Lingering {
        pid: Pid,
        limit: Duration,
    },

    Released {
        held_for: Duration,
    },
    ReleaseFailed(ReleaseFailure),
}

/// Describes a failure to release the lock, after the run has stopped retrying.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseFailure {
    /// The last error, or `None` if the store never answered.
    pub error: Option<StoreError>,
    pub command_succeeded: bool,
    /// Whether the job may run a second time, because it has a `--once-*` option and its result
    /// wasn't recorded.
    pub may_run_again: bool,
    /// The time until the lease expires, or `None` if the lock isn't a lease.
    pub expires_in: Option<Duration>,
}

/// A period in which the store is unavailable to a waiting run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    pub since: Tick,
    /// Whether the outage has lasted too long to be an ordinary server restart.
    pub is_long: bool,
    /// When the run will give up, if it is waiting for replicas.
    pub replica_limit: Option<Tick>,
}

/// What happens to the command after a timeout or the loss of the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Stopping {
        signal: Signal,
        kill_in: Duration,
    },
    Killing,
    /// The command is left alone because of `--on-lost continue`.
    KeepsRunning,
    AlreadyExited,
    NotStarted,
}

/// How often to repeat a message about a condition that persists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    Never,
    Every(Duration),
}

impl Repeat {
    /// Whether a message is due, given when it was last shown.
    pub fn is_due(self, last_shown: Option<Tick>, now: Tick) -> bool {
        match (last_shown, self) {
            (None, _) => true,
            (Some(_), Repeat::Never) => false,
            (Some(last_shown), Repeat::Every(interval)) => now >= last_shown + interval,
        }
    }
}
