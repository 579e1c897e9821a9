//! The behaviour that Redis and lock files have in common.
//!
//! Most tests send single requests through a [`Client`](crate::support::store::Client), so that they
//! control the order of events. A Cluster refuses scripts that name the wrong keys, so enough tests
//! also run there to cover each script.

use std::time::Duration;

mod dry_run;
mod expiry;
mod failures;
mod forgetting;
mod history;
mod holding;
mod listing;
mod logs;
mod many_slots;
mod min_hold;
mod once_key;
mod once_per;
mod once_since;
mod participants;
mod pausing;
mod pipelines;
mod queue;
mod random;
mod replacing;
mod replacing_limits;
mod reruns;
mod reservations;
mod restoring;
mod sequences;
mod slots;
mod tokens;
mod unlocking;

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

/// The TTL of a run that is going to crash, so that the test needn't wait long for its lease to expire.
const SHORT_TTL: Duration = Duration::from_millis(40);
