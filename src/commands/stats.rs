//! `tasklock stats`: shows how often each job runs and fails, and how long it takes and waits.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{IsTerminal, stdout};
use std::time::Duration;

use anyhow::Result;
use jiff::Timestamp;
use tracing::warn;

use crate::cli::{StatsArgs, StatsOrder};
use crate::commands::NO_LOCK_FOUND;
use crate::commands::client::{ALL_LOCKS, Client, LockStream};
use crate::config::Settings;
use crate::exit::Code;
use crate::model::statistics::Statistics;
use crate::model::{EventCode, History, LockName};
use crate::output::json::StatisticsView;
use crate::output::stats_table::{self, Trend};
use crate::output::stdout::{print, print_json, print_lines};
use crate::output::style::Screen;
use crate::store;

pub fn run(args: &StatsArgs, settings: &Settings) -> Result<Code> {
    let mut client = Client::open(settings);
    let max_age = args.max_age(Timestamp::now());

    let mut locks = Vec::from_iter(collect_statistics(&args.patterns, max_age, &mut client)?);
    sort(&mut locks, args.sort);

    if args.json {
        for (name, statistics) in &locks {
            print_json(&StatisticsView::new(name, statistics))?;
        }
    } else if locks.is_empty() {
        print(NO_LOCK_FOUND)?;
    } else {
        let trend = if stdout().is_terminal() {
            Trend::Shown
        } else {
            Trend::Hidden
        };
        let screen = Screen::of_stdout(args.color);
        print_lines(stats_table::render(&locks, trend, screen))?;
    }
    Ok(Code::Ok)
}

/// Computes the statistics of each lock that matches one of the patterns, or of every lock if there
/// are no patterns.
fn collect_statistics(
    patterns: &[LockName],
    max_age: Option<Duration>,
    client: &mut Client,
) -> store::Result<BTreeMap<LockName, Statistics>> {
    let period = max_age.unwrap_or(History::WHOLE);
    if patterns.is_empty() {
        return summarize(client.list_histories(ALL_LOCKS, period)?, max_age);
    }

    let mut by_name = BTreeMap::new();
    for pattern in patterns {
        let found = summarize(client.find_histories(pattern, period)?, max_age)?;

        // With several patterns, a typo in one of them would otherwise go unnoticed.
        if found.is_empty() && patterns.len() > 1 {
            warn!(
                event = EventCode::NotListed.as_str(),
                "{pattern}: {NO_LOCK_FOUND}"
            );
        }
        by_name.extend(found);
    }
    Ok(by_name)
}

/// Computes the statistics of each lock that the store has records of. There may be thousands of
/// locks, so each lock's history is dropped as soon as it has been counted.
fn summarize(
    locks: LockStream<'_, History>,
    max_age: Option<Duration>,
) -> store::Result<BTreeMap<LockName, Statistics>> {
    let mut by_name = BTreeMap::new();
    for entry in locks {
        let (name, history) = entry?;
        if history.lock.is_recorded() {
            by_name.insert(name, Statistics::new(&history, max_age));
        }
    }
    Ok(by_name)
}

/// Puts the worst locks first, and those with an unknown value last. `locks` must already be sorted
/// by name. The sort is stable, so ties stay in that order.
fn sort(locks: &mut [(LockName, Statistics)], order: StatsOrder) {
    match order {
        StatsOrder::Name => {}
        StatsOrder::Failures => locks.sort_by_key(|(_, lock)| Reverse(lock.failures)),
        StatsOrder::Duration => locks.sort_by_key(|(_, lock)| Reverse(lock.median_success)),
        StatsOrder::Wait => locks.sort_by_key(|(_, lock)| Reverse(lock.max_waited)),
    }
}
