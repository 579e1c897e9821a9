//! The codes that identify messages in JSON logs.

use strum::{EnumIter, EnumMessage, IntoStaticStr};

/// The `event` field of a message. The code is the variant's name in snake case, and people's alerts
/// match on it, so never rename a variant. The man page shows each variant's comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, EnumMessage, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EventCode {
    /// The run has got the lock.
    Acquired,
    /// The previous run left no result.
    AfterCrash,
    /// The command has failed.
    CommandFailed,
    /// The command is starting.
    CommandStarted,
    /// The command has succeeded.
    CommandSucceeded,
    /// A configuration file, or a key in it, doesn't apply.
    ConfigIgnored,
    /// Records were deleted to make room in the lock directory.
    DiskFull,
    /// What the run would do without --dry-run.
    DryRun,
    /// A dry run's remark about the store or the command line.
    DryRunSetup,
    /// An error kept the run or the subcommand from doing its work.
    Failed,
    /// The job has used up its attempts.
    FailedInPeriod,
    /// Fewer replicas than --replicas have confirmed a renewal or a result.
    FewReplicas,
    /// `stop --force` has freed a lock.
    Freed,
    /// The helper process `lock-guard` has died or couldn't start.
    GuardFailed,
    /// A helper process has died or couldn't start.
    HelperFailed,
    /// A suspended helper process was resumed.
    HelperResumed,
    /// A helper process has started.
    HelperStarted,
    /// Ctrl-C ended a subcommand's wait, but its request stays in effect.
    Interrupted,
    /// The lock doesn't exclude other hosts.
    LocalOnly,
    /// The run has lost its lock, or was asked to stop.
    Lost,
    /// `logs` found no saved output.
    NoOutput,
    /// Other programs that use the lock file ignore the pause.
    NotForAll,
    /// `forget` couldn't delete a lock's records.
    NotForgotten,
    /// A pattern of `status` matches no lock.
    NotFound,
    /// A reboot will end the pause.
    NotKept,
    /// A subcommand has left out a lock or a Redis key, or `stats` found no lock.
    NotListed,
    /// The job couldn't be suspended.
    NotSuspended,
    /// The hook has been given a message.
    Notified,
    /// The hook has failed.
    NotifyFailed,
    /// --notify-interval has held back a message.
    NotifyHeldBack,
    /// A file's hook is ignored, because another user can change the file.
    NotifyIgnored,
    /// The record of reported problems couldn't be updated.
    NotifyNotRemembered,
    /// The command's output couldn't be saved.
    OutputNotSaved,
    /// --output-on-failure has left out the middle of a long output.
    OutputOmitted,
    /// Another job may be running, because the lock's files were replaced or lost.
    Overlap,
    /// The lock is kept for a process that has outlived the command.
    ProcessAwaited,
    /// The lease couldn't be renewed.
    RefreshFailed,
    /// The lease was renewed.
    Refreshed,
    /// The lock couldn't be released, or the result couldn't be recorded.
    ReleaseFailed,
    /// The lock was released.
    Released,
    /// A process keeps the lock after its job was cancelled, or exited as if it had been.
    Remains,
    /// The file of --report couldn't be written.
    ReportFailed,
    /// A file's `report` is ignored, because everyone can change the file.
    ReportIgnored,
    /// The store had lost the lock, and the run has taken it back.
    Retaken,
    /// The command runs without the lock, because of `--on-unavailable run`.
    RunsUnlocked,
    /// A setting for monitoring is invalid or repeated, and the job runs anyway.
    SettingIgnored,
    /// A signal wasn't forwarded.
    SignalIgnored,
    /// A signal has arrived.
    SignalReceived,
    /// A signal was sent to the job.
    SignalSent,
    /// A lock's name is easy to confuse with another lock or with a path.
    SimilarName,
    /// The run was skipped.
    Skipped,
    /// `stop` is stopping several holders of one lock.
    StoppingAll,
    /// The run is suspended, so its lease isn't renewed.
    Suspended,
    /// The command has exceeded --max-runtime.
    Timeout,
    /// The store couldn't be used.
    Unavailable,
    /// A process of the job can't be stopped.
    Unkillable,
    /// The run or the subcommand is waiting for the lock.
    Waiting,
    /// The run is waiting for the store to become available.
    WaitingForStore,
}

impl EventCode {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}
