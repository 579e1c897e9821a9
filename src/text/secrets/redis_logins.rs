//! Finds the passwords in the Redis URLs that have no `://USER:PASSWORD@`:
//!
//! - redis-cli, Symfony and Lettuce read a login without a colon as a password, as in
//!   `redis://PASSWORD@HOST`. That password may contain an unescaped `/`, `?` or `#`.
//! - Symfony leaves out the slashes before a list of hosts, as in `redis:LOGIN@?host[A]&host[B]`.
//!
//! This search is separate from the one for ordinary logins, which may find another password later in the
//! same URL, as in `redis://me@mail.test:PASSWORD@HOST`.

use std::ops::Range;

use super::quotes::Quotes;
use super::search::search_ranges;

/// What follows the login in Symfony's form. An image such as `redis:7@sha256:…` doesn't have it.
pub(super) const BEFORE_HOST_LIST: &str = "@?";

pub(super) fn secrets(text: &str, quotes: &Quotes) -> Vec<Range<usize>> {
    let colons = text.match_indices(':').map(|(colon, _)| colon);
    let colons = colons.filter(|&colon| ends_with_redis_scheme(&text[..colon]));
    let starts = Vec::from_iter(colons.map(|colon| colon + 1));

    search_ranges(&starts, text.len())
        .filter_map(|Range { start, end }| {
            let secret = secret_after_scheme(&text[start..quotes.limit(start, end)])?;
            Some(start + secret.start..start + secret.end)
        })
        .filter(|secret| !secret.is_empty())
        .collect()
}

/// Whether `text` ends with a scheme such as `rediss`, `valkey+cluster` or `redis-sentinel`.
fn ends_with_redis_scheme(text: &str) -> bool {
    let mut words = text.rsplit(|c: char| !c.is_ascii_alphanumeric() && !"+-".contains(c));
    let scheme = words.next().unwrap_or_default().to_ascii_lowercase();
    scheme.contains("redis") || scheme.contains("valkey")
}

/// Finds the secret in `text`, which is what follows `redis:`.
fn secret_after_scheme(text: &str) -> Option<Range<usize>> {
    let url = text.split(char::is_whitespace).next()?;

    // PHP's JSON escapes slashes.
    let after_slashes = url.strip_prefix("//").or(url.strip_prefix(r"\/\/"));
    let Some(authority) = after_slashes else {
        // Only Symfony's form has no slashes. Its whole login is hidden.
        return Some(0..url.rfind(BEFORE_HOST_LIST)?);
    };

    // An `@` after a colon ends an ordinary login, whose user name stays readable.
    let start = url.len() - authority.len();
    let before_colon = authority.split(':').next()?;
    Some(start..start + before_colon.rfind('@')?)
}
