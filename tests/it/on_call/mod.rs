//! A month on call: three hosts run about two dozen jobs and the README's check while things go wrong.
//!
//! The decisions are the program's own: the lock rules, `status --late --alert`, and the rules for
//! repeats. Only the clock, cron, the jobs and the hook are simulated.
//!
//! | File | What is in it |
//! |---|---|
//! | `crontab.rs` | the jobs, and when cron starts them |
//! | `mishaps.rs` | what goes wrong when, drawn from a seed |
//! | `fleet.rs` | the hosts and the store, minute by minute |
//! | `promises.rs` | what the person on call can rely on |

mod crontab;
mod fleet;
mod mishaps;
mod promises;

use std::env;

use jiff::tz::TimeZone;
use jiff::{Timestamp, civil};
use rstest::rstest;

/// A time in minutes since 1970, or a duration in minutes.
type Minutes = i64;

const HOUR: Minutes = 60;
const DAY: Minutes = 24 * HOUR;

const ZONE: &str = "Europe/Berlin";
const NOTIFY_INTERVAL: Minutes = 12 * HOUR;
const CHECK_EVERY: Minutes = 15;

/// The clocks change in the 14th night of each month. `tests/release-checks random` sets a new seed.
#[rstest]
#[case::spring("2027-03-14T10:59Z")]
#[case::autumn("2027-10-17T09:59Z")]
fn a_month_on_call_keeps_its_promises(#[case] start: Timestamp) {
    let seed = env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let start = start.as_second() / 60;
    let month = start..start + 30 * DAY;

    let mut fleet = fleet::Fleet::new(seed, month.clone());
    for now in month {
        fleet.play(now);
    }
}

fn wall_clock(time: Minutes) -> civil::DateTime {
    let time = Timestamp::from_second(time * 60).unwrap();
    time.to_zoned_datetime(TimeZone::get(ZONE).unwrap())
        .datetime()
}
