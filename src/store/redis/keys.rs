//! The names of a lock's keys and channels. `lua/lib/request.lua` describes what the keys contain.
//!
//! A lock's main key, which the scripts call `lock`, is the key prefix followed by the lock's name,
//! as in `jobs:backup`. Its other keys add braces and a suffix, as in `{jobs:backup}:state`.

use crate::model::LockName;

/// The part of a Redis database that belongs to tasklock, as set by `--key-prefix`.
#[derive(Clone)]
pub struct Keyspace {
    prefix: String,
}

impl Keyspace {
    pub fn new(prefix: String) -> Keyspace {
        Keyspace { prefix }
    }

    pub fn keys_of(&self, name: &LockName) -> LockKeys {
        LockKeys {
            lock: format!("{}{}", self.prefix, name.as_str()),
        }
    }

    /// The Pub/Sub channel on which the scripts wake the run with the ID `run_id`.
    pub fn channel(&self, name: &LockName, run_id: &str) -> String {
        format!("{}{}:{run_id}", self.prefix, name.as_str())
    }

    /// A pattern for `SCAN` that matches the keys of all locks, and possibly other keys.
    pub fn scan_pattern(&self) -> String {
        format!("*{}*", escape_glob(&self.prefix))
    }

    /// Returns the name of the lock that `key` belongs to. Only `lock`, `state` and `queue` keys
    /// are recognized, because those three are enough to find every lock. Returns `None` for any
    /// other key.
    pub fn lock_of(&self, key: &[u8]) -> Option<LockName> {
        let key = str::from_utf8(key).ok()?;
        let tag_and_suffix = key.strip_prefix('{').and_then(|key| key.split_once("}:"));

        let lock_key = match tag_and_suffix {
            None => key,
            Some((lock_key, "queue" | "state")) => lock_key,
            Some(_) => return None,
        };
        lock_key.strip_prefix(&self.prefix)?.parse().ok()
    }
}

/// The keys of one lock. Each method returns them in the order that the scripts expect.
pub struct LockKeys {
    /// The name of the main key.
    lock: String,
}

impl LockKeys {
    /// The keys that hold the lock's records: `lock`, `state`, `queue` and `waiters`.
    pub fn records(&self) -> Vec<String> {
        vec![
            self.lock.clone(),
            self.tagged("state"),
            self.tagged("queue"),
            self.tagged("waiters"),
        ]
    }

    /// The keys from [`LockKeys::records`], followed by the key that marks `token` as released.
    pub fn records_and_token(&self, token: &str) -> Vec<String> {
        let mut keys = self.records();
        keys.push(self.tagged(&format!("released:{token}")));
        keys
    }

    pub fn state(&self) -> String {
        self.tagged("state")
    }

    /// The keys with the output of the running job and of the latest failure.
    pub fn output(&self) -> Vec<String> {
        vec![self.tagged("output:live"), self.tagged("output:failed")]
    }

    /// Only the `lock` and `state` keys. `own_slot` is the semaphore slot (see `--slots`) that the
    /// run holds, if any.
    ///
    /// While a Cluster is migrating the keys to another node, it rejects any script call that lists
    /// a nonexistent key. The `lock` key only exists while semaphore slot 0 is held, so a run that
    /// holds any other slot passes `state` twice instead.
    pub fn minimal(&self, own_slot: Option<u32>) -> Vec<String> {
        let state = self.tagged("state");
        if own_slot.is_some_and(|number| number > 0) {
            vec![state.clone(), state]
        } else {
            vec![self.lock.clone(), state]
        }
    }

    /// Builds a key name that uses the main key as its hash tag, so that a Cluster stores both keys
    /// on the same node.
    fn tagged(&self, suffix: &str) -> String {
        format!("{{{}}}:{suffix}", self.lock)
    }
}

/// Escapes the characters that are special in a Redis pattern.
fn escape_glob(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if "*?[]\\".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
