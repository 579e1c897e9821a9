//! Parses the options after the `?` in a URL, and suggests replacements for options that only other
//! Redis clients support.

use std::collections::HashMap;

use super::error::UrlError;

/// Options that other clients accept in their URLs, and what to do instead. Ignoring these options
/// would be dangerous, because some of them turn on TLS or select other keys.
const FOREIGN_OPTIONS: &[(&[&str], &str)] = &[
    (
        &[
            "ssl_cert_reqs",
            "ssl_check_hostname",
            "ssl_verify",
            "verify_mode",
            "skip_verify",
        ],
        "with rediss://, tasklock verifies the certificate unless you pass --tls-insecure",
    ),
    (
        &["ssl_ca_certs", "ssl_ca_path", "ssl_ca_data", "cacert"],
        "use --tls-ca",
    ),
    (&["ssl_certfile", "cert"], "use --tls-cert"),
    (&["ssl_keyfile", "key"], "use --tls-key"),
    (
        &[
            "timeout",
            "socket_timeout",
            "socket_connect_timeout",
            "connect_timeout",
            "dial_timeout",
            "read_timeout",
            "write_timeout",
        ],
        "use --store-timeout",
    ),
    (&["ssl", "tls"], "for TLS, begin the URL with rediss://"),
    (
        &["user", "username", "pass", "password", "auth"],
        "put credentials before the host, as in user:password@host",
    ),
    (&["prefix", "key_prefix"], "use --key-prefix"),
    (
        &[
            "protocol",
            "client_name",
            "max_connections",
            "pool_size",
            "family",
        ],
        "tasklock manages its own connections",
    ),
];

/// The options of a URL. Their values are still percent-encoded.
pub struct Options<'a>(HashMap<&'a str, &'a str>);

impl<'a> Options<'a> {
    /// Parses `name=value&…`, and rejects any name that isn't `allowed`. If a name is repeated, its
    /// last value wins.
    pub fn parse(
        query: &'a str,
        allowed: &'static [&'static str],
        has_tls: bool,
    ) -> Result<Options<'a>, UrlError> {
        let mut options = HashMap::new();
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            if is_redundant(name, value, has_tls) {
                continue;
            }
            if !allowed.contains(&name) {
                return Err(advice_for(name).unwrap_or(UrlError::UnknownOption { allowed }));
            }
            options.insert(name, value);
        }
        Ok(Options(options))
    }

    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied()
    }
}

/// Whether another client's option only asks for what tasklock does anyway.
fn is_redundant(name: &str, value: &str, has_tls: bool) -> bool {
    match (name, value) {
        // Node's ioredis takes the IP version from this option. We try every address.
        ("family", "0" | "4" | "6") => true,
        // Celery needs this option in a URL with TLS. Without TLS, we would verify no certificate.
        ("ssl_cert_reqs", "required" | "CERT_REQUIRED") => has_tls,
        _ => false,
    }
}

/// Returns an error with specific advice if `option` is one of the [`FOREIGN_OPTIONS`].
fn advice_for(option: &str) -> Option<UrlError> {
    FOREIGN_OPTIONS.iter().find_map(|&(names, advice)| {
        let name = names
            .iter()
            .find(|name| name.eq_ignore_ascii_case(option))?;
        Some(UrlError::ForeignOption { name, advice })
    })
}
