//! Tells the subcommands inside a run which locks their enclosing runs hold.
//!
//! `TASKLOCK_CHAIN` has only the runs' IDs. If the store has no record of a lock, `check` has to know
//! whether one of those runs is about to restore that record, or never held the lock at all.
//!
//! So each run adds `ID:LOCK:TOKEN` to a second list, with digests of its lock and its token. A run can
//! be missing from that list, because a sandbox has kept only `TASKLOCK_CHAIN`. Such a run may hold any
//! lock.

use std::env;

use crate::model::{Claim, LockName, Token};
use crate::notify::digest;
use crate::process::nesting::inherited_runs;
use crate::store::Location;

/// The environment variable with the list. The underscore marks it as internal.
pub const VARIABLE: &str = "_TASKLOCK_CHAIN_LOCKS";

/// What one run has passed on.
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

/// The list for the command of a run that has been granted `claim`.
pub fn for_command(claim: &Claim, location: &Location) -> String {
    let mut entries = inherited_entries();
    entries.retain(|entry| claim.ancestors.contains(&entry.run_id));
    entries.push(Entry {
        run_id: claim.holder.id.clone(),
        lock_digest: lock_digest(&claim.name, location),
        token_digest: token_digest(&claim.token),
    });

    Vec::from_iter(entries.iter().map(Entry::to_text)).join(",")
}

/// Whether one of the runs in `TASKLOCK_CHAIN` may hold the lock `name`.
pub fn may_include(name: &LockName, location: &Location) -> bool {
    let wanted = lock_digest(name, location);
    let entries = inherited_entries();

    inherited_runs().iter().any(|run_id| {
        let entry = entries.iter().find(|entry| entry.run_id == *run_id);
        entry.is_none_or(|entry| entry.lock_digest == wanted)
    })
}

/// Whether one of the runs in `TASKLOCK_CHAIN` is known to own `token`.
pub fn has_token(token: &Token) -> bool {
    let wanted = token_digest(token);
    let runs = inherited_runs();

    inherited_entries()
        .iter()
        .any(|entry| entry.token_digest == wanted && runs.contains(&entry.run_id))
}

fn inherited_entries() -> Vec<Entry> {
    let list = env::var(VARIABLE).unwrap_or_default();
    list.split(',').filter_map(Entry::parse).collect()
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
