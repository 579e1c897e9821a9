//! Works out what an error from the redis crate means.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;

use redis::{ErrorKind, RedisError};

use super::server::{Server, Topology};
use crate::store::redis::error::{Error, LookupError, NetworkError, Rejection};
use crate::sys::host::LOCAL_NETWORK_NEEDS_PERMISSION;
use crate::text::printable;

/// Phrases that identify each kind of error reply. The first matching row wins.
///
/// The error code at the start of a reply isn't enough, because many replies use the generic code
/// ERR. Also, before Redis 7, errors raised inside a script have their code in the middle of the
/// text.
const REJECTIONS: &[(Rejection, &[&str])] = &[
    (Rejection::NeedlessCredentials, &["without any password"]),
    (
        Rejection::WrongCredentials,
        &["NOAUTH", "WRONGPASS", "unauthenticated"],
    ),
    (
        Rejection::NoPermission,
        &["NOPERM", "The user executing the script", "ACL failure"],
    ),
    (Rejection::ProtectedMode, &["protected mode"]),
    (Rejection::NotACluster, &["cluster support disabled"]),
    (Rejection::DatabaseInCluster, &["SELECT is not allowed"]),
    // A server that isn't a Sentinel replies with "unknown command 'SENTINEL'".
    (Rejection::NotASentinel, &["SENTINEL"]),
    (Rejection::NoScripting, &["find scripting engine"]),
    (
        Rejection::UnknownCommand,
        &[
            "unknown command",
            "command called from",
            "not allowed from script",
        ],
    ),
    (Rejection::Replica, &["READONLY"]),
    (Rejection::WrongType, &["WRONGTYPE"]),
    // The last phrase is Upstash's.
    (
        Rejection::NoSuchDatabase,
        &["DB index", "out of range", "Only 0th database"],
    ),
    (Rejection::UnknownScript, &["NOSCRIPT"]),
    (Rejection::ScriptFailed, &[" user_script:"]),
    (Rejection::HashSlotMoving, &["TRYAGAIN"]),
    (
        Rejection::Outage,
        &[
            "BUSY",
            "CLUSTERDOWN",
            "LOADING",
            "MASTERDOWN",
            "MISCONF",
            "NOREPLICAS",
            "OOM",
            // With Sentinel or a Cluster, `classify_reply` skips the `Replica` row above, so
            // READONLY matches here instead.
            "READONLY",
            "max number of clients",
        ],
    ),
];

/// Converts an error from a request to `server` into our own error type. If another server referred
/// us to `server`, the result says so.
pub fn classify(server: &Server, error: &RedisError) -> Error {
    let error = if let Some(code) = error.code() {
        classify_reply(server, code, error.detail().unwrap_or_default())
    } else if let Some(cause) = tls_error(error) {
        classify_tls_error(server, cause)
    } else {
        classify_transport_error(server, error)
    };

    match server.named_by() {
        Some(source) => Error::NamedBy {
            error: Box::new(error),
            address: source.clone(),
        },
        None => error,
    }
}

fn classify_reply(server: &Server, code: &str, detail: &str) -> Error {
    let reply = clean_reply(&format!("{code} {detail}"));

    // With Sentinel or a Cluster, reaching a replica means that a failover is in progress. READONLY
    // then counts as an outage instead of a mistake in the URL.
    let can_fail_over = server.topology() != Topology::Standalone;
    let rejection = REJECTIONS
        .iter()
        .filter(|(rejection, _)| !(can_fail_over && *rejection == Rejection::Replica))
        .find(|(_, phrases)| phrases.iter().any(|phrase| reply.contains(phrase)))
        .map_or(Rejection::Unknown, |&(rejection, _)| rejection);

    Error::Rejected {
        server: Box::new(server.clone()),
        rejection,
        reply,
    }
}

/// Reduces an error reply to the part that is useful and safe to show.
fn clean_reply(mut reply: &str) -> String {
    // Drop the quoted command arguments, because they may contain a password.
    if let Some((message, _arguments)) = reply.split_once(", with args") {
        reply = message;
    }

    // Drop the location that follows a script error, as in ` script: DIGEST, on @user_script:1.`
    // The digest is optional, because Valkey 9.1 omits it.
    if let Some((message, _line)) = reply.rsplit_once("on @user_script") {
        reply = message;
        if let Some((message, _digest)) = reply.rsplit_once(" script: ") {
            reply = message;
        }
    }

    printable::escape(reply.trim_end_matches(['.', ' ']))
}

fn classify_tls_error(server: &Server, cause: &rustls::Error) -> Error {
    let server = Box::new(server.clone());
    match cause {
        // The data was damaged in transit, so blame the network rather than the TLS settings.
        rustls::Error::DecryptError => Error::Unreachable {
            server,
            cause: NetworkError::Other(cause.to_string()),
        },
        _ => Error::Tls {
            server,
            cause: Box::new(cause.clone()),
        },
    }
}

/// Classifies an error that is neither an error reply nor a TLS error.
fn classify_transport_error(server: &Server, error: &RedisError) -> Error {
    let server = Box::new(server.clone());
    if let Some(cause) = inner_error::<LookupError>(error) {
        let cause = cause.clone();
        return Error::Lookup { server, cause };
    }
    if error.kind() == ErrorKind::Parse {
        return Error::NotRedis { server };
    }

    let reason = printable::escape(&printable::io_error(error));
    let io_kind = io_error(error).map(io::Error::kind);
    if error.kind() != ErrorKind::Io || io_kind == Some(io::ErrorKind::InvalidInput) {
        return Error::CannotConnect { server, reason };
    }

    // This is how `Stream` reports a reply that exceeds its size limit.
    if io_kind == Some(io::ErrorKind::FileTooLarge) {
        return Error::ReplyTooLarge { server };
    }

    let cause = if let Some(cause) = inner_error::<NetworkError>(error) {
        cause.clone()
    } else if error.is_timeout() {
        NetworkError::ReplyTimeout
    } else if io_kind == Some(io::ErrorKind::ConnectionRefused) {
        NetworkError::Refused
    } else if error.is_connection_dropped() && !error.is_connection_refusal() {
        NetworkError::Closed
    } else if io_kind == Some(io::ErrorKind::PermissionDenied) {
        NetworkError::Forbidden(reason)
    } else if io_kind == Some(io::ErrorKind::HostUnreachable) && LOCAL_NETWORK_NEEDS_PERMISSION {
        NetworkError::Other(format!(
            "{reason} (macOS may be blocking it: see Privacy & Security > Local Network in System \
             Settings)"
        ))
    } else {
        NetworkError::Other(reason)
    };
    Error::Unreachable { server, cause }
}

fn io_error(error: &RedisError) -> Option<&io::Error> {
    // The redis crate keeps the source in an `Arc`, so that its errors can be cloned.
    let shared: &Arc<dyn StdError + Send + Sync> = error.source()?.downcast_ref()?;
    shared.downcast_ref()
}

fn tls_error(error: &RedisError) -> Option<&rustls::Error> {
    inner_error(error)
}

/// If `error` is an I/O error that wraps an error of type `T`, returns the wrapped error.
fn inner_error<T: StdError + 'static>(error: &RedisError) -> Option<&T> {
    io_error(error)?.get_ref()?.downcast_ref()
}
