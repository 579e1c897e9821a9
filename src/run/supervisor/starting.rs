//! The phase in which the run has finished waiting for the lock, and the command's process is being
//! created. That depends on a helper process, so it can take any length of time. The command doesn't
//! run before the next phase, so giving up here is as safe as giving up during the wait.

use super::command::Command;
use super::lock::Lock;
use super::{Action, Cancelling, Context, Event, Phase, Releasing, Running, earliest};
use crate::model::{LossCause, Outcome, Reaction, Reply};
use crate::sys::{Signal, Tick};

#[derive(Debug)]
pub struct Starting {
    lock: Lock,
    wait_ended_at: Tick,
}

impl Starting {
    pub fn begin(lock: Lock, wait_ended_at: Tick, cx: &mut Context) -> Phase {
        cx.act(Action::Start(lock.grant().cloned()));
        Phase::Starting(Starting {
            lock,
            wait_ended_at,
        })
    }

    pub fn next_timer(&self) -> Option<Tick> {
        earliest([self.lock.refresh_at(), self.lock.lost_at()])
    }

    pub fn handle(mut self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Started(Ok(pid)) => {
                let command = Command::started(pid, self.wait_ended_at);
                return Running::begin(self.lock, command, cx);
            }
            Event::Started(Err(failure)) => {
                let command = Command::not_started(failure, self.wait_ended_at);
                return Releasing::begin(self.lock, command, cx);
            }

            Event::Timer => {
                self.lock.refresh_if_due(cx);
                if cx.is_due(self.lock.lost_at()) {
                    let cause = self.lock.why_lease_ran_out(cx);
                    return self.lose_lock(cause, cx);
                }
            }
            Event::Reply(Reply::Refreshed(sent_at, result)) => {
                if let Some(cause) = self.lock.refreshed(sent_at, result, cx) {
                    return self.lose_lock(cause, cx);
                }
            }

            Event::Signal(signal, _) if signal.ends_wait() => return self.interrupt(signal, cx),
            // Ctrl-Z needs no reaction yet. If the command's process exists, it stops as soon
            // as it is let go. Otherwise Ctrl-Z is lost, which the user sees and can repeat.
            Event::Signal(signal, _) => self.lock.handle_signal(signal, cx.now()),
            _ => {}
        }
        Phase::Starting(self)
    }

    fn interrupt(self, signal: Signal, cx: &mut Context) -> Phase {
        let outcome = Outcome::Interrupted(signal);
        match self.lock.lease() {
            Some(_) => Cancelling::begin(outcome, cx),
            None => cx.finish_without_command(outcome),
        }
    }

    fn lose_lock(mut self, cause: LossCause, cx: &mut Context) -> Phase {
        let command = Command::withheld(self.wait_ended_at);
        command.lose(&mut self.lock, cause, Reaction::NotStarted, cx);
        Releasing::begin(self.lock, command, cx)
    }
}
