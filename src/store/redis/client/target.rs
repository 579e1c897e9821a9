//! The servers listed in a store URL.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, iter};

use super::cluster::KnownNodes;
use super::server::{Login, LoginHint, Server, Topology};

/// A parsed Redis URL. `Display` shows the URL without credentials.
#[derive(Clone, Debug)]
pub struct Target {
    first_server: Server,
    other_servers: Vec<Server>,
    /// The master to look for, if the servers are Sentinels.
    master: Option<Master>,
    /// Where to reload the settings from, or `None` if they can't be reloaded.
    source: Option<Arc<dyn Reload>>,
    known_nodes: KnownNodes,
}

/// The name under which the Sentinels monitor a master, and how to log in to that master.
#[derive(Clone, Debug)]
pub struct Master {
    pub name: String,
    pub login: Login,
}

/// The configuration that a [`Target`] came from. Passwords and certificates may be rotated while a
/// job is running, so the store asks for the current values when the server refuses the old ones.
pub trait Reload: fmt::Debug + Send + Sync {
    /// Reads the configuration again. Returns `None` if its URL no longer names a Redis server.
    fn reload(&self) -> anyhow::Result<Option<Target>>;
}

impl Target {
    /// All servers must have the same topology. `master` is required for [`Topology::Sentinel`],
    /// and must be `None` otherwise.
    pub fn new(first_server: Server, other_servers: Vec<Server>, master: Option<Master>) -> Target {
        Target {
            first_server,
            other_servers,
            master,
            source: None,
            known_nodes: KnownNodes::default(),
        }
    }

    pub fn single(server: Server) -> Target {
        Target::new(server, Vec::new(), None)
    }

    pub fn set_source(&mut self, source: Arc<dyn Reload>) {
        self.source = Some(source);
    }

    pub(super) fn take_source(&mut self) -> Option<Arc<dyn Reload>> {
        self.source.take()
    }

    pub fn source(&self) -> Option<&dyn Reload> {
        self.source.as_deref()
    }

    pub(super) fn known_nodes(&self) -> &KnownNodes {
        &self.known_nodes
    }

    pub fn first_server(&self) -> &Server {
        &self.first_server
    }

    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        iter::once(&self.first_server).chain(&self.other_servers)
    }

    pub fn master(&self) -> Option<&Master> {
        self.master.as_ref()
    }

    /// The topology according to the URL. A standalone server may still turn out to be a node of a
    /// Cluster.
    pub fn topology(&self) -> Topology {
        self.first_server.topology()
    }

    /// The number of the database that holds the locks.
    pub fn database(&self) -> i64 {
        self.login().database
    }

    /// The login for the server that holds the locks.
    fn login(&self) -> &Login {
        match &self.master {
            Some(master) => &master.login,
            None => self.first_server.login(),
        }
    }

    /// The password file that is in use, and the password that it had when it was read.
    pub fn password_file(&self) -> Option<(&Path, &str)> {
        match self.login() {
            Login {
                hint: Some(LoginHint::FromFile(path)),
                password: Some(password),
                ..
            } => Some((path, password)),
            _ => None,
        }
    }

    /// Gives `server` this target's login and TLS settings. They may have been
    /// reloaded since we learned of the server.
    pub(super) fn apply_settings(&self, server: &Server) -> Server {
        let is_sentinel = self.master.is_some() && server.named_by().is_none();
        let login = match &self.master {
            Some(master) if !is_sentinel => &master.login,
            _ => self.first_server.login(),
        };
        let tls = self.first_server.tls().cloned();
        server.clone().with_login(login.clone()).with_tls(tls)
    }

    /// Identifies who gets to see the password: the servers and how they are reached, but not the
    /// database or the user.
    pub fn identity(&self) -> String {
        let addresses =
            BTreeSet::from_iter(self.servers().map(|server| server.address().to_string()));
        let scheme = if self.first_server.has_tls() {
            "rediss"
        } else {
            "redis"
        };
        let master = self.master.as_ref().map_or("", |master| &master.name);
        format!("{scheme} {} {master}", Vec::from_iter(addresses).join(","))
    }

    /// Whether both URLs have the same addresses, master and database.
    pub(super) fn has_same_servers(&self, other: &Target) -> bool {
        self.to_string() == other.to_string()
    }

    /// Whether the settings may differ from those of `other`. Certificates can't be compared once
    /// they are loaded, so with TLS the answer is always yes.
    pub fn may_differ_from(&self, other: &Target) -> bool {
        self.first_server.has_tls()
            || !self.has_same_servers(other)
            || !self.credentials().eq(other.credentials())
    }

    /// The username and password for each server in the URL, and for the Sentinels' master.
    fn credentials(&self) -> impl Iterator<Item = (&Option<String>, &Option<String>)> {
        let master_login = self.master.as_ref().map(|master| &master.login);
        self.servers()
            .map(Server::login)
            .chain(master_login)
            .map(|login| (&login.username, &login.password))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.topology() == Topology::Standalone {
            return self.first_server.fmt(f);
        }

        f.write_str(&self.first_server.url_as(self.topology()))?;
        for server in &self.other_servers {
            write!(f, ",{}", server.address())?;
        }

        if let Some(master) = &self.master {
            write!(f, "/{}", master.name)?;
        }

        let database = self.database();
        if database != 0 {
            write!(f, "/{database}")?;
        }
        Ok(())
    }
}
