//! The `tasklock doctor` check for the local store, which keeps lock files in a directory.

use std::path::Path;

use super::rehearsal::rehearse_run;
use super::{Finding, Level};
use crate::config::{Settings, lock_file_scope};
use crate::model::{Claim, Detail, LockName, StoreErrorKind};
use crate::store;
use crate::store::local::{default_directory, find_inaccessible_file};
use crate::sys::{file, file_system};
use crate::text::printable;

/// Does a trial run on the throwaway lock in `claim`, and then examines the lock directory.
/// `configured` is the directory from the store's URL, or `None` for the user's private directory.
/// `lock` is the lock that the user has asked about, if any.
pub fn examine(
    configured: Option<&Path>,
    lock: Option<&LockName>,
    claim: &Claim,
    settings: &Settings,
) -> store::Result<Finding> {
    rehearse_run(&settings.location, claim, settings.store_timeout)?;

    // Don't log warnings about the directory here, because the trial run has already logged them.
    let directory = match configured {
        Some(directory) => directory.to_owned(),
        None => default_directory()?,
    };
    let shown = printable::path(&directory);

    // The trial run has used files of its own, so it says nothing about those that already exist.
    if let Some(path) = find_inaccessible_file(&directory, lock) {
        let problem = format!(
            "this user cannot use {}, so runs of that lock fail",
            printable::path(&path)
        );
        let advice = "give the lock's files the owner and the permissions of their directory";
        let level = if lock.is_some() {
            Level::Error(StoreErrorKind::Denied.into())
        } else {
            Level::Warning
        };
        return Ok(Finding::new(level, problem, advice));
    }

    if let Some(name) = lock {
        let mut store = settings.location.open(|_| {});
        store
            .admin()
            .status(name, Detail::Summary, settings.store_timeout)?;
    }

    if file::is_file_system_full(&directory) {
        return Ok(Finding::warning(
            format!("no space is left in {shown}: jobs that need a new lock file cannot start"),
            "free some space, but leave files that end in .lock or .tasklock",
        ));
    }

    let reach = match configured {
        None => format!("the locks apply only to this user {}", lock_file_scope()),
        Some(_) => format!("the locks are shared by everyone who can write to {shown}"),
    };
    Ok(match file_system::kind(&directory) {
        file_system::Kind::Network => Finding::warning(
            format!("{shown} is on a network file system, which may lose locks"),
            "use a local directory, or use Redis to share locks between hosts",
        ),
        // This isn't a warning, because most jobs don't need their records to survive a reboot.
        file_system::Kind::Memory => Finding::new(
            Level::Note,
            format!(
                "{reach}, and are kept in memory, so a reboot deletes their schedules, history and successes"
            ),
            "to keep them, set url to a directory on disk: local:/DIR",
        ),
        file_system::Kind::Other => Finding::ok(reach),
    })
}
