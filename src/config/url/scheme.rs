//! Recognizes a store URL by its scheme.

use crate::text::pasted;

/// Extracts the store URL from text such as `export TASKLOCK_URL="redis://host" # production`. If
/// the text has no URL or several, it is returned whole, so that the parser can report the problem.
pub fn find_url(text: &str) -> &str {
    pasted::find_value(text, is_store_url).unwrap_or_else(|| pasted::trim(text))
}

/// Whether `text` starts like a store URL. The rest of it may still be invalid.
pub fn is_store_url(text: &str) -> bool {
    let (scheme, _) = split_scheme(text);
    let protocol = scheme.split('+').next().unwrap_or_default();
    matches!(protocol, "local" | "unix" | "redis" | "rediss")
}

/// Whether the scheme of `url` asks for TLS.
pub fn has_tls(url: &str) -> bool {
    let (scheme, _) = split_scheme(url);
    scheme.starts_with("rediss")
}

/// Splits `url` at the first colon. The scheme is lowercased, and a `valkey` prefix becomes `redis`.
/// If there is no colon, both parts are empty.
pub(super) fn split_scheme(url: &str) -> (String, &str) {
    let (scheme, rest) = url.split_once(':').unwrap_or_default();
    let scheme = scheme.to_ascii_lowercase();

    match scheme.strip_prefix("valkey") {
        Some(suffix) => (format!("redis{suffix}"), rest),
        None => (scheme, rest),
    }
}
