//! A simulated year of a nightly and an hourly job, on a clock that the simulation sets.

use std::time::Duration;

use jiff::civil::{Date, date};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use tasklock::cli::Period;
use tasklock::cli::time_of_day::once_since;

/// Two of these zones change the clock by an hour at 2 or 3 o'clock, one at midnight, and one by half an hour.
pub const ZONES: [&str; 5] = [
    "CET-1CEST,M3.5.0,M10.5.0/3",
    "EST5EDT,M3.2.0,M11.1.0",
    "<-04>4<-03>,M9.1.6/24,M4.1.6/24",
    "<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
    "IST-5:30",
];

/// One start of the job.
#[derive(Clone, Copy)]
pub struct Run {
    pub started: Timestamp,
    /// The period of `--once-since`, if the run uses that option.
    pub since: Option<Period>,
}

/// The store under test.
pub trait Lock {
    /// Requests the lock, which nobody holds, and returns whether the run may start.
    fn start(&mut self, run: Run, now: Timestamp) -> bool;
    fn end(&mut self, run: Run, now: Timestamp, is_success: bool);
}

/// The period that began when the clock in `zone` last showed `time`.
fn period_since(time: &str, now: Timestamp, zone: &TimeZone) -> Period {
    Period {
        look_back: once_since(&time.parse().unwrap(), now, zone),
        postdate_by: Duration::ZERO,
    }
}

/// The clocks of four hosts, in seconds ahead of the right time.
const CLOCK_OFFSETS: [i64; 4] = [45, 15, -15, -45];
const JOB_DURATION: Duration = Duration::from_secs(20 * 60);

/// The days on which a backup at 02:00 with `--once-since 01:00 --wait 6h` did not succeed exactly once.
pub fn wrong_nights(lock: &mut impl Lock, zone: &TimeZone) -> Vec<(Date, u32)> {
    days_without_one_success(365, |number, day| {
        let cron = at(day, 2, zone);
        let since = Some(period_since("01:00", cron, zone));
        let mut runs = CLOCK_OFFSETS.map(|ahead| Run {
            started: cron - ahead.seconds(),
            since,
        });

        // On some nights all hosts are down, and on others all but the first. The intervals are primes,
        // so that the mishaps occur in different combinations.
        let is_late = |host: usize| number % 13 == 7 || number % 11 == 5 && host > 0;
        for host in (0..4).filter(|host| is_late(*host)) {
            // cron catches up on the job when the host is up again.
            let started = cron + 5.hours() + (host as i64).minutes();
            runs[host] = Run {
                started,
                since: Some(period_since("01:00", started, zone)),
            };
        }

        // Once a week, the first attempt fails.
        let successes = count_successes(lock, &mut runs, |attempt| number % 7 != 3 || attempt > 0);
        if number % 5 == 2 {
            // A repair by hand in the afternoon must not cancel the next night.
            let by_hand = Run {
                started: at(day, 15, zone),
                since: None,
            };
            assert!(lock.start(by_hand, by_hand.started), "{day}");
            lock.end(by_hand, by_hand.started + JOB_DURATION, true);
        }
        successes
    })
}

/// Like [`wrong_nights`], for two hosts in different time zones that start at 02:00 local time with
/// `--once-since '22:00 UTC'`.
pub fn wrong_nights_in_two_zones(lock: &mut impl Lock) -> Vec<(Date, u32)> {
    let zones = [TimeZone::UTC, TimeZone::posix(ZONES[0]).unwrap()];
    days_without_one_success(365, |number, day| {
        let mut runs = [0, 1].map(|host| {
            let started = at(day, 2, &zones[host]);
            Run {
                started,
                since: Some(period_since("22:00", started, &TimeZone::UTC)),
            }
        });
        count_successes(lock, &mut runs, |attempt| number % 7 != 3 || attempt > 0)
    })
}

/// The days on which an hourly report with `--once-since 00:00` did not succeed exactly once. Its data
/// arrives at 05:00.
pub fn wrong_reports(lock: &mut impl Lock, zone: &TimeZone, days: u32) -> Vec<(Date, u32)> {
    days_without_one_success(days, |_, day| {
        let mut successes = 0;
        let next = at(day.tomorrow().unwrap(), 0, zone);
        let mut hour = at(day, 0, zone);
        while hour < next {
            let since = Some(period_since("00:00", hour, zone));
            let mut runs = [0, 1].map(|host| Run {
                started: hour + host.seconds(),
                since,
            });
            let has_data = hour >= at(day, 5, zone);
            successes += count_successes(lock, &mut runs, |_| has_data);
            hour += 1.hour();
        }
        successes
    })
}

/// Lets the runs wait for each other, and returns how many succeeded.
fn count_successes(lock: &mut impl Lock, runs: &mut [Run], succeeds: impl Fn(u32) -> bool) -> u32 {
    runs.sort_by_key(|run| run.started);
    let mut free_at = runs[0].started;
    let mut attempt = 0;
    let mut successes = 0;

    for run in runs {
        let now = free_at.max(run.started);
        if lock.start(*run, now) {
            free_at = now + JOB_DURATION;
            lock.end(*run, free_at, succeeds(attempt));
            successes += u32::from(succeeds(attempt));
            attempt += 1;
        }
    }
    successes
}

fn days_without_one_success(
    days: u32,
    mut count: impl FnMut(u32, Date) -> u32,
) -> Vec<(Date, u32)> {
    let day = |number: u32| date(2026, 1, 1) + i64::from(number).days();
    let counts = (0..days).map(|number| (day(number), count(number, day(number))));
    counts.filter(|(_, count)| *count != 1).collect()
}

/// A time that the day skips means the first moment after the change.
fn at(day: Date, hour: i8, zone: &TimeZone) -> Timestamp {
    zone.to_ambiguous_timestamp(day.at(hour, 0, 0, 0))
        .compatible()
        .unwrap()
}
