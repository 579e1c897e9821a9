//! Runs the router against a simulated network. A test changes the network, sends a request, and
//! checks the list of things that the router did for that request.

mod cluster;
mod one_server;
mod sentinel;

use std::collections::HashMap;

use self::Action::*;
use self::Behaviour::*;
use super::*;
use crate::model::StoreErrorKind::{Bug, Denied, Resolving, Unavailable, UnknownError};
use crate::store::redis::client::{Login, Master};
use crate::store::redis::error::{LookupError, NetworkError, Rejection};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Something that the router does for a request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    /// Opens a new connection to this address, in order to send the request.
    ConnectTo(&'static str),
    /// Sends the request on the open connection to this address.
    Reuse(&'static str),
    AskSentinels,
    ReloadSettings,
    /// Pauses before another round. The simulation of the request ends here.
    TryAgainLater,
    Succeed,
    Fail(StoreErrorKind),
}

/// What the server at an address does with a request.
#[derive(Clone, Copy, PartialEq)]
enum Behaviour {
    Works,
    IsDown,
    NeverReplies,
    RejectsPassword,
    IsReplica,
    /// Replies with a transient error, as a server does while it loads its data.
    IsBusy,
    RepliesWithUnknownError,
    FailsInScript,
    RedirectsTo(&'static str),
}

/// A router and the network around it.
///
/// Addresses are words, such as "old" and "new". Until a test says otherwise, the host name "a"
/// resolves to one address that is also called "a", and every address works.
struct World {
    router: Router,
    now: Instant,
    is_connected: bool,
    /// Whether the open connection is dead, which the router only learns by using it.
    is_connection_dropped: bool,
    behaviours: HashMap<String, Behaviour>,
    /// The addresses of each host name, or `None` while its lookup is pending.
    dns: HashMap<String, Option<Vec<SockAddr>>>,
    /// The number of the latest lookup.
    lookup: u64,
    /// The host names under which the Sentinels report the master. Empty if they disagree.
    elected: Vec<Server>,
    /// Whether reloading the settings gives a password that every server accepts.
    has_new_password: bool,
}

fn server(host: &str, topology: Topology) -> Server {
    let host = host.to_owned();
    let address = Address::Tcp { host, port: 6379 };
    Server::new(address, topology, Login::default(), None)
}

fn nodes(hosts: &[&str]) -> Vec<Server> {
    let node = |host: &&str| server(host, Topology::Cluster);
    hosts.iter().map(node).collect()
}

/// The router only compares addresses, so a socket path can stand in for an IP address.
fn address(word: &str) -> SockAddr {
    SockAddr::unix(word).unwrap()
}

fn word_for(address: &SockAddr) -> &'static str {
    address.as_pathname().unwrap().display().to_string().leak()
}

impl World {
    fn with_plain_url(host: &str) -> World {
        let server = server(host, Topology::Standalone);
        World::new(&Target::new(server, Vec::new(), None))
    }

    fn with_cluster_url(hosts: &[&str]) -> World {
        let first = server(hosts[0], Topology::Cluster);
        World::new(&Target::new(first, nodes(&hosts[1..]), None))
    }

    fn with_sentinel_url() -> World {
        let sentinel = server("sentinel", Topology::Sentinel);
        let master = Master {
            name: "master".to_owned(),
            login: Login::default(),
        };
        World::new(&Target::new(sentinel, Vec::new(), Some(master)))
    }

    fn new(target: &Target) -> World {
        let now = Instant::now();
        World {
            router: Router::new(target, now),
            now,
            is_connected: false,
            is_connection_dropped: false,
            behaviours: HashMap::new(),
            dns: HashMap::new(),
            lookup: 0,
            elected: Vec::new(),
            has_new_password: false,
        }
    }

    fn set(&mut self, address: &str, behaviour: Behaviour) {
        self.behaviours.insert(address.to_owned(), behaviour);
    }

    /// Completes a new lookup of `host`.
    fn resolve(&mut self, host: &str, addresses: &[&str]) {
        let addresses = addresses.iter().copied().map(address).collect();
        self.dns.insert(host.to_owned(), Some(addresses));
        self.lookup += 1;
    }

    fn leave_lookup_pending(&mut self, host: &str) {
        self.dns.insert(host.to_owned(), None);
    }

    fn discover_nodes(&mut self, hosts: &[&str]) {
        self.router.discovered(Ok(nodes(hosts)), self.now);
    }

    fn elect_master(&mut self, spellings: &[&str]) {
        self.elected = nodes(spellings);
    }

    fn let_sentinels_disagree(&mut self) {
        self.elected.clear();
    }

    fn let_vote_expire(&mut self) {
        self.now += VOTE_LIFETIME;
    }

    fn drop_connection(&mut self) {
        self.is_connection_dropped = true;
    }

    fn write(&mut self) -> Vec<Action> {
        self.request(Purpose::Write)
    }

    fn read(&mut self) -> Vec<Action> {
        self.request(Purpose::Read)
    }

    /// Carries out the router's steps for one request, as `Route` does on a real network.
    fn request(&mut self, purpose: Purpose) -> Vec<Action> {
        let deadline = self.now + TIMEOUT;
        self.router.begin(purpose, deadline);

        let mut actions = Vec::new();
        let last_action = loop {
            match self.router.next(self.now, self.is_connected) {
                Step::Vote { .. } => {
                    actions.push(AskSentinels);
                    self.vote();
                }
                Step::LookUp(server, _) => self.router.looked_up(self.look_up(server), self.now),
                Step::Send(attempt) => actions.push(self.send(&attempt)),
                Step::Reload { .. } => {
                    actions.push(ReloadSettings);
                    self.reload();
                }
                Step::Pause(_) => break TryAgainLater,
                Step::Finish(Ok(())) => break Succeed,
                Step::Finish(Err(error)) => break Fail(error.kind()),
            }
        };

        assert!(self.now <= deadline);
        actions.push(last_action);
        actions
    }

    fn vote(&mut self) {
        let result = if self.elected.is_empty() {
            Err(Error::SentinelsDisagree)
        } else {
            Ok(self.elected.clone())
        };
        self.is_connected &= self.router.voted(result, self.now);
    }

    fn reload(&mut self) {
        if self.has_new_password {
            self.behaviours
                .retain(|_, behaviour| *behaviour != RejectsPassword);
            self.router.reloaded();
        }
    }

    fn look_up(&self, server: Server) -> Result<Answer> {
        let Address::Tcp { host, .. } = server.address() else {
            panic!("only a host name can be looked up");
        };
        let addresses = match self.dns.get(host) {
            None => vec![address(host)],
            Some(Some(addresses)) => addresses.clone(),
            Some(None) => {
                return Err(Error::Lookup {
                    server: Box::new(server),
                    cause: LookupError::Pending,
                });
            }
        };

        Ok(Answer {
            addresses,
            lookup: self.lookup,
        })
    }

    /// Sends the request to the attempt's first address.
    fn send(&mut self, attempt: &Attempt) -> Action {
        let endpoint = Endpoint {
            server: attempt.server.clone(),
            address: attempt.addresses[0].clone(),
        };
        let address = word_for(&endpoint.address);

        let response = self.respond(attempt, address);
        let is_usable = !matches!(response, Response::Stale(_) | Response::Failed(_));
        self.router.attempted(&endpoint.address, response, self.now);

        if is_usable && self.router.is_in_use(&endpoint) {
            self.is_connected = true;
            self.is_connection_dropped = false;
        } else if attempt.reuses_connection {
            self.is_connected = false;
        }

        if attempt.reuses_connection {
            Reuse(address)
        } else {
            ConnectTo(address)
        }
    }

    fn respond(&mut self, attempt: &Attempt, address: &str) -> Response {
        let unreachable = |cause| Error::Unreachable {
            server: Box::new(attempt.server.clone()),
            cause,
        };
        let rejected = |rejection| Error::Rejected {
            server: Box::new(attempt.server.clone()),
            rejection,
            reply: String::new(),
        };

        let behaviour = self.behaviours.get(address).copied().unwrap_or(Works);
        let is_dead = self.is_connection_dropped || matches!(behaviour, IsDown | NeverReplies);
        if attempt.reuses_connection && is_dead {
            return Response::Stale(unreachable(NetworkError::Closed));
        }

        match behaviour {
            Works => Response::Accepted,
            IsDown => Response::Failed(unreachable(NetworkError::Refused)),
            NeverReplies => {
                self.now = attempt.deadline;
                Response::Failed(unreachable(NetworkError::ReplyTimeout))
            }
            RejectsPassword => Response::Failed(rejected(Rejection::WrongCredentials)),
            IsReplica => Response::Rejected(rejected(Rejection::Replica)),
            IsBusy => Response::Rejected(rejected(Rejection::Outage)),
            RepliesWithUnknownError => Response::Rejected(rejected(Rejection::Unknown)),
            FailsInScript => Response::Rejected(rejected(Rejection::ScriptFailed)),
            RedirectsTo(host) => Response::Redirected {
                node: server(host, Topology::Cluster),
                is_asking: false,
                error: rejected(Rejection::Unknown),
            },
        }
    }
}
