//! The address of one server, and how to log in to it.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use socket2::SockAddr;

use crate::tls::Tls;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Tcp { host: String, port: u16 },
    Unix(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Address::Tcp { host, port } => write!(f, "{host}:{port}"),
            Address::Unix(path) => path.display().fmt(f),
        }
    }
}

/// The kind of Redis deployment that a server belongs to, according to the URL scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    Standalone,
    Sentinel,
    Cluster,
}

impl Topology {
    /// The part of the URL scheme that follows `redis` or `rediss`.
    pub fn scheme_suffix(self) -> &'static str {
        match self {
            Topology::Standalone => "",
            Topology::Sentinel => "+sentinel",
            Topology::Cluster => "+cluster",
        }
    }
}

/// The arguments of `AUTH` and `SELECT`. With the default value, neither command is sent.
#[derive(Clone, Default)]
pub struct Login {
    pub username: Option<String>,
    pub password: Option<String>,
    pub database: i64,
    /// What to suggest if the server rejects these credentials.
    pub hint: Option<LoginHint>,
}

impl fmt::Debug for Login {
    /// Omits the credentials. That includes the username, in case the user put the password there
    /// by mistake.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("database", &self.database)
            .finish_non_exhaustive()
    }
}

/// A likely mistake in the credentials, or where to look for one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginHint {
    NoPassword,
    EmptyPassword,
    UnexpandedVariable,
    /// The URL has `name@host`, where the name may have been meant as the password.
    OnlyUsername,
    PercentSignInPassword,
    /// The password comes from this password file.
    FromFile(PathBuf),
    /// This password file isn't used, because the URL has a higher precedence.
    HiddenFile(PathBuf),
    /// This password file isn't used, because the URL has a password.
    OverriddenFile(PathBuf),
    /// An enclosing run's password file isn't used, because it is for another server.
    WithheldFile,
}

impl LoginHint {
    pub fn is_about_file(&self) -> bool {
        use LoginHint::{FromFile, HiddenFile, OverriddenFile, WithheldFile};
        matches!(
            self,
            FromFile(_) | HiddenFile(_) | OverriddenFile(_) | WithheldFile
        )
    }
}

/// A server and the settings needed to connect to it.
///
/// `Display` shows the server as a URL without credentials.
#[derive(Clone, Debug)]
pub struct Server {
    address: Address,
    topology: Topology,
    /// All servers of a URL share their login, however many they are.
    login: Arc<Login>,
    tls: Option<Tls>,
    /// The server that referred us to this server, or `None` if this server is listed in the URL.
    named_by: Option<Address>,
}

/// A server at one of the addresses that its name resolves to.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub server: Server,
    pub address: SockAddr,
}

impl Server {
    pub fn new(
        address: Address,
        topology: Topology,
        login: impl Into<Arc<Login>>,
        tls: Option<Tls>,
    ) -> Server {
        Server {
            address,
            topology,
            login: login.into(),
            tls,
            named_by: None,
        }
    }

    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Whether both servers have the same host and port, spelled the same way.
    pub fn is_same_as(&self, other: &Server) -> bool {
        self.address == other.address
    }

    pub fn topology(&self) -> Topology {
        self.topology
    }

    pub fn login(&self) -> &Login {
        &self.login
    }

    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    pub(super) fn named_by(&self) -> Option<&Address> {
        self.named_by.as_ref()
    }

    pub(super) fn with_login(self, login: Login) -> Server {
        Server {
            login: Arc::new(login),
            ..self
        }
    }

    pub(super) fn with_tls(self, tls: Option<Tls>) -> Server {
        Server { tls, ..self }
    }

    /// Returns a `Server` for an `address` that this server told us about. The new server inherits
    /// the login and the TLS settings.
    pub fn peer(&self, address: Address) -> Server {
        Server {
            address,
            named_by: Some(self.address.clone()),
            ..self.clone()
        }
    }

    /// Returns the `Server` that this Sentinel or Cluster node referred us to. As in the Redis
    /// protocol, an empty `host` means the same host as this server.
    pub(super) fn referral(&self, host: String, port: u16) -> Server {
        let address = match &self.address {
            Address::Tcp { host: own_host, .. } if host.is_empty() => Address::Tcp {
                host: own_host.clone(),
                port,
            },
            Address::Tcp { .. } => Address::Tcp { host, port },
            // A Unix socket URL names a single server, so referrals to TCP addresses aren't
            // followed.
            Address::Unix(_) => self.address.clone(),
        };
        self.peer(address)
    }

    /// Formats this server's address as a URL with the scheme for `topology`. The URL doesn't
    /// include the credentials or the database.
    pub fn url_as(&self, topology: Topology) -> String {
        let scheme = if self.has_tls() { "rediss" } else { "redis" };
        format!("{scheme}{}://{}", topology.scheme_suffix(), self.address)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            Address::Tcp { .. } => f.write_str(&self.url_as(Topology::Standalone))?,
            Address::Unix(path) => write!(f, "unix://{}", path.display())?,
        }

        match (&self.address, self.login.database) {
            (_, 0) => Ok(()),
            (Address::Tcp { .. }, database) => write!(f, "/{database}"),
            (Address::Unix(_), database) => write!(f, "?db={database}"),
        }
    }
}
