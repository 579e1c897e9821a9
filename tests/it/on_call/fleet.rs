//! Plays the hosts, the store and the hook, and leaves every decision to tasklock.

use std::collections::BTreeMap;
use std::time::Duration;

use tasklock::cli::{Command, CommandLine, StatusArgs};
use tasklock::commands::status::alert::Alert;
use tasklock::commands::status::sections::Sections;
use tasklock::commands::status::{Check, Lookup};
use tasklock::config::DeclaredSchedule;
use tasklock::model::{
    Claim, Due, HookEvent, Incident, LockName, ReleaseReason, Reported, RunOutcome, Slot,
    StoreError, StoreTime,
};
use tasklock::notify::{Fingerprint, Message, Notification, Receipt, Records, Repeats, Scope};
use tasklock::output::json::Report;
use tasklock::store::Location;
use tasklock::store::local::state::{Candidate, ReleaseRequest, Ruling, State, Vacancy};

use super::crontab::{self, CRONTAB, Entry, Rollout, millis};
use super::mishaps::{self, Illness, Spell};
use super::promises::OnCall;
use super::{CHECK_EVERY, HOUR, Minutes, NOTIFY_INTERVAL};
use crate::support::rng::Rng;

/// How much later than the store's clock says each host starts a job.
const HOST_DELAYS: [Minutes; 3] = [-1, 0, 1];
const ERRORS: [&str; 5] = ["timeout", "disk full", "deadlock", "bad input", "no memory"];
const STORE: Location = Location::Local(None);

pub(super) struct Fleet {
    now: Minutes,
    rng: Rng,
    jobs: Vec<Job>,
    /// What cron is going to start, as the numbers of a job and a host, and the entry's fields.
    agenda: BTreeMap<Minutes, Vec<(usize, usize, &'static str)>>,
    check_args: StatusArgs,
    store_outages: Vec<Spell>,
    hook_outages: Vec<Spell>,
    reported_by_checks: Reported,
    reported_by_host: [Reported; 3],
    on_call: OnCall,
}

struct Job {
    entry: Entry,
    claim: Claim,
    illnesses: Vec<(Spell, Illness)>,
    lock: State,
    run: Option<Run>,
    /// When tasklock says that the job is due, unless the lock has changed since.
    due_at: Option<StoreTime>,
}

struct Run {
    host: usize,
    slot: Slot,
    finishes_at: Minutes,
    /// The last line of a run that is going to fail.
    error: Option<&'static str>,
}

impl Fleet {
    pub fn new(seed: u64, month: Spell) -> Fleet {
        let mut rng = Rng::new(seed, month.start as u64);
        let ticks = crontab::ticks(month.clone());

        let mut on_call = OnCall::new(seed);
        let mut jobs = Vec::new();
        let mut agenda: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (job, &entry) in CRONTAB.iter().enumerate() {
            let mut illnesses = mishaps::illnesses(&mut rng, &month);
            match entry.rollout {
                Rollout::TrialRun => {
                    let fields = entry.fields_before_edit.unwrap_or(entry.fields);
                    agenda
                        .entry(month.start)
                        .or_default()
                        .push((job, 0, fields));
                }
                Rollout::Section { typo_lasts } | Rollout::SectionAfterTrial { typo_lasts } => {
                    let typo = month.start..month.start + typo_lasts;
                    illnesses.insert(0, (typo, Illness::Disappears));
                }
                Rollout::SectionOnlyForCheck => illnesses.clear(),
                Rollout::InvalidSection => {
                    illnesses = vec![(month.clone(), Illness::Disappears)];
                    on_call.job_is_misconfigured(entry.name, month.start);
                }
            }

            let mut lock = State::default();
            if let Rollout::SectionAfterTrial { .. } = entry.rollout {
                run_by_hand(
                    &mut lock,
                    &entry.claim(),
                    StoreTime::from_millis(millis(month.start - HOUR)),
                );
            }
            jobs.push(Job {
                entry,
                claim: entry.claim(),
                illnesses,
                lock,
                run: None,
                due_at: None,
            });

            for (host, delay) in HOST_DELAYS.into_iter().enumerate() {
                for (time, fields) in entry.starts_on(host, &ticks) {
                    agenda
                        .entry(time + delay)
                        .or_default()
                        .push((job, host, fields));
                }
            }
        }

        let check = CommandLine::new(&["status", "--late", "--alert"].map(Into::into));
        let Ok(Command::Status(check_args)) = check.parse() else {
            panic!("the check is invalid")
        };
        Fleet {
            now: month.start,
            jobs,
            agenda,
            check_args,
            store_outages: mishaps::store_outages(&mut rng, &month),
            hook_outages: mishaps::hook_outages(&mut rng, &month),
            reported_by_checks: Reported::default(),
            reported_by_host: Default::default(),
            on_call,
            rng,
        }
    }

    pub fn play(&mut self, now: Minutes) {
        self.now = now;
        self.on_call
            .begin_minute(now, self.is_store_down(), self.is_hook_down());

        for (job, host, fields) in self.agenda.remove(&now).unwrap_or_default() {
            let Job { entry, claim, .. } = &mut self.jobs[job];
            if entry.rollout != Rollout::SectionOnlyForCheck {
                claim.schedule = Some(entry.schedule(fields));
            }
            self.start(job, host);
        }
        for job in 0..self.jobs.len() {
            if let Some(run) = self.jobs[job].run.take_if(|run| run.finishes_at <= now) {
                self.finish(job, run);
            }
        }
        if now % CHECK_EVERY == 0 {
            self.check();
        }
        self.on_call.expect_news_of_broken_jobs();
    }

    fn start(&mut self, number: usize, host: usize) {
        let job = &self.jobs[number];
        let illness = job
            .illnesses
            .iter()
            .find(|(spell, _)| spell.contains(&(self.now - HOST_DELAYS[host])));
        if host == 0 && job.claim.schedule.is_some() {
            self.on_call
                .job_is_due(&job.entry, illness.map(|(_, illness)| *illness));
        }

        let on_time = self.now + job.entry.duration;
        let (finishes_at, error) = match illness {
            None => (on_time, None),
            Some((_, Illness::Fails)) => (on_time, Some(ERRORS[0])),
            Some((_, Illness::Flaps)) if self.rng.one_in(2) => (on_time, None),
            Some((_, Illness::Flaps)) => (on_time, Some(*self.rng.pick(&ERRORS))),
            Some((spell, Illness::Hangs)) => (spell.end, Some(ERRORS[0])),
            Some((_, Illness::Disappears)) => return,
            Some((_, Illness::HasTypo)) => return self.report_typo(number, host),
        };
        if self.is_store_down() {
            let message = job.describe(&Incident::StoreFailed(outage()));
            return self.send(host, Some(number), &message);
        }

        let job = &mut self.jobs[number];
        job.due_at = None;
        if let Some(slot) = acquire(
            &mut job.lock,
            &job.claim,
            StoreTime::from_millis(millis(self.now)),
        ) {
            self.on_call.job_has_started(job.entry.name);
            job.run = Some(Run {
                host,
                slot,
                finishes_at,
                error,
            });
        }
    }

    fn finish(&mut self, number: usize, run: Run) {
        // The store never learns of a result during an outage.
        let outcome = if self.is_store_down() {
            RunOutcome::Lost
        } else {
            RunOutcome::Exit(run.error.is_some().into())
        };

        let job = &mut self.jobs[number];
        job.due_at = None;
        let now = StoreTime::from_millis(millis(self.now));
        let reason = ReleaseReason::ran(outcome, now.since(run.slot.since));
        job.lock.ended.clear();
        let request = ReleaseRequest {
            claim: &job.claim,
            reason: &reason,
            first_started_at: run.slot.since,
        };
        job.lock.release(&run.slot, request, now);

        let name = job.entry.name;
        self.on_call.job_has_finished(name, outcome);
        if let (RunOutcome::Exit(_), Some(error)) = (outcome, run.error) {
            let mut message = job.describe(&Incident::CommandFailed(outcome));
            message.output.text = format!("{error}: at {}", now.as_millis());
            message.add_symptom(job.lock.last_success);
            self.send(run.host, Some(number), &message);
            self.on_call.expect_news_of_error(name, error);
        }
    }

    fn report_typo(&mut self, number: usize, host: usize) {
        let name = self.jobs[number].entry.name;
        self.on_call.job_has_typo(name);

        let text = format!("{name:?} has a typo");
        let mut message = Notification::new(HookEvent::Misconfigured, &text, Report::default());
        message.fingerprints.push(Fingerprint::of_error(&text));
        self.send(host, Some(number), &message);
    }

    fn check(&mut self) {
        let now = StoreTime::from_millis(millis(self.now));
        let lookups = if self.is_store_down() && !self.is_store_read_only() {
            vec![("*".parse().unwrap(), Lookup::Unreadable(outage()))]
        } else {
            self.look_up_jobs(now)
        };

        let checks = Check::all(&self.check_args, &lookups);
        if let Some(alert) = Alert::new(&self.check_args, &checks, &STORE) {
            for host in 0..HOST_DELAYS.len() {
                self.send(host, None, &alert);
            }
        }
    }

    fn look_up_jobs(&mut self, now: StoreTime) -> Vec<(LockName, Lookup)> {
        let mut lookups = Vec::new();
        let mut sections = Sections::default();
        for job in &mut self.jobs {
            if job.lock.schedule.is_some() {
                lookups.extend(job.look_up_if_due(now));
            }
            if job.entry.rollout != Rollout::TrialRun {
                let section = DeclaredSchedule {
                    name: job.claim.name.clone(),
                    schedule: match job.entry.rollout {
                        Rollout::InvalidSection => Err("there is no hour 24".to_owned()),
                        _ => Ok(job.entry.schedule(job.entry.fields)),
                    },
                    place: "config.toml:1".to_owned(),
                };
                let lock = job.lock.clone().into_history(now).lock;
                sections.add(section, lock.is_recorded().then_some(&lock));
            }
        }

        if !self.is_store_down() {
            sections.record_sightings(&mut self.reported_by_checks, now);
        }
        lookups.extend(sections.look_up(&self.reported_by_checks, now));
        lookups
    }

    /// Sends the message of a `job`, or else of the check.
    fn send(&mut self, host: usize, job: Option<usize>, message: &impl Message) {
        let is_hook_down = self.is_hook_down();
        let store = match job {
            _ if self.is_store_down() => None,
            Some(job) => Some(&mut self.jobs[job].lock.reported),
            None => Some(&mut self.reported_by_checks),
        };
        let mut records = RecordsInMemory {
            store,
            host: &mut self.reported_by_host[host],
            now: StoreTime::from_millis(millis(self.now)),
        };

        let interval = Duration::from_millis(millis(NOTIFY_INTERVAL));
        let _ =
            Repeats::new("hook".as_ref(), interval, &mut records).send(message, |notification| {
                if is_hook_down {
                    return Err(());
                }
                self.on_call.receive(host, notification);
                Ok(Receipt::CommandSucceeded)
            });
    }

    fn is_store_down(&self) -> bool {
        self.store_outages
            .iter()
            .any(|spell| spell.contains(&self.now))
    }

    /// In about half of the outages, the store only refuses writes, as Redis does on a full disk.
    fn is_store_read_only(&self) -> bool {
        self.store_outages
            .iter()
            .any(|spell| spell.contains(&self.now) && spell.start % 2 == 0)
    }

    fn is_hook_down(&self) -> bool {
        self.hook_outages
            .iter()
            .any(|spell| spell.contains(&self.now))
    }
}

impl Job {
    fn describe(&self, incident: &Incident) -> Notification {
        let text = format!("{:?}", self.entry.name);
        let mut message = Notification::new(incident.event(), &text, Report::default());
        message.fingerprints.extend(Fingerprint::of_incident(
            incident,
            &self.claim,
            None,
            &STORE,
        ));
        message
    }

    /// Describing every idle job at every check would take most of the test's time.
    fn look_up_if_due(&mut self, now: StoreTime) -> Option<(LockName, Lookup)> {
        let status = || self.lock.clone().into_history(now).lock;
        let due_at = *self
            .due_at
            .get_or_insert_with(|| Due::of(&status()).unwrap().at);
        (due_at <= now).then(|| (self.claim.name.clone(), Lookup::found(status())))
    }
}

fn acquire(lock: &mut State, claim: &Claim, now: StoreTime) -> Option<Slot> {
    let candidate = Candidate {
        claim,
        waits: false,
        is_first: true,
        started_at: now,
        first_started_at: now,
    };
    let is_taken = lock.slots.values().any(|slot| slot.is_taken(now));
    let vacancy = if is_taken {
        Vacancy::NotFound
    } else {
        Vacancy::Found
    };

    let ruling = lock.judge(&candidate, vacancy, None, now);
    lock.record_schedule(claim, &ruling, now);
    matches!(ruling, Ruling::Start).then(|| lock.grant(0, claim, now, now).clone())
}

fn run_by_hand(lock: &mut State, claim: &Claim, now: StoreTime) {
    let slot = acquire(lock, claim, now).unwrap();
    let reason = ReleaseReason::ran(RunOutcome::Exit(0), Duration::ZERO);
    let request = ReleaseRequest {
        claim,
        reason: &reason,
        first_started_at: now,
    };
    lock.release(&slot, request, now);
}

fn outage() -> StoreError {
    StoreError::unavailable("connection refused")
}

struct RecordsInMemory<'a> {
    store: Option<&'a mut Reported>,
    host: &'a mut Reported,
    now: StoreTime,
}

impl Records for RecordsInMemory<'_> {
    fn change<T>(
        &mut self,
        scope: Scope,
        mut change: impl FnMut(&mut Reported, StoreTime) -> T,
    ) -> Option<T> {
        match scope {
            Scope::Store => Some(change(self.store.as_mut()?, self.now)),
            Scope::Host => Some(change(self.host, self.now)),
        }
    }

    fn store_error(&self) -> Option<&StoreError> {
        None
    }

    fn wait(&mut self) -> bool {
        false
    }
}
