//! Compares the messages with what has really happened.
//!
//! 1. Nothing is sent about a job or a store that is healthy.
//! 2. If a job stays broken, a message names it, or the outage that stops it, within `--late-after` and
//!    two checks of its first missed due time, provided that the hook works.
//! 3. In the interval after a first message, the messages on its topic stay within the bounds below.
//! 4. Within those bounds, a new error after a success is reported, and a known error isn't.
//! 5. Nobody is told to stop a run that began after its job was late and still has time.

use std::collections::BTreeMap;

use tasklock::model::{HookEvent, RunOutcome};
use tasklock::notify::Notification;

use super::crontab::{CRONTAB, Entry, Rollout};
use super::mishaps::{Illness, Spell};
use super::{CHECK_EVERY, Minutes, NOTIFY_INTERVAL, wall_clock};

const FAILED_PER_JOB: usize = 3;
const MISCONFIGURED_PER_HOST_AND_JOB: usize = 1;
const OVERDUE_PER_JOB_BETWEEN_SUCCESSES: usize = 1;
const UNAVAILABLE_PER_HOST_AND_OUTAGE: usize = 2;

/// The subject of the events that concern every job.
const EVERYONE: &str = "*";

#[derive(Default)]
pub(super) struct OnCall {
    seed: u64,
    now: Minutes,
    /// The jobs that haven't succeeded since they were due.
    pending: BTreeMap<&'static str, Pending>,
    /// When the latest run of each job began.
    started_at: BTreeMap<&'static str, Minutes>,
    /// The latest job that cron started with an invalid command line, and when.
    last_typo: Option<(&'static str, Minutes)>,
    last_store_outage: Spell,
    last_hook_outage: Spell,
    told_of_outage_at: Minutes,
    /// When the messages about each topic arrived.
    arrivals: BTreeMap<String, Vec<Minutes>>,
    errors: BTreeMap<&'static str, KnownErrors>,
    timeline: Vec<(Minutes, &'static str, String)>,
}

struct Pending {
    due_at: Minutes,
    late_at: Minutes,
    is_named: bool,
}

/// The errors of one job that were reported in the current interval.
#[derive(Default)]
struct KnownErrors {
    until: Minutes,
    lines: Vec<String>,
    has_succeeded_since: bool,
}

impl KnownErrors {
    fn is_news(&self, error: &str) -> bool {
        let is_different = self.has_succeeded_since && self.lines.iter().all(|line| line != error);
        self.lines.is_empty() || (is_different && self.lines.len() < FAILED_PER_JOB)
    }
}

impl OnCall {
    pub fn new(seed: u64) -> OnCall {
        OnCall {
            seed,
            ..OnCall::default()
        }
    }

    pub fn begin_minute(&mut self, now: Minutes, is_store_down: bool, is_hook_down: bool) {
        self.now = now;
        for (service, outage, is_down) in [
            ("store", &mut self.last_store_outage, is_store_down),
            ("hook", &mut self.last_hook_outage, is_hook_down),
        ] {
            let was_down = outage.end == now;
            if is_down != was_down {
                let state = if is_down { "down" } else { "back" };
                self.timeline
                    .push((now, EVERYONE, format!("the {service} is {state}")));
            }
            if is_down {
                *outage = (if was_down { outage.start } else { now })..now + 1;
            }
        }
    }

    pub fn job_is_due(&mut self, entry: &Entry, illness: Option<Illness>) {
        if !self.pending.contains_key(entry.name) {
            let pending = Pending {
                due_at: self.now,
                late_at: self.now + entry.late_after,
                is_named: false,
            };
            self.pending.insert(entry.name, pending);
            self.note(entry.name, format!("is due, illness: {illness:?}"));
        }
    }

    /// The first check has to report such a job, without waiting for a due time.
    pub fn job_is_misconfigured(&mut self, job: &'static str, since: Minutes) {
        self.pending.insert(
            job,
            Pending {
                due_at: since,
                late_at: since,
                is_named: false,
            },
        );
    }

    pub fn job_has_typo(&mut self, job: &'static str) {
        self.last_typo = Some((job, self.now));
    }

    pub fn job_has_started(&mut self, job: &'static str) {
        self.started_at.insert(job, self.now);
    }

    pub fn job_has_finished(&mut self, job: &'static str, outcome: RunOutcome) {
        self.note(job, format!("has finished: {outcome:?}"));
        if outcome.is_success() {
            self.pending.remove(job);
            self.known_errors(job).has_succeeded_since = true;
        }
    }

    pub fn receive(&mut self, host: usize, message: &Notification) {
        let line = format!("MESSAGE {:?}: {}", message.event, message.text());
        if message.event == HookEvent::Unavailable {
            self.note(EVERYONE, line);
            if message.name == "*" && !message.text().contains("jobs cannot") {
                self.fail(
                    EVERYONE,
                    "the check doesn't say that the outage affects jobs",
                );
            }
            return self.receive_outage(host);
        }

        let mut named = Vec::from_iter(CRONTAB.iter().map(|entry| entry.name));
        named.retain(|job| message.text().contains(&format!("{job:?}")));
        if named.is_empty() {
            self.fail(EVERYONE, &format!("no job is named in {line}"));
        }
        for job in named {
            self.note(job, line.clone());
            self.receive_about(job, host, message);
        }
    }

    fn receive_outage(&mut self, host: usize) {
        if !self.last_store_outage.contains(&self.now) {
            self.fail(EVERYONE, "an alarm about a healthy store");
        }
        self.told_of_outage_at = self.now;

        let topic = format!(
            "the outage of {} on host {host}",
            wall_clock(self.last_store_outage.start)
        );
        self.count(EVERYONE, topic, UNAVAILABLE_PER_HOST_AND_OUTAGE);
    }

    fn receive_about(&mut self, job: &'static str, host: usize, message: &Notification) {
        let Some(pending) = self.pending.get_mut(job) else {
            // A typo deserves a message even if another host has already done the work.
            let has_typo = self.last_typo == Some((job, self.now));
            if has_typo && message.event == HookEvent::Misconfigured {
                return self.receive_typo(job, host);
            }
            self.fail(job, "an alarm about a healthy job");
        };
        pending.is_named = true;

        if message.event == HookEvent::Failed {
            self.receive_error(job, message.output.text.split(':').next().unwrap());
        } else if message.event == HookEvent::Misconfigured {
            self.receive_typo(job, host);
        } else if self.now < pending.late_at {
            self.fail(job, "an alarm about a job that still has time");
        } else {
            let (due_at, late_at) = (pending.due_at, pending.late_at);
            let mut topic = self.overdue_topic(job, due_at);
            // While the store refuses writes, the hosts can't agree on what they have reported.
            if self.last_store_outage.contains(&self.now) {
                topic += &format!(" on host {host}");
            }
            self.count(job, topic, OVERDUE_PER_JOB_BETWEEN_SUCCESSES);
            self.expect_no_needless_stop(job, late_at, &message.text());
        }
    }

    fn receive_typo(&mut self, job: &'static str, host: usize) {
        let topic = format!("the typo in {job} on host {host}");
        self.count(job, topic, MISCONFIGURED_PER_HOST_AND_JOB);
    }

    /// A job that is watched through its section gets a new due time with its first run. If it misses
    /// that time too, the entry has been repaired and the job has another problem.
    fn overdue_topic(&self, job: &'static str, due_at: Minutes) -> String {
        let entry = CRONTAB.iter().find(|entry| entry.name == job).unwrap();
        let has_section = entry.rollout != Rollout::TrialRun;
        if has_section && !self.started_at.contains_key(job) {
            return format!("{job} never having run");
        }
        format!("{job} being due since {}", wall_clock(due_at))
    }

    fn expect_no_needless_stop(&self, job: &'static str, late_at: Minutes, text: &str) {
        let entry = CRONTAB.iter().find(|entry| entry.name == job).unwrap();
        let Some(&started_at) = self.started_at.get(job) else {
            return;
        };

        // A period counts from the end of a run, so tasklock may put the deadline somewhat later.
        let began_late = started_at > late_at + entry.duration + CHECK_EVERY;
        let has_time_left = self.now < started_at + entry.late_after;
        let (_, after_name) = text.split_once(&format!("{job:?}")).unwrap();
        let description = after_name.split('"').next().unwrap();
        if began_late && has_time_left && description.contains("still running") {
            self.fail(job, "a run that has only just started is taken for a hang");
        }
    }

    fn receive_error(&mut self, job: &'static str, error: &str) {
        let now = self.now;
        let known = self.known_errors(job);
        if !known.is_news(error) {
            self.fail(job, "too many messages about failures");
        }

        if known.lines.is_empty() {
            known.until = now + NOTIFY_INTERVAL;
        }
        known.lines.push(error.to_owned());
        known.has_succeeded_since = false;
    }

    pub fn expect_news_of_error(&mut self, job: &'static str, error: &str) {
        if self.known_errors(job).is_news(error) && !self.last_hook_outage.contains(&self.now) {
            self.fail(job, &format!("silence about the new error {error:?}"));
        }
    }

    fn known_errors(&mut self, job: &'static str) -> &mut KnownErrors {
        let known = self.errors.entry(job).or_default();
        if self.now >= known.until {
            known.lines.clear();
        }
        known
    }

    pub fn expect_news_of_broken_jobs(&self) {
        let outage = &self.last_store_outage;
        let was_store_down_at_last_check = self.now < outage.end + CHECK_EVERY;

        for (job, pending) in &self.pending {
            let deadline = pending.late_at.max(self.last_hook_outage.end) + 2 * CHECK_EVERY;
            let is_outage_named = was_store_down_at_last_check
                && self.told_of_outage_at >= outage.start.min(pending.due_at);
            if self.now >= deadline && !pending.is_named && !is_outage_named {
                self.fail(job, "silence about a broken job");
            }
        }
    }

    fn count(&mut self, subject: &str, topic: String, bound: usize) {
        let arrivals = self.arrivals.entry(topic.clone()).or_default();
        if arrivals
            .first()
            .is_some_and(|first| self.now >= first + NOTIFY_INTERVAL)
        {
            arrivals.clear();
        }
        arrivals.push(self.now);

        if arrivals.len() > bound {
            self.fail(subject, &format!("too many messages about {topic}"));
        }
    }

    fn note(&mut self, subject: &'static str, event: String) {
        self.timeline.push((self.now, subject, event));
    }

    fn fail(&self, subject: &str, fault: &str) -> ! {
        let mut events = Vec::from_iter(&self.timeline);
        events.retain(|(_, about, _)| [subject, EVERYONE].contains(about));

        for (time, about, event) in &events[events.len().saturating_sub(40)..] {
            println!("{} {about} {event}", wall_clock(*time));
        }
        panic!(
            "{} {subject}: {fault} (PROPTEST_RNG_SEED={})",
            wall_clock(self.now),
            self.seed
        );
    }
}
