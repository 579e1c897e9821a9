//! The limits that apply to both lock files and Redis. The Lua scripts have their own copies of these
//! values in `lib/limits.lua`, and a unit test checks that they match.

use std::time::Duration;

/// The largest value of `--slots`.
pub const SLOTS_MAX: u32 = 1000;

/// How many finished runs a lock keeps in its history.
pub const HISTORY_MAX: usize = 100;

/// How many participants a lock keeps track of. A participant is a `user@host` that has tried to
/// acquire the lock.
pub const PARTICIPANTS_MAX: usize = 100;

/// A participant counts as regular once it has requested the lock on this many days. Only regular
/// participants are reported as missing, because containers often get a new host name for each run.
pub const REGULAR_DAYS: u64 = 3;

/// How many unfinished pipelines a lock keeps track of, and how many finished ones. The oldest are
/// forgotten first.
pub const PIPELINES_MAX: usize = 100;

/// How many different sources (as in `--sequence SOURCE:N`) a lock keeps track of. The least
/// recently used are forgotten first.
pub const SOURCES_MAX: usize = 100;

/// How many days the records of an unused lock are kept.
pub const KEPT_DAYS: u32 = 100;

/// How many days the records of a scheduled job are kept. This is more than a year, so that a
/// yearly job still finds its last success.
pub const KEPT_DAYS_ONCE: u32 = 400;

/// The number of attempts that a failing job gets in each `--once-per` period. With
/// `--once-since`, a run gives up once this many runs have failed since it started.
pub const ATTEMPTS_MAX: u32 = 2;

/// The largest clock error that we tolerate, either between two hosts or after a clock is set back.
pub const CLOCKS_DIFFER_MAX: Duration = Duration::from_mins(2);

/// The stored expiry time of a lock that never expires. The value has only 14 digits because Lua's
/// JSON encoder rounds longer numbers.
pub const NEVER_MS: u64 = 99_999_999_999_999;

/// The largest fencing token that is granted, because Lua can't count much further. Tokens follow the clock,
/// which gets here in the year 2255, so a lock with such a token is damaged and starts over from the clock.
pub const FENCE_MAX: u64 = 9_000_000_000_000_000;

/// For how many store timeouts a request waits for a lock file's state while that keeps changing.
pub const TIMEOUTS_WHILE_BUSY: u32 = 12;
