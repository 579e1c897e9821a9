//! Watches the jobs that have a schedule in the configuration, but that no run has requested.
//!
//! Such a lock has no record to count from, and must not get one from a check. So `status --late --alert`
//! notes when it first saw the lock's section, among the reported problems of `{alerts}`.

use tracing::info;

use super::Lookup;
use crate::commands::client::Client;
use crate::config::DeclaredSchedule;
use crate::model::limits::KEPT_DAYS;
use crate::model::{EventCode, LockName, Reported, expiry_in_days};
use crate::notify::digest;

/// The sections that a check covers.
#[derive(Default)]
pub struct Sections {
    unrequested: Vec<DeclaredSchedule>,
    /// The locks of which the store has a record, so that their sections no longer matter.
    recorded: Vec<LockName>,
}

impl Sections {
    pub fn add(&mut self, section: DeclaredSchedule, is_recorded: bool) {
        if is_recorded {
            self.recorded.push(section.name);
        } else {
            self.unrequested.push(section);
        }
    }

    /// Starts the clock of each section that is new. Also drops the clocks of the recorded locks, so that
    /// a later `tasklock forget` starts them afresh.
    pub fn record_sightings(&self, reported: &mut Reported, now: u64) {
        for name in &self.recorded {
            reported.reset(&id_prefix(name));
        }
        for section in &self.unrequested {
            reported.record_sighting(&id(section), now, expiry_in_days(KEPT_DAYS, now));
        }
    }

    /// The unrequested locks whose clocks are running.
    pub fn look_up(&self, reported: &Reported, now: u64) -> Vec<(LockName, Lookup)> {
        let look_up = |section: &DeclaredSchedule| {
            let seen_at = reported.made_at(&id(section), now)?;
            let lookup = Lookup::Unrequested {
                lock: Box::new(section.schedule.before_first_request(seen_at, now)?),
                place: section.place.clone(),
            };
            Some((section.name.clone(), lookup))
        };
        self.unrequested.iter().filter_map(look_up).collect()
    }

    /// Does the above in the store, for all sections at once. Without `may_write`, this only reads.
    ///
    /// A user who has no access to the clocks can still check the other jobs, so an error isn't fatal.
    pub(super) fn watch(&self, may_write: bool, client: &mut Client) -> Vec<(LockName, Lookup)> {
        let alerts = LockName::for_alerts();

        if may_write && !(self.unrequested.is_empty() && self.recorded.is_empty()) {
            let mut record = |reported: &mut Reported, now| self.record_sightings(reported, now);
            let recorded =
                client.send(|store, timeout| store.change_reported(&alerts, &mut record, timeout));
            if let Err(error) = recorded {
                info!(
                    event = EventCode::NotifyNotRemembered.as_str(),
                    "cannot watch new jobs: {error}"
                );
            }
        }
        if self.unrequested.is_empty() {
            return Vec::new();
        }

        match client.send(|store, timeout| store.reported(&alerts, timeout)) {
            Ok((reported, now)) => self.look_up(&reported, now),
            Err(_) => Vec::new(),
        }
    }
}

/// The ID includes the schedule and its zone, so that hosts that disagree don't restart each other's clocks.
fn id(section: &DeclaredSchedule) -> String {
    id_prefix(&section.name) + &digest(section.schedule.text().as_bytes())
}

fn id_prefix(name: &LockName) -> String {
    format!("section-{}", digest(name.as_str().as_bytes()))
}
