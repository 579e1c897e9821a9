//! Keeps the records that prevent repeated work out of a default lock directory that a reboot empties.
//!
//! A copy on disk is no alternative, because it would go stale unnoticed whenever it can't be written.

use super::merged::Merged;
use super::settings::Settings;
use crate::cli::Command;
use crate::cli::options::{ONCE_KEY, ONCE_SINCE, RunOption, SEQUENCE};
use crate::model::Failure;
use crate::store::Location;

/// How to get a lock directory on disk. Moving only one lock would also move the locks that are nested in it,
/// away from their other users.
pub(super) const REMEDY: &str = "run install -d -m 700 \"$HOME/.local/state/tasklock\", and pass \
    --url \"local:$HOME/.local/state/tasklock\" to every tasklock that uses the default directory";

pub(super) static OF_RUN: [&RunOption; 3] = [&ONCE_KEY, &ONCE_SINCE, &SEQUENCE];

/// Says which of these `options` would lose its record in `location` at the next reboot. A directory
/// that the user has named is the user's choice.
pub(super) fn find_problem(
    options: &[&'static RunOption],
    merged: &Merged,
    location: &Location,
) -> Option<String> {
    let origin = options.iter().find_map(|option| merged.origin(option))?;
    let is_erased = matches!(location, Location::Local(None)) && location.is_in_memory();
    is_erased.then(|| {
        format!("{origin} needs a record that survives a reboot, but the default lock directory is in memory")
    })
}

impl Settings {
    /// Fails if a reboot would let `command` repeat finished work, or deploy an outdated build.
    pub fn refuse_records_in_memory(&self, command: &Command) -> Result<(), Failure> {
        let options: &[&RunOption] = match command {
            Command::Run(_) => &OF_RUN,
            Command::Acquire(_) => &[&SEQUENCE],
            _ => &[],
        };
        match find_problem(options, &self.merged, &self.location) {
            Some(problem) => Err(Failure::config(format!("{problem}: {REMEDY}"))),
            None => Ok(()),
        }
    }
}
