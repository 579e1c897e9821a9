//! Tells a tasklock inside a run which locks their enclosing runs hold.
//!
//! `TASKLOCK_CHAIN` has only the runs' IDs. If the store has no record of a lock, `check` has to know
//! whether one of those runs is about to restore that record, or never held the lock at all.
//!
//! So each run adds `ID:LOCK:TOKEN` to a second list, with digests of its lock and its token. A run can
//! be missing from that list, because a sandbox has kept only `TASKLOCK_CHAIN`. Such a run may hold any
//! lock.

use crate::model::{Claim, LockName, Token};
use crate::store::Location;
use crate::sys::spawn::Variable;
use crate::text::digest;

/// The environment variable with the list. The underscore marks it as internal.
pub(super) const VARIABLE: &str = "_TASKLOCK_CHAIN_LOCKS";

#[derive(Clone, Debug, Default)]
pub struct ChainLocks {
    /// The IDs in `TASKLOCK_CHAIN`.
    run_ids: Vec<String>,
    entries: Vec<Entry>,
    /// `TASKLOCK_NAME`, which a sandbox may have kept without the list.
    innermost_name: Option<String>,
}

/// What one run has passed on.
#[derive(Clone, Debug)]
struct Entry {
    run_id: String,
    lock_digest: String,
    token_digest: String,
}

impl Entry {
    fn parse(text: &str) -> Option<Entry> {
        let mut fields = text.split(':').map(str::to_owned);
        Some(Entry {
            run_id: fields.next()?,
            lock_digest: fields.next()?,
            token_digest: fields.next()?,
        })
    }

    fn to_text(&self) -> String {
        format!("{}:{}:{}", self.run_id, self.lock_digest, self.token_digest)
    }
}

impl ChainLocks {
    pub(super) fn parse(
        run_ids: Vec<String>,
        list: &str,
        innermost_name: Option<String>,
    ) -> ChainLocks {
        let entries = list.split(',').filter_map(Entry::parse).collect();
        ChainLocks {
            run_ids,
            entries,
            innermost_name,
        }
    }

    /// The list for the command of a run that has been granted `claim`.
    pub fn for_command(&self, claim: &Claim, location: &Location) -> Variable {
        let mut entries = self.entries.clone();
        entries.retain(|entry| claim.ancestors.contains(&entry.run_id));
        entries.push(Entry {
            run_id: claim.holder.id.clone(),
            lock_digest: lock_digest(&claim.name, location),
            token_digest: token_digest(&claim.token),
        });

        let list = Vec::from_iter(entries.iter().map(Entry::to_text)).join(",");
        (VARIABLE.to_owned(), Some(list.into()))
    }

    /// Whether one of the runs is known to hold the lock `name`.
    pub fn includes(&self, name: &LockName, location: &Location) -> bool {
        let wanted = lock_digest(name, location);
        let is_innermost =
            !self.run_ids.is_empty() && self.innermost_name.as_deref() == Some(name.as_str());
        let mut entries = self.entries.iter();
        is_innermost
            || entries
                .any(|entry| entry.lock_digest == wanted && self.run_ids.contains(&entry.run_id))
    }

    /// Whether one of the runs may hold the lock `name`.
    pub fn may_include(&self, name: &LockName, location: &Location) -> bool {
        let wanted = lock_digest(name, location);
        self.run_ids.iter().any(|run_id| {
            let entry = self.entries.iter().find(|entry| entry.run_id == *run_id);
            entry.is_none_or(|entry| entry.lock_digest == wanted)
        })
    }

    /// Whether one of the runs is known to own `token`.
    pub fn has_token(&self, token: &Token) -> bool {
        let wanted = token_digest(token);
        let mut entries = self.entries.iter();
        entries.any(|entry| entry.token_digest == wanted && self.run_ids.contains(&entry.run_id))
    }
}

fn lock_digest(name: &LockName, location: &Location) -> String {
    let store = match location {
        Location::Local(None) => "default".to_owned(),
        Location::Local(Some(directory)) => {
            let resolved = directory.canonicalize();
            resolved.as_ref().unwrap_or(directory).display().to_string()
        }
        // One server can have many URLs, so we don't try to tell servers apart.
        Location::Redis { .. } => "redis".to_owned(),
    };
    digest(format!("{store}\n{name}").as_bytes())
}

fn token_digest(token: &Token) -> String {
    digest(token.as_str().as_bytes())
}
