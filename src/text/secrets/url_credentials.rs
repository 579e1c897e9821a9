//! Finds the credentials of the URLs in arbitrary text: the login before an `@`, and options such as
//! `password=`. Start with [`secrets_in_urls`].

use std::ops::Range;

use super::quotes::Quotes;
use super::redis_logins;
use super::search::{is_secret_name, search_ranges};

/// The characters that may surround a URL in a longer text.
const QUOTES: [char; 5] = ['"', '\'', '<', '>', '`'];

/// What to do with `https://a:1/b@c`, which has either a port or a password with a slash in it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InDoubt {
    KeepLink,
    Hide,
}

pub(super) fn secrets_in_urls(text: &str, in_doubt: InDoubt) -> Vec<Range<usize>> {
    let quotes = Quotes::of(text);
    let mut secrets = secrets_in_logins(text, &quotes, in_doubt);
    secrets.extend(redis_logins::secrets(text, &quotes));
    secrets.extend(secrets_in_oracle_logins(text, &quotes));

    let mut offset = 0;
    for word in text.split_inclusive(char::is_whitespace) {
        secrets.extend(secrets_in_options(word.trim_end(), offset, &quotes));
        offset += word.len();
    }
    secrets
}

/// Finds the password or token in front of the `@` of each URL in `text`.
fn secrets_in_logins(text: &str, quotes: &Quotes, in_doubt: InDoubt) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    let mut position = 0;

    for range in search_ranges(&authority_starts(text), text.len()) {
        if range.start <= position {
            continue;
        }

        let (before, _slashes) = text[position..range.start]
            .rsplit_once(':')
            .unwrap_or_default();
        let is_whole_text = position == 0 && !before.contains(char::is_whitespace);
        position = range.start;

        let find = |after_scheme: &str| match Scheme::at_end_of(before) {
            // A store URL that was put in the wrong place may have any character in its password.
            Scheme::Store if is_whole_text && before.starts_with(char::is_alphabetic) => {
                password_before(after_scheme, after_scheme.rfind('@'))
            }
            scheme => secret_in_login(scheme, after_scheme, in_doubt),
        };
        if let Some(secret) = search_login(text, range, quotes, find) {
            position = secret.end;
            secrets.push(secret);
        }
    }
    secrets
}

/// Applies `find` to the URL in `range`, up to the quote that encloses the URL. If the login isn't
/// complete by then, that quote may be part of the password, so the search continues past it.
fn search_login(
    text: &str,
    range: Range<usize>,
    quotes: &Quotes,
    find: impl Fn(&str) -> Option<Range<usize>>,
) -> Option<Range<usize>> {
    let Range { start, end } = range;
    let enclosed = &text[start..quotes.limit(start, end)];
    let secret = find(enclosed).or_else(|| find(&text[start..end]))?;
    Some(start + secret.start..start + secret.end)
}

/// Finds the password in each `jdbc:oracle:DRIVER:USER/PASSWORD@HOST`, a URL that has no `://`.
fn secrets_in_oracle_logins(text: &str, quotes: &Quotes) -> Vec<Range<usize>> {
    let starts = Vec::from_iter(text.match_indices("jdbc:oracle:").map(|(start, _)| start));
    search_ranges(&starts, text.len())
        .filter_map(|range| search_login(text, range, quotes, secret_in_oracle_login))
        .collect()
}

fn secret_in_oracle_login(url: &str) -> Option<Range<usize>> {
    let (driver_and_user, rest) = url.split_once('/')?;
    if driver_and_user.contains(|c: char| c == '@' || c.is_whitespace()) {
        return None;
    }

    // A quoted password may contain spaces.
    let length = if rest.starts_with(['"', '\\']) {
        rest.rfind('@')?
    } else {
        rest.split(char::is_whitespace).next()?.rfind('@')?
    };
    let password_start = url.len() - rest.len();
    Some(password_start..password_start + length)
}

/// The position after each `://`, whose slashes may be escaped as in PHP's JSON.
fn authority_starts(text: &str) -> Vec<usize> {
    let starts = text.match_indices(':').filter_map(|(colon, _)| {
        let mut separators = ["://", r":\/\/"].into_iter();
        let separator = separators.find(|separator| text[colon..].starts_with(separator))?;
        Some(colon + separator.len())
    });
    starts.collect()
}

/// How strictly the URLs of a scheme follow the standard syntax.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scheme {
    /// Special characters in the credentials are escaped, and a lone user name is an access token.
    Web,
    /// tasklock accepts unescaped characters in the password.
    Store,
    Other,
}

impl Scheme {
    pub(super) fn at_end_of(text: &str) -> Scheme {
        let mut words = text.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '+');
        let name = words.next().unwrap_or_default().to_ascii_lowercase();

        // The last part of a scheme such as `git+https` is the protocol.
        if matches!(name.rsplit('+').next(), Some("http" | "https")) {
            Scheme::Web
        } else if name.contains("redis") || name.contains("valkey") || name == "unix" {
            Scheme::Store
        } else {
            Scheme::Other
        }
    }
}

/// Finds the password in `text`, which is what follows a URL's `://`.
fn secret_in_login(scheme: Scheme, text: &str, in_doubt: InDoubt) -> Option<Range<usize>> {
    let word = text.split(char::is_whitespace).next()?;
    let url = word.split(QUOTES).next()?;
    let authority = url.split(['/', '?', '#']).next()?;

    let login = authority.rsplit_once('@').map(|(login, _)| login);
    let has_path = url[authority.len()..].starts_with('/');
    let is_link = has_path && in_doubt == InDoubt::KeepLink;

    let at_sign = match login {
        Some(user) if !user.contains(':') => {
            // In `me@mail.test:12#pw@host`, the user name is an email address, and a password follows.
            let host = &authority[user.len() + 1..];
            let end = if !is_address(host) {
                word.rfind('@')?
            } else if host.contains(':') && !is_link {
                end_of_login(scheme, url, authority)?
            } else {
                user.len()
            };
            if scheme == Scheme::Web {
                return Some(0..end);
            }
            Some(end)
        }
        None if is_address(authority) && is_link && scheme == Scheme::Web => None,
        None if is_address(authority) => end_of_login(scheme, url, authority),

        // The password may contain any unescaped character, so it reaches as far as it can. Without
        // a user name, this can't be a host and a port, so even a space doesn't end the password.
        _ if text.starts_with(':') => word.rfind('@').or(text.rfind('@')),
        _ => word.rfind('@'),
    };
    password_before(text, at_sign)
}

/// Finds the last `@` in `url` that could end a password, although the URL's `authority` reads as a
/// host and a port. That is any `@` that doesn't clearly belong to the path of a web URL or to a value
/// in a query.
fn end_of_login(scheme: Scheme, url: &str, authority: &str) -> Option<usize> {
    let rest = &url[authority.len()..];
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));

    // After a colon or `#`, the text before an `@` may be a password in its own right.
    let plain_length = |part: &str| part.find([':', '#']).unwrap_or(part.len());

    let mut option_end = url.len();
    for option in query.rsplit('&') {
        let option_start = option_end - option.len();
        let value = option.find('=').unwrap_or(option.len())..plain_length(option);
        let is_harmless = |index| path.starts_with('/') && value.contains(&index);
        if let Some(index) = last_at_sign_unless(option, is_harmless) {
            return Some(option_start + index);
        }
        option_end = option_start.saturating_sub(1);
    }

    // `app:123/x` may just as well be a user name and a password with a slash in it, and a user name
    // can contain a dot or an `@`. So it takes both a likely host name and a longer path.
    let is_host = !authority.contains('@')
        && (authority.contains(['.', '[']) || authority.starts_with("localhost:"));
    let second_slash = path
        .match_indices('/')
        .nth(1)
        .map_or(path.len(), |(index, _)| index);
    let plain_end = plain_length(path);
    let is_harmless = |index: usize| {
        let is_in_path = path[..index].ends_with('/') || (is_host && index > second_slash);
        scheme == Scheme::Web && index < plain_end && is_in_path
    };

    match last_at_sign_unless(path, is_harmless) {
        Some(index) => Some(authority.len() + index),
        None => authority.rfind('@'),
    }
}

fn last_at_sign_unless(text: &str, is_harmless: impl Fn(usize) -> bool) -> Option<usize> {
    let mut at_signs = text.rmatch_indices('@').map(|(index, _)| index);
    at_signs.find(|&index| !is_harmless(index))
}

fn password_before(text: &str, at_sign: Option<usize>) -> Option<Range<usize>> {
    let end = at_sign?;
    Some(text[..end].find(':')? + 1..end)
}

/// Whether `authority` starts with `host[:port]`, as opposed to `user:password`.
fn is_address(authority: &str) -> bool {
    let first_host = authority.split(',').next().unwrap_or_default();
    match first_host.split_once(':') {
        Some((host, _)) if host.starts_with('[') => true,
        Some((host, port)) => {
            let port = port.trim_end_matches(['.', ':', ';', ')', '\\']);
            !host.is_empty() && port.parse::<u16>().is_ok()
        }
        None => true,
    }
}

/// Finds the values of options such as `password=` if `word`, which starts at `offset` in its text,
/// is a URL.
fn secrets_in_options(word: &str, offset: usize, quotes: &Quotes) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    if !word.contains(":/") && !word.contains(r":\/") && !word.contains("jdbc:") {
        return secrets;
    }

    // Go's JSON encoder escapes `&`. The padding keeps the offsets valid for the original text.
    let word = word.replace(r"\u0026", "&_____");

    // Each part starts with its delimiter.
    let delimiters = word.match_indices(['?', '&', '#', ';']);
    let starts = Vec::from_iter(delimiters.map(|(start, _)| start));
    let ends = starts.iter().copied().skip(1).chain([word.len()]);

    // How far the current secret can reach.
    let mut limit = offset;
    for (&start, end) in starts.iter().zip(ends) {
        let part = &word[start..end];
        let start = offset + start;
        let end = offset + end;

        match part.split_once('=') {
            Some((name, _)) if is_secret_name(&name[1..]) => {
                let value_start = start + name.len() + 1;
                limit = quotes.limit(value_start, offset + word.len());
                secrets.push(value_start..end.min(limit));
            }
            Some(_) if part.starts_with('&') => limit = start,
            // This is the rest of a password that contains an unescaped delimiter.
            _ if start < limit => secrets.push(start..end.min(limit)),
            _ => {}
        }
    }
    secrets
}

#[cfg(test)]
mod tests {
    use crate::text::secrets::redact::{hide_credentials, hide_passwords_and};

    fn hide_passwords(text: &str) -> String {
        hide_passwords_and(text, Vec::new())
    }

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
            ("at postgres://app:123/pw@db/x", "at postgres://app:…@db/x"),
            ("at https://app:12#pw@db", "at https://app:…@db"),
            ("at smb://CORP/bob:pw@h", "at smb://CORP/bob:…@h"),
            ("at https://app:p@ss#pw@h/x", "at https://app:…@h/x"),
            ("https://app:p@ss/pw@h/x", "https://app:…@h/x"),
            ("redis://app:12 pw@h", "redis://app:…@h"),
            ("unix:///s&pass=pw", "unix:///s&pass=…"),
            ("https://h/#access_token=t", "https://h/#access_token=…"),
            (
                "sqlserver://h;user=u;password=pw",
                "sqlserver://h;user=u;password=…",
            ),
            (
                r#"{"db":"mysql:\/\/u:pw@h\/x"}"#,
                r#"{"db":"mysql:\/\/u:…@h\/x"}"#,
            ),
            (r"https:\/\/h\/?token=t", r"https:\/\/h\/?token=…"),
            (
                "at smtp://me@h.test:pw#1@h:587",
                "at smtp://me@h.test:…@h:587",
            ),
            ("https://me@h.test:pw?1@h/x", "https://…@h/x"),
            ("smtp://me@h.test:12#pw@h:587", "smtp://me@h.test:…@h:587"),
            ("https://t0ken@h:org/repo@v1", "https://…@v1"),
            (
                "sqlserver://h:1;user=u;password=p@ss x",
                "sqlserver://h:… x",
            ),
            (
                "postgres://h:1/db?password=p@ss&a=b",
                "postgres://h:1/db?password=…&a=b",
            ),
            (
                "jdbc:oracle:thin:app/p@ss@h:1/x a@b",
                "jdbc:oracle:thin:app/…@h:1/x a@b",
            ),
            (
                r#"jdbc:oracle:oci:app/"a b"@//h/x"#,
                "jdbc:oracle:oci:app/…@//h/x",
            ),
            (
                "jdbc:oracle:thin:@h/x?password=pw",
                "jdbc:oracle:thin:@h/x?password=…",
            ),
            ("git+https://t0ken@h/x", "git+https://…@h/x"),
            (
                "https://h/?secretKey=a&passphrase=b",
                "https://h/?secretKey=…&passphrase=…",
            ),
            (
                r"https://h/?a=1\u0026key=k\u0026b=2",
                r"https://h/?a=1\u0026key=…\u0026b=2",
            ),
            ("https://t0ken@h/x", "https://…@h/x"),
            ("unix:///s?pass=a?b&c&db=1 x", "unix:///s?pass=…&db=1 x"),
            ("https://h/?id=7&api_token=t", "https://h/?id=7&api_token=…"),
            (
                "a@b:c http://h:80/a ssh://git@h",
                "a@b:c http://h:80/a ssh://git@h",
            ),
        ] {
            assert_eq!(hide_passwords(text), shown);
            assert_eq!(hide_credentials(text), shown);
        }

        for text in [
            "http://h:8080/send?to=ops@example.com&bypass=1",
            "cannot reach redis+sentinel://a:1,b:2/m: held by root@web1",
            "https://h/view?projectKey=OPS&issueKey=OPS-12",
            "flush redis://cache:$PORT today, then ask ops@example.com",
            "replace -----BEGIN CERTIFICATE----- blocks",
            r#"{"url":"https:\/\/h:80\/a","who":"root@web1"}"#,
            "git+ssh://git@h:2222/org/repo.git@v1",
            r#"{"db":"postgres://app@db:5432","who":"a@b"}"#,
            "at redis://[::1]:6379, says root@web1",
            r#"{"url":"redis://h:1","who":"root@web1"}"#,
        ] {
            assert_eq!(hide_credentials(text), text);
        }
    }

    #[test]
    fn an_at_sign_is_spared_in_a_web_path_and_in_the_value_of_a_query() {
        for text in [
            "404 http://registry:4873/@team/pkg",
            "http://localhost:4873/@team/pkg@1.2",
            "https://registry.test:5000/v2/app@sha256:abc",
            "http://[::1]:80/users/me@mail.test",
            "https://h.test:8443/?since=12:00&to=me@mail.test",
            "jdbc:mysql://db:3306/shop?user=app@corp.test",
            "postgres://app@db:5432/shop?application_name=cron@web1",
            "jdbc:oracle:thin:@//db:1521/shop?user=app@corp.test",
        ] {
            assert_eq!(hide_passwords(text), text);
        }
    }

    #[test]
    fn a_doubtful_at_sign_in_output_ends_a_password() {
        for (text, shown) in [
            ("https://a:1/pw@h", "https://a:…@h"),
            ("https://a.b:1/pw@h", "https://a.b:…@h"),
            ("https://a:p@w'x@h", "https://a:…@h"),
            ("postgres://a.b:1?p=w@h", "postgres://a.b:…@h"),
            ("https://a:1/pw@h/@team", "https://a:…@h/@team"),
            ("https://a.b:1/x#pw@h", "https://a.b:…@h"),
            ("https://me@a.test:1/pw@h", "https://…@h"),
            ("https://corp.test/bob:pw@h", "https://corp.test/bob:…@h"),
            (
                "https://h.test/?proxy=u:pw@p",
                "https://h.test/?proxy=u:…@p",
            ),
            ("smtp://me@a:1/pw@h", "smtp://me@a:…@h"),
            ("postgres://a.b:1/pw@h", "postgres://a.b:…@h"),
            ("postgres://a:1?p=w@h", "postgres://a:…@h"),
            ("postgres://a:1/p?w@h", "postgres://a:…@h"),
        ] {
            assert_eq!(hide_passwords(text), shown);
        }
    }
}
