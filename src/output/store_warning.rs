//! Turns a store's warnings into messages.

use tracing::warn;

use super::log::ALWAYS;
use crate::model::{EventCode, StoreWarning};
use crate::text::printable;

/// Logs `warning`. Warnings with the target [`ALWAYS`] are shown even with `--quiet`.
pub fn log_store_warning(warning: StoreWarning) {
    match warning {
        StoreWarning::ReloadFailed(error) => warn!(
            target: ALWAYS,
            event = EventCode::ConfigIgnored.as_str(),
            "{error}; the earlier settings stay in use"
        ),

        StoreWarning::FewReplicas { name, shortfall } => warn!(
            event = EventCode::FewReplicas.as_str(),
            "\"{name}\" is on fewer replicas than requested ({shortfall}): the command keeps \
             running, but if that server fails, another run can start"
        ),

        StoreWarning::LockFileReplaced { name } => warn!(
            target: ALWAYS,
            event = EventCode::Overlap.as_str(),
            "another user has replaced the lock file of \"{name}\": the command keeps running, but \
             a second job may be running beside it"
        ),

        StoreWarning::RunningBeside { name, other } => warn!(
            target: ALWAYS,
            event = EventCode::Overlap.as_str(),
            "the records of \"{name}\" were lost, and {other} has taken the lock: the command keeps \
             running beside it, because that user may not stop this run"
        ),

        StoreWarning::ResultOnFewReplicas { name, shortfall } => warn!(
            event = EventCode::FewReplicas.as_str(),
            "the result of \"{name}\" is recorded on fewer replicas than requested ({shortfall}): if \
             that server fails, later runs won't know of it"
        ),

        StoreWarning::HistoriesShortened { directory } => warn!(
            event = EventCode::DiskFull.as_str(),
            "no space is left in {}: shortened older histories",
            printable::path(&directory)
        ),

        StoreWarning::ReserveKept { directory } => warn!(
            event = EventCode::DiskFull.as_str(),
            "little space is left in {}: deleted the oldest history",
            printable::path(&directory)
        ),

        StoreWarning::RecordsDeleted { directory, names } => warn!(
            target: ALWAYS,
            event = EventCode::DiskFull.as_str(),
            "no space is left in {}: deleted the history of \"{}\", including the last success",
            printable::path(&directory),
            names.join("\", \"")
        ),
    }
}
