//! Decides which occurrences count as the same problem for `--notify-interval`.

use serde::{Deserialize, Serialize};

use crate::model::{Claim, Due, Incident, LockName, StoreError};
use crate::store::Location;

#[derive(Clone, Serialize, Deserialize)]
pub struct Problem {
    pub(super) scope: Scope,
    /// Equal for all occurrences of the problem, on every host and in every version. Only a digest of
    /// it is stored.
    pub(super) identity: String,
}

/// Who has to agree that a problem was reported.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Scope {
    /// All hosts, through the store.
    Store,
    /// The runs of one user on one host, because the store is out of reach or has no such lock.
    Host,
}

impl Problem {
    /// Returns `None` for good news. `retry` is the value of `TASKLOCK_RETRY`.
    pub(super) fn of_incident(
        incident: &Incident,
        claim: &Claim,
        retry: Option<&str>,
        store: &Location,
    ) -> Option<Problem> {
        let mut program = &claim.holder.command;
        let what = match incident {
            Incident::Recovered(_) => return None,
            Incident::StoreFailed(error) => {
                return Some(Problem::of_store(error, store, &claim.name));
            }
            Incident::RanUnlocked => {
                return Some(Problem::of_host(["unlocked", &store.to_string()]));
            }
            Incident::WaitingForStore(_) => {
                return Some(Problem::of_host(["waiting", &store.to_string()]));
            }
            Incident::SuccessNotRecorded => {
                return Some(Problem::of_host(["unrecorded", &store.to_string()]));
            }

            Incident::CommandFailed(outcome) => serde_json::to_string(outcome).unwrap_or_default(),
            Incident::NotStarted(failure) => format!("not started {:?}", failure.kind),
            Incident::LockLost(cause) => format!("lost {}", cause.json_name()),
            Incident::Terminated(signal) => format!("terminated {signal}"),
            Incident::LastAttemptCrashed => "last attempt crashed".to_owned(),
            Incident::PreviousRunCrashed(slot) => {
                program = &slot.holder.command;
                "crashed".to_owned()
            }
        };
        Some(Problem::new(
            Scope::Store,
            [&what, program, retry.unwrap_or_default()],
        ))
    }

    /// A request for the lock `name` has failed.
    pub fn of_store(error: &StoreError, store: &Location, name: &LockName) -> Problem {
        // One outage shows as a refused connection, a timeout and a server that is loading, in turn.
        let kind = if error.is_transient() {
            "unavailable".to_owned()
        } else {
            format!("{:?}", error.kind)
        };

        // An error that is about one lock, such as keys that another program uses, names that lock.
        let is_about_lock = !error.is_transient() && error.message.contains(&format!("\"{name}\""));
        let lock = if is_about_lock { name.as_str() } else { "" };
        Problem::of_host([&kind, &store.to_string(), lock])
    }

    /// The settings are invalid, or another error has aborted tasklock. The `message` names the file and
    /// the line, so it is the same for all the jobs that one mistake affects.
    pub(super) fn of_error(message: &str) -> Problem {
        Problem::of_host(["error", message])
    }

    /// A job is late. If it succeeds and is late again, that is a new problem.
    pub fn late(name: &LockName, due: Due) -> Problem {
        Problem::new(
            Scope::Store,
            ["late", name.as_str(), &due.counted_from.to_string()],
        )
    }

    /// No lock that matches `pattern` has a schedule, as in a new setup.
    pub fn no_schedules(pattern: &LockName) -> Problem {
        Problem::new(Scope::Store, ["no schedules", pattern.as_str()])
    }

    /// A lock that the check names has no schedule that this host can read.
    pub fn unscheduled(name: &LockName, store: &Location) -> Problem {
        Problem::of_host(["unscheduled", &store.to_string(), name.as_str()])
    }

    fn of_host<const N: usize>(parts: [&str; N]) -> Problem {
        Problem::new(Scope::Host, parts)
    }

    fn new<const N: usize>(scope: Scope, parts: [&str; N]) -> Problem {
        Problem {
            scope,
            identity: parts.join("\n"),
        }
    }
}
