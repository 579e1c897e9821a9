//! The phase in which the command is running. If the command is cancelled, this phase lasts until
//! the processes that it left behind have exited too.

use super::command::Command;
use super::lock::Lock;
use super::{Context, Event, Lingering, Phase, Releasing, Stopping, earliest};
use crate::model::{JobEvent, Leftover, LossCause, Notice, OnLost, Reaction, Reply};
use crate::sys::Tick;

#[derive(Debug)]
pub struct Running {
    lock: Lock,
    command: Command,
    /// When the command will exceed `--max-runtime`, if that option is set.
    timeout_at: Option<Tick>,
    leftovers: Leftovers,
}

/// Tracks whether the user has been told about processes that a cancelled command left running.
#[derive(Debug)]
enum Leftovers {
    None,
    /// If any of the processes is still running at this time, tell the user why tasklock hasn't
    /// exited.
    ReportAt(Tick),
    Reported,
}

impl Running {
    pub fn begin(lock: Lock, command: Command, cx: &Context) -> Phase {
        let max_runtime = cx.plan().command.max_runtime;
        Phase::Running(Running {
            lock,
            command,
            timeout_at: max_runtime.map(|limit| cx.now() + limit),
            leftovers: Leftovers::None,
        })
    }

    pub fn lock(&self) -> &Lock {
        &self.lock
    }

    pub fn next_timer(&self) -> Option<Tick> {
        earliest([
            self.lock.kill_at(),
            self.lock.refresh_at(),
            self.lock.lost_at(),
            self.timeout_at,
            self.report_leftovers_at(),
        ])
    }

    /// Whether the run should react to wake-ups from the store.
    pub fn is_listening(&self) -> bool {
        self.lock.is_listening()
    }

    /// Handles one event, and returns the next phase.
    pub fn handle(mut self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Timer => return self.check_timers(cx),
            Event::Wake => self.lock.wake(cx.now()),
            Event::Signal(signal, reach) => {
                self.lock.handle_signal(signal, cx.now());
                self.command.forward(signal, reach, self.lock.kill_at(), cx);
            }
            Event::Reply(Reply::Refreshed(sent_at, result)) => {
                if let Some(cause) = self.lock.refreshed(sent_at, result, cx) {
                    return self.lose_lock(cause, cx);
                }
            }
            Event::Job(JobEvent::NotStarted(failure)) => self.command.record_failure(failure),
            Event::Job(JobEvent::Suspended) => self.command.suspend(&self.lock, cx),
            Event::Job(JobEvent::Exited {
                status,
                ending,
                leftover,
            }) => {
                self.command.record_exit(status, ending, leftover);
                return self.exited(leftover, cx);
            }
            _ => {}
        }
        Phase::Running(self)
    }

    /// Handles the timers that are due. Several can be due at once after tasklock was suspended, so
    /// the order matters.
    fn check_timers(mut self, cx: &mut Context) -> Phase {
        if cx.is_due(self.lock.kill_at()) {
            return self.lease_ran_out(cx);
        }

        // SIGKILL isn't due yet, so a refresh may still save the lease. Send the refresh before
        // checking `lost_at`, because sending it postpones that deadline.
        self.lock.refresh_if_due(cx);
        if cx.is_due(self.lock.lost_at()) {
            return self.lease_ran_out(cx);
        }

        if cx.is_due(self.timeout_at) {
            return Stopping::after_timeout(self.lock, self.command, cx);
        }

        if cx.is_due(self.report_leftovers_at()) {
            self.leftovers = Leftovers::Reported;
            cx.announce_problem(Notice::Leftover {
                pid: self.command.pid(),
                summary: Box::new(self.command.summary(&self.lock, cx)),
            });
        }
        Phase::Running(self)
    }

    fn lease_ran_out(self, cx: &mut Context) -> Phase {
        let cause = self.lock.why_lease_ran_out(cx);
        self.lose_lock(cause, cx)
    }

    fn lose_lock(mut self, cause: LossCause, cx: &mut Context) -> Phase {
        match cx.plan().command.on_lost {
            OnLost::Stop => Stopping::after_loss(self.lock, self.command, cause, cx),
            OnLost::Continue => {
                self.command
                    .lose(&mut self.lock, cause, Reaction::KeepsRunning, cx);
                Phase::Running(self)
            }
        }
    }

    /// Chooses the next phase after the main process exits. `leftover` is a process that it left
    /// running, if the lock has to wait for one.
    fn exited(mut self, leftover: Option<Leftover>, cx: &mut Context) -> Phase {
        match leftover {
            None => Releasing::begin(self.lock, self.command, cx),
            // The process may be a service that should keep running, so wait only for a while.
            Some(Leftover::Doubtful(pid)) => Lingering::begin(self.lock, self.command, pid, cx),
            // The job reports again within a second, when it stops sparing the log reader.
            Some(Leftover::LogReader(_)) => Phase::Running(self),
            Some(Leftover::Cancelled(_) | Leftover::Unseen) => {
                if matches!(self.leftovers, Leftovers::None) {
                    self.leftovers = Leftovers::ReportAt(cx.now() + cx.plan().timing.kill_after);
                }
                Phase::Running(self)
            }
        }
    }

    fn report_leftovers_at(&self) -> Option<Tick> {
        match self.leftovers {
            Leftovers::ReportAt(time) => Some(time),
            Leftovers::None | Leftovers::Reported => None,
        }
    }
}
