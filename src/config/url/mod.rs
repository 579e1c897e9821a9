//! Turns a store URL, the TLS options and the password file into a [`Location`].
//!
//! We don't use a general URL parser, because these URLs may list several hosts, and because an error
//! must never quote a part of the URL that could be a password.
//!
//! Start with [`parse`]. `redis.rs` handles the URLs of servers, and `tls.rs` their certificates.

mod error;
mod options;
mod password;
mod password_file;
mod redis;
mod scheme;
#[cfg(test)]
mod tests;
mod tls;

use std::path::PathBuf;

pub use self::error::InvalidSetting;
use self::error::UrlError;
pub use self::password::{Password, is_store_url_with_password, password};
pub use self::password_file::PasswordFile;
use self::scheme::split_scheme;
pub use self::scheme::{extract_url, find_url, has_tls, is_store_url};
pub use self::tls::{TlsFiles, read_certificates};
use crate::store::Location;

/// Parses `url`, and loads the TLS files and the password file if the URL calls for them. `key_prefix`
/// applies only to Redis, and is ignored for a `local:` URL.
pub fn parse(
    url: &str,
    tls: &TlsFiles,
    password_file: &PasswordFile,
    key_prefix: &str,
) -> Result<Location, InvalidSetting> {
    if url.matches("://").count() > 1 {
        return Err(UrlError::SeveralUrls.into());
    }
    if url.contains('\n') {
        return Err(UrlError::LineBreak.into());
    }

    let (scheme, rest) = split_scheme(url);
    let has_tilde = rest.strip_prefix("//").unwrap_or(rest).starts_with('~');
    let target = match scheme.as_str() {
        "local" | "unix" if has_tilde => return Err(UrlError::UnexpandedTilde.into()),
        "local" => return Ok(Location::Local(parse_directory(rest)?)),
        _ if url.contains(is_blank_or_control) => return Err(UrlError::Whitespace.into()),
        "unix" => redis::parse_unix(rest, password_file)?,
        _ if has_variable_in_address(url) => return Err(UrlError::UnexpandedVariable.into()),
        _ => redis::parse_tcp(&scheme, rest, tls, password_file)?,
    };

    Ok(Location::Redis {
        target,
        key_prefix: key_prefix.to_owned(),
    })
}

fn is_blank_or_control(c: char) -> bool {
    c.is_whitespace() || c.is_control()
}

/// Whether the host or path of `url` contains a `$`. The credentials and the options aren't checked,
/// because a `$` there may be part of a password.
fn has_variable_in_address(url: &str) -> bool {
    let after_credentials = url.rsplit('@').next().unwrap_or_default();
    let address = after_credentials.split('?').next().unwrap_or_default();
    address.contains('$')
}

/// Parses what follows `local:`, which is `/path`, `///path`, or nothing for the default directory.
fn parse_directory(text: &str) -> Result<Option<PathBuf>, UrlError> {
    if text.is_empty() {
        return Ok(None);
    }

    if text.contains(|c| c != ' ' && is_blank_or_control(c)) {
        return Err(UrlError::WhitespaceInDirectory);
    }

    // The rest of a pasted line may hold a password, which messages would show as part of the path.
    let from_first_space = text.find(' ').map_or("", |space| &text[space..]);
    let markers = ["=", "://", " #"];
    if markers
        .iter()
        .any(|marker| from_first_space.contains(marker))
    {
        return Err(UrlError::TextAfterDirectory);
    }

    // Reject `//host/path` as well as relative paths, because lock files can't be on another host.
    let path = text.strip_prefix("//").unwrap_or(text);
    if !path.starts_with('/') || path.starts_with("//") {
        return Err(UrlError::RelativeDirectory);
    }
    Ok(Some(PathBuf::from(path)))
}
