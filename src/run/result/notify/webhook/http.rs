//! Posts JSON to a URL, and tries again if the server is busy or unreachable.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, thread};

use ureq::config::Config;
use ureq::http::header::RETRY_AFTER;
use ureq::http::uri::Scheme;
use ureq::http::{StatusCode, Uri};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};
use ureq::{Agent, Proxy, ProxyProtocol};

use crate::model::printable;
use crate::process::hook::TIME_LIMIT;
use crate::sys::{Tick, host};

/// Three attempts that time out fit into a hook's time limit, along with the pauses between them.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);

/// The seconds to wait before each further attempt, unless the server says how long.
const PAUSES: [u64; 3] = [1, 2, 4];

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
    #[error("{0} is not the URL of an HTTP proxy")]
    InvalidProxy(&'static str),
}

pub(super) fn post(url: &Uri, body: &str) -> Result<(), PostError> {
    let last_start = Tick::now() + (TIME_LIMIT - ATTEMPT_TIMEOUT);
    let agent = agent(url)?;

    for seconds in PAUSES {
        let Err(error) = post_once(&agent, url, body) else {
            return Ok(());
        };
        let pause = match error {
            PostError::Refused {
                retry_after: Some(pause),
                ..
            } => pause,
            _ => Duration::from_secs(seconds),
        };
        if !error.is_transient() || pause >= last_start.since(Tick::now()) {
            return Err(error);
        }
        thread::sleep(pause);
    }
    post_once(&agent, url, body)
}

fn post_once(agent: &Agent, url: &Uri, body: &str) -> Result<(), PostError> {
    let request = agent.post(url).content_type("application/json");
    let response = request.send(body).map_err(PostError::Connection)?;
    if response.status().is_success() {
        return Ok(());
    }

    let retry_after = response.headers().get(RETRY_AFTER);
    let seconds = retry_after.and_then(|value| value.to_str().ok()?.parse().ok());
    Err(PostError::Refused {
        status: response.status(),
        retry_after: seconds.map(Duration::from_secs),
    })
}

impl PostError {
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
            PostError::InvalidProxy(_) => false,
        }
    }
}

fn describe(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Io(error) => printable::escape(&printable::io_error(error)),
        ureq::Error::Timeout(_) => "timed out".to_owned(),
        ureq::Error::HostNotFound
        | ureq::Error::ConnectionFailed
        | ureq::Error::ConnectProxyFailed(_)
        | ureq::Error::Tls(_)
        | ureq::Error::Rustls(_) => error.to_string(),
        // The other errors may quote the URL or the response.
        _ => "no valid HTTP response".to_owned(),
    }
}

fn agent(url: &Uri) -> Result<Agent, PostError> {
    #[expect(deprecated, reason = "ring has no post-quantum algorithms")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(provider)
        .root_certs(certificate_authorities())
        .build();

    // A redirect could turn the POST into a GET that succeeds without delivering anything.
    let config = Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(ATTEMPT_TIMEOUT))
        .user_agent(concat!("tasklock/", env!("CARGO_PKG_VERSION")))
        .proxy(proxy_for(url)?)
        .tls_config(tls)
        .build();
    Ok(Agent::with_parts(
        config,
        DefaultConnector::new(),
        HostResolver,
    ))
}

/// The system's CAs, or the built-in CAs if the system has none, as in an empty container.
fn certificate_authorities() -> RootCerts {
    let trusted = host::trusted_certificates();
    if trusted.is_empty() {
        return RootCerts::WebPki;
    }
    RootCerts::from(
        trusted
            .iter()
            .map(|der| Certificate::from_der(der).to_owned()),
    )
}

/// Chooses the proxy by the URL's scheme. Left to itself, ureq would use `http_proxy` for HTTPS too,
/// and would connect directly if it didn't understand the variable.
fn proxy_for(url: &Uri) -> Result<Option<Proxy>, PostError> {
    let names = if is_https(url) {
        ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]
    } else {
        ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"]
    };
    let Some((name, value)) = first_variable(&names) else {
        return Ok(None);
    };
    if is_exempt_from_proxy(bare_host(url)) {
        return Ok(None);
    }

    match Proxy::new(&value) {
        Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
            Ok(Some(proxy))
        }
        _ => Err(PostError::InvalidProxy(name)),
    }
}

/// Whether `no_proxy` lists `host` or one of its parent domains.
fn is_exempt_from_proxy(host: &str) -> bool {
    let (_, list) = first_variable(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
    let host = format!(".{}", host.to_ascii_lowercase());

    list.split(',').map(str::trim).any(|entry| {
        let domain = entry.trim_start_matches(['*', '.']).to_ascii_lowercase();
        entry == "*" || (!domain.is_empty() && host.ends_with(&format!(".{domain}")))
    })
}

/// The name and value of the first of these environment variables that isn't empty.
fn first_variable(names: &[&'static str]) -> Option<(&'static str, String)> {
    names.iter().find_map(|&name| {
        let value = env::var(name).ok().filter(|value| !value.is_empty())?;
        Some((name, value))
    })
}

fn is_https(url: &Uri) -> bool {
    url.scheme() == Some(&Scheme::HTTPS)
}

/// The host without the brackets of an IPv6 address.
fn bare_host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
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
