//! Watches the jobs that have a schedule in the configuration, but none in the store.
//!
//! Such a job has no request to count from. So `status --late --alert` notes when it first saw the lock's
//! section, among the reported problems of `{alerts}`, and the section counts until the lock is requested
//! after that time. Any request will do, because `acquire` and a host without the section store no schedule.
//!
//! The time of the first sight is kept in two entries, which [`Clock`] describes.

use tracing::info;

use super::Lookup;
use crate::commands::client::Client;
use crate::config::DeclaredSchedule;
use crate::model::limits::KEPT_DAYS;
use crate::model::{
    Detail, EventCode, LockName, Reported, Schedule, Status, StoreTime, expiry_in_days,
};
use crate::store;
use crate::text::digest;

/// The sections that a check covers.
#[derive(Default)]
pub struct Sections {
    unscheduled: Vec<Section>,
    /// The locks that have a stored schedule, so that their sections no longer matter.
    scheduled: Vec<LockName>,
}

struct Section {
    declared: DeclaredSchedule,
    /// The lock's records, if it has any.
    lock: Option<Status>,
}

#[derive(Clone, Copy)]
enum Clock {
    /// Applies to a lock without records. A check deletes this clock when the lock has records, so it
    /// starts afresh if those records vanish.
    Unrecorded,
    /// Applies to a lock with records. Until the lock has any, this is a copy of the other clock.
    Recorded,
}

impl Sections {
    /// `lock` is `None` if the store has no record of the lock.
    pub fn add(&mut self, declared: DeclaredSchedule, lock: Option<&Status>) {
        if lock.is_some_and(|lock| lock.schedule.is_some()) {
            self.scheduled.push(declared.name);
        } else {
            self.unscheduled.push(Section {
                declared,
                lock: lock.cloned(),
            });
        }
    }

    /// Starts the clocks of each section that is new, and drops those that no longer apply.
    pub fn record_sightings(&self, reported: &mut Reported, now: StoreTime) {
        for name in &self.scheduled {
            drop_clocks(name, reported);
        }

        let until = expiry_in_days(KEPT_DAYS, now);
        for section in &self.unscheduled {
            let seen_at = section.first_seen_at(reported, now).unwrap_or(now);

            reported.record_sighting(&section.id(Clock::Recorded), seen_at, until);
            if section.lock.is_some() {
                reported.reset(&id_prefix(Clock::Unrecorded, &section.declared.name));
            } else {
                reported.record_sighting(&section.id(Clock::Unrecorded), seen_at, until);
            }
        }
    }

    /// The locks whose sections count, or will count once a check has seen them.
    pub fn look_up(&self, reported: &Reported, now: StoreTime) -> Vec<(LockName, Lookup)> {
        let look_up = |section: &Section| {
            Some((
                section.declared.name.clone(),
                section.look_up(reported, now)?,
            ))
        };
        self.unscheduled.iter().filter_map(look_up).collect()
    }

    /// Does the above in the store, for all sections at once. Without `may_write`, this only reads.
    pub(super) fn watch(
        mut self,
        may_write: bool,
        client: &mut Client,
    ) -> store::Result<Vec<(LockName, Lookup)>> {
        if self.unscheduled.is_empty() && (self.scheduled.is_empty() || !may_write) {
            return Ok(Vec::new());
        }

        let (mut reported, mut now) = read_clocks(client)?;
        self.add_past_pauses(&reported, now, client)?;

        if may_write {
            change_clocks(client, |reported, now| self.record_sightings(reported, now));
            (reported, now) = read_clocks(client)?;
        }
        Ok(self.look_up(&reported, now))
    }

    /// A lock whose only record is a pause drops out of the listing when that pause is over, as if it had
    /// been forgotten. So read each unlisted lock whose clocks show that it has had records.
    fn add_past_pauses(
        &mut self,
        reported: &Reported,
        now: StoreTime,
        client: &mut Client,
    ) -> store::Result<()> {
        for section in &mut self.unscheduled {
            let recorded = section.read(Clock::Recorded, reported, now);
            let had_records =
                recorded.is_some() && recorded != section.read(Clock::Unrecorded, reported, now);

            if section.lock.is_none() && had_records {
                let name = &section.declared.name;
                let lock =
                    client.send(|store, timeout| store.status(name, Detail::Summary, timeout))?;
                section.lock = lock.last_user_pause().is_some().then_some(lock);
            }
        }
        Ok(())
    }
}

impl Section {
    /// Returns `None` if the section no longer counts.
    fn look_up(&self, reported: &Reported, now: StoreTime) -> Option<Lookup> {
        let lock = self.lock.clone().unwrap_or_else(|| Status {
            now,
            waiting: Some(0),
            ..Status::default()
        });
        let seen_at = self.first_seen_at(reported, now);

        // A run can't store an invalid schedule, so that job stays unwatched however often it runs.
        let is_valid = self.declared.schedule.is_ok();
        if seen_at.is_some_and(|seen_at| lock.was_requested_since(seen_at)) && is_valid {
            return None;
        }

        let place = self.declared.place.clone();
        Some(match (&self.declared.schedule, seen_at) {
            (Err(mistake), _) => Lookup::InvalidSchedule {
                lock: Box::new(lock),
                mistake: mistake.clone(),
            },
            (Ok(schedule), None) => Lookup::Unseen {
                schedule: schedule.text(),
                place,
            },
            (Ok(schedule), Some(seen_at)) => Lookup::Unrequested {
                has_records: self.lock.is_some(),
                lock: Box::new(schedule.before_first_request(seen_at, lock)?),
                place,
            },
        })
    }

    fn first_seen_at(&self, reported: &Reported, now: StoreTime) -> Option<StoreTime> {
        let unrecorded = self.read(Clock::Unrecorded, reported, now);
        match self.lock {
            Some(_) => self.read(Clock::Recorded, reported, now).or(unrecorded),
            None => unrecorded,
        }
    }

    fn read(&self, clock: Clock, reported: &Reported, now: StoreTime) -> Option<StoreTime> {
        reported.made_at(&self.id(clock), now)
    }

    /// The ID includes the schedule and its zone, so that hosts that disagree don't restart each other's
    /// clocks. An invalid schedule counts as empty.
    fn id(&self, clock: Clock) -> String {
        let schedule = self.declared.schedule.as_ref().map(Schedule::text);
        id_prefix(clock, &self.declared.name) + &digest(schedule.unwrap_or_default().as_bytes())
    }
}

/// Makes the next check see the section of the lock `name` for the first time.
pub fn restart_clocks(name: &LockName, client: &mut Client) {
    change_clocks(client, |reported, _| drop_clocks(name, reported));
}

fn drop_clocks(name: &LockName, reported: &mut Reported) {
    reported.reset(&id_prefix(Clock::Unrecorded, name));
    reported.reset(&id_prefix(Clock::Recorded, name));
}

fn read_clocks(client: &mut Client) -> store::Result<(Reported, StoreTime)> {
    client.send(|store, timeout| store.reported(&LockName::for_alerts(), timeout))
}

/// An error isn't fatal, because a user who can't write can still check the jobs.
fn change_clocks(client: &mut Client, mut change: impl FnMut(&mut Reported, StoreTime)) {
    let alerts = LockName::for_alerts();
    if let Err(error) =
        client.send(|store, timeout| store.change_reported(&alerts, &mut change, timeout))
    {
        info!(
            event = EventCode::NotifyNotRemembered.as_str(),
            "cannot watch new jobs: {error}"
        );
    }
}

fn id_prefix(clock: Clock, name: &LockName) -> String {
    let kind = match clock {
        Clock::Unrecorded => "section",
        Clock::Recorded => "seen",
    };
    format!("{kind}-{}", digest(name.as_str().as_bytes()))
}
