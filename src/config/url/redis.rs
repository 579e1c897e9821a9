//! Parses the URLs of Redis servers.

use std::sync::Arc;

use percent_encoding::percent_decode_str;

use super::error::{Defect, InvalidSetting, UrlError};
use super::options::Options;
use super::password::{has_encoded_login, is_connection_string};
use super::password_file::PasswordFile;
use super::tls::TlsFiles;
use crate::store::redis::{Address, Login, LoginHint, Master, Server, Target, Topology};

const REDIS_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;

/// Parses what follows `unix:`, which is `///path[?db=N&user=U&pass=P]`.
pub fn parse_unix(rest: &str, password_file: &PasswordFile) -> Result<Target, InvalidSetting> {
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let path = path
        .strip_prefix("//")
        .filter(|path| path.starts_with('/'))
        .ok_or(UrlError::RelativeSocket)?;

    // Messages and reports show the path, so it must not swallow a password that has lost its `?`.
    let path = decode(path);
    let lowercase = path.to_ascii_lowercase();
    if lowercase.contains("pass=") || lowercase.contains("password=") {
        return Err(UrlError::PasswordInSocketPath.into());
    }

    let has_tls = false;
    let allowed = &["db", "user", "pass", "username", "password"];
    let options = Options::parse(query, allowed, has_tls)?;
    let username = options.get("user").or(options.get("username"));
    let password = options.get("pass").or(options.get("password"));
    let login = Login {
        database: parse_database(options.get("db").unwrap_or_default())?,
        ..password_file.complete(decode_login(username, password))?
    };

    let address = Address::Unix(path.into());
    Ok(Target::single(Server::new(
        address,
        Topology::Standalone,
        login,
        None,
    )))
}

/// Parses what follows `scheme:`, which is `//[user:pass@]host[:port][,host…][/path][?options]`.
pub fn parse_tcp(
    scheme: &str,
    rest: &str,
    tls_files: &TlsFiles,
    password_file: &PasswordFile,
) -> Result<Target, InvalidSetting> {
    let scheme = Scheme::parse(scheme)?;
    if !scheme.has_tls && !tls_files.is_empty() {
        return Err(UrlError::TlsOptionsWithoutTls(scheme.topology).into());
    }

    let parts = Parts::split(&scheme, rest)?;
    let hosts = parse_hosts(&scheme, parts.hosts)?;
    let credentials = password_file.complete(parse_credentials(parts.credentials))?;
    let (login, master) = match scheme.topology {
        Topology::Standalone | Topology::Cluster => {
            (parse_server_login(&scheme, &parts, credentials)?, None)
        }
        Topology::Sentinel => {
            let (login, master) = parse_sentinel_logins(&scheme, &parts, credentials)?;
            (login, Some(master))
        }
    };

    if scheme.topology == Topology::Standalone && hosts.len() > 1 {
        let defect = Defect::SeveralHosts {
            scheme: scheme.name.to_owned(),
        };
        return Err(scheme.malformed(defect).into());
    }

    let tls = if scheme.has_tls {
        let names: Vec<&str> = hosts.iter().map(|host| host.name).collect();
        Some(tls_files.load(&names)?)
    } else {
        None
    };

    let login = Arc::new(login);
    let mut servers = hosts
        .iter()
        .map(|host| Server::new(host.address(), scheme.topology, login.clone(), tls.clone()));
    let first_server = servers
        .next()
        .ok_or_else(|| scheme.malformed(Defect::InvalidHost))?;
    Ok(Target::new(first_server, servers.collect(), master))
}

struct Scheme<'a> {
    name: &'a str,
    has_tls: bool,
    topology: Topology,
}

impl Scheme<'_> {
    fn parse(name: &str) -> Result<Scheme<'_>, UrlError> {
        let topology = match name {
            "redis" | "rediss" => Topology::Standalone,
            "redis+sentinel" | "rediss+sentinel" => Topology::Sentinel,
            "redis+cluster" | "rediss+cluster" => Topology::Cluster,
            _ => return Err(UrlError::UnknownScheme),
        };

        let has_tls = name.starts_with("rediss");
        Ok(Scheme {
            name,
            has_tls,
            topology,
        })
    }

    fn default_port(&self) -> u16 {
        match self.topology {
            Topology::Standalone | Topology::Cluster => REDIS_PORT,
            Topology::Sentinel => SENTINEL_PORT,
        }
    }

    fn malformed(&self, defect: Defect) -> UrlError {
        UrlError::Malformed {
            defect,
            scheme: self.name.to_owned(),
            topology: self.topology,
        }
    }
}

/// The parts of `//credentials@hosts/path?query`. A missing part is empty.
struct Parts<'a> {
    credentials: &'a str,
    hosts: &'a str,
    path: &'a str,
    query: &'a str,
}

impl<'a> Parts<'a> {
    /// Splits `rest`, which is the part of the URL after `scheme:`.
    fn split(scheme: &Scheme, rest: &'a str) -> Result<Parts<'a>, UrlError> {
        let rest = rest
            .strip_prefix("//")
            .ok_or_else(|| scheme.malformed(Defect::NoSlashes))?;

        // This comes first, because such a password may contain the `/` or `@` at which we split.
        if is_connection_string(rest) {
            return Err(scheme.malformed(Defect::ConnectionString));
        }

        let authority_end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
        let (authority, tail) = rest.split_at(authority_end);

        // If there is an `@` later in the URL, we must have split in the middle of a password that
        // contains an unescaped `/`, `?` or `#`.
        if tail.contains('@')
            && let Some(delimiter) = tail.chars().next()
        {
            return Err(UrlError::UnescapedInPassword(delimiter));
        }

        let (credentials, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        Ok(Parts {
            credentials,
            hosts,
            path: path.trim_matches('/'),
            query,
        })
    }
}

struct Host<'a> {
    name: &'a str,
    port: u16,
}

impl Host<'_> {
    /// Parses `name[:port]`, where an IPv6 address is enclosed in brackets.
    fn parse(text: &str, default_port: u16) -> Option<Host<'_>> {
        let (name, after_name) = match text.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        let port = match after_name {
            "" => default_port,
            _ => after_name.strip_prefix(':')?.parse().ok()?,
        };

        (!name.is_empty() && port != 0).then_some(Host { name, port })
    }

    fn address(&self) -> Address {
        Address::Tcp {
            host: self.name.to_owned(),
            port: self.port,
        }
    }
}

/// Parses a comma-separated list of `host[:port]`.
fn parse_hosts<'a>(scheme: &Scheme, list: &'a str) -> Result<Vec<Host<'a>>, UrlError> {
    if has_encoded_login(list) {
        return Err(scheme.malformed(Defect::EncodedLogin));
    }
    if list.split(',').any(is_bare_ipv6_address) {
        return Err(scheme.malformed(Defect::BareIpv6Address));
    }

    let hosts: Option<Vec<Host>> = list
        .split(',')
        .map(|host| Host::parse(host, scheme.default_port()))
        .collect();
    hosts.ok_or_else(|| scheme.malformed(Defect::InvalidHost))
}

fn is_bare_ipv6_address(host: &str) -> bool {
    host.matches(':').count() > 1 && host.chars().all(|c| c == ':' || c.is_ascii_hexdigit())
}

/// Adds the database number to the `credentials` for a standalone server or a Cluster. The number
/// comes from the `db` option, or else from the URL's path.
fn parse_server_login(
    scheme: &Scheme,
    parts: &Parts,
    credentials: Login,
) -> Result<Login, UrlError> {
    let options = Options::parse(parts.query, &["db"], scheme.has_tls)?;

    Ok(Login {
        database: parse_database(options.get("db").unwrap_or(parts.path))?,
        ..credentials
    })
}

/// Returns the credentials for the Sentinels, along with the master's name and credentials.
///
/// The path of a Sentinel URL is `master[/db]`. The credentials before the `@` are for the master, and
/// also for the Sentinels unless the options give separate credentials.
fn parse_sentinel_logins(
    scheme: &Scheme,
    parts: &Parts,
    credentials: Login,
) -> Result<(Login, Master), UrlError> {
    let allowed = &["db", "sentinel_user", "sentinel_password"];
    let options = Options::parse(parts.query, allowed, scheme.has_tls)?;
    let (name, database) = parts.path.split_once('/').unwrap_or((parts.path, ""));

    // Allow only the characters that Sentinel allows in a master name. Otherwise, if the user
    // forgot the `?` before `sentinel_password=`, the password would become part of the name and
    // show up in messages.
    if name.is_empty() || !name.chars().all(is_master_name_character) {
        return Err(scheme.malformed(Defect::InvalidMasterName));
    }

    let sentinel_login = match (
        options.get("sentinel_user"),
        options.get("sentinel_password"),
    ) {
        (None, None) => credentials.clone(),
        (username, password) => Login {
            hint: credentials
                .hint
                .clone()
                .filter(|hint| !hint.is_about_file()),
            ..decode_login(username, password)
        },
    };

    let master = Master {
        name: name.to_owned(),
        login: Login {
            database: parse_database(options.get("db").unwrap_or(database))?,
            ..credentials
        },
    };
    Ok((sentinel_login, master))
}

fn is_master_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || ".-_".contains(c)
}

/// Parses `[username][:password]`.
fn parse_credentials(credentials: &str) -> Login {
    let (username, password) = match credentials.split_once(':') {
        Some((username, password)) => (username, Some(password)),
        None => (credentials, None),
    };

    // Treat a lone colon as no credentials. It's what `:$PASSWORD` expands to when the variable is
    // empty.
    let login = match credentials {
        ":" => Login::default(),
        _ => decode_login(Some(username), password),
    };
    Login {
        hint: login_hint(username, password),
        ..login
    }
}

/// Guesses what is wrong with these credentials. The hint is shown only if the server rejects them.
fn login_hint(username: &str, password: Option<&str>) -> Option<LoginHint> {
    let has_variable = contains_variable(username) || password.is_some_and(contains_variable);

    match password {
        None if username.is_empty() => Some(LoginHint::NoPassword),
        Some("") => Some(LoginHint::EmptyPassword),
        _ if has_variable => Some(LoginHint::UnexpandedVariable),
        None => Some(LoginHint::OnlyUsername),
        Some(password) if password.contains('%') => Some(LoginHint::PercentSignInPassword),
        Some(_) => None,
    }
}

/// Whether `text` contains `${NAME}` as in a shell, or `$(NAME)` as in Kubernetes.
fn contains_variable(text: &str) -> bool {
    text.contains("${") || text.contains("$(")
}

fn decode_login(username: Option<&str>, password: Option<&str>) -> Login {
    Login {
        username: username.filter(|name| !name.is_empty()).map(decode),
        password: password.map(decode),
        ..Login::default()
    }
}

/// Parses a database number. If `text` is empty, the URL selects no database, so Redis uses number 0.
fn parse_database(text: &str) -> Result<i64, UrlError> {
    if text.is_empty() {
        return Ok(0);
    }

    match text.parse() {
        Ok(number @ 0..) => Ok(number),
        _ => Err(UrlError::InvalidDatabase),
    }
}

/// Decodes `%XX` escapes.
fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
