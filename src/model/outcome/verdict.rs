//! What `--dry-run` finds out.

use crate::model::{Skip, Slot, StoreError};

/// What a run would do if it were started now.
#[derive(Clone, Debug)]
pub enum Verdict {
    Run,
    /// The store is unreachable, and the run has `--on-unavailable run`.
    RunWithoutLock(StoreError),
    Wait {
        reason: Skip,
        displaced: Displaced,
    },
    Skip(Skip),
}

/// The runs that `--replace` would displace.
#[derive(Clone, Debug, Default)]
pub struct Displaced {
    /// The slots whose holders would be stopped, or whose reservation would be cancelled.
    pub slots: Vec<Slot>,
    /// Whether there are waiters, of which the older ones would give up.
    pub has_waiters: bool,
}
