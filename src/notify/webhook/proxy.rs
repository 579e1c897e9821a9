//! Chooses the proxy for a webhook from the environment variables that curl uses.

use std::net::IpAddr;

use ureq::{Proxy, ProxyProtocol};

use super::environment::Environment;

/// The name of an environment variable whose value is unusable.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not the URL of an HTTP proxy")]
pub(super) struct InvalidProxy(&'static str);

/// Left to itself, ureq would use `http_proxy` for HTTPS too, and would connect directly if it didn't
/// understand the variable.
pub(super) fn choose(
    host: &str,
    is_https: bool,
    environment: &Environment,
) -> Result<Option<Proxy>, InvalidProxy> {
    let names = if is_https {
        ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"]
    } else {
        ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"]
    };
    let Some((name, value)) = environment.first_of(&names) else {
        return Ok(None);
    };

    let (_, exemptions) = environment
        .first_of(&["no_proxy", "NO_PROXY"])
        .unwrap_or_default();
    if exemptions
        .split(',')
        .any(|entry| covers(entry.trim(), host))
    {
        return Ok(None);
    }

    match Proxy::new(&value) {
        Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
            Ok(Some(proxy))
        }
        _ => Err(InvalidProxy(name)),
    }
}

/// Whether an `entry` of `no_proxy` is `host`, a parent domain, or a CIDR range that contains `host`.
/// As in curl, a host name isn't resolved to compare it with a range.
fn covers(entry: &str, host: &str) -> bool {
    let domain = entry.trim_start_matches(['*', '.']).to_ascii_lowercase();
    let host_with_dot = format!(".{}", host.to_ascii_lowercase());

    entry == "*"
        || (!domain.is_empty() && host_with_dot.ends_with(&format!(".{domain}")))
        || is_in_range(entry, host).unwrap_or(false)
}

/// Returns `None` unless `host` is an address and `range` is a CIDR range of the same family.
fn is_in_range(range: &str, host: &str) -> Option<bool> {
    let (network, prefix_length) = range.split_once('/')?;
    let common_bits = match (network.parse().ok()?, host.parse().ok()?) {
        (IpAddr::V4(network), IpAddr::V4(host)) => {
            (network.to_bits() ^ host.to_bits()).leading_zeros()
        }
        (IpAddr::V6(network), IpAddr::V6(host)) => {
            (network.to_bits() ^ host.to_bits()).leading_zeros()
        }
        _ => return None,
    };
    Some(common_bits >= prefix_length.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn a_range_covers_only_the_addresses_with_its_prefix() {
        for (entry, host, is_covered) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("172.16.0.0/12", "172.31.0.1", true),
            ("172.16.0.0/12", "172.32.0.1", false),
            ("10.0.0.1/32", "10.0.0.1", true),
            ("10.0.0.1/33", "10.0.0.1", false),
            ("0.0.0.0/0", "chat.test", false),
            ("0.0.0.0/0", "::1", false),
            ("fd00::/8", "fd12::1", true),
            ("fd00::/8", "fe80::1", false),
        ] {
            assert_eq!(covers(entry, host), is_covered, "{host} in {entry}");
        }
    }
}
