//! The output of `tasklock stats --json`.

use serde::Serialize;

use crate::model::LockName;
use crate::model::statistics::Statistics;
use crate::output::time::utc_time;
use crate::text::duration::millis;

/// One lock's [`Statistics`]. The fields are printed in this order, which is alphabetical, and a
/// value that is unknown is null.
#[derive(Debug, Serialize)]
pub struct StatisticsView<'a> {
    failures: usize,
    failures_in_a_row: u32,
    last_ms: Option<u64>,
    max_waited_ms: Option<u64>,
    median_ms: Option<u64>,
    median_success_ms: Option<u64>,
    name: &'a str,
    runs: usize,
    /// The start of the period that the figures cover, in UTC.
    since: Option<String>,
    skips: u64,
}

impl<'a> StatisticsView<'a> {
    pub fn new(name: &'a LockName, statistics: &Statistics) -> Self {
        StatisticsView {
            failures: statistics.failures,
            failures_in_a_row: statistics.failures_in_a_row,
            last_ms: statistics.last.map(millis),
            max_waited_ms: statistics.max_waited.map(millis),
            median_ms: statistics.median.map(millis),
            median_success_ms: statistics.median_success.map(millis),
            name: name.as_str(),
            runs: statistics.runs,
            since: statistics.period.and_then(|period| utc_time(period.start)),
            skips: statistics.skips,
        }
    }
}
