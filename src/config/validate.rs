//! Checks that the options of a run fit together.
//!
//! Runs, `tasklock config` and `tasklock doctor` all call [`validate`], so the two subcommands refuse
//! whatever a run would refuse. A new rule about a combination of options belongs here.

use std::time::Duration;

use jiff::Timestamp;

use super::merged::Merged;
use super::monitoring;
use crate::cli::options::{self, RunOptions, WaitArgs};
use crate::cli::{UnknownPeriod, conflict_remedy};
use crate::model::lease::Timing;
use crate::model::{Failure, OnUnavailable};
use crate::store::Location;
use crate::sys::Signal;

/// When a lock expires, which limits the time for stopping its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreKind {
    /// A lock file never expires.
    LockFiles,
    /// A lock in Redis expires after its ttl.
    Redis,
}

impl StoreKind {
    pub(super) fn of(location: &Location) -> StoreKind {
        if location.is_local() {
            StoreKind::LockFiles
        } else {
            StoreKind::Redis
        }
    }
}

/// Why the options are being validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To acquire the lock.
    Acquire,
    /// To check the configuration, with a command line that can't have options such as `--wait`.
    Inspect {
        /// Whether `replace` is a mistake unless the configuration also sets `wait`.
        needs_wait: bool,
    },
}

/// Computes the timeouts for a run with these `options`, which were parsed from `merged`. Fails if
/// the options contradict each other.
pub(super) fn validate(
    options: &RunOptions,
    merged: &Merged,
    store: StoreKind,
    purpose: Purpose,
) -> Result<Timing, Failure> {
    check_conflicts(merged)?;
    let timing = timing(options, merged, store)?;
    check_on_unavailable(options, merged)?;
    check_slots(options, merged)?;
    check_once_since(options, merged, purpose)?;

    // This fails if it needs a time zone that this host doesn't have.
    options.schedule.schedule()?;

    monitoring::check_late_after(merged)?;
    check_replace(&options.wait, merged, purpose)?;
    Ok(timing)
}

/// Refuses two options that are declared to conflict. clap has already checked the command line on
/// its own, so at least one of the two comes from elsewhere and gets the blame.
fn check_conflicts(merged: &Merged) -> Result<(), Failure> {
    for option in options::all() {
        let Some(origin) = merged.origin(option) else {
            continue;
        };
        let Some(other) = option.conflict().and_then(|other| merged.origin(other)) else {
            continue;
        };

        let (blamed, other) = if origin.is_command_line() {
            (other, origin)
        } else {
            (origin, other)
        };
        let remedy = conflict_remedy([blamed.option.key, other.option.key]);
        let message = format!("{blamed} cannot be used with {other}: {remedy}");
        return Err(Failure::config(message));
    }
    Ok(())
}

/// Computes the timeouts. Fails if the ttl leaves too little time to stop the command before a lease
/// in Redis expires.
pub(super) fn timing(
    options: &RunOptions,
    merged: &Merged,
    store: StoreKind,
) -> Result<Timing, Failure> {
    // If the stop signal is itself SIGKILL, there is no grace period.
    let kill_after = match options.child.signal {
        Signal::KILL => Some(Duration::ZERO),
        _ => options.child.kill_after,
    };
    let store_timeout = options.store.store_timeout;
    if store == StoreKind::LockFiles {
        return Ok(Timing::for_lock_file(kill_after, store_timeout));
    }

    Timing::for_lease(options.locking.ttl, kill_after, store_timeout).map_err(|error| {
        // Any of these three options could be at fault. Blame one from the command line if
        // possible, because the configuration files may be valid on their own.
        let involved = [&options::TTL, &options::KILL_AFTER, &options::STORE_TIMEOUT];
        let origins = involved.map(|option| merged.origin(option));
        let mut origins = origins.into_iter().flatten();
        let on_command_line = origins.clone().find(|origin| origin.is_command_line());

        match on_command_line.or(origins.next()) {
            Some(origin) => origin.failure(error),
            None => Failure::usage(error.to_string()).about(options::TTL.key),
        }
    })
}

/// Refuses `--on-unavailable run` together with options that depend on the store. Without the
/// store, tasklock can't assign a slot, or tell whether the work is already done or outdated.
fn check_on_unavailable(options: &RunOptions, merged: &Merged) -> Result<(), Failure> {
    let conflicting = if options.wait.slots.is_some() || options.schedule.runs_only_once() {
        "--slots, --once-since, --once-per or --once-key"
    } else if options.wait.sequence.is_some() {
        "--sequence"
    } else {
        return Ok(());
    };

    if options.locking.on_unavailable == OnUnavailable::Run
        && let Some(origin) = merged.origin(&options::ON_UNAVAILABLE)
    {
        return Err(origin.failure(format!("\"run\" cannot be combined with {conflicting}")));
    }
    Ok(())
}

/// Refuses a `--once-*` option with more than one slot. Work only counts as done once it has succeeded,
/// so every free slot could start it again until then.
fn check_slots(options: &RunOptions, merged: &Merged) -> Result<(), Failure> {
    if options.wait.slots.unwrap_or(1) == 1 || !options.schedule.runs_only_once() {
        return Ok(());
    }
    let once = merged
        .get(&options::ONCE_KEY)
        .or(merged.get_choice(&options::ONCE_PER));
    let (Some(once), Some(slots)) = (once, merged.origin(&options::SLOTS)) else {
        return Ok(());
    };

    let once = &once.origin;
    let blamed = if once.is_command_line() { slots } else { once };
    Err(blamed.blame(format!(
        "{once} cannot be used with {slots}, because the same work could run twice at once: give each \
         piece of work its own lock, and nest the pool inside, as in \"tasklock --name WORK --{} … -- \
         tasklock --name POOL --slots N --wait forever -- COMMAND\"",
        once.option.key
    )))
}

/// Refuses a `--once-since` that doesn't say when the current period began.
fn check_once_since(
    options: &RunOptions,
    merged: &Merged,
    purpose: Purpose,
) -> Result<(), Failure> {
    let Err(problem) = options.schedule.once_since(Timestamp::now()) else {
        return Ok(());
    };
    let since = merged.origin(&options::ONCE_SINCE);
    let schedule = merged.origin(&options::SCHEDULE);

    match (&problem, since, schedule) {
        // A section may leave the schedule to the job's command line, so that is where it is missing.
        (UnknownPeriod::NoSchedule, ..) if purpose != Purpose::Acquire => Ok(()),
        (UnknownPeriod::NoSchedule, Some(since), _) => {
            Err(Failure::usage(format!("{since} {problem}")).about(options::SCHEDULE.key))
        }
        (UnknownPeriod::AmbiguousDays { .. } | UnknownPeriod::NeverDue, _, Some(schedule)) => {
            Err(schedule.failure(problem))
        }
        _ => Err(Failure::config(problem.to_string())),
    }
}

/// Refuses `--replace` without `--wait`, because the replaced runs need time to make way.
pub(super) fn check_replace(
    wait: &WaitArgs,
    merged: &Merged,
    purpose: Purpose,
) -> Result<(), Failure> {
    let Some(origin) = merged.origin(&options::REPLACE) else {
        return Ok(());
    };
    if wait.waits() {
        return Ok(());
    }

    match purpose {
        Purpose::Acquire => {
            let failure = Failure::usage(format!("{origin} needs --wait, as in --wait 10m"));
            if origin.is_command_line() {
                Err(failure.about(options::REPLACE.key))
            } else {
                Err(failure.about(options::WAIT.key))
            }
        }
        Purpose::Inspect { needs_wait: true } => Err(Failure::config(format!(
            "{origin} needs wait, as in wait = \"10m\""
        ))),
        Purpose::Inspect { .. } => Ok(()),
    }
}
