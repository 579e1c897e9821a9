//! The problems that a hook has been told of, for `--notify-interval`. Every store follows these rules,
//! because it only keeps the record.
//!
//! A sender first puts its ID on a problem, so that the runs that meet the problem in the same second
//! don't all send it. After the hook has run, the sender confirms or withdraws that entry. If the sender
//! dies, the entry expires.
//!
//! A problem gets one message in each interval, plus the *follow-ups* that its [`Course`] allows. Each
//! follow-up is an entry of its own, whose ID starts with the problem's ID. It can therefore be
//! withdrawn like any other entry, and doesn't disturb a version that knows no follow-ups.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::StoreTime;
use crate::model::limits::CLOCKS_DIFFER_MAX;
use crate::model::record::{is_default, record};

/// How long a sender may take. This covers a hook's time limit, and the requests to the store around it.
pub const SENDING_TIME: Duration = Duration::from_secs(40);

/// An outage is over once nobody has met it for this long. A run that succeeds proves nothing, because
/// only one shard of a Cluster may be down.
const OUTAGE_OVER_AFTER: Duration = Duration::from_mins(30);

/// The first message may have been about a blip, so an outage that lasts this long gets another.
const OUTAGE_REMINDER_AFTER: Duration = Duration::from_mins(90);

/// This limits the messages of a job whose last line is different every time.
const MESSAGES_PER_FAILURE: usize = 3;

/// When an entry that should last for about this many `days` expires. The time moves in whole days, so
/// that only the first renewal of each day has to write to the store.
pub fn expiry_in_days(days: u32, now: StoreTime) -> StoreTime {
    let day = Duration::from_hours(24);
    now.round_down(day) + days * day
}

/// The entries that still count, by their ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported(BTreeMap<String, ProblemReport>);

record! {
    pub struct ProblemReport {
        /// When the sender began, or when a check first saw the section that this entry is about.
        pub at: StoreTime,
        /// When this record stops counting.
        pub until: StoreTime,
        /// The ID of the sender, until it has confirmed that the hook has succeeded.
        #[serde(skip_serializing_if = "is_default")]
        pub sender: Option<String>,
        /// When an outage was first reported, if this entry reports it again.
        #[serde(skip_serializing_if = "is_default")]
        pub since: Option<StoreTime>,
        /// The digest of a failed job's last line.
        #[serde(skip_serializing_if = "is_default")]
        pub symptom: Option<String>,
        /// An entry with this field isn't a problem, but a marker of `notify/marker.rs`.
        #[serde(skip_serializing_if = "is_default")]
        pub marker: Option<String>,
    }
}

impl ProblemReport {
    /// An entry from the future doesn't count, because it means that the clock was wrong.
    fn counts(&self, now: StoreTime) -> bool {
        now < self.until && self.at <= now + CLOCKS_DIFFER_MAX
    }
}

/// A problem that someone has just met, and the terms on which its repeats are held back.
pub struct Occurrence {
    pub id: String,
    pub interval: Duration,
    pub course: Course,
}

/// What can make a problem news again within its interval.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Course {
    /// Nothing can, because the problem stays the same until someone fixes it.
    Steady,
    /// An outage can end by itself, and is reported once more if it doesn't.
    Outage,
    /// Most scripts exit with 1 for every error, so after a success, another `symptom` is news.
    Relapse {
        symptom: String,
        last_success: Option<StoreTime>,
    },
}

/// The IDs of the problems that a sender has to report. An outage that was reported before comes with
/// its duration so far.
pub type News = BTreeMap<String, Option<Duration>>;

impl Reported {
    /// Assigns the `occurrences` that aren't repeats to `sender`. Returns `None` and assigns nothing if
    /// another sender is busy with one of them, because its hook may yet fail.
    pub fn begin_sending(
        &mut self,
        occurrences: &[Occurrence],
        sender: &str,
        now: StoreTime,
    ) -> Option<News> {
        self.0.retain(|_, report| report.counts(now));

        // Our own entry is still there if the store's reply was lost.
        self.withdraw(sender);

        let is_being_sent = |id| self.entries(id).any(|(_, report)| report.sender.is_some());
        if occurrences
            .iter()
            .any(|occurrence| is_being_sent(&occurrence.id))
        {
            return None;
        }

        let mut news = News::new();
        for occurrence in occurrences {
            let first = self.0.get(&occurrence.id).cloned();
            let id = match &first {
                Some(first) if now < first.at + occurrence.interval => {
                    self.extend(occurrence, now);
                    self.follow_up(occurrence, first, now)
                }
                _ => {
                    self.reset(&occurrence.id);
                    Some(occurrence.id.clone())
                }
            };
            let Some(id) = id else { continue };

            let mut report = ProblemReport {
                at: now,
                until: now + SENDING_TIME,
                sender: Some(sender.to_owned()),
                ..ProblemReport::default()
            };
            match &occurrence.course {
                Course::Steady => {}
                Course::Outage => report.since = first.map(|first| first.since.unwrap_or(first.at)),
                Course::Relapse { symptom, .. } => report.symptom = Some(symptom.clone()),
            }

            let duration = report.since.map(|since| now.since(since));
            news.insert(occurrence.id.clone(), duration);
            self.0.insert(id, report);
        }
        Some(news)
    }

    /// Records that the hook has been told of the `occurrences` that were assigned to `sender`.
    pub fn confirm(&mut self, occurrences: &[Occurrence], sender: &str, now: StoreTime) {
        for report in self.0.values_mut() {
            report.sender.take_if(|id| id == sender);
        }
        for occurrence in occurrences {
            self.extend(occurrence, now);
        }
    }

    /// Removes the entries of `sender`, so that the next occurrence is sent.
    pub fn withdraw(&mut self, sender: &str) {
        self.0
            .retain(|_, report| report.sender.as_deref() != Some(sender));
    }

    /// Forgets the entries whose IDs start with `prefix`.
    pub fn reset(&mut self, prefix: &str) {
        for id in Vec::from_iter(self.entries(prefix).map(|(id, _)| id.clone())) {
            self.0.remove(&id);
        }
    }

    pub fn marker(&self, id: &str, now: StoreTime) -> Option<&str> {
        self.0
            .get(id)
            .filter(|entry| now < entry.until)?
            .marker
            .as_deref()
    }

    pub fn has_marker(&self, now: StoreTime) -> bool {
        self.0.keys().any(|id| self.marker(id, now).is_some())
    }

    pub fn set_marker(&mut self, id: &str, marker: &str, until: StoreTime) {
        let entry = self.0.entry(id.to_owned()).or_default();
        entry.marker = Some(marker.to_owned());
        entry.until = until;
    }

    /// When the entry `id` was made, if it still counts.
    pub fn made_at(&self, id: &str, now: StoreTime) -> Option<StoreTime> {
        let entry = self.0.get(id).filter(|entry| entry.counts(now))?;
        Some(entry.at)
    }

    /// Sets an entry that only says when something was first seen.
    pub fn record_sighting(&mut self, id: &str, first_seen_at: StoreTime, until: StoreTime) {
        let entry = self.0.entry(id.to_owned()).or_default();
        entry.at = first_seen_at;
        entry.until = until;
    }

    /// The ID for a follow-up to the `first` message of the interval, or `None` if `occurrence` is a
    /// mere repeat.
    fn follow_up(
        &self,
        occurrence: &Occurrence,
        first: &ProblemReport,
        now: StoreTime,
    ) -> Option<String> {
        let sent = Vec::from_iter(self.entries(&occurrence.id).map(|(_, report)| report));

        let is_news = match &occurrence.course {
            Course::Steady => false,
            Course::Outage => {
                let was_reported_twice = sent.iter().any(|report| report.since.is_some());
                !was_reported_twice && now >= first.at + OUTAGE_REMINDER_AFTER
            }
            Course::Relapse {
                symptom,
                last_success,
            } => {
                let has_recovered = sent.iter().all(|report| Some(report.at) < *last_success);
                let is_known = sent
                    .iter()
                    .any(|report| report.symptom.as_ref() == Some(symptom));
                has_recovered && !is_known && sent.len() < MESSAGES_PER_FAILURE
            }
        };
        is_news.then(|| format!("{}+{}", occurrence.id, sent.len()))
    }

    /// Sets until when the confirmed entries of a problem count, given that it was met `now`.
    fn extend(&mut self, occurrence: &Occurrence, now: StoreTime) {
        let Some(first) = self.0.get(&occurrence.id) else {
            return;
        };
        let until = match occurrence.course {
            Course::Outage => now + OUTAGE_OVER_AFTER,
            Course::Steady | Course::Relapse { .. } => first.at + occurrence.interval,
        };

        let from_first = self.0.range_mut(occurrence.id.clone()..);
        for (_, report) in from_first.take_while(|(id, _)| id.starts_with(&occurrence.id)) {
            if report.sender.is_none() {
                report.until = until;
            }
        }
    }

    fn entries(&self, prefix: &str) -> impl Iterator<Item = (&String, &ProblemReport)> {
        self.0
            .range(prefix.to_owned()..)
            .take_while(move |(id, _)| id.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);
    const START: StoreTime = StoreTime::from_millis(0);

    fn problem(course: Course) -> [Occurrence; 1] {
        [Occurrence {
            id: "problem".to_owned(),
            interval: Duration::from_hours(12),
            course,
        }]
    }

    /// Meets a problem every `step` minutes for a day, and returns the minutes in which it was sent.
    fn messages(course: Course, step: usize, hook_fails_at: &[u64]) -> Vec<u64> {
        let problem = problem(course);
        let mut reported = Reported::default();

        let mut sent = Vec::new();
        for minute in (0..24 * 60).step_by(step) {
            let news = reported
                .begin_sending(&problem, "web1", START + Duration::from_mins(minute))
                .unwrap();
            if hook_fails_at.contains(&minute) {
                reported.withdraw("web1");
            } else if !news.is_empty() {
                reported.confirm(&problem, "web1", START + Duration::from_mins(minute));
                sent.push(minute);
            }
        }
        sent
    }

    #[test]
    fn only_an_outage_ends_when_nobody_meets_it() {
        assert_eq!(messages(Course::Steady, 360, &[]), [0, 720]);
        assert_eq!(messages(Course::Outage, 360, &[]), [0, 360, 720, 1080]);
    }

    #[test]
    fn an_outage_gets_one_reminder_even_if_the_hook_fails_at_first() {
        assert_eq!(messages(Course::Outage, 15, &[]), [0, 90, 720]);
        assert_eq!(messages(Course::Outage, 15, &[90]), [0, 105, 720]);
    }

    #[test]
    fn a_problem_belongs_to_its_sender_until_that_sender_must_have_died() {
        let problem = problem(Course::Steady);
        let mut reported = Reported::default();
        let mut begin = |sender, now| {
            reported
                .begin_sending(&problem, sender, now)
                .map(|news| news.len())
        };

        assert_eq!(begin("web1", START), Some(1));
        assert_eq!(begin("web1", START), Some(1));
        assert_eq!(
            begin("web2", START + SENDING_TIME - Duration::from_millis(1)),
            None
        );
        assert_eq!(begin("web2", START + SENDING_TIME), Some(1));
    }

    #[test]
    fn an_entry_from_the_future_holds_nothing_back() {
        let problem = problem(Course::Steady);
        let mut reported = Reported::default();
        reported.begin_sending(&problem, "web1", START + 60 * MINUTE);
        reported.confirm(&problem, "web1", START + 60 * MINUTE);

        assert_eq!(
            reported
                .begin_sending(&problem, "web2", START + 59 * MINUTE)
                .unwrap()
                .len(),
            0
        );
        assert_eq!(
            reported
                .begin_sending(&problem, "web2", START)
                .unwrap()
                .len(),
            1
        );
    }
}
