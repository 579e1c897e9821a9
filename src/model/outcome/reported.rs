//! The problems that a hook has been told of, for `--notify-interval`. Every store follows these rules,
//! because it only keeps the record.
//!
//! A sender first *claims* a problem, so that the runs that meet it in the same second don't all send
//! it. After the hook has run, the sender confirms or withdraws its claim. If the sender dies, the claim
//! expires. Times are milliseconds since 1970 on the store's clock.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::duration::millis;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::record::{is_default, record};

/// How long a claim lasts. This covers a hook's time limit, and the requests to the store around it.
pub const CLAIM_TIME: Duration = Duration::from_secs(40);

/// The reports that may still hold a repeat back, by the ID of their problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported(BTreeMap<String, ProblemReport>);

record! {
    pub struct ProblemReport {
        /// When the problem was claimed.
        pub at: u64,
        /// When this record stops counting.
        pub until: u64,
        /// The ID of the sender, until it has confirmed that the hook has succeeded.
        #[serde(skip_serializing_if = "is_default")]
        pub sender: Option<String>,
    }
}

/// Who wants to report problems, and on what terms.
pub struct Reporter<'a> {
    pub id: &'a str,
    pub interval: Duration,
    /// If this is set, a problem is over once nobody has met it for this long.
    pub over_after: Option<Duration>,
}

impl Reported {
    /// Claims those of the `problems` that aren't repeats, and returns them. Returns `None` and claims
    /// nothing if another sender is busy with one of them, because its hook may yet fail.
    pub fn claim(
        &mut self,
        problems: &[String],
        reporter: &Reporter<'_>,
        now: u64,
    ) -> Option<Vec<String>> {
        // A report from the future means that the clock was wrong. Our own claim is still there if the
        // store's reply was lost.
        self.0.retain(|_, report| {
            now < report.until
                && report.at <= now + millis(CLOCKS_DIFFER_MAX)
                && report.sender.as_deref() != Some(reporter.id)
        });
        let mut reports = problems.iter().filter_map(|problem| self.0.get(problem));
        if reports.any(|report| report.sender.is_some()) {
            return None;
        }

        let mut news = Vec::new();
        for problem in problems {
            match self.0.get_mut(problem) {
                Some(report) if now < report.at.saturating_add(millis(reporter.interval)) => {
                    report.until = reporter.expiry(report, now);
                }
                _ => {
                    let claim = ProblemReport {
                        at: now,
                        until: now + millis(CLAIM_TIME),
                        sender: Some(reporter.id.to_owned()),
                        ..ProblemReport::default()
                    };
                    self.0.insert(problem.clone(), claim);
                    news.push(problem.clone());
                }
            }
        }
        Some(news)
    }

    /// Records that the hook has been told of the problems that `reporter` has claimed.
    pub fn confirm(&mut self, reporter: &Reporter<'_>, now: u64) {
        for report in self.0.values_mut() {
            if report
                .sender
                .take_if(|sender| sender == reporter.id)
                .is_some()
            {
                report.until = reporter.expiry(report, now);
            }
        }
    }

    /// Gives up the claims of `reporter`, so that the next occurrence is sent.
    pub fn withdraw(&mut self, reporter: &Reporter<'_>) {
        self.0
            .retain(|_, report| report.sender.as_deref() != Some(reporter.id));
    }

    /// Forgets the problems whose IDs start with `prefix`.
    pub fn reset(&mut self, prefix: &str) {
        self.0.retain(|problem, _| !problem.starts_with(prefix));
    }
}

impl Reporter<'_> {
    /// Until when `report` counts if its problem is met `now`.
    fn expiry(&self, report: &ProblemReport, now: u64) -> u64 {
        match self.over_after {
            Some(silence) => now + millis(silence),
            None => report.at.saturating_add(millis(self.interval)),
        }
    }
}
