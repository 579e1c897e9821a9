//! Everything that follows from a lock's [`Diagnosis`]: the line that `status` prints, the entry in an
//! alert, the position of that entry, and the fingerprint that holds back its repeats.

use super::Lookup;
use super::diagnosis::{Diagnosis, Health};
use crate::cli::StatusArgs;
use crate::commands::NO_LOCK_FOUND;
use crate::model::{Due, LockName, Status, StoreTime};
use crate::notify::{ChecklistEntry, Fingerprint, quoted_name};
use crate::output::describe::{self, Advice, alert};
use crate::output::nagios::{Level, Line};
use crate::output::time::store_minute;
use crate::output::tokens::Tokens;
use crate::store::Location;

/// The result of checking one lock.
pub struct Check<'a> {
    pub name: &'a LockName,
    pub lookup: &'a Lookup,
    pub diagnosis: Diagnosis<'a>,
}

/// The order of the locks in an alert.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Urgency {
    Unreadable,
    NeverSucceeded,
    LastSucceededAt(StoreTime),
    /// This comes last, because a daemon that is running can only lack its standby.
    Running,
}

impl<'a> Check<'a> {
    pub fn all(args: &StatusArgs, lookups: &'a [(LockName, Lookup)]) -> Vec<Check<'a>> {
        let checks = lookups.iter().map(|(name, lookup)| Check {
            name,
            lookup,
            diagnosis: Diagnosis::of(args, lookup),
        });
        checks.collect()
    }

    pub(super) fn level(&self) -> Level {
        match &self.diagnosis {
            Diagnosis::Unseen { .. } => Level::Pending,
            Diagnosis::OnTime { .. } => Level::Ok,
            Diagnosis::Unrequested { due, .. } if !due.is_late => Level::Ok,
            Diagnosis::Health(health) if health.is_working && health.shortfall.is_none() => {
                Level::Ok
            }
            Diagnosis::Unreadable { .. } => Level::Unknown,
            _ => Level::Warning,
        }
    }

    /// The line for standard output. `hint` is a clause about an unknown name, or is empty.
    pub(super) fn line(&self, hint: &str) -> Line {
        let mut text = format!("{}: {}{hint}", self.name, self.description());

        let advice = match &self.diagnosis {
            Diagnosis::Late { cause, .. } => cause.advice(),
            Diagnosis::Unrequested { due, .. } => due.is_late.then_some(Advice::Unrequested),
            _ => None,
        };
        if let Some(advice) = advice {
            text += &format!("; {}", advice.for_lock(self.name));
        }
        if let Diagnosis::Late { lock, .. } = self.diagnosis {
            text += &describe::late_job_background(lock);
        }

        Line {
            level: self.level(),
            text,
        }
    }

    /// What was found, in full. Any text from the store is escaped.
    fn description(&self) -> String {
        match &self.diagnosis {
            Diagnosis::OnTime { lock, due } => describe::not_late(lock, *due),
            Diagnosis::Late { lock, due, cause } => format!(
                "{}, {}{}",
                describe::due(lock, *due),
                describe::why_late(lock, cause),
                pause(lock)
            ),
            Diagnosis::Unrequested {
                lock,
                due,
                place,
                has_records,
            } => describe::unrequested(lock, *due, place, *has_records) + &pause(lock),
            Diagnosis::Unseen { schedule, place } => describe::unseen(schedule, place),
            Diagnosis::InvalidSchedule { mistake } => (*mistake).to_owned(),
            Diagnosis::Unscheduled {
                has_schedule: true, ..
            } => "this host cannot read its schedule or its time zone".to_owned(),
            Diagnosis::Unscheduled { .. } => {
                "no run with --cron or --schedule is recorded".to_owned()
            }
            Diagnosis::NothingWatched { is_store_in_memory } => {
                let mut text =
                    "no job with --cron or --schedule has run yet, or the store has lost its data"
                        .to_owned();
                if *is_store_in_memory {
                    text += " in a reboot; it is kept in memory, so set url to a directory on disk";
                }
                text
            }
            Diagnosis::Health(health) => describe_health(health),
            Diagnosis::NotFound => NO_LOCK_FOUND.to_owned(),
            Diagnosis::Unreadable { error, .. } => {
                Tokens::probably_in([self.name.as_str()]).hide(&error.message)
            }
        }
    }

    /// The entry in an alert about a check that has failed, as in `"backup" is late (due 02:00): failed on
    /// web1 with exit 3`. The phrases for the reason are in `output/describe/alert.rs`.
    pub(super) fn alert(&self) -> ChecklistEntry {
        let name = quoted_name(self.name);
        let is_late = |due: &Due| format!("{name} is late (due {})", store_minute(due.at));

        let (statement, reason) = match &self.diagnosis {
            Diagnosis::Late { lock, due, cause } => {
                (is_late(due), alert::why_late(lock, *due, cause))
            }
            Diagnosis::Unrequested {
                due, has_records, ..
            } => (is_late(due), alert::why_unrequested(*has_records)),

            Diagnosis::Health(Health {
                lock,
                is_working: true,
                shortfall,
                ..
            }) => (
                format!("{name} has too few hosts"),
                shortfall.clone().unwrap_or_default() + &alert::pause(lock),
            ),
            Diagnosis::Health(health) if health.is_daemon => (
                format!("{name} is not running"),
                alert::why_idle(health.lock),
            ),
            Diagnosis::Health(health) => (
                format!("{name} is late"),
                alert::why_old(health.lock, health.missed_since),
            ),
            Diagnosis::NotFound => (format!("{name} is late"), self.description()),

            Diagnosis::NothingWatched { .. } => {
                let statement = match self.name.as_str() {
                    "*" => "no job is being watched yet".to_owned(),
                    _ => format!("no job that matches {name} is being watched yet"),
                };
                (statement, self.description())
            }
            Diagnosis::Unreadable {
                error,
                speaks_for_all_jobs,
            } => {
                let statement = if !speaks_for_all_jobs {
                    format!("{name} could not be read")
                } else if error.is_unavailable() {
                    "jobs cannot get their locks".to_owned()
                } else {
                    "jobs may be unable to run".to_owned()
                };
                (statement, self.description())
            }
            Diagnosis::InvalidSchedule { .. }
            | Diagnosis::Unscheduled { .. }
            // The next two diagnoses never fail the check, and so never reach an alert.
            | Diagnosis::OnTime { .. }
            | Diagnosis::Unseen { .. } => {
                (format!("{name} could not be checked"), self.description())
            }
        };

        ChecklistEntry {
            name,
            statement,
            reason,
        }
    }

    /// Identifies the problem, so that its repeats can be held back. Only use it with `--late`.
    pub(super) fn fingerprint(&self, store: &Location) -> Option<Fingerprint> {
        let name = self.name;
        match &self.diagnosis {
            Diagnosis::Late { due, .. } | Diagnosis::Unrequested { due, .. } => {
                Some(Fingerprint::late(name, due.counted_from))
            }
            Diagnosis::InvalidSchedule { .. } => Some(Fingerprint::invalid_schedule(name)),
            Diagnosis::Unscheduled { .. } => Some(Fingerprint::unscheduled(name, store)),
            Diagnosis::NothingWatched { .. } => Some(Fingerprint::no_schedules(name)),
            Diagnosis::Unreadable { error, .. } => Some(Fingerprint::of_store(error, store, name)),
            Diagnosis::OnTime { .. }
            | Diagnosis::Unseen { .. }
            | Diagnosis::Health(_)
            | Diagnosis::NotFound => None,
        }
    }

    pub(super) fn urgency(&self) -> Urgency {
        let last_success = match &self.diagnosis {
            Diagnosis::Unreadable { .. } => return Urgency::Unreadable,
            Diagnosis::Health(health) if health.is_daemon && health.is_working => {
                return Urgency::Running;
            }
            Diagnosis::Health(Health { lock, .. }) | Diagnosis::Late { lock, .. } => {
                lock.last_success
            }
            Diagnosis::Unscheduled { last_success, .. } => *last_success,
            _ => None,
        };
        last_success.map_or(Urgency::NeverSucceeded, Urgency::LastSucceededAt)
    }
}

fn describe_health(health: &Health<'_>) -> String {
    let lock = health.lock;
    let mut parts = vec![if health.is_daemon {
        describe::state(lock)
    } else {
        describe::health(lock)
    }];

    if let Some(shortfall) = &health.shortfall {
        parts.push(shortfall.clone());
    } else if !health.is_working {
        // The hosts that are missing or didn't get the lock often explain why the job hasn't run.
        parts.extend(describe::absences(lock, health.missed_since));
    }
    parts.join(", ")
}

/// Returns a clause about the lock's pause, or an empty string if it has none.
fn pause(lock: &Status) -> String {
    match lock.paused() {
        Some(pause) => format!(", {}", describe::paused(pause, lock.now)),
        None => String::new(),
    }
}
