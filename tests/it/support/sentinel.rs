//! A master with two replicas, and three Sentinels that watch them.

use std::collections::HashMap;
use std::net::SocketAddr;

use redis::Value;

pub(crate) use self::fake::Fake;
use super::redis::{Builder, Server};
use super::{wait_for_some, wait_until};

mod fake;

pub(crate) const MASTER: &str = "the-master";

/// After this many milliseconds without a reply, a server counts as dead.
const DOWN_AFTER: &str = "2000";

/// The users of replicas and of Sentinels. Each password is the same as the name.
const LOGINS: (&str, &str) = ("follower", "watcher");

/// One master, two replicas, and three Sentinels.
pub(crate) struct Watched {
    /// The first one is the master at the start.
    pub(crate) servers: Vec<Server>,
    pub(crate) sentinels: Vec<Server>,
}

impl Watched {
    #[track_caller]
    pub(crate) fn start() -> Watched {
        Watched::with(|server| server, |sentinel| sentinel)
    }

    /// With additions to the configuration of servers and Sentinels.
    #[track_caller]
    pub(crate) fn with(
        server: impl Fn(Builder) -> Builder,
        sentinel: impl Fn(Builder) -> Builder,
    ) -> Watched {
        let server = || {
            // Otherwise the master waits for more replicas before it sends its data.
            let quick = Server::with().config("repl-diskless-sync-delay", "0");
            let (replica, sentinel) = LOGINS;
            let known = quick
                .user(&format!("{replica} on >{replica} ~* &* +@all"))
                .user(&format!("{sentinel} on >{sentinel} ~* &* +@all"))
                .config("masteruser", replica)
                .config("masterauth", replica);
            server(known)
        };
        let first = server().start();
        let port = first.address().port().to_string();
        let replica = || {
            let master = format!("127.0.0.1 {port}");
            server().config("replicaof", &master).start()
        };
        let servers = vec![first, replica(), replica()];
        // Otherwise a Sentinel would discover a replica ten seconds later.
        wait_until!(has_replicas(&servers[0], 2));
        let start = || {
            let lines = [
                format!("monitor {MASTER} 127.0.0.1 {port} 2"),
                format!("down-after-milliseconds {MASTER} {DOWN_AFTER}"),
                format!("failover-timeout {MASTER} 4000"),
                format!("auth-user {MASTER} {}", LOGINS.1),
                format!("auth-pass {MASTER} {}", LOGINS.1),
            ];
            let mut builder = Server::with().sentinel();
            for line in lines {
                builder = builder.config("sentinel", &line);
            }
            sentinel(builder).start()
        };
        let watched = Watched {
            servers,
            sentinels: (0..3).map(|_| start()).collect(),
        };
        for sentinel in &watched.sentinels {
            shorten_periods(sentinel);
        }
        watched.wait_until_whole();
        watched
    }

    pub(crate) fn url(&self) -> String {
        let all: Vec<SocketAddr> = self.sentinels.iter().map(Server::address).collect();
        url_of(&all)
    }

    /// The server that the Sentinels name.
    #[track_caller]
    pub(crate) fn master(&self) -> &Server {
        wait_for_some!({
            let port = self.sentinels.iter().find_map(named_port)?;
            self.servers
                .iter()
                .find(|server| server.address().port() == port)
        })
    }

    #[track_caller]
    pub(crate) fn replicas(&self) -> Vec<&Server> {
        let master = self.master().address();
        let others = self
            .servers
            .iter()
            .filter(|server| server.address() != master);
        others.collect()
    }

    /// Makes the Sentinels replace the master. Returns the new one.
    #[track_caller]
    pub(crate) fn fail_over(&self) -> &Server {
        let old = self.master();
        let sentinel = &self.sentinels[0];
        wait_until!({
            // Refused during another failover, and given up if no replica is ready.
            let begun = sentinel.try_command(&["SENTINEL", "FAILOVER", MASTER]);
            wait_until!(!seen_by(sentinel)["flags"].contains("failover_in_progress"));
            begun.is_ok() && named_port(sentinel) != Some(old.address().port())
        });
        let new = self.wait_for_successor_of(old);
        // The old master learns of it last.
        wait_until!(role(old) == "slave");
        new
    }

    /// Waits until all Sentinels that answer name another master.
    #[track_caller]
    pub(crate) fn wait_for_successor_of(&self, old: &Server) -> &Server {
        let old = old.address().port();
        wait_for_some!({
            let mut named = self.sentinels.iter().filter_map(named_port);
            let port = named.next().filter(|port| *port != old)?;
            let new = self
                .servers
                .iter()
                .find(|server| server.address().port() == port)?;
            (named.all(|other| other == port) && role(new) == "master").then_some(new)
        })
    }

    /// Waits until both replicas have all data.
    #[track_caller]
    pub(crate) fn wait_for_copies(&self) {
        let master = self.master();
        for replica in self.replicas() {
            wait_for_copy(master, replica);
        }
    }

    /// Restarts a killed server as a replica.
    #[track_caller]
    pub(crate) fn bring_back(&self, server: &Server) {
        server.restart();
        let port = self.master().address().port().to_string();
        server.command(&["REPLICAOF", "127.0.0.1", &port]);
        self.wait_until_whole();
    }

    /// Waits until every Sentinel sees a master with two working replicas.
    #[track_caller]
    pub(crate) fn wait_until_whole(&self) {
        wait_until!(has_replicas(self.master(), 2));
        for sentinel in &self.sentinels {
            wait_until!(sees_all(sentinel));
        }
    }
}

pub(crate) fn url_of(sentinels: &[SocketAddr]) -> String {
    let hosts: Vec<String> = sentinels.iter().map(SocketAddr::to_string).collect();
    format!("redis+sentinel://{}/{MASTER}", hosts.join(","))
}

/// `master` or `slave`, as the server itself says.
#[track_caller]
pub(crate) fn role(server: &Server) -> String {
    server.info("replication")["role"].clone()
}

/// Waits until the replica has all data. (WAIT is only about writes of its own connection.)
#[track_caller]
pub(crate) fn wait_for_copy(master: &Server, replica: &Server) {
    let offset = |server: &Server| -> u64 {
        let offset = &server.info("replication")["master_repl_offset"];
        offset.parse().unwrap()
    };
    let wanted = offset(master);
    wait_until!(offset(replica) >= wanted);
}

/// Makes a Sentinel ask more often. Not too often: it promotes no replica that has not answered
/// within five pings, and it asks for that once a second.
fn shorten_periods(sentinel: &Server) {
    let mut args = vec!["SENTINEL", "DEBUG"];
    args.extend(["info-period", "500", "publish-period", "200"]);
    args.extend(["ping-period", "500", "ask-period", "200"]);
    // Redis 6 does not know the command, and takes longer.
    let _ = sentinel.try_command(&args);
}

fn has_replicas(master: &Server, count: usize) -> bool {
    let info = master.info("replication");
    let online = |number: usize| {
        let replica = info.get(&format!("slave{number}"));
        replica.is_some_and(|fields| fields.contains("state=online"))
    };
    info["role"] == "master" && (0..count).all(online)
}

/// The port of the master that this Sentinel names. None: it does not answer.
fn named_port(sentinel: &Server) -> Option<u16> {
    if !sentinel.can_answer() {
        return None;
    }
    let command = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER];
    match sentinel.command(&command) {
        Value::Array(args) => text(&args[1]).parse().ok(),
        other => panic!("{command:?} answered {other:?}"),
    }
}

/// Whether this Sentinel sees a master with two replicas, and two other Sentinels.
fn sees_all(sentinel: &Server) -> bool {
    let master = seen_by(sentinel);
    let Value::Array(replicas) = sentinel.command(&["SENTINEL", "REPLICAS", MASTER]) else {
        return false;
    };
    let follows = |replica: &Value| {
        let replica = fields(replica);
        replica["flags"] == "slave"
            && replica["master-link-status"] == "ok"
            && replica["master-port"] == master["port"]
    };
    master["flags"] == "master"
        && master["num-other-sentinels"] == "2"
        && replicas.iter().filter(|replica| follows(replica)).count() == 2
}

fn seen_by(sentinel: &Server) -> HashMap<String, String> {
    fields(&sentinel.command(&["SENTINEL", "MASTER", MASTER]))
}

fn fields(answer: &Value) -> HashMap<String, String> {
    let Value::Array(args) = answer else {
        panic!("{answer:?} is no list of fields");
    };
    let (pairs, _) = args.as_chunks();
    let fields = pairs.iter().map(|[name, value]| (text(name), text(value)));
    fields.collect()
}

fn text(value: &Value) -> String {
    match value {
        Value::BulkString(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("{other:?} is no string"),
    }
}
