//! Tells whether a URL has a password.
//!
//! The URL doesn't have to be valid, because the password in a mistyped URL is still a secret.

use super::scheme::{find_url, is_store_url, split_scheme};

/// Where a URL has its password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Password {
    /// Before the host, as in `redis://user:password@host`.
    InLogin,
    /// In the option `pass`, as in `unix:///redis.sock?pass=password`.
    InPass,
    /// In another option, such as `password` or `sentinel_password`.
    InOtherOption,
    /// In the place of a host, as in `redis://host,password=password`.
    AmongHosts,
}

/// Finds the password of a store URL, or of any other URL.
pub fn password(url: &str) -> Option<Password> {
    let (scheme, rest) = split_scheme(url);
    if !is_store_url(url) {
        return foreign_password(rest.strip_prefix("//")?);
    }

    // An `@` is never valid after a Redis server's address, so it ends the credentials even if they
    // contain an unescaped `/`, `?` or `#`. The path of a directory or a socket can contain anything.
    let is_path = matches!(scheme.as_str(), "local" | "unix")
        && (rest.starts_with("///") || !rest.starts_with("//"));
    if !is_path && has_login_password(rest) {
        return Some(Password::InLogin);
    }

    // Look for the options after any delimiter, in case the `?` is missing.
    let options = rest
        .split(['?', '&', '/'])
        .filter_map(|part| part.split_once('='));
    let names = Vec::from_iter(options.map(|(name, _)| name.to_ascii_lowercase()));
    if scheme == "local" {
        None
    } else if names.iter().any(|name| name == "pass") {
        Some(Password::InPass)
    } else if names
        .iter()
        .any(|name| name.contains("pass") || name == "auth")
    {
        Some(Password::InOtherOption)
    } else if !is_path && has_password_among_hosts(rest.trim_start_matches('/')) {
        Some(Password::AmongHosts)
    } else {
        None
    }
}

/// Finds the password in what follows the `//` of a URL that isn't a store's.
fn foreign_password(rest: &str) -> Option<Password> {
    let authority = rest.split(['/', '?', '#']).next()?;

    // If the colon isn't followed by a port, or by a shell variable that stands for one, it starts a
    // password that contains an unescaped delimiter.
    let is_port = |text: &str| text.contains(['$', ']']) || text.parse::<u16>().is_ok();
    let is_cut_short = !authority.contains('@')
        && authority
            .rsplit_once(':')
            .is_some_and(|(_, port)| !is_port(port));
    if has_login_password(if is_cut_short { rest } else { authority }) {
        return Some(Password::InLogin);
    }

    let mut options = rest.split(['?', '&']).skip(1);
    let has_option =
        options.any(|option| option.starts_with("password=") || option.starts_with("pass="));
    has_option.then_some(Password::InOtherOption)
}

/// Whether `text` is a store URL with a password, in any of the forms that [`find_url`] accepts.
pub fn is_store_url_with_password(text: &str) -> bool {
    let url = find_url(text);
    url.contains(":/") && is_store_url(url) && password(url).is_some()
}

/// Whether `text` starts with `[user]:password@`.
fn has_login_password(text: &str) -> bool {
    let credentials = text.rsplit_once('@').map(|(credentials, _)| credentials);
    let login = credentials.and_then(|credentials| credentials.split_once(':'));
    login.is_some_and(|(_user, password)| !password.is_empty())
}

/// Whether `text`, which follows the `//`, is like Azure's `HOST:PORT,password=KEY,ssl=True`. The key
/// would be taken for a host, and messages show the hosts.
pub(super) fn is_connection_string(text: &str) -> bool {
    let before_options = text.split('?').next().unwrap_or_default();
    let mut fields = before_options.split([',', ';', '&']);
    fields.any(|field| field.to_ascii_lowercase().starts_with("password="))
}

/// Whether `user:password@` was percent-encoded together with its `@`, so that it looks like a part of
/// one of the `hosts`. Between brackets, `%40` is the zone of an IPv6 address instead.
pub(super) fn has_encoded_login(hosts: &str) -> bool {
    let mut hosts = hosts.split(',');
    hosts.any(|host| host.contains("%40") && !host.starts_with('['))
}

/// Whether `text`, which follows the `//`, has a password where tasklock expects a host.
fn has_password_among_hosts(text: &str) -> bool {
    let after_credentials = text.rsplit('@').next().unwrap_or_default();
    let hosts = after_credentials
        .split(['/', '?'])
        .next()
        .unwrap_or_default();
    is_connection_string(text) || has_encoded_login(hosts)
}
