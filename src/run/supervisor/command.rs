//! What the supervisor knows about the command: whether it is still running, and which outcome
//! follows from its [`Ending`] and from what has happened to the lock.

use std::mem;
use std::process::ExitStatus;
use std::time::Duration;

use super::lock::Lock;
use super::{Action, Context};
use crate::model::lease::Lease;
use crate::model::{
    Assessment, Circumstances, Ending, Failure, Leftover, LossCause, Notice, Outcome, Reach,
    Reaction, RunOutcome, RunResult, Summary,
};
use crate::sys::{Pid, Signal, Tick};

#[derive(Debug)]
pub struct Command {
    status: Status,
    /// The main process or, once that has exited, a process that it left behind.
    pid: Option<Pid>,
    /// When the run stopped waiting for the lock. The command's run time counts from here.
    wait_ended_at: Tick,
    /// When the supervisor stopped waiting for the command and any processes it left behind.
    finished_at: Option<Tick>,
    has_timed_out: bool,
    /// Whether tasklock has suspended the command, and therefore has to resume it.
    is_suspended: bool,
}

#[derive(Debug)]
enum Status {
    Running,
    Exited(RunOutcome, Ending),
    NotStarted(Failure),
    Withheld,
}

impl Command {
    pub fn started(pid: Pid, wait_ended_at: Tick) -> Command {
        Command::new(Status::Running, Some(pid), wait_ended_at)
    }

    pub fn not_started(failure: Failure, wait_ended_at: Tick) -> Command {
        Command::new(Status::NotStarted(failure), None, wait_ended_at)
    }

    /// A command that isn't started, because the lock was lost first.
    pub fn withheld(wait_ended_at: Tick) -> Command {
        Command::new(Status::Withheld, None, wait_ended_at)
    }

    fn new(status: Status, pid: Option<Pid>, wait_ended_at: Tick) -> Command {
        Command {
            status,
            pid,
            wait_ended_at,
            finished_at: None,
            has_timed_out: false,
            is_suspended: false,
        }
    }

    pub fn pid(&self) -> Option<Pid> {
        self.pid
    }

    pub fn was_started(&self) -> bool {
        !matches!(self.status, Status::NotStarted(_) | Status::Withheld)
    }

    pub fn ran_for(&self, now: Tick) -> Duration {
        self.finished_at.unwrap_or(now).since(self.wait_ended_at)
    }

    /// Records that the main process has exited. `status` is `None` if its exit status is unknown,
    /// and `leftover` is a process that it left behind.
    pub fn record_exit(
        &mut self,
        status: Option<ExitStatus>,
        ending: Ending,
        leftover: Option<Leftover>,
    ) {
        if self.was_started() {
            let outcome = status.map_or(RunOutcome::Vanished, RunOutcome::from);
            self.status = Status::Exited(outcome, ending);
        }
        self.pid = leftover.and_then(Leftover::pid);
    }

    /// Records that the command's process couldn't execute the program.
    pub fn record_failure(&mut self, failure: Failure) {
        self.status = Status::NotStarted(failure);
    }

    pub fn record_timeout(&mut self) {
        self.has_timed_out = true;
    }

    pub fn record_finish(&mut self, now: Tick) {
        self.finished_at = Some(now);
    }

    /// Passes a signal on to the command, unless `reach` says that the command has received it too.
    /// `kill_at` is when the command has to be killed so that it doesn't outlive the lease.
    pub fn forward(
        &mut self,
        signal: Signal,
        reach: Reach,
        kill_at: Option<Tick>,
        cx: &mut Context,
    ) {
        if signal == Signal::CONT && self.pid.is_some() {
            self.resume(kill_at, cx);
        } else if reach == Reach::TasklockOnly {
            cx.act(Action::Forward(signal));
        }
    }

    /// Suspends tasklock after the command has been suspended, if the two share a terminal. The
    /// user's shell then sees its job stop and shows a prompt.
    pub fn suspend(&mut self, lock: &Lock, cx: &mut Context) {
        if !cx.plan().shares_terminal {
            return;
        }

        if let Some(expires_at) = lock.lease().and_then(Lease::expires_at) {
            let expires_in = expires_at.since(cx.now());
            cx.announce(Notice::Suspending { expires_in });
        }
        self.is_suspended = true;
        cx.act(Action::Suspend);
    }

    /// Resumes the command after tasklock has received SIGCONT. Once `kill_at` has passed, the
    /// command stays stopped, because it must not run again without the lock.
    pub fn resume(&mut self, kill_at: Option<Tick>, cx: &mut Context) {
        let was_suspended = mem::take(&mut self.is_suspended);
        let is_resumed_by_shell = cx.plan().shares_terminal && !was_suspended;

        if !is_resumed_by_shell && !cx.is_due(kill_at) {
            cx.act(Action::Forward(Signal::CONT));
        }
    }

    /// Records that the command has lost `lock`, which decides the run's outcome. Only the first loss
    /// is reported.
    pub fn lose(&self, lock: &mut Lock, cause: LossCause, reaction: Reaction, cx: &mut Context) {
        if lock.record_loss(&cause) {
            cx.announce(Notice::Lost {
                cause,
                held_for: self.ran_for(cx.now()),
                pid: self.pid(),
                reaction,
            });
        }
    }

    /// The run's outcome, once the command has exited, failed to start, or proved unkillable.
    pub fn outcome(&self, lock: &Lock, cx: &Context) -> Outcome {
        let outcome = match self.status {
            Status::NotStarted(ref failure) => return Outcome::Failed(failure.clone()),
            _ if lock.loss().is_some() => RunOutcome::Lost,
            _ if self.has_timed_out => RunOutcome::Timeout,
            // A command that is still running has survived SIGKILL, and has no exit status.
            Status::Running | Status::Withheld => RunOutcome::Lost,
            Status::Exited(_, ending)
                if self.has_success_code(cx) && ending.allows_success_codes() =>
            {
                RunOutcome::Exit(0)
            }
            Status::Exited(outcome, _) => outcome,
        };
        Outcome::Ran(outcome)
    }

    /// The outcome for the lock's history.
    fn recorded_outcome(&self, lock: &Lock, cx: &Context) -> RunOutcome {
        match (self.outcome(lock, cx), self.interrupted_by(cx)) {
            // A command that exits with 0 because it was told to stop hasn't necessarily done its
            // work, so that must not be recorded as a success.
            (Outcome::Ran(RunOutcome::Exit(0)), Some(signal)) => {
                RunOutcome::Signal(signal.number())
            }
            (Outcome::Ran(outcome), _) => outcome,
            _ => RunOutcome::NotStarted,
        }
    }

    fn assessment(&self, lock: &Lock, cx: &Context) -> Assessment {
        let was_stopped = match lock.loss() {
            Some(cause) => matches!(cause, LossCause::StopRequested(_)),
            None => self
                .ending()
                .is_some_and(|ending| ending.is_deliberate(self.has_success_code(cx))),
        };
        let circumstances = Circumstances {
            has_next_step: !cx.plan().claim.completes_job(),
            was_stopped,
            is_script: cx.plan().command.is_script,
        };
        Assessment::of(self.recorded_outcome(lock, cx), circumstances)
    }

    /// Builds this run's entry for the lock's history.
    pub fn result_for_history(&self, lock: &Lock, cx: &Context) -> RunResult {
        let recorded = self.recorded_outcome(lock, cx);
        let has_exit_code = matches!(self.outcome(lock, cx), Outcome::Ran(RunOutcome::Exit(_)));

        // If the recorded outcome replaces the command's exit code, store the real code alongside
        // it.
        let real_code = self.exit_status().and_then(RunOutcome::code);
        let is_reinterpreted = has_exit_code && recorded.code() != real_code;
        RunResult {
            outcome: recorded,
            is_neutral: self.assessment(lock, cx).is_neutral(),
            elapsed: cx.elapsed(),
            finished_at: self.finished_at,
            exit_code: if is_reinterpreted { real_code } else { None },
            last_line: None,
        }
    }

    /// Summarizes the run. The `release` field is left for the caller to fill in.
    pub fn summary(&self, lock: &Lock, cx: &Context) -> Summary {
        // If the lock was lost or the command timed out, the user has already been told the
        // outcome.
        let is_outcome_known = lock.loss().is_some() || self.has_timed_out;

        Summary {
            outcome: self.outcome(lock, cx),
            grant: lock.grant().cloned(),
            waited: self.wait_ended_at.since(cx.started_at()),
            ran_for: self.ran_for(cx.now()),
            command_status: self.exit_status(),
            assessment: Some(self.assessment(lock, cx)),
            interrupted_by: self.interrupted_by(cx),
            was_terminated: self.ending().is_some_and(|ending| ending.follows_sigterm),
            loss: lock.loss().cloned(),
            release: None,
            has_open_problem: cx.has_open_problem() && !is_outcome_known,
        }
    }

    fn exit_status(&self) -> Option<RunOutcome> {
        match self.status {
            Status::Exited(status, _) => Some(status),
            Status::Running | Status::NotStarted(_) | Status::Withheld => None,
        }
    }

    fn ending(&self) -> Option<Ending> {
        match self.status {
            Status::Exited(_, ending) => Some(ending),
            Status::Running | Status::NotStarted(_) | Status::Withheld => None,
        }
    }

    /// Whether the command has exited with 0, or with one of the `--success-codes`.
    fn has_success_code(&self, cx: &Context) -> bool {
        let Some(RunOutcome::Exit(code)) = self.exit_status() else {
            return false;
        };
        code == 0 || cx.plan().command.success_codes.contains(&code)
    }

    pub fn interrupted_by(&self, cx: &Context) -> Option<Signal> {
        self.ending()?.interrupted_by(self.has_success_code(cx))
    }
}
