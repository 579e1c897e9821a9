//! Reads the status of one lock, or of all locks that match a pattern.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter;
use std::time::{Duration, Instant};

use redis::{cmd, from_redis_value};
use wildmatch::WildMatch;

use super::client::{Command, Connection, Route};
use super::error::{Error, NetworkError, Result};
use super::keys::Keyspace;
use super::reply::ScriptReply;
use super::request::{self, ScriptRequest};
use super::script::{self, Delivery};
use super::store::{RedisStore, retry_until_resolved};
use crate::model::{Detail, History, LockName, StoreErrorKind};
use crate::store::{self, Listed, Sample};
use crate::sys::Tick;

/// How many locks to read in one request. Redis serves no other client while a script is running,
/// so batches are smaller when we read more than each lock's summary.
const SUMMARY_BATCH_SIZE: usize = 100;
const DETAILED_BATCH_SIZE: usize = 10;

/// How many locks one request examines for a schedule, which takes a few milliseconds.
const FILTER_BATCH_SIZE: usize = 500;

/// How many keys the server examines for each `SCAN`.
const SCAN_COUNT: u32 = 1000;

/// How often a scan may start again on a new connection before the server counts as unreachable.
const SCAN_RESTARTS_MAX: u32 = 2;

/// Reads the status of one lock, and the runs that `detail` calls for. Fails if the lock requires a
/// newer version of tasklock.
pub fn read_lock(
    store: &mut RedisStore,
    name: &LockName,
    detail: Detail,
    timeout: Duration,
) -> Result<History> {
    let mut reply = store.send_patiently(name, &request::Status::new(detail), timeout)?;
    reply
        .next_lock()
        .ok_or_else(|| Error::NeedsUpgrade(name.clone()))
}

/// An iterator over locks, which reads their records in batches.
pub struct Locks<'a> {
    store: &'a mut RedisStore,
    detail: Detail,
    timeout: Duration,
    batch_size: usize,
    masters: Vec<Route>,
    is_complete: bool,
    /// The locks that haven't been read yet, each with the index of its server in `masters`.
    unread: BTreeMap<LockName, usize>,
    /// The locks in the current batch that haven't been yielded yet. A history of `None` means that
    /// the batch request didn't return it, so that lock has to be read separately.
    batch: VecDeque<(LockName, Option<History>)>,
}

impl<'a> Locks<'a> {
    /// Scans all masters for the names of the locks that match `pattern`, and stops at the `deadline` if
    /// there is one.
    pub fn find(
        store: &'a mut RedisStore,
        pattern: &str,
        detail: Detail,
        deadline: Option<Tick>,
        timeout: Duration,
    ) -> Result<Locks<'a>> {
        let pattern = WildMatch::new(pattern);
        let Scan {
            masters,
            locks,
            is_complete,
        } = Scan::run(store, &pattern, deadline, timeout)?;

        // In a Cluster, all keys of a request must be in the same hash slot, which rules out
        // batches.
        let batch_size = if store.route().is_cluster() || masters.len() > 1 {
            1
        } else if detail == Detail::Summary {
            SUMMARY_BATCH_SIZE
        } else {
            DETAILED_BATCH_SIZE
        };

        Ok(Locks {
            store,
            detail,
            timeout,
            batch_size,
            masters,
            is_complete,
            unread: locks,
            batch: VecDeque::new(),
        })
    }

    /// Whether the scan has covered every key.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Has the server rule out locks that have no schedule, so that they needn't be read. The `declared`
    /// locks are read in any case.
    ///
    /// This only saves time. In a Cluster and after an error, the remaining locks are read as usual, which
    /// also shows whether the error concerns one lock or the whole store.
    pub fn skip_unscheduled(&mut self, declared: &BTreeSet<LockName>) {
        if self.store.route().is_cluster() {
            return;
        }
        let [server] = &mut self.masters[..] else {
            return;
        };

        let keyspace = self.store.keyspace();
        let undeclared = self.unread.keys().filter(|name| !declared.contains(name));
        let names: Vec<LockName> = undeclared.cloned().collect();

        for batch in names.chunks(FILTER_BATCH_SIZE) {
            let keys = Vec::from_iter(batch.iter().map(|name| keyspace.keys_of(name).state()));
            let Some(picked) = pick_scheduled(server, &keys, self.timeout) else {
                return;
            };

            for (name, key) in batch.iter().zip(&keys) {
                if !picked.contains(key) {
                    self.unread.remove(name);
                }
            }
        }
    }

    /// Reads the next few locks into `self.batch`, which stays empty if no locks are left.
    fn read_batch(&mut self) {
        let unread = iter::from_fn(|| self.unread.pop_first());
        let locks: Vec<(LockName, usize)> = unread.take(self.batch_size).collect();

        // With several masters the batch size is 1, so a batch never spans two servers.
        let Some(&(_, master)) = locks.first() else {
            return;
        };

        let request = request::Status::new(self.detail);
        let keyspace = self.store.keyspace();
        let keys: Vec<String> = locks
            .iter()
            .flat_map(|(name, _)| request.keys(&keyspace.keys_of(name)))
            .collect();
        let command = request
            .script()
            .command(Delivery::Digest, &keys, &request.to_json());

        // This request fails if the script isn't cached yet, or if the keys have moved. We can
        // ignore the error, because `make_item` then reads each lock separately, with full error
        // handling.
        let result = self.masters[master].query(&command, Instant::now() + self.timeout);
        let mut reply = result.ok().and_then(ScriptReply::parse);

        for (name, _) in locks {
            let history = reply.as_mut().and_then(ScriptReply::next_lock);
            self.batch.push_back((name, history));
        }
    }

    /// Converts a batch entry into the item that the iterator yields. Returns `None` if `name`
    /// turns out not to be a lock.
    fn make_item(
        &mut self,
        name: LockName,
        history: Option<History>,
    ) -> Option<store::Result<Listed<History>>> {
        let history = match history {
            Some(history) => Ok(history),
            None => read_lock(self.store, &name, self.detail, self.timeout),
        };

        match history {
            Ok(history) if history.lock.is_recorded() => Some(Ok(Listed::Lock(name, history))),
            Ok(_) => None,
            // The keys belong to another program that happens to use the same prefix.
            Err(error) if error.kind() == StoreErrorKind::WrongType => None,
            Err(error) if error.kind().is_transient() => Some(Err(error.into())),
            Err(error) => Some(Ok(Listed::Unreadable(name, error.into()))),
        }
    }
}

impl Iterator for Locks<'_> {
    type Item = store::Result<Listed<History>>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.batch.is_empty() {
                self.read_batch();
            }

            let (name, history) = self.batch.pop_front()?;
            if let Some(item) = self.make_item(name, history) {
                return Some(item);
            }
        }
    }
}

/// Runs `scheduled.lua` on these state keys. Returns the keys that it picks, or `None` after an error.
fn pick_scheduled(
    server: &mut Route,
    keys: &[String],
    timeout: Duration,
) -> Option<BTreeSet<String>> {
    // The script's text is shorter than a full batch of keys, so its digest would save little.
    let command = script::SCHEDULED.command(Delivery::Text, keys, "{}");
    let reply = server.query(&command, Instant::now() + timeout).ok()?;
    from_redis_value(reply).ok()
}

/// The result of searching all masters for locks.
struct Scan {
    masters: Vec<Route>,
    /// For each lock, the index of its server in `masters`.
    locks: BTreeMap<LockName, usize>,
    is_complete: bool,
}

impl Scan {
    fn run(
        store: &mut RedisStore,
        pattern: &WildMatch,
        deadline: Option<Tick>,
        timeout: Duration,
    ) -> Result<Scan> {
        let masters =
            retry_until_resolved(timeout, |deadline| store.route_mut().masters(deadline))?;
        let mut masters: Vec<_> = masters.into_iter().map(Route::pinned).collect();

        let mut locks = BTreeMap::new();
        let mut is_complete = true;
        for (index, master) in masters.iter_mut().enumerate() {
            let sample = scan_server(master, store.keyspace(), deadline, timeout)?;
            is_complete &= sample.is_complete;
            for name in sample.locks {
                if pattern.matches(name.as_str()) {
                    locks.insert(name, index);
                }
            }
        }
        Ok(Scan {
            masters,
            locks,
            is_complete,
        })
    }
}

/// The names of the locks on one server. A name may be repeated, because a lock has several keys. The
/// first page of keys is read even after the `deadline`.
fn scan_server(
    server: &mut Route,
    keyspace: &Keyspace,
    deadline: Option<Tick>,
    timeout: Duration,
) -> Result<Sample<Vec<LockName>>> {
    let pattern = keyspace.scan_pattern();

    let mut names = Vec::new();
    let mut cursor = 0;
    let mut restarts = 0;
    loop {
        let connection = server.connection().map(Connection::id);
        let (next_cursor, keys) = retry_until_resolved(timeout, |deadline| {
            scan_page(server, cursor, &pattern, deadline)
        })?;
        names.extend(keys.iter().filter_map(|key| keyspace.lock_of(key)));

        // A new connection may lead to another server, where the cursor would skip some of the keys.
        let is_cursor_valid = cursor == 0 || server.connection().map(Connection::id) == connection;
        let is_complete = is_cursor_valid && next_cursor == 0;
        if is_complete || deadline.is_some_and(|deadline| Tick::now() >= deadline) {
            return Ok(Sample {
                locks: names,
                is_complete,
            });
        }

        if is_cursor_valid {
            cursor = next_cursor;
        } else if restarts < SCAN_RESTARTS_MAX {
            restarts += 1;
            cursor = 0;
        } else {
            return Err(Error::Unreachable {
                server: Box::new(server.server()),
                cause: NetworkError::Other("the connection keeps breaking during SCAN".to_owned()),
            });
        }
    }
}

/// Reads one page of the keys that match `pattern`. Returns the next cursor and the keys.
fn scan_page(
    server: &mut Route,
    cursor: u64,
    pattern: &str,
    deadline: Instant,
) -> Result<(u64, Vec<Vec<u8>>)> {
    let mut command = cmd("SCAN");
    command.arg(cursor).arg("MATCH").arg(pattern);
    command.arg("COUNT").arg(SCAN_COUNT);

    let (reply, receipt) = server.send(&Command::optional(&command), deadline)?;
    from_redis_value(reply).map_err(|_| Error::NotRedis {
        server: Box::new(receipt.server()),
    })
}
