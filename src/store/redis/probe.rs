//! Gathers information about the Redis servers for `tasklock doctor` to analyze.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use redis::{Cmd, Value, cmd, from_redis_value};

use super::client::{Address, Command, Connection, Server, Target, take_census};
use super::run::RedisRun;
use super::store::{RedisStore, retry_until_resolved};
use crate::model::{Claim, LockName, StoreErrorKind};
use crate::store::{LockClient, Result, WarningHandler};
use crate::tls::expires_soon;

/// A client for diagnostic requests. It never acquires a lock.
pub struct Probe {
    store: RedisStore,
}

/// The result of probing one server.
pub struct ServerReport {
    pub server: Server,
    pub info: Result<Info>,
    /// The reply to `INFO commandstats`, which a plain `INFO` leaves out.
    pub command_stats: Option<Info>,
    /// A lower bound on the difference between the server's clock and this host's, or `None` if the
    /// server doesn't report its time.
    pub clock_offset: Option<Duration>,
    /// How long the server took to answer a renewal.
    pub renewal_time: Result<Duration>,
    /// The time until the server's certificate expires. This is set only if it expires soon.
    pub certificate_expires_in: Option<Duration>,
}

impl ServerReport {
    /// The replicas that this server lists in its `INFO`.
    pub fn replicas(&self) -> Vec<Server> {
        let Ok(info) = &self.info else {
            return Vec::new();
        };
        info.replica_lines()
            .filter_map(replica_address)
            .map(|address| self.server.peer(address))
            .collect()
    }
}

/// The result of probing the Sentinels.
pub struct SentinelReport {
    /// How many Sentinels the URL stands for.
    pub count: usize,
    /// What each of them knows about the master.
    pub views: Vec<Info>,
}

/// The fields in a reply to `INFO` or `SENTINEL MASTER`.
pub struct Info(HashMap<String, String>);

impl Info {
    pub fn get(&self, field: &str) -> Option<&str> {
        self.0.get(field).map(String::as_str)
    }

    /// The number of connected replicas that are still syncing. These have a state other than
    /// `online`, such as `wait_bgsave`.
    pub fn loading_replicas(&self) -> usize {
        self.replica_lines()
            .filter(|line| line.contains(",state=") && !line.contains(",state=online"))
            .count()
    }

    /// The number of keys in a database, from a field such as `db0:keys=5,expires=0`.
    pub fn key_count(&self, database: i64) -> Option<u64> {
        self.first_number(&format!("db{database}"), "keys=")
    }

    /// How often the server has run a command, from a field such as `cmdstat_get:calls=5,usec=9`.
    pub fn call_count(&self, command: &str) -> Option<u64> {
        self.first_number(&format!("cmdstat_{command}"), "calls=")
    }

    fn first_number(&self, field: &str, label: &str) -> Option<u64> {
        let values = self.get(field)?.strip_prefix(label)?;
        values.split(',').next()?.parse().ok()
    }

    fn parse(text: &str) -> Info {
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Info(
            fields
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    /// The values of fields such as `slave0:ip=10.0.0.2,port=6379,state=online`.
    fn replica_lines(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(|(name, _)| name.starts_with("slave"))
            .map(|(_, value)| value.as_str())
    }
}

impl Probe {
    pub fn new(target: Target, key_prefix: String, on_warning: WarningHandler) -> Probe {
        Probe {
            store: RedisStore::new(target, key_prefix, on_warning),
        }
    }

    pub fn target(&self) -> &Target {
        self.store.route().target()
    }

    /// Returns the first master and a list of the others, which is empty unless this is a Cluster.
    /// If the masters can't be listed, for example because permission is denied, the current server
    /// is treated as the only master.
    pub fn masters(&mut self, timeout: Duration) -> (Server, Vec<Server>) {
        let listed =
            retry_until_resolved(timeout, |deadline| self.store.route_mut().masters(deadline));
        let mut masters = listed.unwrap_or_default().into_iter();

        match masters.next() {
            Some(first) => (first, masters.collect()),
            None => (self.store.route().server(), Vec::new()),
        }
    }

    /// Logs in to `server`, reads its `INFO`, and sends a lease renewal for `claim`. The lock isn't
    /// actually held, so the renewal only tests whether the server runs our scripts, and how
    /// quickly.
    pub fn report_on(&self, server: Server, claim: &Claim, timeout: Duration) -> ServerReport {
        let mut store = self.store.restricted_to(server.clone());

        let asked_at = SystemTime::now();
        let info =
            query(&mut store, &cmd("INFO"), timeout).map(|texts| Info::parse(&texts.concat()));
        let clock_offset = info
            .as_ref()
            .ok()
            .and_then(|info| clock_offset(info, asked_at));

        let command_stats = match &info {
            Ok(_) => query(&mut store, cmd("INFO").arg("commandstats"), timeout).ok(),
            Err(_) => None,
        };

        let mut run = RedisRun::new(store);
        let renewal = match &info {
            Err(error) if error.is_outage() => Err(error.clone()),
            _ => run.refresh(claim, timeout),
        };

        let route = run.store().route();
        let certificate = route.connection().and_then(Connection::server_certificate);
        let renewal_time = match renewal {
            // Treat READONLY as a success. A replica checks permissions before it rejects a write,
            // so this error shows that our permissions are fine.
            Err(error) if error.kind != StoreErrorKind::ReadOnly => Err(error),
            _ => Ok(route.last_round_trip()),
        };

        ServerReport {
            server,
            info,
            command_stats: command_stats.map(|texts| Info::parse(&texts.concat())),
            clock_offset,
            renewal_time,
            certificate_expires_in: certificate.and_then(expires_soon),
        }
    }

    /// The value of a server setting, or `None` if the server has no such setting.
    pub fn config(&mut self, setting: &str, timeout: Duration) -> Result<Option<String>> {
        let mut name_and_value = query(
            &mut self.store,
            cmd("config").arg("get").arg(setting),
            timeout,
        )?;

        // The reply is `[name, value]`, or an empty list if the setting doesn't exist.
        Ok(name_and_value.pop())
    }

    /// Asks each Sentinel in the URL what it knows about the master. Fails if one of them doesn't
    /// reply.
    pub fn ask_sentinels(&self, timeout: Duration) -> Result<SentinelReport> {
        let census =
            retry_until_resolved(timeout, |deadline| take_census(self.target(), deadline))?;
        Ok(SentinelReport {
            count: census.count,
            views: census.views.into_iter().map(Info).collect(),
        })
    }

    /// Tries the search by which a run finds the holders after a flush. Like a run, this searches from
    /// a script, because Kvrocks allows the command only outside scripts.
    pub fn search_channels(&mut self, lock: &LockName, timeout: Duration) -> Result<()> {
        const SCRIPT: &str = "return redis.call('PUBSUB', 'CHANNELS', ARGV[1])";

        let channel = self.store.keyspace().channel(lock, "doctor");
        query(
            &mut self.store,
            cmd("EVAL").arg(SCRIPT).arg(0).arg(channel),
            timeout,
        )?;
        Ok(())
    }

    /// Tries the commands that tasklock needs only occasionally, and returns the ACL names of those
    /// that the server denies. We can't simply read the ACL rules, because that requires admin
    /// rights.
    pub fn forbidden_commands(&mut self, lock: &LockName, timeout: Duration) -> Vec<&'static str> {
        let channel = self.store.keyspace().channel(lock, "doctor");

        // SELECT isn't tried here, because each connection has already sent it if the URL calls for it.
        let commands = [
            ("scan", cmd("scan").arg(0).take()),
            ("wait", cmd("wait").arg(0).arg(0).take()),
            ("asking", cmd("asking")),
            ("cluster|slots", cmd("cluster").arg("slots").take()),
            ("publish", cmd("publish").arg(&channel).arg("x").take()),
            (
                "pubsub|numsub",
                cmd("pubsub").arg("numsub").arg(&channel).take(),
            ),
            ("subscribe", cmd("subscribe").arg(&channel).take()),
        ];

        let mut forbidden = Vec::new();
        for (name, command) in commands {
            let result = query(&mut self.store, &command, timeout);
            if result.is_err_and(|error| error.is_access_denied()) {
                forbidden.push(name);
            }
        }

        // After SUBSCRIBE, the connection accepts no other commands.
        self.store.route_mut().take_connection();
        forbidden
    }
}

/// Sends a command that the server may refuse, and returns all strings in the reply.
fn query(store: &mut RedisStore, command: &Cmd, timeout: Duration) -> Result<Vec<String>> {
    let reply = retry_until_resolved(timeout, |deadline| {
        let command = Command::optional(command);
        Ok(store.route_mut().send(&command, deadline)?.0)
    })?;
    Ok(strings_in(reply))
}

fn strings_in(value: Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.into_iter().flat_map(strings_in).collect(),
        value => from_redis_value(value).into_iter().collect(),
    }
}

/// Parses `ip=10.0.0.2,port=6379,…`.
fn replica_address(line: &str) -> Option<Address> {
    let (host, rest) = line.strip_prefix("ip=")?.split_once(",port=")?;
    let port = rest.split(',').next()?.parse().ok()?;
    Some(Address::Tcp {
        host: host.to_owned(),
        port,
    })
}

/// A lower bound on the difference between the server's clock and ours.
///
/// The server read its clock at some point between `asked_at` and now. This returns how far the
/// server's time falls outside that interval, or zero if it falls within it.
fn clock_offset(info: &Info, asked_at: SystemTime) -> Option<Duration> {
    let micros = info.get("server_time_usec")?.parse().ok()?;
    let server_time = UNIX_EPOCH.checked_add(Duration::from_micros(micros))?;

    let ahead = server_time.duration_since(SystemTime::now());
    let behind = asked_at.duration_since(server_time);
    Some(ahead.or(behind).unwrap_or_default())
}
