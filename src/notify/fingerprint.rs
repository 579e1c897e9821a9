//! Decides which occurrences count as the same problem for `--notify-interval`.

use serde::{Deserialize, Serialize};

use crate::model::{
    Claim, Course, FailureKind, Incident, LockName, StoreError, StoreErrorKind, StoreTime,
};
use crate::store::Location;
use crate::text::digest;

/// Identifies a problem.
#[derive(Clone, Serialize, Deserialize)]
pub struct Fingerprint {
    pub(super) scope: Scope,
    /// Equal for all occurrences of the problem, on every host and in every version, unless it contains
    /// a message that a version rewords. Only a digest of it is stored.
    identity: String,
    pub(super) course: Course,
    /// Whether this is an outage of the whole store or a shortage of replicas, which only the first of the
    /// host's jobs reports.
    pub(super) is_about_all_jobs: bool,
}

/// Who has to agree that a problem was reported.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// All hosts, through the store.
    Store,
    /// The runs of one user on one host, because the store is out of reach or has no such lock.
    Host,
}

impl Fingerprint {
    /// Returns `None` for good news. `retry` is the value of `TASKLOCK_RETRY`.
    pub fn of_incident(
        incident: &Incident,
        claim: &Claim,
        retry: Option<&str>,
        store: &Location,
    ) -> Option<Fingerprint> {
        let mut program = &claim.holder.command;
        let what = match incident {
            Incident::Recovered(_) => return None,
            Incident::StoreFailed(error) => {
                return Some(Fingerprint::of_store(error, store, &claim.name));
            }
            Incident::RanUnlocked => {
                return Some(Fingerprint::of_outage(["unlocked", &store.to_string()]));
            }
            Incident::WaitingForStore(_) => {
                return Some(Fingerprint::of_outage(["waiting", &store.to_string()]));
            }
            Incident::SuccessNotRecorded => {
                return Some(Fingerprint::of_outage(["unrecorded", &store.to_string()]));
            }

            Incident::CommandFailed(outcome) => serde_json::to_string(outcome).unwrap_or_default(),
            Incident::NotStarted(failure) => format!("not started {}", failure_name(failure.kind)),
            Incident::LockLost(cause) => format!("lost {}", cause.json_name()),
            Incident::Terminated(signal) => format!("terminated {signal}"),
            Incident::LastAttemptCrashed => "last attempt crashed".to_owned(),
            Incident::PreviousRunCrashed(slot) => {
                program = &slot.holder.command;
                "crashed".to_owned()
            }
        };
        Some(Fingerprint::new(
            Scope::Store,
            [&what, program, retry.unwrap_or_default()],
        ))
    }

    /// A request for the lock `name` has failed.
    pub fn of_store(error: &StoreError, store: &Location, name: &LockName) -> Fingerprint {
        let lock = if error.is_about_one_lock {
            name.as_str()
        } else {
            ""
        };
        let parts = [store_error_name(error.kind), &store.to_string(), lock];
        if error.is_unavailable() {
            Fingerprint {
                is_about_all_jobs: error.kind != StoreErrorKind::UnknownError
                    && !error.is_about_one_lock,
                ..Fingerprint::of_outage(parts)
            }
        } else {
            Fingerprint::of_host(parts)
        }
    }

    /// The settings are invalid, or another error has aborted tasklock. The `message` names the file and
    /// the line, so it is the same for all the jobs that one mistake affects.
    pub fn of_error(message: &str) -> Fingerprint {
        Fingerprint::of_host(["error", message])
    }

    /// Two crontab entries share the lock. It doesn't matter which of them is skipped, or on which host.
    pub fn copied_entry() -> Fingerprint {
        Fingerprint::new(Scope::Store, ["copied entry"])
    }

    /// The lock's crontab entry starts more often than its `--cron` says, at whichever minute and on whichever host.
    pub fn extra_start() -> Fingerprint {
        Fingerprint::new(Scope::Store, ["extra start"])
    }

    /// A job is late, counting from this time. If it succeeds and is late again, that is a new problem.
    pub fn late(name: &LockName, counted_from: StoreTime) -> Fingerprint {
        Fingerprint::new(
            Scope::Store,
            ["late", name.as_str(), &counted_from.as_millis().to_string()],
        )
    }

    /// No lock that matches `pattern` has a schedule, as in a new setup.
    pub fn no_schedules(pattern: &LockName) -> Fingerprint {
        Fingerprint::new(Scope::Store, ["no schedules", pattern.as_str()])
    }

    /// A lock that the check names has no schedule that this host can read.
    pub fn unscheduled(name: &LockName, store: &Location) -> Fingerprint {
        Fingerprint::of_host(["unscheduled", &store.to_string(), name.as_str()])
    }

    /// The section of the lock `name` has an invalid schedule, in whichever line of each host's file.
    pub fn invalid_schedule(name: &LockName) -> Fingerprint {
        Fingerprint::new(Scope::Store, ["invalid schedule", name.as_str()])
    }

    /// The same problem, but in the host's record if it belongs in that of an `unwritable` store.
    pub(super) fn avoiding(&self, unwritable: Option<&Location>) -> Fingerprint {
        match unwritable {
            Some(store) if self.scope == Scope::Store => {
                Fingerprint::of_host([&self.identity, &store.to_string(), store.key_prefix()])
            }
            _ => self.clone(),
        }
    }

    /// The store has lost its data, and has been given this new `marker`.
    pub(super) fn data_loss(marker: &str) -> Fingerprint {
        Fingerprint::new(Scope::Store, ["data loss", marker])
    }

    pub(super) fn digest(&self) -> String {
        digest(self.identity.as_bytes())
    }

    fn of_outage<const N: usize>(parts: [&str; N]) -> Fingerprint {
        Fingerprint {
            course: Course::Outage,
            is_about_all_jobs: true,
            ..Fingerprint::of_host(parts)
        }
    }

    fn of_host<const N: usize>(parts: [&str; N]) -> Fingerprint {
        Fingerprint::new(Scope::Host, parts)
    }

    fn new<const N: usize>(scope: Scope, parts: [&str; N]) -> Fingerprint {
        Fingerprint {
            scope,
            identity: parts.join("\n"),
            course: Course::Steady,
            is_about_all_jobs: false,
        }
    }
}

/// These names are part of stored digests, so they must never change.
fn failure_name(kind: FailureKind) -> &'static str {
    match kind {
        FailureKind::Usage => "Usage",
        FailureKind::Config => "Config",
        FailureKind::Busy => "Busy",
        FailureKind::NotHeld => "NotHeld",
        FailureKind::Unresponsive => "Unresponsive",
        FailureKind::CommandNotFound => "CommandNotFound",
        FailureKind::CommandNotExecutable => "CommandNotExecutable",
        FailureKind::System => "System",
    }
}

/// These names are part of stored digests, so they must never change.
fn store_error_name(kind: StoreErrorKind) -> &'static str {
    use StoreErrorKind as Kind;
    match kind {
        // One outage shows as a refused connection, a timeout and a server that is loading, in turn.
        Kind::Unavailable
        | Kind::Busy
        | Kind::Closed
        | Kind::Silent
        | Kind::ReadOnly
        | Kind::Moving
        | Kind::Resolving
        | Kind::UnknownError => "unavailable",
        Kind::NotReplicated | Kind::StoppedUnconfirmed => "NotReplicated",
        Kind::NotRecorded => "NotRecorded",
        Kind::Denied => "Denied",
        Kind::NoPermission => "NoPermission",
        Kind::Misconfigured => "Misconfigured",
        Kind::UnknownCommand => "UnknownCommand",
        Kind::WrongType => "WrongType",
        Kind::UnknownScript => "UnknownScript",
        Kind::Bug => "Bug",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Failure, RunOutcome, Token};
    use crate::sys::Signal;

    /// Otherwise, hosts with different versions would each report the same problem.
    #[test]
    fn the_digests_are_those_of_version_0_11() {
        let name: LockName = "job".parse().unwrap();
        let store = Location::Local(None);
        let mut claim = Claim::for_held_lock(name.clone(), Token::random().unwrap());
        claim.holder.command = "dump".to_owned();
        let of =
            |incident| Fingerprint::of_incident(&incident, &claim, Some("no"), &store).unwrap();

        let not_found = Failure::new(FailureKind::CommandNotFound, "");
        let outage = StoreError::new(StoreErrorKind::Closed, "");
        let denied = StoreError::new(StoreErrorKind::Denied, "");
        let too_new = StoreError::needs_upgrade("job");

        for (fingerprint, digest) in [
            (
                of(Incident::CommandFailed(RunOutcome::Exit(3))),
                "1366d4e25cff",
            ),
            (
                of(Incident::CommandFailed(RunOutcome::Signal(9))),
                "36aff71065f9",
            ),
            (
                of(Incident::CommandFailed(RunOutcome::Timeout)),
                "ccc3e3615307",
            ),
            (of(Incident::NotStarted(not_found)), "6eb2dd585e6b"),
            (of(Incident::Terminated(Signal::TERM)), "dadee47715d9"),
            (of(Incident::LastAttemptCrashed), "aa5e686ae41e"),
            (
                of(Incident::PreviousRunCrashed(Box::default())),
                "a3b2447070ee",
            ),
            (of(Incident::RanUnlocked), "681183f28ea6"),
            (of(Incident::SuccessNotRecorded), "b02df348f54a"),
            (
                of(Incident::WaitingForStore(outage.clone())),
                "8241929233ee",
            ),
            (of(Incident::StoreFailed(outage)), "bf5b878cf3b0"),
            (of(Incident::StoreFailed(denied)), "749bcb75ef5f"),
            (of(Incident::StoreFailed(too_new)), "c1a9fa18c317"),
            (Fingerprint::of_error("typo"), "79f69ff99359"),
            (
                Fingerprint::late(&name, StoreTime::from_millis(1000)),
                "c3f81db663b2",
            ),
            (Fingerprint::no_schedules(&name), "1d5d43d1389e"),
            (Fingerprint::unscheduled(&name, &store), "4af7d632d319"),
        ] {
            assert_eq!(fingerprint.digest(), digest, "{:?}", fingerprint.identity);
        }
    }
}
