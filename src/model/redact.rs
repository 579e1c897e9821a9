//! Removes secrets from text before it is shown or stored.
//!
//! These functions look at arbitrary text, and would rather hide too much than too little. Don't use
//! them to decide whether a setting has a password; `config::url` knows that.

use std::ops::Range;

/// Text that follows one of these markers is a private key or a token.
const SECRET_MARKERS: [&str; 2] = ["-----BEGIN", "TASKLOCK_TOKEN="];

/// The characters that may surround a URL in a longer text.
const QUOTES: [char; 5] = ['"', '\'', '<', '>', '`'];

/// Cuts `text` off at the first place where a secret may start. Use this when echoing a value that
/// the user may have pasted in the wrong place.
pub fn hide_secrets(text: &str) -> String {
    cut_after(&cut_after(text, &SECRET_MARKERS), &["://"])
}

/// Hides the credentials in text that people write for each other, and keeps its links readable.
pub fn hide_credentials(text: &str) -> String {
    hide_passwords(&cut_after(text, &SECRET_MARKERS))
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

/// If `arg` is a shell assignment, returns it without its value, as in `PGPASSWORD=…`.
pub fn hide_assigned_value(arg: &str) -> Option<String> {
    let (name, _) = arg.split_once('=')?;
    let is_variable = name.starts_with(|c: char| c == '_' || c.is_ascii_alphabetic())
        && name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric());
    is_variable.then(|| format!("{name}=…"))
}

/// Hides the credentials of every URL in `text`, as in `redis://user:…@host` or
/// `https://host/?token=…`, and keeps the rest.
pub fn hide_passwords(text: &str) -> String {
    let mut hidden = String::new();
    let mut rest = text;

    while let Some((before, after_scheme)) = rest.split_once("://") {
        hidden += before;
        hidden += "://";
        rest = after_scheme;

        if let Some(secret) = secret_in_login(Scheme::at_end_of(before), rest) {
            hidden += &rest[..secret.start];
            hidden.push('…');
            rest = &rest[secret.end..];
        }
    }
    hidden += rest;

    let words = hidden.split_inclusive(char::is_whitespace);
    words.map(hide_secret_options).collect()
}

/// How strictly the URLs of a scheme follow the standard syntax.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scheme {
    /// Special characters in the credentials are escaped, and a lone user name is an access token.
    Web,
    /// Any `@` ends the credentials, because it can't occur after the host.
    Redis,
    Other,
}

impl Scheme {
    fn at_end_of(text: &str) -> Scheme {
        let mut words = text.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '+');
        let name = words.next().unwrap_or_default().to_ascii_lowercase();

        if name == "http" || name == "https" {
            Scheme::Web
        } else if name.contains("redis") || name.contains("valkey") {
            Scheme::Redis
        } else {
            Scheme::Other
        }
    }
}

/// Finds the password in `text`, which is what follows a URL's `://`.
fn secret_in_login(scheme: Scheme, text: &str) -> Option<Range<usize>> {
    let word = text.split(char::is_whitespace).next()?;
    let url = word.split(QUOTES).next()?;
    let authority = url.split(['/', '?', '#']).next()?;

    let end = match (authority.rfind('@'), scheme) {
        (Some(at_sign), Scheme::Web) if !authority[..at_sign].contains(':') => {
            return Some(0..at_sign);
        }
        (Some(at_sign), Scheme::Web) => at_sign,
        (Some(at_sign), _) if !authority[..at_sign].contains(':') => return None,
        (None, Scheme::Redis) if is_address(authority) && !url.contains('@') => return None,
        (None, Scheme::Web | Scheme::Other) if is_address(authority) => return None,

        // The password may contain any unescaped character, so it reaches as far as it can.
        (None, Scheme::Redis) if !word.contains('@') => text.rfind('@')?,
        _ => word.rfind('@')?,
    };
    Some(text[..end].find(':')? + 1..end)
}

/// Whether `authority` starts with `host[:port]`, as opposed to `user:password`.
fn is_address(authority: &str) -> bool {
    let first_host = authority.split(',').next().unwrap_or_default();
    match first_host.split_once(':') {
        Some((host, _)) if host.starts_with('[') => true,
        Some((host, port)) => {
            let port = port.trim_end_matches(['.', ':', ';', ')']);
            !host.is_empty() && port.parse::<u16>().is_ok()
        }
        None => true,
    }
}

/// Hides the values of options such as `password=` if `word` is a URL.
fn hide_secret_options(word: &str) -> String {
    let url = word.trim_end();
    let Some((address, query)) = url
        .split_once('?')
        .filter(|(address, _)| address.contains("://"))
    else {
        return word.to_owned();
    };

    let mut options: Vec<String> = Vec::new();
    let mut is_in_secret = false;
    for option in query.split('&') {
        match option.split_once('=') {
            Some((name, _)) if is_secret_option(name) => {
                is_in_secret = true;
                options.push(format!("{name}=…"));
            }
            // This is the second half of a password that contains an unescaped `&`.
            None if is_in_secret => {}
            _ => {
                is_in_secret = false;
                options.push(option.to_owned());
            }
        }
    }
    format!("{address}?{}{}", options.join("&"), &word[url.len()..])
}

fn is_secret_option(name: &str) -> bool {
    const NAMES: [&str; 3] = ["pass", "auth", "sig"];
    const ENDINGS: [&str; 5] = ["password", "token", "secret", "signature", "key"];

    let name = name.to_ascii_lowercase();
    NAMES.contains(&name.as_str()) || ENDINGS.iter().any(|ending| name.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_of_a_url_is_hidden() {
        for (text, shown) in [
            (
                "cannot reach redis://:hunter2@h:1/0: refused",
                "cannot reach redis://:…@h:1/0: refused",
            ),
            (
                "'https://ci:a@b@h/x' and ftp://u:p@h.",
                "'https://ci:…@h/x' and ftp://u:…@h.",
            ),
            ("redis://:ab/c=@h", "redis://:…@h"),
            ("redis://u:1/c@h", "redis://u:…@h"),
            ("see redis://:a\"b c@h now", "see redis://:…@h now"),
            ("redis://:a@b/'c@h", "redis://:…@h"),
            ("https://t0ken@h/x", "https://…@h/x"),
            ("unix:///s?pass=a?b&c&db=1 x", "unix:///s?pass=…&db=1 x"),
            ("https://h/?id=7&api_token=t", "https://h/?id=7&api_token=…"),
            (
                "a@b:c http://h:80/a ssh://git@h",
                "a@b:c http://h:80/a ssh://git@h",
            ),
        ] {
            assert_eq!(hide_passwords(text), shown);
        }

        for text in [
            "http://h:8080/send?to=ops@example.com&bypass=1",
            "cannot reach redis+sentinel://a:1,b:2/m: held by root@web1",
            "redis://[::1]:6379, says root@web1",
            r#"{"url":"redis://h:1","who":"root@web1"}"#,
        ] {
            assert_eq!(hide_passwords(text), text);
        }
    }
}
