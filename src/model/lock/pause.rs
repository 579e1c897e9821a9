//! Pauses. While a lock is paused (`tasklock pause`), no new run can acquire it.

use std::ops::Deref;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::slot::starts_in_future;
use crate::model::StoreTime;
use crate::model::record::{is_default, record};

/// The `who` and `reason` of a recovery pause, as in `lib/pause.lua`.
const RECOVERY_WHO: &str = "tasklock";
const RECOVERY_REASON: &str = "Redis has lost its data";

/// The reason to show for a pause that `who` has stored with this `reason`.
///
/// Every version recognizes a recovery pause by its stored reason, but that reason isn't always true.
/// A running job with the same name in another database causes such a pause too.
pub fn shown_pause_reason<'a>(who: &str, reason: Option<&'a str>) -> Option<&'a str> {
    if who == RECOVERY_WHO && reason == Some(RECOVERY_REASON) {
        return Some("checking whether another run still holds the lock");
    }
    reason
}

/// A request to pause a lock. It has a length rather than an end time, because the store's clock may
/// differ from the caller's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseRequest {
    pub length: Duration,
    /// Who is pausing the lock, as `user@host`.
    pub who: String,
    pub reason: Option<String>,
}

record! {
    /// A stored pause. Two users can pause a lock independently. In that case, this record
    /// describes whichever pause expires last, so it is enough to tell whether the lock is paused.
    pub struct Pause {
        pub until: StoreTime,
        pub since: StoreTime,
        /// Who paused the lock, as `user@host`.
        pub who: String,
        #[serde(skip_serializing_if = "is_default")]
        pub reason: Option<String>,
        /// Another user's pause that expires no later than this pause. It takes over if this pause
        /// is shortened.
        #[serde(skip_serializing_if = "is_default")]
        pub other: Option<NestedPause>,
    }
}

/// The shorter of two overlapping pauses, which never contains a third pause. Otherwise a stored record could
/// nest pauses until reading them overflows the stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Map<String, Value>")]
pub struct NestedPause(Box<Pause>);

impl TryFrom<Map<String, Value>> for NestedPause {
    type Error = serde_json::Error;

    fn try_from(mut fields: Map<String, Value>) -> serde_json::Result<NestedPause> {
        fields.remove("other");
        serde_json::from_str(&Value::Object(fields).to_string()).map(NestedPause)
    }
}

impl Deref for NestedPause {
    type Target = Pause;

    fn deref(&self) -> &Pause {
        &self.0
    }
}

impl Pause {
    /// Builds the record to store when `request` arrives while `current` is in effect.
    ///
    /// A user's new pause replaces that user's earlier pause, but not another user's. The record has
    /// room for two pauses, so if a third user pauses the lock, it keeps the two that expire last.
    /// Of those two, the pause that expires first is nested in the `other` field.
    pub fn begin(request: &PauseRequest, current: Option<Pause>, now: StoreTime) -> Pause {
        let new = Pause {
            until: now + request.length,
            since: now,
            who: request.who.clone(),
            reason: request.reason.clone(),
            ..Pause::default()
        };

        let other = match current {
            Some(current) if current.who == new.who => current.other.map(|other| *other.0),
            Some(current) if current.has_no_room_for(&new) => return current,
            current => current,
        };
        match other {
            Some(other) if other.until > new.until => other.with_shorter(new),
            Some(other) => new.with_shorter(other),
            None => new,
        }
    }

    /// Whether the nested pause belongs to another user and outlasts `new`.
    fn has_no_room_for(&self, new: &Pause) -> bool {
        self.other
            .as_ref()
            .is_some_and(|nested| nested.who != new.who && nested.until > new.until)
    }

    /// Nests `shorter` in this pause, and drops any pause that was nested in either of them.
    fn with_shorter(mut self, mut shorter: Pause) -> Pause {
        shorter.other = None;
        self.other = Some(NestedPause(Box::new(shorter)));
        self
    }

    /// Whether this is a *recovery pause*, which tasklock starts by itself so that the holders can take
    /// their slots back after Redis has lost data. Unlike a user's pause, it only delays a grant.
    pub fn is_recovery(&self) -> bool {
        self.who == RECOVERY_WHO
            && self.reason.as_deref() == Some(RECOVERY_REASON)
            && self.other.is_none()
    }

    /// See [`shown_pause_reason`].
    pub fn shown_reason(&self) -> Option<&str> {
        shown_pause_reason(&self.who, self.reason.as_deref())
    }

    /// The time until the pause expires.
    pub fn left(&self, now: StoreTime) -> Duration {
        self.until.since(now)
    }

    /// Whether the pause has expired. A pause whose start time is in the future also counts as
    /// over, because the clock must have been wrong.
    pub fn is_over(&self, now: StoreTime) -> bool {
        self.until <= now || starts_in_future(self.since, now)
    }
}
