//! The errors that the Redis store can return, and their messages.
//!
//! Each message names the server, says what went wrong and, if possible, suggests a fix. Messages
//! never contain a password or a token.
//!
//! Start with [`Error`]. `rejection.rs` words a server's error replies, and `tls.rs` failed handshakes.

mod rejection;
pub mod tls;

pub use self::rejection::Rejection;
use super::client::{Address, Server, Topology};
use crate::model::{LockName, StoreError, StoreErrorKind};
use crate::sys::file::SOCKET_PATH_MAX_BYTES;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    // Failures to communicate with a server.
    #[error("cannot look up the host name of {server}: {cause}")]
    Lookup {
        server: Box<Server>,
        cause: LookupError,
    },

    #[error("cannot reach {server}: {cause}")]
    Unreachable {
        server: Box<Server>,
        cause: NetworkError,
    },

    /// Unlike [`Error::Unreachable`], this is caused by the settings, so a retry won't help.
    #[error("cannot connect to {server}: {reason}")]
    CannotConnect { server: Box<Server>, reason: String },

    #[error("{}", tls::describe(server, cause))]
    Tls {
        server: Box<Server>,
        cause: Box<rustls::Error>,
    },

    #[error("{server} does not answer like Redis or Valkey: is the port right?")]
    NotRedis { server: Box<Server> },

    #[error("cannot use {server}: its reply is larger than 16 MiB")]
    ReplyTooLarge { server: Box<Server> },

    /// The server sent an error reply.
    #[error("{}", rejection.describe(server, reply))]
    Rejected {
        server: Box<Server>,
        rejection: Rejection,
        reply: String,
    },

    // Mistakes in the URL, detected by probing the server after a request has failed.
    #[error("{server} closes the connection when it gets a script: {PROXY_ADVICE}")]
    ClosesOnScripts { server: Box<Server> },

    #[error("{server} closes the connection when it gets anything but scripts: {PROXY_ADVICE}")]
    ClosesOnPlainCommands { server: Box<Server> },

    #[error(
        "{server} is a Sentinel: use {}/{}",
        server.url_as(Topology::Sentinel),
        master_name.as_deref().unwrap_or("NAME-OF-THE-MASTER")
    )]
    IsSentinel {
        server: Box<Server>,
        master_name: Option<String>,
    },

    // Sentinel, Cluster and replication failures.
    #[error("{sentinel} has no master named \"{name}\"")]
    UnknownMaster { sentinel: Box<Server>, name: String },

    #[error("too few Sentinels of {url} name the same master: {cause}")]
    NoMajority { url: String, cause: Box<Error> },

    /// This only occurs as the cause of [`Error::NoMajority`].
    #[error("they disagree")]
    SentinelsDisagree,

    #[error("the Cluster nodes redirect to each other in a loop")]
    RedirectionLoop,

    /// The master granted the lock, but too few replicas acknowledged the write.
    #[error(transparent)]
    NotReplicated(Shortfall),

    #[error("{0}, and the run was asked to stop")]
    StoppedUnconfirmed(Shortfall),

    /// Too few replicas acknowledged a renewal or a result, and one of the missing replicas may have been
    /// promoted to master.
    #[error(transparent)]
    MasterInDoubt(Shortfall),

    /// The master renewed the lease or recorded a result, but the `WAIT` command that followed failed. This counts as an
    /// outage whatever the cause, so `--quiet` hides it until the lease is about to expire.
    #[error(transparent)]
    Unconfirmed(Box<Error>),

    // Failures to read a lock's records.
    /// The message doesn't quote the record, which may contain the token of another run.
    #[error("a record in Redis has been changed by another program")]
    DamagedRecord,

    #[error("{}", StoreError::needs_upgrade(.0.as_str()))]
    NeedsUpgrade(LockName),

    // Wrappers that add context to another error.
    /// The failing server isn't in the URL. The server at `address` referred us to it.
    #[error("{error} (named by {address})")]
    NamedBy { error: Box<Error>, address: Address },

    /// The URL asks for TLS but the server doesn't use it, or vice versa.
    #[error("{error} ({})", tls::suggest_other_scheme(server))]
    WrongScheme {
        error: Box<Error>,
        server: Box<Server>,
    },

    /// The port accepts connections, but they are closed no matter what we send.
    #[error("{0} (is Redis down behind a proxy or tunnel?)")]
    NothingBehindProxy(Box<Error>),

    #[error("{error}; another program uses the keys of \"{name}\"")]
    ForeignKeys { error: Box<Error>, name: LockName },
}

const PROXY_ADVICE: &str = "it may be a proxy, so use the server behind it";

impl Error {
    /// The error without the note about which server referred us to the failing server.
    pub fn without_referrer(&self) -> &Error {
        match self {
            Error::NamedBy { error, .. } => error,
            error => error,
        }
    }

    /// Whether the server sent an error reply, which leaves its connection usable.
    pub fn is_reply(&self) -> bool {
        matches!(self.without_referrer(), Error::Rejected { .. })
    }

    pub fn is_timeout(&self) -> bool {
        use NetworkError::{ConnectTimeout, HandshakeTimeout, ReplyTimeout};
        matches!(
            self.without_referrer(),
            Error::Unreachable {
                cause: ConnectTimeout | HandshakeTimeout | ReplyTimeout,
                ..
            }
        )
    }

    /// The category of this error, which decides whether to retry and which exit code to use.
    pub fn kind(&self) -> StoreErrorKind {
        match self {
            Error::Lookup { cause, .. } => cause.kind(),
            Error::Unreachable { cause, .. } => cause.kind(),
            Error::Rejected { rejection, .. } => rejection.kind(),

            Error::ClosesOnScripts { .. } => StoreErrorKind::Closed,
            Error::IsSentinel { .. } => StoreErrorKind::UnknownCommand,
            Error::NotReplicated(_) => StoreErrorKind::NotReplicated,
            Error::StoppedUnconfirmed(_) => StoreErrorKind::StoppedUnconfirmed,
            Error::DamagedRecord => StoreErrorKind::Bug,

            Error::SentinelsDisagree
            | Error::RedirectionLoop
            | Error::MasterInDoubt(_)
            | Error::Unconfirmed(_) => StoreErrorKind::Unavailable,

            Error::CannotConnect { .. }
            | Error::Tls { .. }
            | Error::NotRedis { .. }
            | Error::ReplyTooLarge { .. }
            | Error::ClosesOnPlainCommands { .. }
            | Error::UnknownMaster { .. }
            | Error::NeedsUpgrade(_) => StoreErrorKind::Misconfigured,

            Error::NoMajority { cause: error, .. }
            | Error::NamedBy { error, .. }
            | Error::WrongScheme { error, .. }
            | Error::NothingBehindProxy(error)
            | Error::ForeignKeys { error, .. } => error.kind(),
        }
    }
}

impl From<Error> for StoreError {
    fn from(error: Error) -> StoreError {
        StoreError {
            is_about_one_lock: matches!(
                error.without_referrer(),
                Error::NeedsUpgrade(_) | Error::ForeignKeys { .. }
            ),
            ..StoreError::new(error.kind(), error.to_string())
        }
    }
}

/// Why a host name couldn't be resolved.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LookupError {
    /// The first lookup of the name is still running.
    #[error("no answer from the name server in time")]
    Pending,
    #[error("cannot start a thread: {0}")]
    NoThread(String),
    /// The lookup failed. Contains the C library's error message.
    #[error("{0}")]
    Failed(String),
}

impl LookupError {
    fn kind(&self) -> StoreErrorKind {
        match self {
            LookupError::Pending => StoreErrorKind::Resolving,
            LookupError::NoThread(_) | LookupError::Failed(_) => StoreErrorKind::Unavailable,
        }
    }
}

/// Why a command or its reply didn't get through.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("connection timed out")]
    ConnectTimeout,
    #[error("connection refused")]
    Refused,
    #[error("TLS handshake timed out")]
    HandshakeTimeout,
    #[error("no reply in time")]
    ReplyTimeout,
    #[error("the connection was closed")]
    Closed,
    /// The operating system doesn't let this user connect, for example to a Unix socket.
    #[error("{0}")]
    Forbidden(String),
    #[error("{0}")]
    Other(String),
}

impl NetworkError {
    fn kind(&self) -> StoreErrorKind {
        match self {
            NetworkError::HandshakeTimeout => StoreErrorKind::Silent,
            NetworkError::Closed => StoreErrorKind::Closed,
            NetworkError::Forbidden(_) => StoreErrorKind::Denied,
            NetworkError::ConnectTimeout
            | NetworkError::Refused
            | NetworkError::ReplyTimeout
            | NetworkError::Other(_) => StoreErrorKind::Unavailable,
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the path of a socket has at most {SOCKET_PATH_MAX_BYTES} bytes")]
pub struct SocketPathTooLong;

/// A write was acknowledged by fewer replicas than `--replicas` requires.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{acknowledged} of {wanted} replicas of {server} acknowledged the lock")]
pub struct Shortfall {
    pub server: Box<Server>,
    pub acknowledged: u32,
    pub wanted: u32,
}
