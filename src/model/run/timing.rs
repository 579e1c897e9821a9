//! The durations that determine when a run refreshes its lock, and how long it takes to stop a
//! command.

use std::time::Duration;

use crate::text::duration::show_duration;

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(10);
const DEFAULT_STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// With the default ttl of 60 seconds, this many refreshes let a run survive an outage of more than
/// half a minute.
const REFRESHES_PER_TTL: u32 = 6;

/// Even a very long lease is refreshed at least this often. If a run misses the wake-up message for
/// a stop request, it won't see the request until its next refresh.
const LONGEST_REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Whether a lock expires if its holder stops refreshing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The lock is a lease with this ttl.
    After(Duration),
    /// The lock is a lock file, which stays locked until its holder unlocks it or exits.
    Never,
}

/// The durations that govern a held lock. Create a lease's timing with [`Timing::for_lease`], which
/// checks that the command can be stopped before the lease expires. The other methods rely on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub expiry: Expiry,
    /// How long the command has between the stop signal and SIGKILL.
    pub kill_after: Duration,
    /// How long a request may take while the lock is held.
    pub store_timeout: Duration,
}

/// The ttl leaves no room to stop the command before the lease expires.
#[derive(Debug, thiserror::Error)]
#[error(
    "a ttl of {} is too short for a kill-after of {} and a store-timeout of {}: use a ttl of at \
     least {}s",
    show_duration(self.ttl),
    show_duration(self.kill_after),
    show_duration(self.store_timeout),
    self.smallest_ttl.as_secs()
)]
pub struct TtlTooShort {
    ttl: Duration,
    kill_after: Duration,
    store_timeout: Duration,
    smallest_ttl: Duration,
}

impl Timing {
    /// The timing of a lease. Durations that aren't given get defaults that scale with the ttl.
    pub fn for_lease(
        ttl: Duration,
        kill_after: Option<Duration>,
        store_timeout: Option<Duration>,
    ) -> Result<Timing, TtlTooShort> {
        let timing = Timing::with_defaults(ttl, kill_after, store_timeout);
        if timing.fits_into(ttl) {
            return Ok(timing);
        }

        Err(TtlTooShort {
            ttl,
            kill_after: timing.kill_after,
            store_timeout: timing.store_timeout,
            smallest_ttl: smallest_ttl(kill_after, store_timeout),
        })
    }

    fn with_defaults(
        ttl: Duration,
        kill_after: Option<Duration>,
        store_timeout: Option<Duration>,
    ) -> Timing {
        let kill_after = kill_after.unwrap_or(DEFAULT_KILL_AFTER.min(ttl / 5));

        // By default, split the rest of the budget between the two refreshes, to give a slow server
        // as much time as possible. Don't go below ttl / 12, though, even if that much doesn't fit.
        let time_per_refresh = budget(ttl).saturating_sub(time_to_stop(ttl, kill_after)) / 2;
        let default_timeout = time_per_refresh.max(ttl / 12).min(DEFAULT_STORE_TIMEOUT);

        Timing {
            expiry: Expiry::After(ttl),
            kill_after,
            store_timeout: store_timeout.unwrap_or(default_timeout),
        }
    }

    fn fits_into(&self, ttl: Duration) -> bool {
        let two_refreshes = self.store_timeout.saturating_mul(2);
        time_to_stop(ttl, self.kill_after).saturating_add(two_refreshes) <= budget(ttl)
    }

    /// The timing of a lock file. Any durations will do, because the lock doesn't expire.
    pub fn for_lock_file(kill_after: Option<Duration>, store_timeout: Option<Duration>) -> Timing {
        Timing {
            expiry: Expiry::Never,
            kill_after: kill_after.unwrap_or(DEFAULT_KILL_AFTER),
            store_timeout: store_timeout.unwrap_or(DEFAULT_STORE_TIMEOUT),
        }
    }

    /// The length of the lease, if the lock is a lease.
    pub fn ttl(&self) -> Option<Duration> {
        match self.expiry {
            Expiry::After(ttl) => Some(ttl),
            Expiry::Never => None,
        }
    }

    /// The longest store outage that the command is certain to survive, or `None` for a lock file. This
    /// assumes the worst case, an outage that begins just before a refresh.
    pub fn survivable_outage(&self) -> Option<Duration> {
        let ttl = self.ttl()?;
        Some(ttl - refresh_every(ttl) - time_to_stop(ttl, self.kill_after))
    }
}

/// The part of the ttl that must be enough for two refreshes to time out and for the command to be
/// stopped. That way, two refreshes can fail before we have to stop the command.
fn budget(ttl: Duration) -> Duration {
    ttl / 3 * 2
}

/// The shortest ttl, in whole seconds, that [`Timing::for_lease`] accepts with these settings.
///
/// The defaults grow with the ttl, so each candidate needs its own timing. They grow more slowly than
/// the budget, so every longer ttl fits too, which allows a binary search.
fn smallest_ttl(kill_after: Option<Duration>, store_timeout: Option<Duration>) -> Duration {
    let mut too_short = 0;
    let mut long_enough = u64::MAX;

    while long_enough - too_short > 1 {
        let seconds = u64::midpoint(too_short, long_enough);
        let ttl = Duration::from_secs(seconds);
        if Timing::with_defaults(ttl, kill_after, store_timeout).fits_into(ttl) {
            long_enough = seconds;
        } else {
            too_short = seconds;
        }
    }
    Duration::from_secs(long_enough)
}

/// The interval between successful refreshes of a lease.
pub fn refresh_every(ttl: Duration) -> Duration {
    (ttl / REFRESHES_PER_TTL).min(LONGEST_REFRESH_INTERVAL)
}

/// How long the kernel gets to tear down the command's processes after SIGKILL.
pub(super) fn kill_margin(ttl: Duration) -> Duration {
    (ttl / 60).clamp(Duration::from_millis(100), Duration::from_secs(1))
}

/// How far this host's clock and the store's clock may drift apart within one ttl.
pub(super) fn clock_drift(ttl: Duration) -> Duration {
    ttl / 50 + Duration::from_millis(150)
}

/// How far ahead of the lease's expiry we have to send the stop signal.
fn time_to_stop(ttl: Duration, kill_after: Duration) -> Duration {
    kill_after.saturating_add(kill_margin(ttl) + clock_drift(ttl))
}

#[cfg(test)]
mod tests {
    use proptest::{option, prop_oneof, proptest};

    use super::*;
    use crate::text::duration::parse_duration;

    fn timing(ttl: u64) -> Timing {
        Timing::for_lease(Duration::from_secs(ttl), None, None).unwrap()
    }

    #[test]
    fn the_defaults_scale_with_the_ttl_and_always_fit() {
        let minute = Duration::from_secs(60);
        assert_eq!(timing(60).kill_after, Duration::from_secs(10));
        assert_eq!(kill_margin(minute), Duration::from_secs(1));
        assert_eq!(clock_drift(minute), Duration::from_millis(1350));
        assert_eq!(timing(60).store_timeout, Duration::from_secs(5));
        assert_eq!(timing(12).store_timeout, Duration::from_millis(2505));
        for ttl in 1..=3600 {
            timing(ttl);
        }
    }

    #[test]
    fn a_ttl_without_room_for_kill_after_names_the_smallest_that_fits() {
        let new = |ttl, kill_after| {
            let kill_after = Some(Duration::from_millis(kill_after));
            Timing::for_lease(Duration::from_secs(ttl), kill_after, None)
        };

        // 27.65 s + 1 s + 1.35 s + 2 × 5 s is two thirds of a minute.
        assert!(new(60, 27_650).is_ok());
        let error = new(60, 27_651).unwrap_err().to_string();
        assert!(error.ends_with("a ttl of at least 61s"));
    }

    proptest! {
        #[test]
        fn a_ttl_is_accepted_exactly_if_it_is_at_least_as_long_as_advised(
            kill_after in option::of(prop_oneof![0..60_000_u64, 0..86_400_000_u64]),
            store_timeout in option::of(1..30_000_u64),
            ttl in 1..60_u64,
            extra in 1..100_u64,
        ) {
            let with_ttl = |seconds| {
                Timing::for_lease(
                    Duration::from_secs(seconds),
                    kill_after.map(Duration::from_millis),
                    store_timeout.map(Duration::from_millis),
                )
            };

            if let Err(error) = with_ttl(ttl) {
                let error = error.to_string();
                let advised = parse_duration(error.rsplit(' ').next().unwrap()).unwrap().as_secs();
                assert!(with_ttl(advised).is_ok(), "{error}");
                assert!(with_ttl(advised + extra).is_ok(), "{error}");
                assert!(with_ttl(advised - 1).is_err(), "{error}");
            }
        }
    }
}
