//! Removes secrets from text before it is shown or stored.
//!
//! These functions look at arbitrary text, and would rather hide too much than too little. Don't use
//! them to decide whether a setting has a password; `config::url` knows that.

use std::ops::Range;

use super::redis_logins::BEFORE_HOST_LIST;
use super::search::is_name_character;
use super::url_credentials::{InDoubt, Scheme, secrets_in_urls};

const TOKEN_MARKER: &str = "TASKLOCK_TOKEN=";
pub(super) const PEM_MARKER: &str = "-----BEGIN";

/// Cuts `text` off at the first place where a secret may start. Use this when echoing a value that
/// the user may have pasted in the wrong place.
pub fn hide_secrets(text: &str) -> String {
    // A store URL is still recognizable with one slash, as in `unix:/run/redis.sock?pass=secret`.
    let mut slashes = text.match_indices(":/").map(|(start, _)| start);
    let has_store_url = slashes.any(|start| Scheme::at_end_of(&text[..start]) == Scheme::Store);
    let url_marker = if has_store_url && !text.contains("://") {
        ":/"
    } else {
        "://"
    };

    cut_after(text, &[TOKEN_MARKER, PEM_MARKER, url_marker])
}

/// Hides the credentials in text that people write for each other, and keeps its links readable.
pub fn hide_credentials(text: &str) -> String {
    let text = if text.contains("PRIVATE KEY") {
        cut_after(text, &[TOKEN_MARKER, PEM_MARKER])
    } else {
        cut_after(text, &[TOKEN_MARKER])
    };
    hide(&text, secrets_in_urls(&text, InDoubt::KeepLink))
}

/// Whether a function in this file could start to hide something within `text`, depending on what
/// surrounds that text in a message.
pub fn may_start_secret(text: &str) -> bool {
    let markers = [
        TOKEN_MARKER,
        PEM_MARKER,
        ":/",
        r":\/",
        "jdbc:",
        BEFORE_HOST_LIST,
    ];
    markers.iter().any(|marker| text.contains(marker))
}

fn cut_after(text: &str, markers: &[&str]) -> String {
    let secret_start = markers
        .iter()
        .filter_map(|marker| Some(text.find(marker)? + marker.len()))
        .min();

    match secret_start {
        Some(start) => format!("{}…", &text[..start]),
        None => text.to_owned(),
    }
}

/// If `arg` is an assignment as for a shell or env(1), returns it without its value, as in `PGPASSWORD=…`.
pub fn hide_assigned_value(arg: &str) -> Option<String> {
    let (name, _) = arg.split_once('=')?;
    let is_variable = name.starts_with(|c: char| c == '_' || c.is_ascii_alphabetic())
        && name.chars().all(is_name_character);
    is_variable.then(|| format!("{name}=…"))
}

/// Hides the credentials of every URL in `text`, as in `redis://user:…@host` or
/// `https://host/?token=…`, and also the `secrets` that the caller has found.
pub(super) fn hide_passwords_and(text: &str, mut secrets: Vec<Range<usize>>) -> String {
    secrets.extend(secrets_in_urls(text, InDoubt::Hide));
    hide(text, secrets)
}

/// Replaces the `secrets`, which may overlap, with ellipses. Every search has to run on the original
/// `text`, because one kind of secret can contain what looks like the start of another kind.
fn hide(text: &str, mut secrets: Vec<Range<usize>>) -> String {
    secrets.sort_by_key(|secret| secret.start);

    let mut hidden = String::new();
    let mut position = 0;
    for secret in secrets {
        if secret.start > position || hidden.is_empty() {
            hidden += &text[position..secret.start];
            hidden.push('…');
        }
        position = position.max(secret.end);
    }
    hidden + &text[position..]
}
