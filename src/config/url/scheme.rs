//! Recognizes a store URL by its scheme.

use super::error::{InvalidSetting, UrlError};
use crate::text::pasted::{self, NoValue};

/// Extracts the store URL from text such as `export TASKLOCK_URL="redis://host" # production`, or from
/// an application's environment file.
pub fn extract_url(text: &str) -> Result<&str, InvalidSetting> {
    let trimmed = pasted::trim(text);
    match find_assigned_url(text) {
        Ok(url) => Ok(url),
        Err(NoValue::Ambiguous) => Err(UrlError::DifferentUrls.into()),
        Err(NoValue::Wrapped) => Err(UrlError::LineBreak.into()),
        Err(NoValue::Missing) if trimmed.contains('\n') => Err(UrlError::NoUrl.into()),
        // A single line is meant to be the URL, so let the parser say what is wrong with it.
        Err(NoValue::Missing) => {
            Ok(pasted::find_value(text, |_, value| is_store_url(value)).unwrap_or(trimmed))
        }
    }
}

/// Like [`extract_url`], but returns the whole text instead of an error.
pub fn find_url(text: &str) -> &str {
    extract_url(text).unwrap_or_else(|_| pasted::trim(text))
}

/// Finds the only store URL in `text`. Other programs use `unix:` and `local:` too, as in
/// `DOCKER_HOST=unix:///run/docker.sock`, so among several URLs, those count only under a fitting name.
fn find_assigned_url(text: &str) -> Result<&str, NoValue> {
    let found = pasted::find_value(text, |_, value| has_form_of_store_url(value));
    if found != Err(NoValue::Ambiguous) {
        return found;
    }

    let is_likely = |name: &str, value: &str| {
        let (scheme, _) = split_scheme(value);
        has_form_of_store_url(value) && (scheme.starts_with("redis") || suggests_store(name))
    };
    // Lock files don't exclude other hosts, so a name such as `FILE_STORE` isn't enough to select them.
    let is_named_for_locks = |url: &str| {
        let is_wanted =
            |name: &str, value: &str| value == url && name.to_ascii_lowercase().contains("lock");
        pasted::find_value(text, is_wanted).is_ok()
    };

    match pasted::find_value(text, is_likely) {
        Ok(url) if split_scheme(url).0 == "local" && !is_named_for_locks(url) => {
            Err(NoValue::Ambiguous)
        }
        Err(NoValue::Missing) => Err(NoValue::Ambiguous),
        likely => likely,
    }
}

/// Whether a value with this `name` may be meant as the store, as is a value without a name.
fn suggests_store(name: &str) -> bool {
    const PROGRAMS: [&str; 3] = ["redis", "valkey", "tasklock"];
    const PURPOSES: [&str; 7] = ["lock", "mutex", "store", "kv", "cache", "broker", "queue"];

    let is_purpose = |word: &str| PURPOSES.iter().any(|purpose| word.starts_with(purpose));
    let name = name.to_ascii_lowercase();
    matches!(name.as_str(), "" | "url")
        || PROGRAMS.iter().any(|program| name.contains(program))
        || name.split(['_', '-']).any(is_purpose)
}

/// Unlike [`is_store_url`], this rules out an image such as `redis:7-alpine`, and an address such as
/// `redis:6379`.
fn has_form_of_store_url(text: &str) -> bool {
    let (scheme, rest) = split_scheme(text);
    is_store_url(text) && (scheme == "local" || rest.starts_with('/'))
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
