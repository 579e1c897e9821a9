//! The phase in which tasklock waits briefly for a process that the command left running. A run
//! gets here if the command's exit code, such as 124 or 143, suggests that it was cancelled.
//!
//! The leftover process may still be doing the job's work, so the lock is kept for up to
//! `--kill-after`. But the process may also be a service that was started on purpose, so tasklock
//! never tells it to stop.

use super::command::Command;
use super::lock::Lock;
use super::{Context, Event, Phase, Releasing, asks_to_hurry, earliest};
use crate::model::{JobEvent, LossCause, Notice, Reaction, Reply};
use crate::sys::{Pid, Signal, Tick};

#[derive(Debug)]
pub struct Lingering {
    lock: Lock,
    command: Command,
    /// When to release the lock even if the leftover process is still running.
    until: Tick,
}

impl Lingering {
    pub fn begin(lock: Lock, command: Command, leftover: Pid, cx: &mut Context) -> Phase {
        let limit = cx.plan().timing.kill_after;
        cx.announce(Notice::Lingering {
            pid: leftover,
            limit,
        });

        Phase::Lingering(Lingering {
            lock,
            command,
            until: cx.now() + limit,
        })
    }

    pub fn lock(&self) -> &Lock {
        &self.lock
    }

    pub fn next_timer(&self) -> Option<Tick> {
        earliest([self.release_at(), self.lock.refresh_at()])
    }

    /// Whether the run should react to wake-ups from the store.
    pub fn is_listening(&self) -> bool {
        self.lock.is_listening()
    }

    /// Handles one event, and returns the next phase.
    pub fn handle(mut self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Timer if cx.is_due(self.release_at()) => return self.release(cx),
            Event::Timer => self.lock.refresh_if_due(cx),
            Event::Wake => self.lock.wake(cx.now()),
            Event::Signal(signal, _) => return self.signalled(signal, cx),
            Event::Reply(Reply::Refreshed(sent_at, result)) => {
                if let Some(cause) = self.lock.refreshed(sent_at, result, cx) {
                    return self.give_up_lock(cause, cx);
                }
            }
            Event::Job(JobEvent::Suspended) => self.command.suspend(&self.lock, cx),
            Event::Job(JobEvent::Exited {
                status,
                ending,
                leftover,
            }) => {
                self.command.record_exit(status, ending, leftover);
                if leftover.is_none() {
                    return self.release(cx);
                }
            }
            _ => {}
        }
        Phase::Lingering(self)
    }

    fn signalled(mut self, signal: Signal, cx: &mut Context) -> Phase {
        self.lock.handle_signal(signal, cx.now());

        if asks_to_hurry(signal) {
            return self.release(cx);
        }
        if signal == Signal::CONT {
            self.command.resume(self.lock.kill_at(), cx);
        }
        Phase::Lingering(self)
    }

    fn give_up_lock(mut self, cause: LossCause, cx: &mut Context) -> Phase {
        // The command has already exited, so treat a stop request like SIGTERM: stop waiting for
        // the leftover process and release the lock.
        if matches!(cause, LossCause::StopRequested(_)) {
            return self.signalled(Signal::TERM, cx);
        }

        self.command
            .lose(&mut self.lock, cause, Reaction::AlreadyExited, cx);
        cx.finish(self.command.summary(&self.lock, cx))
    }

    /// When to stop waiting for the leftover process. The wait is cut short if the lease runs out.
    fn release_at(&self) -> Option<Tick> {
        earliest([Some(self.until), self.lock.lost_at()])
    }

    fn release(self, cx: &mut Context) -> Phase {
        Releasing::begin(self.lock, self.command, cx)
    }
}
