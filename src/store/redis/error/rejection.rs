//! The error replies that a server may send.

use std::fmt;

use crate::model::StoreErrorKind;
use crate::store::redis::client::{Login, LoginHint, Server, Topology};
use crate::text::printable::path;

/// What an error reply means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    WrongCredentials,
    /// We sent a password, but the server isn't configured to require one.
    NeedlessCredentials,
    NoPermission,
    ProtectedMode,
    NotACluster,
    /// The URL selects a database, but the server belongs to a Cluster, which has only database 0.
    DatabaseInCluster,
    NoSuchDatabase,
    NotASentinel,
    NoScripting,
    UnknownCommand,
    /// The URL names a single server, and that server is a read-only replica.
    Replica,
    /// One of the lock's keys holds a different Redis data type than we expect.
    WrongType,
    /// The script isn't in the server's cache.
    UnknownScript,
    ScriptFailed,
    /// The Cluster is migrating the lock's keys to another node.
    HashSlotMoving,
    /// The server can't serve any command at the moment, for example while it loads its data.
    Outage,
    /// We don't recognize the reply. The problem may be temporary, so the user sees the same
    /// message as for an outage.
    Unknown,
}

impl Rejection {
    pub(super) fn kind(self) -> StoreErrorKind {
        match self {
            Rejection::WrongCredentials
            | Rejection::NeedlessCredentials
            | Rejection::ProtectedMode => StoreErrorKind::Denied,
            Rejection::NotACluster
            | Rejection::DatabaseInCluster
            | Rejection::NoSuchDatabase
            | Rejection::NotASentinel
            | Rejection::NoScripting => StoreErrorKind::Misconfigured,
            Rejection::NoPermission => StoreErrorKind::NoPermission,
            Rejection::UnknownCommand => StoreErrorKind::UnknownCommand,
            Rejection::Replica => StoreErrorKind::ReadOnly,
            Rejection::WrongType => StoreErrorKind::WrongType,
            Rejection::UnknownScript => StoreErrorKind::UnknownScript,
            Rejection::ScriptFailed => StoreErrorKind::Bug,
            Rejection::HashSlotMoving => StoreErrorKind::Moving,
            Rejection::Outage => StoreErrorKind::Unavailable,
            Rejection::Unknown => StoreErrorKind::UnknownError,
        }
    }

    /// The message for the user. `reply` is what the server said.
    pub(super) fn describe(self, server: &Server, reply: &str) -> String {
        match self {
            Rejection::WrongCredentials => match describe_login(server.login()) {
                Some(hint) => format!("{server} rejected the credentials: {reply} ({hint})"),
                None => format!("{server} rejected the credentials: {reply}"),
            },
            Rejection::NeedlessCredentials => {
                let advice = match server.login().hint {
                    Some(LoginHint::FromFile(_)) => "remove password-file",
                    _ => "remove them from the URL",
                };
                format!("{server} rejected the credentials: {reply} ({advice})")
            }
            Rejection::NoPermission => {
                format!(
                    "{server} denied permission: {reply} (tasklock doctor shows what is needed)"
                )
            }
            Rejection::ProtectedMode => format!(
                "{server} is in protected mode, and refuses other hosts: set a password (its other \
                 clients will need it too), or set \"protected-mode no\" if the network is trusted"
            ),

            Rejection::NotACluster => {
                let url = server.url_as(Topology::Standalone);
                format!("{server} is not a Redis Cluster: use {url}")
            }
            Rejection::DatabaseInCluster => {
                let url = server.url_as(Topology::Cluster);
                format!("{server} is a Redis Cluster, and has only database 0: use {url}")
            }
            Rejection::NotASentinel => {
                let url = server.url_as(Topology::Standalone);
                format!("{server} is not a Sentinel: use {url}")
            }

            Rejection::NoScripting => format!(
                "{server} cannot run scripts: install its Lua module (valkey-lua on Alpine Linux)"
            ),
            Rejection::UnknownCommand => format!("{server} cannot store locks: {reply}"),
            Rejection::Replica => format!(
                "{server} is a replica (READONLY), and only the primary can store locks: the URL \
                 must name the primary, or the Sentinels"
            ),
            Rejection::WrongType | Rejection::NoSuchDatabase => {
                format!("cannot use {server}: {reply}")
            }

            Rejection::UnknownScript | Rejection::ScriptFailed => {
                format!("a script failed on {server}: {reply}")
            }
            Rejection::HashSlotMoving | Rejection::Outage | Rejection::Unknown => {
                format!("{server} cannot serve requests now: {reply}")
            }
        }
    }
}

/// Says what may be wrong with a `login` that the server has rejected.
fn describe_login(login: &Login) -> Option<String> {
    let hint = login.hint.as_ref()?;
    let stray = login.password.as_deref().and_then(stray_character);

    Some(match (hint, stray) {
        (LoginHint::FromFile(_), Some(stray)) => format!("{hint}, and has {stray}"),
        _ => hint.to_string(),
    })
}

/// Names an invisible character that a template or an editor may have added to a password file. We can't
/// just remove that character, because the server may have got its password from the same file.
fn stray_character(password: &str) -> Option<&'static str> {
    if password.contains(['\n', '\r']) {
        Some("a line break")
    } else if password.trim() != password {
        Some("a space at its start or end")
    } else {
        None
    }
}

impl fmt::Display for LoginHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LoginHint::NoPassword => "the URL has no password",
            LoginHint::EmptyPassword => "the password in the URL is empty",
            LoginHint::UnexpandedVariable => "an environment variable in the URL was not expanded",
            LoginHint::OnlyUsername => "a password without a user is written :password@",
            LoginHint::PercentSignInPassword => "in the URL, a % in a password is written %25",
            LoginHint::WithheldFile => {
                "the URL has no password, and the enclosing run's password file applies only to that \
                 run's server; pass --password-file"
            }
            LoginHint::FromFile(file) => return write!(f, "the password is from {}", path(file)),
            LoginHint::HiddenFile(file) => {
                return write!(
                    f,
                    "the URL has no password, and hides {} because it has a higher precedence; set \
                     password-file where you set the URL",
                    path(file)
                );
            }
            LoginHint::OverriddenFile(file) => {
                return write!(f, "the password in the URL overrides {}", path(file));
            }
        })
    }
}
