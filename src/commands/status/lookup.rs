//! Reads the locks that `tasklock status` was asked about.

use std::collections::BTreeMap;

use wildmatch::WildMatch;

use super::sections::Sections;
use crate::cli::StatusArgs;
use crate::commands::client::{Client, Unreadable, retry_within};
use crate::config::{DeclaredSchedule, Settings};
use crate::model::{Detail, Due, LockName, Status, StoreError};
use crate::output::tokens;
use crate::store::{self, Listed};

/// The result of looking up a lock name. A pattern yields one result for each matching lock.
pub enum Lookup {
    Lock {
        lock: Box<Status>,
        /// This is `None` unless the lock has a schedule that this host can read.
        due: Option<Due>,
    },
    /// For `--late`, a lock that only has a schedule at this `place` in the configuration.
    Unrequested {
        lock: Box<Status>,
        place: String,
        has_records: bool,
    },
    /// Like `Unrequested`, but no `status --late --alert` has seen the section yet.
    Unseen {
        schedule: String,
        place: String,
    },
    /// Like `Unrequested`, but the schedule has this `mistake`.
    InvalidSchedule {
        lock: Box<Status>,
        mistake: String,
    },
    /// The pattern matches no lock, or with `--late`, none that has a schedule.
    NoMatch {
        is_store_in_memory: bool,
    },
    Unreadable(StoreError),
}

impl Lookup {
    pub fn found(lock: Status) -> Lookup {
        Lookup::Lock {
            due: Due::of(&lock),
            lock: Box::new(lock),
        }
    }

    fn late_job(&mut self) -> Option<&mut Status> {
        match self {
            Lookup::Lock {
                lock,
                due: Some(due),
            } if due.is_late => Some(lock),
            _ => None,
        }
    }

    pub(super) fn status(&self) -> Option<&Status> {
        match self {
            Lookup::Lock { lock, .. }
            | Lookup::Unrequested { lock, .. }
            | Lookup::InvalidSchedule { lock, .. } => Some(lock),
            Lookup::Unseen { .. } | Lookup::NoMatch { .. } | Lookup::Unreadable(_) => None,
        }
    }
}

/// The last error. If the store as a whole has failed, this is the reason.
pub(super) fn store_error<'a>(
    lookups: impl DoubleEndedIterator<Item = &'a Lookup>,
) -> Option<&'a StoreError> {
    lookups.rev().find_map(|lookup| match lookup {
        Lookup::Unreadable(error) => Some(error),
        _ => None,
    })
}

/// Reads the locks in command-line order. One unreadable lock doesn't hide the others. Any other error
/// ends the search, because during an outage each remaining name would wait for the full timeout.
pub(super) fn look_up(
    names: &[LockName],
    args: &StatusArgs,
    settings: &Settings,
    client: &mut Client,
) -> Vec<(LockName, Lookup)> {
    let mut lookups = Vec::new();
    for name in names {
        let timeout = client.timeout();
        let mut read = || {
            if name.is_pattern() {
                read_matching(name, args, settings, client)
            } else {
                read_named(name, args, client)
            }
        };

        // A restart of Redis that the jobs ride out is no reason for an alert.
        let found = if args.alert {
            retry_within(timeout, |_| read())
        } else {
            read()
        };

        match found {
            Ok(found) => {
                if found
                    .iter()
                    .all(|(_, lookup)| matches!(lookup, Lookup::Unseen { .. }))
                {
                    let is_store_in_memory = settings.location.is_in_memory();
                    lookups.push((name.clone(), Lookup::NoMatch { is_store_in_memory }));
                }
                lookups.extend(found);
            }
            Err(error) => {
                let can_continue = error.is_about_one_lock;
                lookups.push((tokens::conceal(name), Lookup::Unreadable(error)));
                if !can_continue {
                    break;
                }
            }
        }
    }
    lookups
}

fn read_named(
    name: &LockName,
    args: &StatusArgs,
    client: &mut Client,
) -> store::Result<Vec<(LockName, Lookup)>> {
    let locks = client
        .find(name, detail(args), Unreadable::Fail)?
        .into_iter();
    Ok(locks
        .map(|(name, lock)| (name, Lookup::found(lock)))
        .collect())
}

fn read_matching(
    pattern: &LockName,
    args: &StatusArgs,
    settings: &Settings,
    client: &mut Client,
) -> store::Result<Vec<(LockName, Lookup)>> {
    // The participants are slow to read, and the text of `--late` only mentions those of a late job.
    let starts_with_summaries = args.late && !args.json;
    let detail = if starts_with_summaries {
        Detail::Summary
    } else {
        detail(args)
    };

    let listing: Vec<Listed>;
    let mut lookups = Vec::new();
    if args.late {
        let declared = settings.declared_schedules();
        let names = declared
            .iter()
            .map(|section| section.name.clone())
            .collect();
        listing = client.send(|store, timeout| {
            store.list_scheduled(pattern.as_str(), &names, detail, timeout)
        })?;

        match matching_sections(pattern, &listing, declared).watch(args.alert, client) {
            Ok(sections) => lookups = sections,
            Err(error) if error.is_outage() => return Err(error),
            // A user who has no access to the sections' clocks can still check the other jobs.
            Err(_) => {}
        }
    } else {
        listing = client
            .send(|store, timeout| store.list(pattern.as_str(), detail, timeout)?.collect())?;
    }

    for listed in listing {
        match listed {
            Listed::Lock(_, lock) if args.late && lock.schedule.is_none() => {}
            Listed::Lock(name, lock) => lookups.push((name, Lookup::found(lock))),
            Listed::Unreadable(name, error) => lookups.push((name, Lookup::Unreadable(error))),
        }
    }

    // Neither the sections nor lock files with hashed names are in place yet.
    lookups.sort_by(|(first, _), (second, _)| first.cmp(second));

    if starts_with_summaries {
        add_participants_of_late_jobs(&mut lookups, client);
    }
    Ok(lookups)
}

/// `listing` includes each recorded lock that has a section and matches `pattern`.
fn matching_sections(
    pattern: &LockName,
    listing: &[Listed],
    declared: Vec<DeclaredSchedule>,
) -> Sections {
    let pattern = WildMatch::new(pattern.as_str());
    let recorded = BTreeMap::from_iter(listing.iter().map(|listed| match listed {
        Listed::Lock(name, _) | Listed::Unreadable(name, _) => (name, listed),
    }));

    let mut sections = Sections::default();
    for section in declared {
        if pattern.matches(section.name.as_str()) {
            match recorded.get(&section.name) {
                None => sections.add(section, None),
                Some(Listed::Lock(_, lock)) => sections.add(section, Some(lock)),
                // This lock fails the check anyway.
                Some(Listed::Unreadable(..)) => {}
            }
        }
    }
    sections
}

/// Gives up at the first error, because the summary is enough to report a job.
fn add_participants_of_late_jobs(lookups: &mut [(LockName, Lookup)], client: &mut Client) {
    for (name, lookup) in lookups {
        if let Some(lock) = lookup.late_job() {
            match client.send(|store, timeout| store.status(name, Detail::Participants, timeout)) {
                Ok(detailed) => {
                    lock.participants = detailed.participants;
                    lock.inferred_participants = detailed.inferred_participants;
                }
                Err(_) => return,
            }
        }
    }
}

/// Finds out which late jobs are running and have saved output, so that the advice can point to it.
pub(super) fn find_output_of_late_jobs(lookups: &mut [(LockName, Lookup)], client: &mut Client) {
    for (name, lookup) in lookups {
        let Some(lock) = lookup.late_job().filter(|lock| lock.is_held()) else {
            continue;
        };

        let live = match client.send(|store, timeout| store.saved_output(name, timeout)) {
            Ok(saved) => saved.live,
            // Each further request would only delay the alert.
            Err(error) if error.is_outage() => return,
            Err(_) => None,
        };
        for slot in &mut lock.slots {
            slot.has_saved_output = live.as_ref().is_some_and(|live| live.fence == slot.fence);
        }
    }
}

fn detail(args: &StatusArgs) -> Detail {
    // Counting hosts also requires the history, because hosts that run tasklock older than 0.4
    // aren't recorded anywhere else.
    match (args.max_age, args.min_hosts) {
        (Some(max_age), Some(_)) => Detail::Recent(max_age),
        _ => Detail::Participants,
    }
}
