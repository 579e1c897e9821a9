//! Tells the runs with `--cron` apart by their host, and finds out whether a run was kept out by its own.
//!
//! Most skips are healthy, because another host has done the job. But if someone copies a crontab entry
//! and keeps its `--name`, one of the two jobs may never run. A holder's `who` can't reveal that, because
//! hosts may have equal names, and the two entries may belong to different users. So each run leaves a
//! [`CronMark`] on its slot, and the store returns that mark to the runs that it skips.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::model::record::{is_default, record};
use crate::model::{Claim, Holder, Schedule, Skip, Slot, due_time_of};

/// How much the delay between cron's waking up and tasklock's start may vary from one start to the next.
const START_TOLERANCE: Duration = Duration::from_secs(3);

record! {
    /// Tells apart the runs with `--cron` that share a lock.
    pub struct CronMark {
        /// The due time that the run started for, in milliseconds since 1970 on its host's clock. It is
        /// unknown if that host lacks the schedule's time zone.
        #[serde(skip_serializing_if = "is_default")]
        pub due: Option<u64>,
        /// When the run started, before any jitter or wait, on the same clock. Version 0.17 doesn't
        /// record this.
        #[serde(skip_serializing_if = "is_default")]
        pub started: Option<u64>,
        /// The due time that no other host's cron may take after this run, as [`Schedule::name_of`] spells
        /// it. [`CronTiming::takes_due_time`](crate::model::CronTiming::takes_due_time) says which runs have one.
        #[serde(skip_serializing_if = "is_default")]
        pub takes: Option<String>,
        /// A digest of the kernel's boot ID and the PID namespace.
        pub host: String,
        /// A digest of the boot ID, the PID namespace, and the command with its arguments. The boot ID is
        /// random and isn't stored, so a reader of the store can't test guesses of a password.
        pub command: String,
    }
}

impl CronMark {
    /// The due time of `schedule` within whose minute the run started, if there is one.
    fn started_for(&self, schedule: &Schedule) -> Option<u64> {
        let started_at = Timestamp::from_millisecond(self.started?.try_into().ok()?).ok()?;
        let due_at = due_time_of(started_at, schedule)?;
        if started_at.duration_since(due_at) >= SignedDuration::from_mins(1) {
            return None;
        }
        due_at.as_millisecond().try_into().ok()
    }

    /// If cron has scheduled this run for the same due time as the `earlier` one, returns the whole minutes
    /// between their starts.
    ///
    /// When cron catches up after a jump of the clock, it also starts an entry several times for one due time,
    /// at most ten seconds apart. So a start doesn't count if it is within the start `window`, or between two
    /// minutes. With `--jitter`, such a start can still fall on a whole minute, and then it does count.
    fn scheduled_after(&self, earlier: &CronMark, window: Duration) -> Option<Duration> {
        if self.takes.is_none() || self.takes != earlier.takes {
            return None;
        }

        let delay = Duration::from_millis(self.started?.checked_sub(earlier.started?)?);
        let whole_minutes = Duration::from_mins((delay + START_TOLERANCE).as_secs() / 60);
        let is_on_the_minute = delay.abs_diff(whole_minutes) <= START_TOLERANCE;
        (delay > window && is_on_the_minute).then_some(whole_minutes)
    }
}

record! {
    /// A run with a mark, whose minimum hold, success or due time keeps other runs out.
    pub struct Blocker {
        pub holder: Holder,
        pub mark: CronMark,
    }
}

impl Blocker {
    /// Returns `None` if the `slot` has no mark. The Lua counterpart is `Denial.blocker`.
    pub fn of(slot: &Slot) -> Option<Blocker> {
        Some(Blocker {
            holder: slot.holder.clone(),
            mark: slot.cron_mark.as_deref()?.clone(),
            ..Blocker::default()
        })
    }
}

/// A skip that the run's own host has caused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clash {
    /// This run has another command, so two crontab entries seem to share one lock name.
    CopiedEntry(Holder),
    /// The same job has started again during its minimum hold. That happens when cron catches up, or after
    /// the entry was sped up, so this isn't always a mistake.
    Repeat,
    /// A repeat that cron has scheduled this long after the run for the same due time, so the entry starts
    /// more often than its `--cron` says.
    ExtraStart(Duration),
}

impl Clash {
    /// `window` is the start window of the skipped run.
    pub fn find(skip: &Skip, claim: &Claim, window: Duration) -> Option<Clash> {
        let own = claim.cron_mark.as_ref()?;
        let Blocker { holder, mark, .. } = skip.blocker()?;
        if mark.host != own.host {
            return None;
        }

        // A blocker that started when this entry was due before may be this entry's own run, even if the command
        // has been edited since. The blocker's `due` can't tell, because a copy that starts at another time
        // may have kept the original's `--cron`.
        let started_for = claim
            .schedule
            .as_ref()
            .and_then(|schedule| mark.started_for(schedule));
        let is_earlier_run = started_for
            .zip(own.due)
            .is_some_and(|(theirs, ours)| theirs < ours);

        let is_same_command = mark.command == own.command;
        let is_copy = match skip {
            Skip::MinHold { .. } if is_same_command => {
                let delay = own.scheduled_after(&mark, window);
                let clash = delay.map_or(Clash::Repeat, Clash::ExtraStart);
                return (holder.who == claim.holder.who).then_some(clash);
            }
            Skip::MinHold { .. } if is_earlier_run => return Some(Clash::Repeat),
            Skip::MinHold { .. } => true,
            // A success counts for several due times, between which an argument such as a date may change.
            // Another program may be an edit too, but if it is a copy, it will never run.
            _ if skip.means_done() => holder.program() != claim.holder.program(),
            _ if is_earlier_run => false,
            // A long job from an earlier due time may have other arguments too.
            _ => !is_same_command && own.due.is_some() && own.due == mark.due,
        };
        is_copy.then_some(Clash::CopiedEntry(holder))
    }
}
