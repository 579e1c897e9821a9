//! A moment on the store's clock.

use std::ops::{Add, Sub};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::model::limits::NEVER_MS;
use crate::text::duration::millis;

/// A moment on the clock of the Redis server, or on the host's clock for lock files. It is stored as
/// milliseconds since 1970.
///
/// The store's clock may differ from this host's, so compare these values only with each other, and take the
/// current time from the store's reply. All arithmetic saturates, because a damaged record can have any value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoreTime(u64);

impl StoreTime {
    /// The value of a field that hasn't been set, or is damaged. It is earlier than any other time.
    pub const UNSET: StoreTime = StoreTime(0);
    /// The end of a hold that doesn't expire.
    pub const NEVER: StoreTime = StoreTime(NEVER_MS);

    pub const fn from_millis(millis: u64) -> StoreTime {
        StoreTime(millis)
    }

    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// The current time in microseconds is the lower bound of a new fencing token or ticket number, so that
    /// those keep growing after a data loss.
    pub const fn as_micros(self) -> u64 {
        self.0.saturating_mul(1000)
    }

    /// Only for lock files, whose store has the same clock as this host.
    pub fn of_lock_files(time: SystemTime) -> StoreTime {
        StoreTime(time.duration_since(UNIX_EPOCH).map_or(0, millis))
    }

    /// Converts the result of a calculation with the calendar. Returns `None` for a time before 1970.
    pub fn from_calendar(time: Timestamp) -> Option<StoreTime> {
        time.as_millisecond().try_into().ok().map(StoreTime)
    }

    /// Returns `None` for a time after the year 9999.
    pub fn to_calendar(self) -> Option<Timestamp> {
        Timestamp::from_millisecond(self.0.try_into().ok()?).ok()
    }

    pub fn is_set(self) -> bool {
        self != StoreTime::UNSET
    }

    /// How long after `earlier` this time is, or zero if it isn't later.
    pub fn since(self, earlier: StoreTime) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// The start of the `unit` that this time is in, such as its minute or its day in UTC.
    pub fn round_down(self, unit: Duration) -> StoreTime {
        StoreTime(self.0 - self.0.checked_rem(millis(unit)).unwrap_or(0))
    }
}

impl Add<Duration> for StoreTime {
    type Output = StoreTime;

    fn add(self, duration: Duration) -> StoreTime {
        StoreTime(self.0.saturating_add(millis(duration)))
    }
}

impl Sub<Duration> for StoreTime {
    type Output = StoreTime;

    fn sub(self, duration: Duration) -> StoreTime {
        StoreTime(self.0.saturating_sub(millis(duration)))
    }
}
