//! The error types that callers match on, and that `exit.rs` maps to exit codes. Any other error is
//! reported through anyhow, and counts as a system error.

use crate::model::Holder;

/// An error that makes tasklock exit with a specific code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub kind: FailureKind,
    /// The line to show to the user. It never contains a secret.
    pub message: String,
    /// The option that the user has to check, without its dashes. Unlike the message, which may quote
    /// any argument, this can be sent to a hook.
    pub option: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The command line is invalid.
    Usage,
    /// A configuration file or an environment variable is invalid.
    Config,
    /// A subcommand couldn't do its work because the lock is in use, or because the user declined.
    Busy,
    /// The caller doesn't hold the lock that it tried to renew, check or release.
    NotHeld,
    /// The process that holds the lock for the caller didn't respond in time.
    Unresponsive,
    CommandNotFound,
    CommandNotExecutable,
    /// A system call failed.
    System,
}

impl Failure {
    /// A run can never get the lock `name`, because it is nested in the lock's holder.
    pub fn deadlock(name: &super::LockName) -> Failure {
        Failure::usage(format!(
            "deadlock: a parent tasklock or script already holds \"{name}\"; take the lock only once, \
             or with --while $BASHPID in functions that run in parallel"
        ))
    }

    /// A pipeline's last step is skipped for a `--once-key` that the earlier `step` has recorded.
    pub fn key_of_earlier_step(step: &Holder) -> Failure {
        Failure::usage(format!(
            "the last step has the same --once-key as an earlier step, {step}, so it never runs; \
             remove --once-key from the later steps"
        ))
    }

    pub fn new(kind: FailureKind, message: impl Into<String>) -> Failure {
        Failure {
            kind,
            message: message.into(),
            option: None,
        }
    }

    #[must_use]
    pub fn about(self, option: &'static str) -> Failure {
        Failure {
            option: Some(option),
            ..self
        }
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Usage, message)
    }

    pub fn config(message: impl Into<String>) -> Failure {
        Failure::new(FailureKind::Config, message)
    }
}

/// A failed request to a store. The store may or may not have carried out the request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StoreError {
    pub kind: StoreErrorKind,
    /// What went wrong, and with which server or file. It never contains a secret.
    pub message: String,
    /// Whether the cause lies in the records of the requested lock, so that other locks still work.
    pub is_about_one_lock: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreErrorKind {
    /// The server can't be reached, didn't reply in time, or is busy or still loading its data.
    Unavailable,
    /// Other requests have kept a lock's state file locked, each of them briefly.
    Busy,
    /// The server closed the connection.
    Closed,
    /// The TLS handshake timed out, so the server may not be using TLS.
    Silent,
    /// The server is a replica.
    ReadOnly,
    /// The lock's hash slot is being migrated to another Redis Cluster node.
    Moving,
    /// The first DNS lookup of the server's name hasn't finished yet.
    Resolving,
    /// The server replied with an error that tasklock doesn't recognize. If tasklock needs the
    /// Redis command, it retries, because the error may be temporary. If the command is optional,
    /// tasklock assumes that the server doesn't allow it.
    UnknownError,
    /// Too few replicas acknowledged the grant, so we gave it back, or too few acknowledged its return.
    NotReplicated,
    /// Like `NotReplicated`, but the run was asked to stop while it had the grant.
    StoppedUnconfirmed,
    /// A lock file was released, but the run's result couldn't be written. Repeating the release
    /// wouldn't help, because another run may hold the lock by then.
    NotRecorded,
    /// The credentials were rejected, or this user has no access to the socket or lock directory.
    Denied,
    /// The Redis ACL doesn't allow this user to run the command or to access its keys.
    NoPermission,
    /// The URL, a certificate or the lock directory is wrong.
    Misconfigured,
    /// The server doesn't support the command, or the command is disabled.
    UnknownCommand,
    /// Another program is using one of the lock's keys for something else.
    WrongType,
    /// The script isn't in the server's script cache.
    UnknownScript,
    /// A script failed, or its reply couldn't be parsed.
    Bug,
}

impl StoreErrorKind {
    /// Whether someone has to change a setting or a permission before a request can succeed.
    pub fn is_misconfiguration(self) -> bool {
        use StoreErrorKind as Kind;
        matches!(
            self,
            Kind::Denied
                | Kind::NoPermission
                | Kind::Misconfigured
                | Kind::UnknownCommand
                | Kind::WrongType
        )
    }

    /// Whether repeating the request may succeed.
    pub fn is_transient(self) -> bool {
        self.is_outage() || self == StoreErrorKind::UnknownError
    }

    /// Whether the store can't serve any request at the moment, as opposed to refusing this request.
    pub fn is_outage(self) -> bool {
        use StoreErrorKind::{Busy, Closed, Moving, ReadOnly, Resolving, Silent, Unavailable};
        matches!(
            self,
            Unavailable | Busy | Closed | Silent | ReadOnly | Moving | Resolving
        )
    }
}

impl StoreError {
    pub fn new(kind: StoreErrorKind, message: impl Into<String>) -> StoreError {
        StoreError {
            kind,
            message: message.into(),
            is_about_one_lock: false,
        }
    }

    pub fn unavailable(message: impl Into<String>) -> StoreError {
        StoreError::new(StoreErrorKind::Unavailable, message)
    }

    /// Builds the error for a lock whose stored format is too new for this version of tasklock.
    pub fn needs_upgrade(name: &str) -> StoreError {
        let message = format!(
            "the records of \"{name}\" are from a later version of tasklock, which this one cannot \
             read: upgrade tasklock on this host"
        );
        StoreError {
            is_about_one_lock: true,
            ..StoreError::new(StoreErrorKind::Misconfigured, message)
        }
    }

    /// See [`StoreErrorKind::is_transient`].
    pub fn is_transient(&self) -> bool {
        self.kind.is_transient()
    }

    /// See [`StoreErrorKind::is_outage`].
    pub fn is_outage(&self) -> bool {
        self.kind.is_outage()
    }

    /// Whether the store refused the request because of bad credentials or missing permissions.
    pub fn is_access_denied(&self) -> bool {
        matches!(
            self.kind,
            StoreErrorKind::Denied | StoreErrorKind::NoPermission
        )
    }

    /// Whether the store is to blame for the error, rather than the configuration or a bug. These
    /// are the errors that `--on-unavailable` applies to.
    pub fn is_unavailable(&self) -> bool {
        use StoreErrorKind::{NotReplicated, StoppedUnconfirmed};
        self.is_transient() || matches!(self.kind, NotReplicated | StoppedUnconfirmed)
    }
}
