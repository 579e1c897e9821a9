//! The codes that identify messages in JSON logs.

use strum::{EnumIter, IntoStaticStr};

/// The `event` field of a message. The code is the variant's name in snake case, and people's alerts
/// match on it, so never rename a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EventCode {
    Acquired,
    AfterCrash,
    CommandFailed,
    CommandStarted,
    CommandSucceeded,
    ConfigIgnored,
    DiskFull,
    DryRun,
    DryRunSetup,
    Failed,
    FailedInPeriod,
    FewReplicas,
    Freed,
    GuardFailed,
    HelperFailed,
    HelperResumed,
    HelperStarted,
    Interrupted,
    LocalOnly,
    Lost,
    NameIgnored,
    NoOutput,
    NotForAll,
    NotForgotten,
    NotFound,
    NotKept,
    NotListed,
    NotSuspended,
    Notified,
    NotifyFailed,
    NotifyHeldBack,
    NotifyIgnored,
    NotifyNotRemembered,
    OutputNotSaved,
    OutputOmitted,
    Overlap,
    ProcessAwaited,
    RefreshFailed,
    Refreshed,
    ReleaseFailed,
    Released,
    Remains,
    ReportFailed,
    ReportIgnored,
    Retaken,
    RunsUnlocked,
    SettingIgnored,
    SignalIgnored,
    SignalReceived,
    SignalSent,
    SimilarName,
    Skipped,
    StoppingAll,
    Suspended,
    Timeout,
    Unavailable,
    Unkillable,
    UrlIgnored,
    Waiting,
    WaitingForStore,
}

impl EventCode {
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}
