//! How a run reacts if the lock isn't free, or if something goes wrong with its store.

use std::time::Duration;

/// How long to wait for a lock that isn't free (`--wait`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// Try once, without joining the queue.
    #[default]
    No,
    For(Duration),
    Forever,
}

/// What to do with a running command if the lock is lost (`--on-lost`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OnLost {
    #[default]
    Stop,
    Continue,
}

/// What to do if the store can't be reached before the command starts (`--on-unavailable`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OnUnavailable {
    #[default]
    Fail,
    // Run the command without the lock.
    Run,
    Skip,
}
