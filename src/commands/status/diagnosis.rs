//! Decides what a check has found out about one lock. `check.rs` turns that into a line and an alert.

use super::Lookup;
use crate::cli::StatusArgs;
use crate::model::attendance::Attendance;
use crate::model::{Due, Status, StoreError, StoreTime};
use crate::output::describe::{self, Cause};

pub enum Diagnosis<'a> {
    /// With `--late`, the job isn't late.
    OnTime { lock: &'a Status, due: Due },
    /// With `--late`, the job has missed the time at which it was due.
    Late {
        lock: &'a Status,
        due: Due,
        cause: Cause<'a>,
    },
    /// With `--late`, a `[lock.NAME]` section gives the job a schedule, but no run has stored a schedule
    /// yet. The job is due from when a check first saw that section, so it may be late.
    Unrequested {
        lock: &'a Status,
        due: Due,
        /// The file and the line of the schedule.
        place: &'a str,
        /// Whether the store has any other record of the lock, such as an old run.
        has_records: bool,
    },
    /// Like `Unrequested`, but the job can't be due, because no `status --late --alert` has seen its
    /// section yet.
    Unseen { schedule: &'a str, place: &'a str },
    /// With `--late`, the schedule in the lock's section has this `mistake`.
    InvalidSchedule { mistake: &'a str },
    /// With `--late`, the lock has no schedule that this host can read.
    Unscheduled {
        /// Whether the lock does have a schedule, which this host can't read.
        has_schedule: bool,
        last_success: Option<StoreTime>,
    },
    /// With `--late`, the pattern matches no job with a schedule.
    NothingWatched { is_store_in_memory: bool },
    /// The result of `--max-age` and `--min-hosts`.
    Health(Health<'a>),
    /// Without `--late`, the pattern matches no lock.
    NotFound,
    Unreadable {
        error: &'a StoreError,
        /// Whether the alert has to say that jobs can't run. Once `--late` has reported a problem of the
        /// whole store, the jobs' own alerts about that problem are held back as repeats.
        speaks_for_all_jobs: bool,
    },
}

pub struct Health<'a> {
    pub lock: &'a Status,
    /// Without `--max-age`, we are checking a daemon.
    pub is_daemon: bool,
    /// Whether a job has succeeded within `--max-age`. A daemon never finishes, so it has to hold the lock.
    pub is_working: bool,
    /// Says which hosts are missing, if there are fewer than `--min-hosts`.
    pub shortfall: Option<String>,
    /// The skips after this time may explain why the job has no recent success.
    pub missed_since: StoreTime,
}

impl<'a> Diagnosis<'a> {
    pub fn of(args: &StatusArgs, lookup: &'a Lookup) -> Diagnosis<'a> {
        match lookup {
            Lookup::Lock { lock, .. } if !args.late => Diagnosis::Health(Health::of(args, lock)),
            Lookup::Lock { lock, due } => match *due {
                Some(due) if due.is_late => {
                    let cause = Cause::of(lock, due);
                    Diagnosis::Late { lock, due, cause }
                }
                Some(due) => Diagnosis::OnTime { lock, due },
                None => Diagnosis::Unscheduled {
                    has_schedule: lock.schedule.is_some(),
                    last_success: lock.last_success,
                },
            },
            Lookup::Unrequested {
                lock,
                place,
                has_records,
            } => match Due::of(lock) {
                Some(due) => Diagnosis::Unrequested {
                    lock,
                    due,
                    place,
                    has_records: *has_records,
                },
                None => Diagnosis::Unscheduled {
                    has_schedule: true,
                    last_success: None,
                },
            },
            Lookup::Unseen { schedule, place } => Diagnosis::Unseen { schedule, place },
            Lookup::InvalidSchedule { mistake, .. } => Diagnosis::InvalidSchedule { mistake },
            Lookup::NoMatch { is_store_in_memory } if args.late => Diagnosis::NothingWatched {
                is_store_in_memory: *is_store_in_memory,
            },
            Lookup::NoMatch { .. } => Diagnosis::NotFound,
            Lookup::Unreadable(error) => Diagnosis::Unreadable {
                error,
                speaks_for_all_jobs: args.late && !error.is_about_one_lock,
            },
        }
    }
}

impl<'a> Health<'a> {
    fn of(args: &StatusArgs, lock: &'a Status) -> Health<'a> {
        let last_success = lock.plausible_success();
        let is_working = match args.max_age {
            Some(max_age) => last_success.is_some_and(|at| lock.ago(at) <= max_age),
            None => lock.is_held(),
        };

        let shortfall = args.min_hosts.and_then(|min_hosts| {
            let attendance = Attendance::of(lock);
            let shortfall = attendance.shortfall(min_hosts as usize, args.max_age)?;
            Some(describe::shortfall(lock, &shortfall, args.max_age))
        });

        // A success is routinely accompanied by skips on the other hosts. The success was meant to last for
        // about `--max-age`, so we ignore the skips in the first half of that time.
        let success_and_age = last_success.zip(args.max_age);
        let missed_since =
            success_and_age.map_or(StoreTime::UNSET, |(at, max_age)| at + max_age / 2);

        Health {
            lock,
            is_daemon: args.max_age.is_none(),
            is_working,
            shortfall,
            missed_since,
        }
    }
}
