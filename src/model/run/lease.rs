//! Works out when to refresh a lock, and when its command has to be stopped.
//!
//! ```text
//! last successful refresh            stop_at              kill_at     deadline   expiry in the store
//! |---- refresh six times per ttl ---|---- kill_after ----|- margin --|-- drift --|
//!       retry after errors             stop signal          SIGKILL
//! ```
//!
//! A refresh is the request that extends the lease by another ttl. We count the ttl from just
//! *before* that request was sent. The store starts counting later, when the request arrives, so the
//! lease can't expire before our deadline.
//!
//! A lock file doesn't expire, so it has none of these deadlines, and their methods return `None`.
//! We still refresh a lock file, to detect stop requests and to notice if the file is deleted.

use std::time::Duration;

pub use super::timing::{Expiry, Timing, TtlTooShort, refresh_every};
use super::timing::{clock_drift, kill_margin};
use crate::sys::Tick;

/// The delay before a failed request is first retried. It doubles with each further failure.
pub const RETRY_MIN: Duration = Duration::from_millis(100);
/// The longest delay between retries.
pub const RETRY_MAX: Duration = Duration::from_secs(1);

/// The delay before the first refresh, which is short for two reasons:
///
/// - A short job that uses a plain `SET NX` lock on the same key may delete our key when it finishes,
///   and we want to notice that quickly.
/// - `tasklock unlock` can't wake the run until the run has sent its first refresh.
///
/// The delay isn't shorter still because short runs would then need a refresh too. At 0.2 seconds,
/// a half-second run would put 40% more load on Redis.
const FIRST_REFRESH: Duration = Duration::from_secs(1);

const LOCK_FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The refresh schedule and the deadlines of a held lock.
#[derive(Clone, Debug)]
pub struct Lease {
    timing: Timing,
    /// When the most recent successful request was sent.
    refreshed_at: Tick,
    next_refresh: NextRefresh,
    /// The current retry delay, if the last refresh failed.
    retry_delay: Option<Duration>,
    /// The stop signal isn't sent before this time, even if the lease is running out.
    earliest_stop: Tick,
}

#[derive(Clone, Copy, Debug)]
enum NextRefresh {
    At(Tick),
    InFlight,
}

impl Lease {
    /// Starts the lease for a lock that was requested at `sent_at`.
    pub fn new(timing: Timing, sent_at: Tick) -> Lease {
        let first_refresh = match timing.expiry {
            Expiry::After(ttl) => FIRST_REFRESH.min(refresh_every(ttl)),
            Expiry::Never => LOCK_FILE_CHECK_INTERVAL,
        };
        Lease {
            timing,
            refreshed_at: sent_at,
            next_refresh: NextRefresh::At(sent_at + first_refresh),
            retry_delay: None,
            earliest_stop: sent_at,
        }
    }

    /// When the next refresh is due. No refresh is due while another is in flight.
    pub fn refresh_at(&self) -> Option<Tick> {
        match self.next_refresh {
            NextRefresh::At(time) => Some(time),
            NextRefresh::InFlight => None,
        }
    }

    /// When to send the stop signal, unless a refresh succeeds first.
    pub fn stop_at(&self) -> Option<Tick> {
        let stop_at = self.kill_at()? - self.timing.kill_after;
        Some(stop_at.max(self.earliest_stop))
    }

    /// When to send SIGKILL, unless a refresh succeeds first.
    pub fn kill_at(&self) -> Option<Tick> {
        Some(self.deadline()? - kill_margin(self.timing.ttl()?))
    }

    /// The time by which the command must be dead. After that, the lease may have expired in the
    /// store.
    pub fn deadline(&self) -> Option<Tick> {
        Some(self.expires_at()? - clock_drift(self.timing.ttl()?))
    }

    /// When the lease expires in the store, assuming that the two clocks run at the same speed.
    pub fn expires_at(&self) -> Option<Tick> {
        Some(self.refreshed_at + self.timing.ttl()?)
    }

    /// Whether a refresh has failed since the last success.
    pub fn is_failing(&self) -> bool {
        self.retry_delay.is_some()
    }

    /// Brings the next refresh forward to `time`, unless a refresh is in flight.
    pub fn refresh_by(&mut self, time: Tick) {
        if let NextRefresh::At(due) = &mut self.next_refresh {
            *due = time.min(*due);
        }
    }

    /// Records that a refresh is in flight. The caller must report its result with [`Lease::refreshed`]
    /// or [`Lease::refresh_failed`], or no further refresh will be scheduled.
    pub fn refresh_sent(&mut self, now: Tick) {
        self.next_refresh = NextRefresh::InFlight;

        // If the stop signal is overdue although no refresh has failed, tasklock must have been
        // suspended. This refresh may still save the lease, so delay the stop signal by half of
        // the time that remains until SIGKILL.
        if let Some(stop_at) = self.stop_at()
            && let Some(kill_at) = self.kill_at()
            && now >= stop_at
            && !self.is_failing()
        {
            self.earliest_stop = now + kill_at.since(now) / 2;
        }
    }

    /// Extends the lease, because the refresh that was sent at `sent_at` has succeeded.
    pub fn refreshed(&mut self, sent_at: Tick) {
        let interval = match self.timing.expiry {
            Expiry::After(ttl) => refresh_every(ttl),
            Expiry::Never => LOCK_FILE_CHECK_INTERVAL,
        };
        self.refreshed_at = self.refreshed_at.max(sent_at);
        self.next_refresh = NextRefresh::At(sent_at + interval);
        self.retry_delay = None;
    }

    /// Schedules a retry, with exponential backoff.
    pub fn refresh_failed(&mut self, now: Tick) {
        let delay = match (self.retry_delay, self.timing.expiry) {
            (Some(previous), _) => RETRY_MAX.min(previous * 2),
            // With a very short ttl, retry sooner, so that several retries still fit into the lease.
            (None, Expiry::After(ttl)) => RETRY_MIN.min(ttl / 50),
            (None, Expiry::Never) => RETRY_MIN,
        };
        self.retry_delay = Some(delay);
        self.next_refresh = NextRefresh::At(now + delay);

        // If `refresh_sent` delayed the stop signal for this refresh, cancel that delay.
        self.earliest_stop = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Tick {
        Tick(Duration::from_millis(ms))
    }

    fn timing(ttl: u64) -> Timing {
        Timing::for_lease(Duration::from_secs(ttl), None, None).unwrap()
    }

    #[test]
    fn the_first_refresh_comes_early_and_the_others_six_times_per_ttl_or_more_often() {
        for (ttl, first, next) in [
            (3600, 1000, 10_000),
            (60, 1000, 10_000),
            (6, 1000, 1000),
            (3, 500, 500),
        ] {
            let mut lease = Lease::new(timing(ttl), at(5000));
            assert_eq!(lease.refresh_at(), Some(at(5000 + first)), "{ttl} s");
            lease.refreshed(at(7000));
            assert_eq!(lease.refresh_at(), Some(at(7000 + next)), "{ttl} s");
        }
    }

    #[test]
    fn the_deadline_counts_from_before_the_request_and_never_moves_back() {
        let mut lease = Lease::new(timing(60), at(1000));
        assert_eq!(lease.deadline(), Some(at(1000 + 60_000 - 1350)));

        lease.refreshed(at(11_000));
        lease.refreshed(at(2000));
        let deadline = at(11_000 + 60_000 - 1350);
        assert_eq!(lease.deadline(), Some(deadline));
        assert_eq!(lease.kill_at(), Some(deadline - Duration::from_secs(1)));
        assert_eq!(lease.stop_at(), Some(deadline - Duration::from_secs(11)));
    }

    #[test]
    fn a_failed_refresh_is_retried_soon_and_moves_no_deadline() {
        for (ttl, delays) in [
            (60, [100, 200, 400, 800, 1000]),
            (1, [20, 40, 80, 160, 320]),
        ] {
            let mut lease = Lease::new(timing(ttl), at(0));
            let deadline = lease.deadline();
            for delay in delays {
                lease.refresh_sent(at(1000));
                assert_eq!(lease.refresh_at(), None);
                lease.refresh_failed(at(1000));
                assert_eq!(lease.refresh_at(), Some(at(1000 + delay)));
            }
            assert_eq!(lease.deadline(), deadline);

            lease.refreshed(at(1000));
            lease.refresh_failed(at(1000));
            assert_eq!(lease.refresh_at(), Some(at(1000 + delays[0])));
        }
    }

    #[test]
    fn after_a_suspension_the_first_refresh_gets_half_of_the_time_until_kill() {
        let mut lease = Lease::new(timing(60), at(0));
        let now = lease.kill_at().unwrap() - Duration::from_secs(4);
        lease.refresh_sent(now);
        assert_eq!(lease.stop_at(), Some(now + Duration::from_secs(2)));
        lease.refresh_failed(now);
        assert_eq!(lease.stop_at(), Some(now));

        // A refresh that is sent on time doesn't postpone the stop signal.
        let kill_after = Some(Duration::from_secs(25));
        let timing = Timing::for_lease(Duration::from_secs(60), kill_after, None).unwrap();
        let mut lease = Lease::new(timing, at(0));
        let stop_at = lease.stop_at();
        lease.refresh_sent(at(20_000));
        assert_eq!(lease.stop_at(), stop_at);
    }

    #[test]
    fn a_refresh_can_be_brought_forward_but_not_sent_twice() {
        let mut lease = Lease::new(timing(60), at(0));
        lease.refresh_by(at(300));
        lease.refresh_by(at(400));
        assert_eq!(lease.refresh_at(), Some(at(300)));
        lease.refresh_sent(at(400));
        lease.refresh_by(at(500));
        assert_eq!(lease.refresh_at(), None);
    }

    #[test]
    fn a_lock_file_is_checked_once_a_second_and_has_no_deadline() {
        let mut lease = Lease::new(Timing::for_lock_file(None, None), at(0));
        assert_eq!(lease.refresh_at(), Some(at(1000)));
        lease.refreshed(at(1000));
        assert_eq!(lease.refresh_at(), Some(at(2000)));
        assert_eq!(lease.stop_at(), None);
    }
}
