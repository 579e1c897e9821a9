//! Problems that a store works around, but that the user should hear about.

use std::path::PathBuf;

use crate::model::{Holder, LockName};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreWarning {
    /// The server refused our credentials, and reloading the configuration failed with this
    /// message. The store keeps using its old settings.
    ReloadFailed(String),
    /// A renewal was acknowledged by fewer replicas than `--replicas` requires. The run keeps the lock.
    FewReplicas {
        name: LockName,
        /// A message that says how many replicas of which server acknowledged the renewal.
        shortfall: String,
    },
    /// Another user has replaced the lock file that this run holds. Only trusted users can stop a run
    /// that way, so the run goes on.
    LockFileReplaced { name: LockName },
    /// The lock's records were lost, and another user's run was granted the lock in the meantime. The
    /// run goes on for the same reason.
    RunningBeside { name: LockName, other: Holder },
    /// The run's result was acknowledged by fewer replicas than `--replicas` requires.
    ResultOnFewReplicas { name: LockName, shortfall: String },
    /// The lock directory's file system was full, so we shortened the histories of other locks.
    HistoriesShortened { directory: PathBuf },
    /// The disk was nearly full, so old records were deleted to leave room for other programs.
    ReserveKept { directory: PathBuf },
    /// The lock directory's file system was full, so we deleted all records of the locks in
    /// `names`. None of those locks was held.
    RecordsDeleted {
        directory: PathBuf,
        names: Vec<String>,
    },
}
