//! A run's event loop. It feeds events from the store, the job, signals and timers to the
//! [`Supervisor`], and carries out the actions that the supervisor returns.
//!
//! Start with [`Session`]. `events.rs` does the waiting, and `worker.rs` talks to the store.

mod events;
pub mod worker;

use std::collections::VecDeque;
use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use jiff::Timestamp;
use tracing::debug;

use self::events::{Events, Incoming};
use self::worker::{Answer, Request, Worker};
use super::result::recorder::Recorder;
use super::supervisor::{Action, Event, Supervisor};
use crate::cli::LogArgs;
use crate::config::{Settings, names};
use crate::model::{
    CronTiming, EventCode, Failure, FailureKind, Grant, HeldSlot, JobEvent, Notice, OnLost, Plan,
    Reach, ReleaseReason, RunResult, Summary,
};
use crate::output::log::{self, LogFormat, status_line};
use crate::output::run::{RunLog, WaitDisplay};
use crate::process::{Job, Launcher, Output};
use crate::store::redis::known_hosts;
use crate::sys::spawn::Variable;
use crate::sys::{Delivery, Pid, Sender, Signal, Tick, wait};
use crate::text::printable;

/// The reason why the event loop returned. `Break` means that the run is over, and `Continue` means
/// that it is time to start the job. The grant is `None` if the job will run without the lock.
pub type Step = ControlFlow<Summary, Option<Grant>>;

/// The state of one run, from waiting for the lock through to releasing it.
pub struct Session {
    supervisor: Supervisor,
    worker: Worker,
    /// The helper process that reads the command's output, if the output is being captured.
    output: Option<Output>,
    recorder: Option<Recorder>,
    events: Events<Answer>,
    /// The actions that the supervisor has returned, but that haven't been carried out yet.
    actions: VecDeque<Action>,
    stage: Stage,
    /// The job's main process, even if it has exited.
    command_pid: Option<Pid>,
    /// What the history says about a failure: the command's last line of output, or why it couldn't
    /// be started.
    last_line: Option<String>,
    log: RunLog,
}

/// What exists of the job.
enum Stage {
    /// The run is waiting for the lock, or is done with the job.
    Idle,
    Launching(Box<Launcher>),
    Running(Box<Job>),
    /// The command has failed, and the release is waiting for its last line of output.
    AwaitingLastLine {
        /// Keeps the guard alive, so that it frees the lock if tasklock is killed.
        _job: Box<Job>,
        result: RunResult,
        until: Tick,
    },
}

/// Identifies which component a descriptor watched by the event loop belongs to.
#[derive(Clone, Copy)]
enum Source {
    Store,
    Job,
}

impl Session {
    /// Creates the session and installs the signal handlers. This doesn't start any threads, so the
    /// caller can still fork.
    pub fn new(plan: Plan, settings: &Settings, args: &LogArgs) -> Result<Session> {
        let events = Events::new().context("cannot wait for events")?;

        let timeout = acquire_timeout(&plan);
        let location = settings.location.clone();

        Ok(Session {
            worker: Worker::new(location, plan.claim.clone(), timeout, events.sender()),
            log: RunLog::new(&plan, wait_display(args)),
            supervisor: Supervisor::new(plan, Tick::now()),
            output: None,
            recorder: None,
            events,
            actions: VecDeque::new(),
            stage: Stage::Idle,
            command_pid: None,
            last_line: None,
        })
    }

    pub fn plan(&self) -> &Plan {
        self.supervisor.plan()
    }

    /// Hands over the command's captured output, once the run has finished.
    pub fn take_output(&mut self) -> Option<Output> {
        self.output.take()
    }

    /// Has `recorder` upload the command's output once the command has started.
    pub fn record_output(&mut self, recorder: Recorder) {
        self.recorder = Some(recorder);
    }

    pub fn take_recorder(&mut self) -> Option<Recorder> {
        self.recorder.take()
    }

    /// The length of the series of failures that the run belongs to or has ended, according to the
    /// store's reply to the release.
    pub fn series_length(&self) -> Option<u32> {
        self.worker.series_length()
    }

    /// What the history says about a failure.
    pub fn last_line(&self) -> Option<&str> {
        self.last_line.as_deref()
    }

    pub fn command_pid(&self) -> Option<Pid> {
        self.command_pid
    }

    pub fn worker(&self) -> &Worker {
        &self.worker
    }

    /// Warns about questionable settings, and then waits for the lock.
    pub fn acquire(&mut self, settings: &Settings) -> Result<Step> {
        self.acquire_observed(settings, |_| {})
    }

    /// Like [`Session::acquire`], but also passes each notice to `observe`, which must not block.
    pub fn acquire_observed(
        &mut self,
        settings: &Settings,
        observe: impl FnMut(&Notice),
    ) -> Result<Step> {
        // From here on, this thread has deadlines to meet, so it must not block while writing to
        // the log.
        log::write_in_background();

        names::warn_about_file_name(&self.plan().claim.name, &settings.location);
        settings.warn_if_incomplete();
        self.log.show_delay(self.plan().delay);

        // Reap any zombie children that we inherited from a shell that ran `exec tasklock`.
        wait::reap_all();
        self.drive(Vec::new(), observe)
    }

    /// Starts the command with the extra environment `variables`, supervises it, and releases the lock.
    /// `grant` is the value that [`Session::acquire`] returned. Each notice is passed to `observe`, which
    /// must not block.
    pub fn run_and_release(
        &mut self,
        mut launcher: Launcher,
        grant: Option<&Grant>,
        variables: &[Variable],
        observe: impl FnMut(&Notice),
    ) -> Result<Summary> {
        let slot = grant.map(|grant| HeldSlot {
            number: grant.slot,
            known_hosts: known_hosts(),
        });
        launcher.begin(variables.to_vec(), self.worker.lock_file(), slot);

        self.stage = Stage::Launching(Box::new(launcher));
        self.drive_to_end(Vec::new(), observe)
    }

    /// Supervises a job that is already running until it finishes, and then releases the lock.
    pub fn supervise(&mut self, job: Result<Job, Failure>) -> Result<Summary> {
        let started = self.adopt(job);
        self.drive_to_end(vec![started], |_| {})
    }

    fn adopt(&mut self, job: Result<Job, Failure>) -> Event {
        Event::Started(job.map(|job| {
            let pid = job.pid();
            self.command_pid = Some(pid);
            self.stage = Stage::Running(Box::new(job));
            pid
        }))
    }

    fn drive_to_end(
        &mut self,
        events: Vec<Event>,
        observe: impl FnMut(&Notice),
    ) -> Result<Summary> {
        let error = match self.drive(events, observe) {
            Ok(Break(summary)) => return Ok(summary),
            Ok(Continue(_)) => anyhow!("the command was started twice"),
            Err(error) => error,
        };
        Err(self.abort(error))
    }

    /// Deals with the job after `error` has ended the event loop. Nothing will renew the lease any
    /// more, so the job may only go on with `--on-lost continue`.
    fn abort(&mut self, error: anyhow::Error) -> anyhow::Error {
        let Stage::Running(job) = mem::replace(&mut self.stage, Stage::Idle) else {
            return error;
        };
        if let Some(output) = self.output.take() {
            output.abandon();
        }

        match self.plan().command.on_lost {
            OnLost::Stop => {
                job.abort();
                error.context("killed the command")
            }
            OnLost::Continue => error.context("the command keeps running (--on-lost continue)"),
        }
    }

    /// Runs the event loop, beginning with `events`.
    fn drive(&mut self, mut events: Vec<Event>, mut observe: impl FnMut(&Notice)) -> Result<Step> {
        loop {
            for event in events {
                if let Event::Started(Err(failure)) | Event::Job(JobEvent::NotStarted(failure)) =
                    &event
                {
                    self.last_line = why_not_started(failure).map(str::to_owned);
                }
                // If the leftovers keep the lock, the notification quotes what the recorder has read.
                if let Event::Job(JobEvent::Exited { leftover, .. }) = &event
                    && leftover.is_some()
                    && let Some(recorder) = &self.recorder
                {
                    recorder.upload_now();
                }
                self.actions
                    .extend(self.supervisor.handle(Tick::now(), event));
            }
            if let Stage::Running(job) = &mut self.stage {
                job.set_kill_time(self.supervisor.kill_at());
            }

            while let Some(action) = self.actions.pop_front() {
                if let Action::Announce(notice) = &action {
                    observe(notice);
                }
                if let Some(step) = self.carry_out(action) {
                    return Ok(step);
                }
            }
            events = self.next_events()?;
        }
    }

    /// Carries out one action. Returns `Some` for `Start` and `Finish`, which exit the event loop.
    fn carry_out(&mut self, action: Action) -> Option<Step> {
        match (action, &mut self.stage) {
            (Action::Announce(notice), _) => self.log.show(notice),

            (Action::Acquire(attempt), _) => {
                let min_hold = self.supervisor.plan().min_hold_at(Timestamp::now());
                self.worker.send(Request::Acquire { attempt, min_hold });
            }
            (Action::Probe, _) => self.worker.send(Request::Probe),
            (Action::Refresh, _) => self.worker.send(Request::Refresh),
            (Action::Release(ReleaseReason::Ran(result)), _) => self.release_after_job(result),
            (Action::Release(reason), _) => self.worker.send(Request::Release(reason)),
            (Action::Cancel(reason), _) => {
                // If the command is being launched, this makes sure that it never runs.
                self.stage = Stage::Idle;
                self.worker.cancel(reason);
            }

            (Action::Forward(signal), Stage::Running(job)) => job.forward(signal),
            (Action::SignalTree(signal), Stage::Running(job)) => job.stop(signal),
            (Action::Forward(_) | Action::SignalTree(_), _) => {}
            (Action::Suspend, Stage::Running(job)) => {
                // Flush the log first, because the thread that writes it will be suspended too.
                log::finish();
                job.suspend(self.events.signals());
            }
            (Action::Suspend, _) => {
                // Without a job, nothing can cancel the suspension.
                let is_cancelled = || false;
                self.events.signals().suspend(is_cancelled);
            }

            (Action::Start(grant), _) => {
                self.log.end_wait(grant.as_ref());
                let timeout = self.plan().timing.store_timeout;
                self.worker.set_timeout(timeout);
                return Some(Continue(grant));
            }
            (Action::Finish(summary), _) => {
                self.stop_awaiting_last_line();
                self.stage = Stage::Idle;
                self.worker.finish_release();
                return Some(Break(summary));
            }
        }
        None
    }

    /// Releases the lock with the job's `result`. If the command has failed, the result may first
    /// need its last line of output.
    ///
    /// Dropping the job kills its guard, so any services that the job has started will survive even
    /// if tasklock is killed before it can exit.
    fn release_after_job(&mut self, result: RunResult) {
        match mem::replace(&mut self.stage, Stage::Idle) {
            Stage::Running(job) => {
                let output = self
                    .output
                    .as_ref()
                    .filter(|_| !result.outcome.is_success() && self.last_line.is_none());
                match output.and_then(Output::request_last_line) {
                    Some(until) => {
                        self.stage = Stage::AwaitingLastLine {
                            _job: job,
                            result,
                            until,
                        }
                    }
                    None => self.send_release(result),
                }
            }
            _ => self.send_release(result),
        }
    }

    /// Sends the release that has been waiting for the last line, whether or not that has arrived.
    fn stop_awaiting_last_line(&mut self) {
        let Stage::AwaitingLastLine { result, .. } = &self.stage else {
            return;
        };
        let result = result.clone();

        let line = self.output.as_ref().and_then(Output::last_line);
        self.last_line = line.map(|line| printable::shorten_for_record(&line));
        self.send_release(result);
        self.stage = Stage::Idle;
    }

    fn send_release(&mut self, mut result: RunResult) {
        result.last_line.clone_from(&self.last_line);
        self.worker
            .send(Request::Release(ReleaseReason::Ran(result)));
    }

    /// Blocks until something happens, and translates it into events for the supervisor. This is the
    /// only place where the main thread waits while the job is running.
    fn next_events(&mut self) -> Result<Vec<Event>> {
        let (job_fds, next_poll) = match &self.stage {
            Stage::Idle => (Vec::new(), None),
            Stage::Launching(launcher) => {
                (Vec::from_iter(launcher.wake_fd()), launcher.next_poll())
            }
            Stage::Running(job) => (job.wake_fds(), job.next_poll()),
            Stage::AwaitingLastLine { until, .. } => (
                self.output.iter().map(Output::wake_fd).collect(),
                Some(*until),
            ),
        };

        let mut sources: Vec<_> = job_fds.into_iter().map(|fd| (Source::Job, fd)).collect();
        if let Some(fd) = self.worker.wake_fd()
            && self.supervisor.is_listening()
        {
            sources.push((Source::Store, fd));
        }

        let timers = [self.supervisor.next_timer(), next_poll];
        let until = timers.into_iter().flatten().min();
        let incoming = self.events.next(until, &sources);

        let mut events = match incoming.context("cannot wait for events")? {
            Incoming::Signal(delivery) => self.handle_signal(delivery),
            Incoming::Message(answer) => vec![Event::Reply(self.worker.receive(answer))],
            Incoming::Readable(Source::Store) => vec![Event::Wake],
            Incoming::Readable(Source::Job) => self.poll_stage(),
            Incoming::Timer if next_poll.is_some_and(|time| Tick::now() >= time) => {
                self.poll_stage()
            }
            Incoming::Timer => Vec::new(),
        };

        // The supervisor checks its deadlines only when it handles an event. Without this one, a job
        // that kept waking us with nothing to report could make us miss them.
        if events.is_empty() {
            events.push(Event::Timer);
        }
        Ok(events)
    }

    /// Hands a signal to the job, which reports it once it knows who else has received it. Without
    /// a job, the signal goes straight to the supervisor.
    fn handle_signal(&mut self, delivery: Delivery) -> Vec<Event> {
        let signal = delivery.signal;
        if signal == Signal::CHLD {
            return match self.stage {
                Stage::AwaitingLastLine { .. } => Vec::new(),
                _ => self.poll_stage(),
            };
        }
        log_arrival(delivery);

        if let Stage::Running(job) = &mut self.stage {
            job.signal_arrived(delivery);
            return self.poll_stage();
        }

        if signal.is_termination() {
            self.stop_awaiting_last_line();
        } else if !signal.ends_wait() && !signal.is_suspension() {
            debug!(
                event = EventCode::SignalIgnored.as_str(),
                "not forwarding {signal}: the command isn't running"
            );
        }
        vec![Event::Signal(signal, Reach::TasklockOnly)]
    }

    fn poll_stage(&mut self) -> Vec<Event> {
        match &mut self.stage {
            Stage::Idle => {
                wait::reap_all();
            }
            Stage::Launching(launcher) => {
                if let Some(job) = launcher.poll(&mut self.worker) {
                    self.output = launcher.take_output();
                    if let Some(recorder) = &mut self.recorder
                        && let Some(source) =
                            self.output.as_mut().and_then(Output::take_tail_source)
                    {
                        recorder.start(source);
                    }
                    self.stage = Stage::Idle;
                    return vec![self.adopt(job)];
                }
            }
            Stage::Running(job) => {
                let events = job.poll(self.events.signals());
                return events.into_iter().map(from_job).collect();
            }
            Stage::AwaitingLastLine { .. } => self.stop_awaiting_last_line(),
        }
        Vec::new()
    }
}

/// The reason for the history. The failure's own message won't do, because everyone can read the
/// history, and a command that was quoted by mistake has its arguments in that message.
fn why_not_started(failure: &Failure) -> Option<&'static str> {
    match failure.kind {
        FailureKind::CommandNotFound => Some("the command or its interpreter was not found"),
        FailureKind::CommandNotExecutable => Some("the command is not executable"),
        FailureKind::System => Some("a system call failed"),
        _ => None,
    }
}

fn from_job(event: JobEvent) -> Event {
    match event {
        JobEvent::Signal(signal, reach) => Event::Signal(signal, reach),
        event => Event::Job(event),
    }
}

fn log_arrival(Delivery { signal, sender, .. }: Delivery) {
    let sender = match sender {
        Sender::Kernel => "the kernel or the terminal".to_owned(),
        Sender::Process(pid) => format!("pid {pid}"),
        Sender::Unknown => "an unknown sender".to_owned(),
    };
    debug!(
        event = EventCode::SignalReceived.as_str(),
        "received {signal} from {sender}"
    );
}

/// The timeout for requests before the grant. It is capped so that a run with `--wait 2s` doesn't
/// spend five seconds on its first request.
fn acquire_timeout(plan: &Plan) -> Duration {
    const SHORTEST_CAP: Duration = Duration::from_secs(1);

    let limits = [
        plan.acquire_limit(),
        plan.cron.and_then(CronTiming::deadline),
    ];
    match limits.into_iter().flatten().min() {
        Some(limit) => plan.store_timeout.min(limit.max(SHORTEST_CAP)),
        None => plan.store_timeout,
    }
}

fn wait_display(args: &LogArgs) -> WaitDisplay {
    if args.log_format == LogFormat::Text && !args.quiet && status_line::is_available() {
        WaitDisplay::StatusLine
    } else {
        WaitDisplay::Messages
    }
}
