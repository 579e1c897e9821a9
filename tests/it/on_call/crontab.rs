//! The jobs, and a cron daemon that shares no code with tasklock.

use std::time::Duration;

use jiff::{SignedDuration, civil};
use tasklock::model::{Claim, Schedule, Token};

use self::Rollout::{InvalidSection, Section, SectionAfterTrial, SectionOnlyForCheck};
use super::{DAY, HOUR, Minutes, ZONE, wall_clock};

/// A crontab entry that is installed on every host.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub name: &'static str,
    pub fields: &'static str,
    /// The value of `--schedule`, unless that repeats the `fields`.
    pub period: Option<Minutes>,
    pub duration: Minutes,
    pub min_hold: Minutes,
    pub late_after: Minutes,
    /// What each host has in place of `fields`, if the hosts differ.
    pub fields_by_host: Option<[&'static str; 3]>,
    /// What the entry has in place of `fields` until someone edits it.
    pub fields_before_edit: Option<&'static str>,
    pub rollout: Rollout,
}

/// How tasklock learns of a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rollout {
    /// Someone runs the job once at the start of the month.
    TrialRun,
    /// The schedule is in the configuration, and cron starts nothing for this long because of a typo.
    Section { typo_lasts: Minutes },
    /// Like `Section`, but someone has run the job by hand before writing its section.
    SectionAfterTrial { typo_lasts: Minutes },
    /// The job's requests have no schedule, as with `acquire`, so the check must never mention it.
    SectionOnlyForCheck,
    /// One typo is in both the section and the entry, so cron never starts the job.
    InvalidSection,
}

/// How many minutes into the month the entries are edited. Nothing has gone wrong by then.
const EDITED_AFTER: usize = 150;

#[rustfmt::skip]
pub(super) const CRONTAB: &[Entry] = &[
    Entry { period: Some(5), ..entry("poll", "*/5 * * * *", 0) },
    Entry { period: Some(15), ..entry("mail", "*/15 * * * *", 2) },
    Entry { period: Some(20), ..entry("cache", "*/20 * * * *", 1) },
    Entry { period: Some(30), ..entry("feeds", "*/30 * * * *", 5) },
    Entry { period: Some(30), ..entry("sessions", "*/30 * * * *", 0) },
    Entry { period: Some(HOUR), ..entry("sitemap", "0 * * * *", 9) },
    Entry { period: Some(HOUR), ..entry("rates", "0 * * * *", 0) },
    Entry { period: Some(HOUR), late_after: 3 * HOUR, ..entry("mirror", "0 * * * *", 6) },
    entry("sync", "*/10 * * * *", 14),
    entry("queue", "5 * * * *", 55),
    entry("office", "*/30 8-18 * * 1-5", 3),
    entry("snapshot", "0 */6 * * *", 20),
    entry("digest", "0 6,18 * * *", 0),
    entry("rotate", "0 0 * * *", 0),
    entry("vacuum", "30 2 * * *", 10),
    Entry { min_hold: 30, ..entry("report", "0 7 * * 1-5", 12) },
    Entry { late_after: 6 * HOUR, ..entry("backup", "0 1 * * *", 4 * HOUR) },
    entry("import", "45 22 * * *", 80),
    entry("audit", "15 3 * * 0", 40),
    entry("invoices", "0 5 1,20 * *", 25),
    entry("thumbnails", "23 0-23/2 * * *", 0),
    Entry { fields_before_edit: Some("0 4 * * *"), ..entry("prices", "*/30 * * * *", 20) },
    Entry { fields_by_host: Some(["0 4 * * *", "5 4 * * *", "10 4 * * *"]), min_hold: 30, ..entry("dump", "0 4 * * *", 2) },
    Entry { rollout: Section { typo_lasts: 0 }, ..entry("payroll", "0 9 28 * *", 30) },
    Entry { rollout: Section { typo_lasts: 30 * DAY }, ..entry("archive", "0 9 25 * *", 30) },
    Entry { rollout: Section { typo_lasts: 3 * DAY }, ..entry("export", "0 3 * * *", 5) },
    Entry { rollout: Section { typo_lasts: DAY }, period: Some(10), ..entry("search", "*/10 * * * *", 1) },
    Entry { rollout: SectionAfterTrial { typo_lasts: 0 }, ..entry("taxes", "0 9 27 * *", 5) },
    Entry { rollout: SectionAfterTrial { typo_lasts: 2 * DAY }, ..entry("reminders", "0 8 * * *", 5) },
    Entry { rollout: SectionOnlyForCheck, ..entry("script", "0 14 * * *", 5) },
    Entry { rollout: InvalidSection, ..entry("refunds", "0 0 * * *", 5) },
];

const fn entry(name: &'static str, fields: &'static str, duration: Minutes) -> Entry {
    Entry {
        name,
        fields,
        period: None,
        duration,
        min_hold: 4,
        late_after: 90,
        fields_by_host: None,
        fields_before_edit: None,
        rollout: Rollout::TrialRun,
    }
}

impl Entry {
    /// When cron starts the job on `host`, and which fields the entry has at that time.
    pub fn starts_on(&self, host: usize, ticks: &[CronTick]) -> Vec<(Minutes, &'static str)> {
        let fields = self.fields_by_host.map_or(self.fields, |all| all[host]);
        let old_fields = self.fields_before_edit.unwrap_or(fields);
        let (before_edit, after_edit) = ticks.split_at(EDITED_AFTER);

        let mut starts = Vec::new();
        for (fields, ticks) in [(old_fields, before_edit), (fields, after_edit)] {
            starts.extend(
                start_times(fields, ticks)
                    .into_iter()
                    .map(|time| (time, fields)),
            );
        }
        starts
    }

    pub fn schedule(&self, fields: &str) -> Schedule {
        Schedule {
            cron: self.period.is_none().then(|| fields.to_owned()),
            zone: self.period.is_none().then(|| ZONE.to_owned()),
            period: self.period.map(millis),
            late_after: millis(self.late_after),
            ..Schedule::default()
        }
    }

    /// The request, apart from its schedule.
    pub fn claim(&self) -> Claim {
        let mut claim = Claim::for_held_lock(self.name.parse().unwrap(), Token::random().unwrap());
        claim.holder.id = self.name.to_owned();
        claim.min_hold = Duration::from_millis(millis(self.min_hold));
        claim
    }
}

pub(super) fn millis(minutes: Minutes) -> u64 {
    minutes as u64 * 60_000
}

/// What Debian's cron looks at in one minute.
pub(super) struct CronTick {
    time: Minutes,
    wall_clock: [i8; 5],
    /// The times that the wall clock has passed for the first time. This includes the hour that is
    /// skipped in spring, and is empty in the hour that repeats in autumn.
    newly_passed: Vec<[i8; 5]>,
}

pub(super) fn ticks(month: std::ops::Range<Minutes>) -> Vec<CronTick> {
    let fields = |time: civil::DateTime| {
        let weekday = time.weekday().to_sunday_zero_offset();
        [
            time.minute(),
            time.hour(),
            time.day(),
            time.month(),
            weekday,
        ]
    };

    let mut latest = wall_clock(month.start);
    let mut ticks = Vec::new();
    for time in month {
        let now = wall_clock(time);
        let mut newly_passed = Vec::new();
        while latest < now {
            latest += SignedDuration::from_mins(1);
            newly_passed.push(fields(latest));
        }
        ticks.push(CronTick {
            time,
            wall_clock: fields(now),
            newly_passed,
        });
    }
    ticks
}

/// When cron starts an entry with these `fields`, in order.
fn start_times(fields: &str, ticks: &[CronTick]) -> Vec<Minutes> {
    let follows_wall_clock = fields
        .split(' ')
        .take(2)
        .any(|field| field.starts_with('*'));
    let allowed = Vec::from_iter(fields.split(' ').map(allowed_values));
    let matches = |time: &[i8; 5]| (0..5).all(|field| allowed[field][time[field] as usize]);

    let due = ticks.iter().filter(|tick| {
        if follows_wall_clock {
            matches(&tick.wall_clock)
        } else {
            tick.newly_passed.iter().any(matches)
        }
    });
    due.map(|tick| tick.time).collect()
}

fn allowed_values(field: &str) -> [bool; 60] {
    let number = |text: &str| text.parse::<usize>().unwrap();

    let mut allowed = [false; 60];
    for item in field.replace('*', "0-59").split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        for value in (number(first)..=number(last)).step_by(number(step)) {
            allowed[value] = true;
        }
    }
    allowed
}
