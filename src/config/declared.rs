//! Finds the schedules in the `[lock.NAME]` sections, which tell `status --late` of jobs that have never run.

use std::collections::BTreeSet;
use std::path::Path;

use super::file::{ConfigFile, SYSTEM_FILE};
use super::layers::Layers;
use super::monitoring;
use super::setting::Source;
use super::settings::Settings;
use super::store::uses_store;
use crate::cli::options;
use crate::model::{LockName, Schedule};
use crate::store::Location;
use crate::text::printable;

/// A schedule in a lock's section, which is a promise that the job is going to run.
#[derive(Clone, Debug)]
pub struct DeclaredSchedule {
    pub name: LockName,
    /// The schedule, or a message that says where and why it is invalid.
    pub schedule: Result<Schedule, String>,
    /// The file and the line, as in `/etc/tasklock/config.toml:7`.
    pub place: String,
}

impl Settings {
    /// The schedules of the sections whose jobs would use the store of these settings.
    pub fn declared_schedules(&self) -> Vec<DeclaredSchedule> {
        // The jobs don't see our own `--url` or `--key-prefix`, and may not need the fallbacks that we did.
        let stages = self.layers.stages_for_jobs();
        let Some(last_stage) = stages.last() else {
            return Vec::new();
        };
        let uses_our_store = |layers, lock| uses_store(layers, lock, &self.location);

        // Parsing the same URL for each of a thousand sections would be slow.
        let is_common_store_ours = uses_our_store(last_stage, None);

        let files = stages.iter().flat_map(Layers::files);
        let mut declared = Vec::new();
        for lock in BTreeSet::from_iter(files.flat_map(ConfigFile::locks)) {
            let with_url = stages.iter().find(|layers| layers.has_url(Some(lock)));
            let layers = with_url.unwrap_or(last_stage);

            let is_ours = if layers.changes_store(Some(lock)) {
                uses_our_store(layers, Some(lock))
            } else {
                is_common_store_ours
            };
            if is_ours {
                declared.extend(read_schedule(layers, lock, &self.location));
            }
        }
        declared
    }
}

fn read_schedule(layers: &Layers, lock: &str, store: &Location) -> Option<DeclaredSchedule> {
    if !layers.section_sets(Some(lock), &[&options::SCHEDULE]) {
        return None;
    }
    let setting = layers.winner(&options::SCHEDULE, Some(lock))?;
    let Source::File { path, line } = &setting.origin.source else {
        return None;
    };
    let schedule = monitoring::schedule(layers.merge(Some(lock)).ok()?).transpose()?;

    // Each user has a default lock directory, and the system-wide file doesn't say whose job this is.
    if matches!(store, Location::Local(None)) && path == Path::new(SYSTEM_FILE) {
        return None;
    }

    Some(DeclaredSchedule {
        name: lock.parse().ok()?,
        schedule: schedule.map_err(|mistake| monitoring::masked(&mistake)),
        place: format!("{}:{line}", printable::path(path)),
    })
}
