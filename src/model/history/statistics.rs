//! Summarizes a lock's history for `tasklock stats`.

use std::time::Duration;

use crate::model::limits::HISTORY_MAX;
use crate::model::{Assessment, History, PastRun, RunOutcome, Status, StoreTime};

/// How many of a lock's latest runs are shown in the trend.
const TREND_LENGTH: usize = 20;

/// The figures for one lock.
#[derive(Clone, Debug)]
pub struct Statistics {
    pub runs: usize,
    /// How many of the runs failed or crashed.
    pub failures: usize,
    /// How many runs have failed since the last success, including runs from before `period`.
    pub failures_in_a_row: u32,
    /// How many runs were skipped, for any reason.
    pub skips: u64,
    /// The median duration of the runs, or `None` if no run has a known duration.
    pub median: Option<Duration>,
    /// The median duration of the successful runs. Quick failures don't make a slow job look fast.
    pub median_success: Option<Duration>,
    /// The duration of the latest run, or `None` if it is unknown, as it is after a crash.
    pub last: Option<Duration>,
    /// The longest wait of any run that got the lock, or `None` if no run has recorded its wait.
    pub max_waited: Option<Duration>,
    /// The period that the figures cover, or `None` if there are no runs and no period was
    /// requested.
    pub period: Option<Period>,
    /// The latest runs, oldest first.
    pub trend: Vec<Sample>,
}

/// A period that ends at the moment when the lock's status was read.
#[derive(Clone, Copy, Debug)]
pub struct Period {
    pub start: StoreTime,
    pub length: Duration,
}

/// One run in a trend.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub assessment: Assessment,
    pub duration: Option<Duration>,
}

impl Statistics {
    /// Counts the runs that finished within `max_age`, or all recorded runs if there is no limit.
    pub fn new(history: &History, max_age: Option<Duration>) -> Statistics {
        let lock = &history.lock;
        let runs: Vec<&PastRun> = history.recent(max_age.unwrap_or(History::WHOLE)).collect();
        let failed = runs.iter().filter(|run| run.assessment().is_failure());
        let successes = runs.iter().filter(|run| run.assessment().has_succeeded());
        let durations = runs.iter().filter_map(|run| command_duration(run));
        let latest = &runs[runs.len().saturating_sub(TREND_LENGTH)..];

        Statistics {
            runs: runs.len(),
            failures: failed.count(),
            failures_in_a_row: lock.failures_in_a_row,
            skips: count_skips(lock, &runs, max_age),
            median: median(durations.collect()).map(Duration::from_millis),
            median_success: median(successes.filter_map(|run| run.duration_ms).collect())
                .map(Duration::from_millis),
            last: runs.last().and_then(|run| Sample::of(run).duration),
            max_waited: runs
                .iter()
                .filter_map(|run| run.waited_ms)
                .max()
                .map(Duration::from_millis),
            period: covered_period(lock, &runs, max_age),
            trend: latest.iter().map(|run| Sample::of(run)).collect(),
        }
    }
}

impl Sample {
    fn of(run: &PastRun) -> Sample {
        Sample {
            assessment: run.assessment(),
            duration: command_duration(run).map(Duration::from_millis),
        }
    }
}

/// How long the command ran, in milliseconds. Returns `None` for a command that couldn't be
/// started, because such a run says nothing about how long the job takes.
fn command_duration(run: &PastRun) -> Option<u64> {
    match run.outcome {
        RunOutcome::NotStarted => None,
        _ => run.duration_ms,
    }
}

fn median(mut values: Vec<u64>) -> Option<u64> {
    values.sort_unstable();

    // For an odd number of values, `lower` and `upper` are the same element.
    let lower = values.get(values.len().checked_sub(1)? / 2)?;
    let upper = values.get(values.len() / 2)?;
    Some(lower.midpoint(*upper))
}

/// Adds up the runs that were skipped within `max_age`.
///
/// Each skip is counted in one of three places: a finished run's record, a current holder's slot, or
/// the lock itself.
fn count_skips(lock: &Status, runs: &[&PastRun], max_age: Option<Duration>) -> u64 {
    let start = max_age.map_or(StoreTime::UNSET, |max_age| lock.now - max_age);

    let mut tallies = Vec::from_iter(runs.iter().map(|run| (run.skips, &run.skip_tally)));
    tallies.extend(lock.running().map(|slot| (slot.skips, &slot.skip_tally)));

    // Earlier versions don't record when they skip. However, if nobody has requested the lock within
    // `max_age`, all skips since the last grant must be too old to count.
    let last_request = lock
        .participants
        .iter()
        .map(|participant| participant.at)
        .max();
    if lock.skip_tally.last.is_set() || last_request.is_none_or(|time| time >= start) {
        tallies.push((lock.skips, &lock.skip_tally));
    }

    let counts = tallies
        .into_iter()
        .map(|(skips, tally)| tally.count_since(skips, start));
    counts.sum()
}

/// The period that the figures cover. This is normally `max_age`. It starts with the oldest of the
/// `runs` instead if `max_age` isn't set, or if the history is full and older runs may have been
/// dropped.
fn covered_period(lock: &Status, runs: &[&PastRun], max_age: Option<Duration>) -> Option<Period> {
    let start = match max_age {
        Some(max_age) if runs.len() < HISTORY_MAX => lock.now - max_age,
        _ => runs.iter().map(|run| run.started).min()?,
    };
    Some(Period {
        start,
        length: lock.ago(start),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle_value_or_the_mean_of_the_middle_two() {
        assert_eq!(median(vec![]), None);
        assert_eq!(median(vec![900, 1, 5]), Some(5));
        assert_eq!(median(vec![900, 1, 5, 7]), Some(6));
    }
}
