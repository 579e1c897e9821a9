//! The problems that a hook has been told of, for `--notify-interval`. Every store follows these rules,
//! because it only keeps the record.
//!
//! A sender first puts its ID on a problem, so that the runs that meet the problem in the same second
//! don't all send it. After the hook has run, the sender confirms or withdraws that entry. If the sender
//! dies, the entry expires. Times are milliseconds since 1970 on the store's clock.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::duration::millis;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::record::{is_default, record};

/// How long a sender may take. This covers a hook's time limit, and the requests to the store around it.
pub const SENDING_TIME: Duration = Duration::from_secs(40);

/// The reports that may still hold a repeat back, by the ID of their problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported(BTreeMap<String, ProblemReport>);

record! {
    pub struct ProblemReport {
        /// When the sender began.
        pub at: u64,
        /// When this record stops counting.
        pub until: u64,
        /// The ID of the sender, until it has confirmed that the hook has succeeded.
        #[serde(skip_serializing_if = "is_default")]
        pub sender: Option<String>,
    }
}

/// A problem that someone has just met, and the terms on which its repeats are held back.
pub struct Occurrence {
    pub id: String,
    pub interval: Duration,
    /// If this is set, the problem is over once nobody has met it for this long.
    pub over_after: Option<Duration>,
}

impl Reported {
    /// Assigns the `occurrences` that aren't repeats to `sender`, and returns their IDs. Returns `None`
    /// and assigns nothing if another sender is busy with one of them, because its hook may yet fail.
    pub fn begin_sending(
        &mut self,
        occurrences: &[Occurrence],
        sender: &str,
        now: u64,
    ) -> Option<HashSet<String>> {
        // An entry from the future means that the clock was wrong. Our own entry is still there if the
        // store's reply was lost.
        self.0
            .retain(|_, report| now < report.until && report.at <= now + millis(CLOCKS_DIFFER_MAX));
        self.withdraw(sender);

        let mut reports = occurrences
            .iter()
            .filter_map(|occurrence| self.0.get(&occurrence.id));
        if reports.any(|report| report.sender.is_some()) {
            return None;
        }

        let mut news = HashSet::new();
        for occurrence in occurrences {
            match self.0.get_mut(&occurrence.id) {
                Some(report) if now < report.at.saturating_add(millis(occurrence.interval)) => {
                    report.until = occurrence.expiry(report, now);
                }
                _ => {
                    let report = ProblemReport {
                        at: now,
                        until: now + millis(SENDING_TIME),
                        sender: Some(sender.to_owned()),
                        ..ProblemReport::default()
                    };
                    self.0.insert(occurrence.id.clone(), report);
                    news.insert(occurrence.id.clone());
                }
            }
        }
        Some(news)
    }

    /// Records that the hook has been told of the `occurrences` that were assigned to `sender`.
    pub fn confirm(&mut self, occurrences: &[Occurrence], sender: &str, now: u64) {
        for occurrence in occurrences {
            if let Some(report) = self.0.get_mut(&occurrence.id)
                && report.sender.as_deref() == Some(sender)
            {
                report.sender = None;
                report.until = occurrence.expiry(report, now);
            }
        }
    }

    /// Removes the entries of `sender`, so that the next occurrence is sent.
    pub fn withdraw(&mut self, sender: &str) {
        self.0
            .retain(|_, report| report.sender.as_deref() != Some(sender));
    }

    /// Forgets the problems whose IDs start with `prefix`.
    pub fn reset(&mut self, prefix: &str) {
        self.0.retain(|problem, _| !problem.starts_with(prefix));
    }
}

impl Occurrence {
    /// Until when `report` counts if its problem is met `now`.
    fn expiry(&self, report: &ProblemReport, now: u64) -> u64 {
        match self.over_after {
            Some(silence) => now + millis(silence),
            None => report.at.saturating_add(millis(self.interval)),
        }
    }
}
