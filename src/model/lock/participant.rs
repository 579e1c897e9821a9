//! Participants: the hosts and users that try to acquire a lock, whether or not they ever get it.
//!
//! If ten hosts share a crontab entry, only one of them appears in the history. The participants
//! show that the other nine are still trying.
//!
//! These types mirror the stored JSON (see `docs/formats.md`), which fixes their field names.

use std::time::Duration;

use super::pause::shown_pause_reason;
use crate::model::limits::{NEVER_MS, REGULAR_DAYS};
use crate::model::record::{is_default, record};
use crate::model::{Holder, Refusal, Skip, StoreTime};

const DAY: Duration = Duration::from_hours(24);

record! {
    /// A participant's most recent request for the lock, and what came of it.
    pub struct Participant {
        /// `user@host`, or the value of `--holder`.
        pub who: String,
        /// The ID of the participant's most recent run.
        pub id: String,
        /// When the most recent run started.
        pub at: StoreTime,
        /// When the participant's previous run started, or unset if it has had only one run.
        #[serde(skip_serializing_if = "is_default")]
        pub before: StoreTime,
        /// The number of distinct days on which the participant has requested the lock. This is 0
        /// until [`Participant::after`] has merged the request with the participant's earlier
        /// record.
        #[serde(skip_serializing_if = "is_default")]
        pub days: u64,
        /// Why the run didn't get the lock, or `None` if it got the lock.
        #[serde(skip_serializing_if = "is_default")]
        pub cause: Option<Refusal>,
        /// Whether a waiting run has given the lock back for lack of replicas. Such a run isn't in the
        /// queue.
        #[serde(skip_serializing_if = "is_default")]
        pub awaits_replicas: bool,
        /// Who was holding the lock, or who had paused it.
        #[serde(skip_serializing_if = "is_default")]
        pub by: Option<String>,
        /// The `--reason` given by the holder, or by the user who paused the lock.
        #[serde(skip_serializing_if = "is_default")]
        pub reason: Option<String>,
        /// The pipeline that the lock was reserved for, if any. `by` then names whoever ran the
        /// pipeline's previous step.
        #[serde(skip_serializing_if = "is_default")]
        pub reserved_for: Option<String>,
        /// How many milliseconds the run waited before it gave up.
        #[serde(skip_serializing_if = "is_default")]
        pub waited: Option<u64>,
        /// An operator has declared that this participant is gone (`tasklock forget --host`).
        #[serde(skip_serializing_if = "is_default")]
        pub is_retired: bool,
    }
}

impl Participant {
    /// Creates the record for a request by `run`. The request counts as granted unless the caller
    /// sets `cause` afterwards.
    pub fn new(run: &Holder, started_at: StoreTime) -> Participant {
        Participant {
            who: run.who.clone(),
            id: run.id.clone(),
            at: started_at,
            ..Participant::default()
        }
    }

    /// Records why the run didn't get the lock.
    pub fn because(self, cause: Refusal) -> Participant {
        Participant {
            cause: Some(cause),
            ..self
        }
    }

    /// Records that the run was skipped, and who was responsible.
    pub fn skipped(mut self, skip: &Skip) -> Participant {
        self.cause = Some(skip.cause());
        if let Skip::Held(slot) = skip {
            self.reserved_for = slot.reserved_for.clone();
        }

        let (who, reason) = match skip {
            Skip::Paused { pause, .. } => (&pause.who, &pause.reason),
            Skip::Held(slot) => (&slot.holder.who, &slot.holder.reason),
            Skip::WaiterAhead(run)
            | Skip::DueTimeTaken(run)
            | Skip::Replaced(run)
            | Skip::Overtaken(run) => (&run.who, &run.reason),
            Skip::Outdated(later) => (&later.holder.who, &later.holder.reason),
            _ => return self,
        };
        self.by = (!who.is_empty()).then(|| who.clone());
        self.reason = reason.clone();
        self
    }

    /// Merges this request with the same participant's `previous` record, by carrying over the
    /// previous run's start time and the number of days. Merging a second time has no effect.
    pub fn after(mut self, previous: &Participant) -> Participant {
        if self.days > 0 {
            return self;
        }

        // A waiting run sends several requests, which must not count as several runs.
        self.before = if previous.id == self.id {
            previous.before
        } else {
            previous.at
        };

        // The cap keeps a damaged count from overflowing. The Lua scripts cap it at the same value.
        let is_new_day = previous.at.round_down(DAY) < self.at.round_down(DAY);
        self.days = previous.days.min(NEVER_MS) + u64::from(is_new_day);
        self
    }

    /// The `reason` in words for people; see [`shown_pause_reason`].
    pub fn shown_reason(&self) -> Option<&str> {
        let who = self.by.as_deref().unwrap_or_default();
        shown_pause_reason(who, self.reason.as_deref())
    }

    /// Whether the participant has requested the lock on so many days that we expect it to return.
    pub fn is_regular(&self) -> bool {
        self.days >= REGULAR_DAYS
    }

    /// The sort key for eviction when a lock has too many participants. Occasional participants are
    /// evicted before regular ones, and ties are broken by evicting the least recently seen.
    pub fn rank(&self) -> (u64, StoreTime) {
        (self.days.min(REGULAR_DAYS), self.at)
    }
}
