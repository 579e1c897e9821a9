//! Runs the router against a simulated network, and compares its attempts with a table.

use std::collections::HashMap;
use std::net::SocketAddr;

use super::*;
use crate::store::redis::client::{Login, Master};
use crate::store::redis::error::{LookupError, NetworkError, Rejection};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Servers have one-letter names, and addresses are digits.
struct World {
    router: Router,
    now: Instant,
    is_connected: bool,
    /// What each name resolves to, how each address behaves, and what the Sentinels elect.
    facts: HashMap<String, String>,
    lookups: u64,
}

fn server(name: &str, topology: Topology) -> Server {
    let host = name.to_owned();
    Server::new(
        Address::Tcp { host, port: 1 },
        topology,
        Login::default(),
        None,
    )
}

fn servers(names: &str) -> Vec<Server> {
    let names = names.chars().map(String::from);
    names.map(|name| server(&name, Topology::Cluster)).collect()
}

fn name_of(server: &Server) -> String {
    server.address().to_string().replace(":1", "")
}

fn address(digit: char) -> SockAddr {
    SocketAddr::from(([10, 0, 0, digit as u8], 1)).into()
}

fn digit_of(address: &SockAddr) -> String {
    char::from(address.as_socket_ipv4().unwrap().ip().octets()[3]).to_string()
}

impl World {
    /// `url` is `single a`, `cluster abc` or `sentinel s`.
    fn new(url: &str) -> World {
        let (scheme, names) = url.split_once(' ').unwrap();
        let topology = match scheme {
            "cluster" => Topology::Cluster,
            "sentinel" => Topology::Sentinel,
            _ => Topology::Standalone,
        };
        let master = (topology == Topology::Sentinel).then(|| Master {
            name: "master".to_owned(),
            login: Login::default(),
        });
        let target = Target::new(server(&names[..1], topology), servers(&names[1..]), master);

        let now = Instant::now();
        let mut world = World {
            router: Router::new(&target, now),
            now,
            is_connected: false,
            facts: HashMap::new(),
            lookups: 0,
        };
        world.change("a=1 b=2 c=3 d=4 e=5");
        world
    }

    /// `a=12` gives a name its addresses, `1=down` sets how an address behaves, and `vote=ab` sets
    /// the spellings that the Sentinels elect. The other words are events.
    fn change(&mut self, changes: &str) {
        for change in changes.split_whitespace() {
            match change.split_once('=') {
                Some(("nodes", names)) => self.router.discovered(Ok(servers(names)), self.now),
                Some((key, value)) => {
                    self.lookups += u64::from(key.len() == 1 && key >= "a");
                    self.facts.insert(key.to_owned(), value.to_owned());
                }
                None if change == "later" => self.now += Duration::from_secs(10),
                None if change == "leave" => self.router.leave_address(),
                None => {}
            }
        }
    }

    /// Makes the `changes` and sends a request. Returns the addresses that were tried, in order,
    /// followed by the result. `+` marks the open connection.
    fn request(&mut self, changes: &str) -> String {
        self.change(changes);
        let has = |word| changes.split_whitespace().any(|change| change == word);
        let purpose = match (has("read"), has("optional")) {
            (true, _) => Purpose::Read,
            (_, true) => Purpose::Optional,
            _ => Purpose::Write,
        };
        let started_at = self.now;
        self.router.begin(purpose, started_at + TIMEOUT);

        let mut trace = Vec::new();
        loop {
            match self.router.next(self.now, self.is_connected) {
                Step::Vote { .. } => {
                    trace.push("vote".to_owned());
                    let spellings =
                        Some(servers(&self.facts["vote"])).filter(|list| !list.is_empty());
                    let result = spellings.ok_or(Error::SentinelsDisagree);
                    self.is_connected &= self.router.voted(result, self.now);
                }
                Step::LookUp(server, _) => self.router.looked_up(self.look_up(server), self.now),
                Step::Send(attempt) => trace.push(self.attempt(&attempt, has("cut"))),
                Step::Reload { .. } => {
                    trace.push("reload".to_owned());
                    if has("rotated") {
                        self.facts.retain(|_, behaviour| behaviour != "denies");
                        self.router.reloaded();
                    }
                }
                Step::Pause(_) => {
                    trace.push("again".to_owned());
                    break;
                }
                Step::Finish(result) => {
                    trace.push(
                        result.map_or_else(|error| format!("{:?}", error.kind()), |()| "ok".into()),
                    );
                    break;
                }
            }
        }
        assert!(self.now <= started_at + TIMEOUT);
        trace.join(" ")
    }

    fn look_up(&self, server: Server) -> Result<Answer> {
        match self.facts[&name_of(&server)].as_str() {
            "pending" => Err(Error::Lookup {
                server: Box::new(server),
                cause: LookupError::Pending,
            }),
            digits => Ok(Answer {
                addresses: digits.chars().map(address).collect(),
                lookup: self.lookups,
            }),
        }
    }

    fn attempt(&mut self, attempt: &Attempt, is_cut: bool) -> String {
        let endpoint = Endpoint {
            server: attempt.server.clone(),
            address: attempt.addresses[0].clone(),
        };
        let digit = digit_of(&endpoint.address);
        let unreachable = |cause| Error::Unreachable {
            server: Box::new(attempt.server.clone()),
            cause,
        };
        let rejected = |rejection| Error::Rejected {
            server: Box::new(attempt.server.clone()),
            rejection,
            reply: String::new(),
        };

        let behaviour = self.facts.get(&digit).map_or("ok", String::as_str);
        let is_dead = is_cut || matches!(behaviour, "down" | "silent");
        let response = match behaviour {
            _ if attempt.reuses_connection && is_dead => {
                Response::Stale(unreachable(NetworkError::Closed))
            }
            "ok" => Response::Accepted,
            "down" => Response::Failed(unreachable(NetworkError::Refused)),
            "silent" => {
                self.now = attempt.deadline;
                Response::Failed(unreachable(NetworkError::ReplyTimeout))
            }
            "denies" => Response::Failed(rejected(Rejection::WrongCredentials)),
            "replica" => Response::Rejected(rejected(Rejection::Replica)),
            "busy" => Response::Rejected(rejected(Rejection::Outage)),
            "odd" => Response::Rejected(rejected(Rejection::Unknown)),
            "bug" => Response::Rejected(rejected(Rejection::ScriptFailed)),
            redirection => Response::Redirected {
                node: servers(redirection.strip_prefix('>').unwrap()).remove(0),
                is_asking: false,
                error: rejected(Rejection::Unknown),
            },
        };

        let is_usable = !matches!(response, Response::Stale(_) | Response::Failed(_));
        self.router.attempted(&endpoint.address, response, self.now);
        if is_usable && self.router.is_in_use(&endpoint) {
            self.is_connected = true;
        } else if attempt.reuses_connection {
            self.is_connected = false;
        }

        let mark = if attempt.reuses_connection { "+" } else { "" };
        format!("{digit}{mark}")
    }
}

/// What is tested, the URL, and for each request the changes before it and the expected trace.
type Case = (
    &'static str,
    &'static str,
    &'static [(&'static str, &'static str)],
);

#[track_caller]
fn check(cases: &[Case]) {
    for (case, url, requests) in cases {
        let mut world = World::new(url);
        for (changes, expected) in *requests {
            assert_eq!(world.request(changes), *expected, "{case}: {changes}");
        }
    }
}

#[test]
#[rustfmt::skip]
fn a_name_is_followed_only_to_a_writable_master() {
    check(&[
        ("the connection is kept", "single a", &[("", "1 ok"), ("a=21", "1+ ok")]),
        ("a dead connection is replaced", "single a", &[("", "1 ok"), ("cut", "1+ 1 ok")]),
        ("the name moves", "single a", &[("", "1 ok"), ("a=2", "2 ok"), ("", "2+ ok")]),
        ("a read proves nothing", "single a", &[("", "1 ok"), ("a=2 read", "1+ ok"), ("", "2 ok")]),
        ("one trial per lookup", "single a", &[
            ("", "1 ok"), ("a=2 2=replica", "2 1+ ok"), ("", "1+ ok"), ("a=2 2=ok", "2 ok"),
        ]),
        ("a failed trial leaves time", "single a", &[("", "1 ok"), ("a=23 2=silent 3=denies", "2 3 reload 1+ ok")]),
        ("a trial with a new password", "single a", &[("", "1 ok"), ("a=2 2=denies rotated", "2 reload 2 ok")]),
        ("an address that was left", "single a", &[("", "1 ok"), ("a=2 2=down leave", "2 Unavailable")]),
        ("a trial's error is no verdict", "single a", &[
            ("", "1 ok"), ("a=2 2=bug 1=busy", "2 1+ Unavailable"),
        ]),
        ("a reconnect prefers the name", "single a", &[("", "1 ok"), ("a=2 cut read", "1+ 2 ok")]),
        ("a failed address that the name lacks is dropped", "single a", &[
            ("", "1 ok"), ("a=2 1=down 2=down", "2 1+ 1 Unavailable"), ("1=ok", "2 Unavailable"),
        ]),
        ("a replica's sibling is tried", "single a", &[("a=12", "1 ok"), ("1=replica", "1+ 2 ok")]),
        ("a silent address goes last", "single a", &[("a=12 1=silent", "1 Unavailable"), ("", "2 ok")]),
        ("the furthest error is reported", "single a", &[("a=12 1=down 2=denies", "1 2 reload Denied")]),
        ("a failed script is final", "single a", &[("a=12 1=bug", "1 Bug")]),
        ("an optional command may be rejected", "single a", &[
            ("a=12 1=odd optional", "1 UnknownError"), ("1=ok", "1+ ok"),
        ]),
    ]);
}

#[test]
#[rustfmt::skip]
fn one_bad_node_never_ends_a_request() {
    check(&[
        ("a redirection", "cluster ab", &[("1=>c", "1 3 ok"), ("", "3+ ok")]),
        ("any error", "cluster abcde", &[("1=denies 2=odd 3=down d=pending", "1 2 3 5 ok")]),
        ("a loop", "cluster ab", &[("1=>a", "1 1 1 1 1 1 2 ok")]),
        ("a stale redirection", "cluster ab", &[("1=>c 3=down 2=>d", "1 3 2 4 ok")]),
        ("a refusal during a failover", "cluster ab", &[("1=denies 2=>c 3=down", "1 2 3 reload again")]),
        ("one refusal", "cluster ab", &[("1=down 2=denies", "1 2 reload again")]),
        ("two refusals", "cluster abc", &[("1=down 2=denies 3=denies", "1 2 3 reload Denied")]),
        ("two refusals of settings that have worked", "cluster abc", &[
            ("", "1 ok"), ("1=down 2=denies 3=denies", "1+ 1 2 3 reload again"),
        ]),
        ("the lock's own node refuses", "cluster ab", &[("1=down 2=>c 3=denies", "1 2 3 reload Denied")]),
        ("two witnesses suffice", "cluster abcd", &[("1=down 2=>a 3=>a 4=>a", "1 2 3 again")]),
        ("a pending lookup", "cluster ab", &[("1=down b=pending", "1 Resolving")]),
        ("a silent node goes last", "cluster ab", &[("1=silent 2=busy", "1 2 again"), ("2=ok", "2 ok")]),
        ("a plain URL", "single a", &[("", "1 ok"), ("nodes=ab 1=down", "1+ 1 2 ok")]),
        ("a Cluster of one", "single a", &[("", "1 ok"), ("nodes=b 1=down", "1+ 1 Unavailable")]),
        ("nodes that have left", "cluster a", &[
            ("nodes=abc", "1 ok"), ("nodes=ad 1=down 4=busy", "1+ 1 4 again"),
        ]),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_reply_only_counts_under_a_valid_vote() {
    check(&[
        ("a recent vote", "sentinel s", &[("vote=a", "vote 1 ok"), ("vote=b", "1+ ok")]),
        ("an old vote", "sentinel s", &[("vote=a", "vote 1 ok"), ("later", "1+ vote ok")]),
        ("a failover", "sentinel s", &[("vote=a", "vote 1 ok"), ("later vote=b", "1+ vote 2 ok")]),
        ("no majority", "sentinel s", &[("vote=a", "vote 1 ok"), ("later vote=", "1+ vote again")]),
        ("a failure", "sentinel s", &[("vote=a 1=down", "vote 1 again"), ("vote=b", "vote 2 ok")]),
        ("two spellings", "sentinel s", &[("vote=a", "vote 1 ok"), ("later b=1 vote=ba", "1+ vote ok")]),
        ("each spelling gets a handshake", "sentinel s", &[("b=1 vote=ab 1=denies", "vote 1 1 reload Denied")]),
        ("no redirection", "sentinel s", &[("vote=a 1=>b", "vote 1 again")]),
    ]);
}
