//! The stores, and the faults that are injected into them.
//!
//! Nothing here makes a store forget a grant, because no lock survives that: servers keep their
//! data, and where a replica may take over, each run waits until all replicas have its lock.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::{NAMES, Round};
use crate::support::cluster::{Cluster, VOTE_LIFETIME, is_master, is_replica};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rng::Rng;
use crate::support::sentinel::{Watched, role};
use crate::support::tls::Certificates;
use crate::support::{Cmd, Scratch, some_within, wait_until};

pub(super) enum TorturedStore {
    Local(Scratch),
    Redis(Box<ProxiedRedis>),
    Sentinel(Watched),
    Cluster(Cluster),
}

pub(super) struct ProxiedRedis {
    server: Server,
    /// The unreliable network. With certificates, it leads to the TLS port.
    proxy: Proxy,
    tls: Option<Certificates>,
}

impl TorturedStore {
    pub(super) fn local() -> TorturedStore {
        TorturedStore::Local(Scratch::new())
    }

    pub(super) fn redis_with_tls_for_even_seeds(seed: u64) -> TorturedStore {
        let tls = seed.is_multiple_of(2).then(Certificates::new);
        let builder = Server::with().persistent();
        let server = match &tls {
            Some(certificates) => builder.tls(certificates, "no").start(),
            None => builder.start(),
        };
        let address = if tls.is_some() {
            server.tls_address()
        } else {
            server.address()
        };

        let proxy = Proxy::start(address).with_optional_faults();
        TorturedStore::Redis(Box::new(ProxiedRedis { server, proxy, tls }))
    }

    pub(super) fn sentinel() -> TorturedStore {
        TorturedStore::Sentinel(Watched::start())
    }

    pub(super) fn cluster() -> TorturedStore {
        TorturedStore::Cluster(Cluster::start())
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            TorturedStore::Local(_) => "local",
            TorturedStore::Redis(_) => "redis",
            TorturedStore::Sentinel(_) => "sentinel",
            TorturedStore::Cluster(_) => "cluster",
        }
    }

    pub(super) fn url(&self) -> String {
        match self {
            TorturedStore::Local(directory) => format!("local:{}", directory.path().display()),
            TorturedStore::Redis(redis) => redis.server.url(),
            TorturedStore::Sentinel(servers) => servers.url(),
            TorturedStore::Cluster(cluster) => cluster.url(),
        }
    }

    /// A run that uses the unreliable network. While that fails, runs that connect directly can take its lock.
    pub(super) fn through_network(&self, name: &str) -> Cmd {
        let TorturedStore::Redis(redis) = self else {
            return Cmd::lock(name, &self.url());
        };
        match &redis.tls {
            None => Cmd::lock(name, &redis.proxy.url()),
            Some(tls) => Cmd::lock(name, &redis.proxy.tls_url())
                .arg("--tls-ca")
                .arg(tls.ca()),
        }
    }

    /// The whole log of each server, because a breach may have happened at any time in the round.
    pub(super) fn server_logs(&self) -> String {
        let servers: Vec<&Server> = match self {
            TorturedStore::Local(_) => Vec::new(),
            TorturedStore::Redis(redis) => vec![&redis.server],
            TorturedStore::Sentinel(watched) => {
                watched.servers.iter().chain(&watched.sentinels).collect()
            }
            TorturedStore::Cluster(cluster) => cluster.nodes.iter().collect(),
        };

        let with_heading =
            |server: &Server| format!("--- server at {}\n{}", server.address(), server.log());
        servers.into_iter().map(with_heading).collect()
    }

    /// How many replicas there are for each lock.
    pub(super) fn replicas(&self) -> &'static str {
        match self {
            TorturedStore::Local(_) | TorturedStore::Redis(_) => "0",
            TorturedStore::Sentinel(_) => "2",
            TorturedStore::Cluster(_) => "1",
        }
    }

    pub(super) fn is_local(&self) -> bool {
        matches!(self, TorturedStore::Local(_))
    }

    /// Whether runs may lose their lock, or not reach the store.
    pub(super) fn can_fail(&self) -> bool {
        !self.is_local()
    }
}

impl Round {
    pub(super) fn harm_store(&self, mut rng: Rng) {
        let mut promotions = HashMap::new();
        while !self.is_over() && !self.store.is_local() {
            thread::sleep(rng.millis(100, 1500));
            let name = *rng.pick(&NAMES);
            let fault = match &self.store {
                TorturedStore::Local(_) => return,
                TorturedStore::Redis(redis) => {
                    harm_redis(&redis.server, &redis.proxy, name, &mut rng)
                }
                TorturedStore::Sentinel(servers) => harm_sentinel(servers, name, &mut rng),
                TorturedStore::Cluster(cluster) => {
                    harm_cluster(cluster, &mut promotions, name, &mut rng)
                }
            };
            self.count_fault(fault);
        }
    }
}

fn harm_redis(server: &Server, proxy: &Proxy, name: &str, rng: &mut Rng) -> &'static str {
    let long = rng.one_in(2);
    let pause = if long {
        rng.millis(1000, 4000)
    } else {
        rng.millis(30, 400)
    };
    let through_network = |mode| {
        proxy.set(mode);
        thread::sleep(pause);
        proxy.set(Mode::Pass);
    };
    match rng.below(10) {
        0 => {
            server.freeze();
            thread::sleep(pause);
            server.thaw();
            "frozen server"
        }
        1 => {
            // Twice within a lease, with time for runs to notice each.
            for _ in 0..2 {
                server.kill();
                thread::sleep(rng.millis(0, 200));
                server.start_again();
                thread::sleep(rng.millis(0, 200));
            }
            "restarts"
        }
        2..5 => {
            through_network(Mode::BlackHole);
            "black hole"
        }
        5 => {
            through_network(Mode::SwallowReplies);
            "lost replies"
        }
        6 => {
            through_network(Mode::Delay(rng.millis(10, 200)));
            "slow network"
        }
        7 => {
            proxy.cut();
            "cut connections"
        }
        _ => disturb_server(server, name, rng),
    }
}

/// Faults after which the server keeps working.
fn disturb_server(server: &Server, name: &str, rng: &mut Rng) -> &'static str {
    match rng.below(3) {
        0 => {
            server.command(&["DEL", &format!("task_lock:{name}")]);
            "stray DEL"
        }
        1 => {
            server.command(&["SCRIPT", "FLUSH"]);
            "flushed scripts"
        }
        _ => {
            server.command(&["CLIENT", "KILL", "TYPE", "normal"]);
            "killed connections"
        }
    }
}

fn harm_sentinel(servers: &Watched, name: &str, rng: &mut Rng) -> &'static str {
    let master = servers.master();
    let fault = match rng.below(6) {
        0 => {
            servers.fail_over();
            "failover"
        }
        1 => {
            master.kill();
            servers.wait_for_successor_of(master);
            servers.bring_back(master);
            "killed master"
        }
        2 => {
            master.freeze();
            servers.wait_for_successor_of(master);
            master.thaw();
            wait_until!(role(master) == "slave");
            "frozen master"
        }
        _ => return disturb_server(master, name, rng),
    };
    servers.wait_until_whole();
    fault
}

/// `promotions` records when each node last became a master.
fn harm_cluster(
    cluster: &Cluster,
    promotions: &mut HashMap<SocketAddr, Instant>,
    name: &str,
    rng: &mut Rng,
) -> &'static str {
    let key = format!("task_lock:{name}");
    let pair = (cluster.master_of(&key), cluster.replica_of(&key));
    let (master, replica) = if is_master(pair.0) {
        pair
    } else {
        (pair.1, pair.0)
    };
    if let Some(promoted_at) = promotions.get(&replica.address()) {
        wait_until!(promoted_at.elapsed() > VOTE_LIFETIME);
    }

    let fault = match rng.below(6) {
        0 => {
            // Refused while its master does not answer, and given up after five seconds.
            wait_until!({
                let _ = replica.try_command(&["CLUSTER", "FAILOVER"]);
                some_within(Duration::from_secs(6), || is_master(replica).then_some(())).is_some()
            });
            "failover"
        }
        1 => {
            master.kill();
            wait_until!(is_master(replica));
            master.restart();
            "killed master"
        }
        2 => {
            master.freeze();
            wait_until!(is_master(replica));
            master.thaw();
            "frozen master"
        }
        _ => return disturb_server(master, name, rng),
    };
    wait_until!(is_master(replica) && is_replica(master));
    promotions.insert(replica.address(), Instant::now());
    cluster.wait_until_whole();
    fault
}
