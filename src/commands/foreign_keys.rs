//! Keeps the patterns of `stop`, `pause` and `forget` away from an application's data in Redis.
//!
//! Every string under the key prefix looks like a plain `SET NX` lock. With a prefix such as
//! `staging:`, that includes an application's `staging:session:4711`, which `stop --force` would delete.

use tracing::warn;

use crate::model::{EventCode, LockName, Locks, Slot, Status};
use crate::store::Location;

/// No application keeps its data under a prefix with this ending.
const OWN_PREFIX_ENDING: &str = "task_lock:";

/// Removes the keys that may belong to an application from the `locks` that `pattern` has matched,
/// and says how many there were.
pub fn pass_over(mut locks: Locks, pattern: &LockName, store: &Location) -> Locks {
    let matched = locks.len();
    locks.retain(|name, lock| name == pattern || !may_be_data(lock, store));

    let count = matched - locks.len();
    if count > 0 {
        let keys = if count == 1 { "key" } else { "keys" };
        warn!(
            event = EventCode::NotListed.as_str(),
            "{pattern}: passed over {count} {keys} that no run has requested, which may be another \
             program's data; to include a plain SET NX lock, give its exact name"
        );
    }
    locks
}

/// Whether `lock` is only a key that another program has set, and so may be no lock at all.
pub fn may_be_data(lock: &Status, store: &Location) -> bool {
    let is_prefix_shared = !store.is_local() && !store.key_prefix().ends_with(OWN_PREFIX_ENDING);
    is_prefix_shared && lock.is_held() && !was_requested(lock)
}

/// Whether a run has left a record. A pause doesn't count, because `pause '*'` in earlier versions
/// gave one to every key.
fn was_requested(lock: &Status) -> bool {
    lock.slots.iter().any(Slot::is_known)
        || lock.last_run.is_some()
        || !lock.waiters.is_empty()
        || lock.skips > 0
        || lock.schedule.is_some()
}
