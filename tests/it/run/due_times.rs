//! `--once-since due` on random periods, and on random schedules around the clock changes of several time zones.
//!
//! The expected due times come from a model of cron in this file, which shares no code with the program.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::mem;
use std::time::Duration;

use jiff::civil::{DateTime, date};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, contextualize_config};
use rstest::rstest;
use tasklock::cli::{Command, CommandLine, RunOptions};

use super::once_since::LocalRules;
use crate::support::year::{Lock, Run};

/// These zones change the clock at night, at midnight, at a quarter to three, by half an hour and by two hours.
const ZONES: [&str; 7] = [
    "Europe/Berlin",
    "America/New_York",
    "America/Santiago",
    "America/Havana",
    "Pacific/Chatham",
    "Australia/Lord_Howe",
    "Antarctica/Troll",
];

const MINUTE: SignedDuration = SignedDuration::from_mins(1);

/// How many due times are tried on each side of a clock change, at most.
const DUE_TIMES_PER_SIDE: usize = 70;

#[derive(Clone, Debug)]
enum Field {
    Every(i8),
    List(BTreeSet<i8>),
}

impl Field {
    fn matches(&self, value: i8) -> bool {
        match self {
            Field::Every(step) => value % step == 0,
            Field::List(values) => values.contains(&value),
        }
    }

    fn text(&self) -> String {
        match self {
            Field::Every(1) => "*".to_owned(),
            Field::Every(step) => format!("*/{step}"),
            Field::List(values) => Vec::from_iter(values.iter().map(i8::to_string)).join(","),
        }
    }
}

/// A field with `count` values, of which the `likely` ones are near a clock change.
fn field(count: i8, likely: &'static [i8]) -> impl Strategy<Value = Field> {
    let value = prop_oneof![3 => select(likely), 1 => 0..count];
    prop_oneof![
        1 => Just(Field::Every(1)),
        1 => (2..count).prop_map(Field::Every),
        4 => btree_set(value, 1..4).prop_map(Field::List),
    ]
}

fn options(schedule: &str) -> RunOptions {
    let args = [
        "--name=job",
        "--once-since=due",
        "--schedule",
        schedule,
        "true",
    ]
    .map(OsString::from);
    match CommandLine::new(&args).parse().unwrap() {
        Command::Run(args) => args.options,
        other => panic!("{other:?}"),
    }
}

#[derive(Debug)]
struct Schedule {
    minute: Field,
    hour: Field,
    weekday: Field,
    zone: &'static str,
}

impl Schedule {
    fn options(&self) -> RunOptions {
        let [minute, hour, weekday] = [&self.minute, &self.hour, &self.weekday].map(Field::text);
        options(&format!("{minute} {hour} * * {weekday} {}", self.zone))
    }

    fn matches(&self, time: DateTime) -> bool {
        self.minute.matches(time.minute())
            && self.hour.matches(time.hour())
            && self.weekday.matches(time.weekday().to_sunday_zero_offset())
    }

    fn margin(&self) -> SignedDuration {
        let starts = Vec::from_iter((0..2 * 24 * 60_i64).filter(|minute| {
            self.minute.matches((minute % 60) as i8) && self.hour.matches((minute / 60 % 24) as i8)
        }));
        let shortest_gap = starts.windows(2).map(|pair| pair[1] - pair[0]).min();
        (SignedDuration::from_mins(shortest_gap.unwrap()) / 3).min(MINUTE * 2)
    }

    /// When cron starts the job in the eight days on each side of a clock `change`.
    fn due_times(&self, zone: &TimeZone, change: Timestamp) -> Vec<Timestamp> {
        let follows_clock =
            matches!(self.minute, Field::Every(_)) || matches!(self.hour, Field::Every(_));
        let reach = 8 * 24 * 60;
        let mut latest_shown = zone.to_datetime(change - MINUTE * (reach + 1));
        let mut due_times = Vec::new();

        for now in (-reach..reach).map(|minutes| change + MINUTE * minutes) {
            let shown = zone.to_datetime(now);

            // A job with a fixed time makes up for the minutes that the clock skips, and ignores those that
            // it repeats.
            let mut is_new_match = false;
            while latest_shown < shown {
                latest_shown += MINUTE;
                is_new_match |= self.matches(latest_shown);
            }
            if (follows_clock && self.matches(shown)) || (!follows_clock && is_new_match) {
                due_times.push(now);
            }
        }

        let middle = due_times.partition_point(|time| *time < change);
        due_times.truncate(middle + DUE_TIMES_PER_SIDE);
        due_times.split_off(middle.saturating_sub(DUE_TIMES_PER_SIDE))
    }
}

fn schedule() -> impl Strategy<Value = Schedule> {
    let weekday = prop_oneof![3 => Just(Field::Every(1)), 1 => field(7, &[0, 6])];
    let minute = field(60, &[0, 1, 15, 30, 44, 45, 57, 58, 59]);
    let hour = field(24, &[23, 0, 1, 2, 3]);

    (minute, hour, weekday, select(&ZONES[..])).prop_map(|(minute, hour, weekday, zone)| Schedule {
        minute,
        hour,
        weekday,
        zone,
    })
}

/// When a host starts the job.
#[derive(Clone, Copy, Debug)]
enum Start {
    /// When its own clock shows the due time, as with a timer.
    ByOwnClock,
    /// At the due time, whatever its own clock shows, as in a pod.
    ByScheduler,
    /// After this percentage of the time in which it is clear that the next due time hasn't come.
    Late(i32),
    /// When the period begins by its own clock, as if it tried the job every minute.
    WithPeriod,
}

/// The hosts that start the job for one due time, each with its clock's error in percent of the margin. If one
/// starts with the period, the clocks differ by less than half the margin.
fn hosts() -> impl Strategy<Value = Vec<(Start, i32)>> {
    let start = prop_oneof![
        Just(Start::ByOwnClock),
        Just(Start::ByScheduler),
        (0..=100).prop_map(Start::Late),
        Just(Start::WithPeriod),
    ];
    vec((start, -49..=49), 1..4).prop_map(|mut hosts| {
        if hosts
            .iter()
            .any(|(start, _)| matches!(start, Start::WithPeriod))
        {
            for (_, error) in &mut hosts {
                *error /= 2;
            }
        }
        hosts
    })
}

/// Lets each host start the job at a time, with the error of its clock. Returns how many have run it.
fn count_runs(
    lock: &mut LocalRules,
    options: &RunOptions,
    mut starts: Vec<(Timestamp, SignedDuration)>,
) -> usize {
    starts.sort();
    let mut count = 0;
    for (started, clock_error) in starts {
        let since = options.schedule.once_since(started + clock_error).unwrap();
        let run = Run { started, since };
        if lock.start(run, started) {
            lock.end(run, started, true);
            count += 1;
        }
    }
    count
}

proptest! {
    #![proptest_config(contextualize_config(ProptestConfig {
        cases: 60,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    }))]

    #[test]
    #[ignore = "slow"]
    fn every_due_time_gets_exactly_one_run_around_both_clock_changes(
        schedule in schedule(),
        year in 2024..2040_i16,
        crews in vec(hosts(), 1..8),
    ) {
        let zone = TimeZone::get(schedule.zone).unwrap();
        let options = schedule.options();
        let margin = schedule.margin();
        let new_year = TimeZone::UTC.to_timestamp(date(year, 1, 1).into()).unwrap();
        let changes = Vec::from_iter(zone.following(new_year).take(2));
        prop_assert_eq!(changes.len(), 2);

        for change in changes {
            let due_times = schedule.due_times(&zone, change.timestamp());
            let gaps = due_times.windows(2).map(|pair| (pair[0], pair[0].duration_until(pair[1])));

            // Two due times that the change has pushed this close together leave no room for wrong clocks.
            let is_crowded = gaps.clone().any(|(_, gap)| gap < margin * 2);
            let mut lock = LocalRules::default();
            let mut starts = Vec::new();

            for ((due_at, gap), crew) in gaps.zip(crews.iter().cycle()) {
                for &(start, percent) in crew {
                    let clock_error = if is_crowded { SignedDuration::ZERO } else { margin * percent / 100 };
                    let delay = match start {
                        Start::ByOwnClock => -clock_error,
                        Start::ByScheduler => SignedDuration::ZERO,
                        Start::Late(percent) => (gap - margin * 2).max(SignedDuration::ZERO) * percent / 100,
                        Start::WithPeriod if is_crowded => SignedDuration::ZERO,
                        Start::WithPeriod => -margin - clock_error,
                    };
                    starts.push((due_at + delay, clock_error));
                }

                // A due time within the margin of the next one counts as that one.
                if gap > margin {
                    let runs = count_runs(&mut lock, &options, mem::take(&mut starts));
                    prop_assert_eq!(runs, 1, "due at {}", due_at.display_with_offset(zone.to_offset(due_at)));
                }
            }
        }
    }

    /// Each host's timer fires once in each period, with a phase of its own that is clear of the margins.
    #[test]
    fn every_period_gets_exactly_one_run_whatever_the_phases_of_the_timers(
        seconds in prop_oneof![3..600_i64, 600..3_000_000_i64],
        start in 1_700_000_000..2_200_000_000_i64,
        timers in vec((0..=100, -49..=49), 1..4),
    ) {
        let options = options(&format!("{seconds}s"));
        let period = SignedDuration::from_secs(seconds);
        let margin = (period / 3).min(MINUTE * 2);
        let first_due_at = Timestamp::from_second(start / seconds * seconds).unwrap();
        let mut lock = LocalRules::default();

        for due_at in (0..8).map(|number| first_due_at + period * number) {
            let starts = timers.iter().map(|&(phase, error)| {
                (due_at + (period - margin * 2) * phase / 100, margin * error / 100)
            });
            prop_assert_eq!(count_runs(&mut lock, &options, starts.collect()), 1, "due at {}", due_at);
        }
    }

    /// Each host tries the job as the period begins by its own clock, and again at some later time.
    #[test]
    fn every_period_gets_exactly_one_run_if_the_hosts_try_from_its_beginning(
        seconds in prop_oneof![3..600_i64, 600..3_000_000_i64],
        start in 1_700_000_000..2_200_000_000_i64,
        hosts in vec((0..100, -24..=24), 1..4),
    ) {
        let options = options(&format!("{seconds}s"));
        let period = SignedDuration::from_secs(seconds);
        let margin = (period / 3).min(MINUTE * 2);
        let first_due_at = Timestamp::from_second(start / seconds * seconds).unwrap();
        let mut lock = LocalRules::default();

        for due_at in (0..8).map(|number| first_due_at + period * number) {
            let starts = hosts.iter().flat_map(|&(phase, error)| {
                let clock_error = margin * error / 100;
                let first_try = due_at - margin - clock_error;
                [(first_try, clock_error), (first_try + period * phase / 100, clock_error)]
            });
            prop_assert_eq!(count_runs(&mut lock, &options, starts.collect()), 1, "due at {}", due_at);
        }
    }
}

/// The job is due at 09:15. A later date than the margin's middle would be lost sooner if the store's clock went back.
#[rstest]
#[case("15m", "09:12:59", 0)]
#[case("15m", "09:13:00", 60)]
#[case("15m", "09:13:45", 15)]
#[case("15m", "09:14:00", 0)]
#[case("15m", "09:15:00", 0)]
#[case("* * * * * UTC", "09:14:41", 9)]
#[case("* * * * * UTC", "09:14:51", 0)]
fn only_a_success_in_the_first_half_of_the_margin_is_dated_to_its_middle(
    #[case] schedule: &str,
    #[case] started_at: &str,
    #[case] seconds: u64,
) {
    let now = format!("2019-01-07T{started_at}Z").parse().unwrap();

    let period = options(schedule).schedule.once_since(now).unwrap().unwrap();

    assert_eq!(period.postdate_by, Duration::from_secs(seconds));
}
