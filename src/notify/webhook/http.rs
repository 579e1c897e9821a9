//! Posts JSON to a URL, and tries again until the deadline if the server is busy or unreachable.

use std::net::SocketAddr;
use std::time::Duration;
use std::{io, thread};

use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::header::RETRY_AFTER;
use ureq::http::uri::Scheme;
use ureq::http::{StatusCode, Uri};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{ConnectProxyConnector, Connector, NextTimeout, TcpConnector};

use super::environment::Environment;
use super::proxy::{self, InvalidProxy};
use super::tls::{TlsConnector, bare_host};
use crate::sys::{Tick, host, random};
use crate::text::printable;
use crate::tls::{Policy, Tls, TlsAdvice, TlsSetupError, describe_certificate_defect};

/// Only connecting has a time limit of its own. Once a request has been sent, we wait for the answer,
/// because a slow server has probably posted the message and would post it again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// The time that the last attempt gets for its answer.
const LAST_ATTEMPT: Duration = Duration::from_secs(3);

const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

/// Jobs often fail in the same second, and must not retry in step.
const JITTER: Duration = Duration::from_secs(1);

/// The jitter if a busy server hasn't said how long to wait. The pause doesn't grow, because jobs that
/// fail together would then use up their time while the server has room.
const BUSY_JITTER: Duration = Duration::from_secs(2);

const TLS_ADVICE: TlsAdvice = TlsAdvice {
    trust_ca: "add the CA that signed it to this host's trusted certificates, or to SSL_CERT_FILE",
    pin: "add a copy to this host's trusted certificates, or to SSL_CERT_FILE",
    pin_excuses_name: false,
};

/// Why a request has failed. The message leaves out the response's body, which may repeat the URL.
#[derive(Debug, thiserror::Error)]
pub(super) enum PostError {
    #[error("HTTP status {}", .status.as_u16())]
    Refused {
        status: StatusCode,
        retry_after: Option<Duration>,
    },
    #[error("{}", describe(.0))]
    Connection(ureq::Error),
    #[error(transparent)]
    Proxy(#[from] InvalidProxy),
    #[error(transparent)]
    Tls(#[from] TlsSetupError),
}

/// Returns the HTTP status with which the server has accepted the request.
pub(super) fn post(
    url: &Uri,
    body: &str,
    environment: &Environment,
    deadline: Tick,
) -> Result<u16, PostError> {
    let agent = agent(url, environment)?;
    let mut backoff = SHORTEST_PAUSE;

    loop {
        let error = match post_once(&agent, url, body, deadline) {
            Ok(status) => return Ok(status),
            Err(error) => error,
        };
        let time_left = (deadline - LAST_ATTEMPT).since(Tick::now());
        if !error.is_transient() || time_left.is_zero() {
            return Err(error);
        }

        let (pause, longest_jitter) = match error.requested_pause() {
            Some(pause) if pause <= time_left => (pause.max(SHORTEST_PAUSE), JITTER),
            // Slack may disable an app that doesn't wait for as long as it was told to.
            Some(_) if !may_mean_milliseconds(url) => return Err(error),
            _ if error.is_busy() => (SHORTEST_PAUSE, BUSY_JITTER),
            // Back off, because the server may have posted the message before it failed.
            _ => {
                let pause = backoff;
                backoff *= 2;
                (pause, JITTER)
            }
        };
        let jitter = random::duration_up_to(longest_jitter).unwrap_or_default();
        thread::sleep(time_left.min(pause + jitter));
    }
}

fn post_once(agent: &Agent, url: &Uri, body: &str, deadline: Tick) -> Result<u16, PostError> {
    let request = agent.post(url).content_type("application/json");
    let request = request
        .config()
        .timeout_global(Some(deadline.since(Tick::now())))
        .build();
    let response = request.send(body).map_err(PostError::Connection)?;
    if response.status().is_success() {
        return Ok(response.status().as_u16());
    }

    let retry_after = response.headers().get(RETRY_AFTER);
    Err(PostError::Refused {
        status: response.status(),
        retry_after: retry_after.and_then(|value| parse_retry_after(value.to_str().ok()?)),
    })
}

/// The header has either a number of seconds or a date. A date in the past gives `None`.
fn parse_retry_after(value: &str) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }

    let date = DateTimeParser::new().parse_timestamp(value).ok()?;
    date.duration_since(Timestamp::now()).try_into().ok()
}

/// Whether `url` is Discord's webhook in Slack's format, whose `Retry-After` can be in milliseconds.
fn may_mean_milliseconds(url: &Uri) -> bool {
    let path = url.path().trim_end_matches('/');
    path.contains("/webhooks/") && path.ends_with("/slack")
}

impl PostError {
    /// How long a busy server has asked us to wait.
    fn requested_pause(&self) -> Option<Duration> {
        match self {
            PostError::Refused { retry_after, .. } if self.is_busy() => *retry_after,
            _ => None,
        }
    }

    fn is_transient(&self) -> bool {
        match self {
            PostError::Refused { status, .. } => {
                *status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error()
            }
            // rustls reports an untrusted certificate as invalid data.
            PostError::Connection(ureq::Error::Io(error)) => {
                error.kind() != io::ErrorKind::InvalidData
            }
            PostError::Connection(_) => true,
            PostError::Proxy(_) | PostError::Tls(_) => false,
        }
    }

    fn is_busy(&self) -> bool {
        let busy = [
            StatusCode::TOO_MANY_REQUESTS,
            StatusCode::SERVICE_UNAVAILABLE,
        ];
        matches!(self, PostError::Refused { status, .. } if busy.contains(status))
    }
}

fn describe(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Io(error) => match error.get_ref().and_then(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(defect)) => {
                printable::escape(&describe_certificate_defect(defect, &TLS_ADVICE))
            }
            Some(rustls::Error::InvalidMessage(_)) => "the server does not use TLS".to_owned(),
            _ => printable::escape(&printable::io_error(error)),
        },
        ureq::Error::Timeout(_) => "timed out".to_owned(),
        ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed
        | ureq::Error::ConnectProxyFailed(_)
        | ureq::Error::Tls(_) => error.to_string(),
        // The other errors may quote the URL or the response.
        _ => "no valid HTTP response".to_owned(),
    }
}

fn agent(url: &Uri, environment: &Environment) -> Result<Agent, PostError> {
    // A redirect could turn the POST into a GET that succeeds without delivering anything.
    let config = Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .user_agent(concat!("tasklock/", env!("CARGO_PKG_VERSION")))
        .proxy(proxy::choose(bare_host(url), is_https(url), environment)?)
        .build();

    let system_certificates = environment.trusted_certificates();
    let tls = Tls::new(
        Policy::Webhook {
            system_certificates,
        },
        None,
    )?;

    let connector = ConnectProxyConnector::default();
    let connector = ().chain(connector).chain(TcpConnector::default()).chain(TlsConnector(tls));
    Ok(Agent::with_parts(config, connector, HostResolver))
}

fn is_https(url: &Uri) -> bool {
    url.scheme() == Some(&Scheme::HTTPS)
}

/// Looks names up through [`host::look_up`]. ureq's own resolver calls getaddrinfo(3) directly, which
/// can crash in a static binary, and in a forked process on macOS.
#[derive(Debug)]
struct HostResolver;

impl Resolver for HostResolver {
    fn resolve(
        &self,
        url: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        /// The capacity of [`ResolvedSocketAddrs`].
        const MAX_ADDRESSES: usize = 16;

        let default_port = if is_https(url) { 443 } else { 80 };
        let port = url.port_u16().unwrap_or(default_port);

        let mut addresses = self.empty();
        for address in host::look_up(bare_host(url))?.iter().take(MAX_ADDRESSES) {
            addresses.push(SocketAddr::new(address.ip(), port));
        }
        Ok(addresses)
    }
}
