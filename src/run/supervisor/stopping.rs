//! The phase in which tasklock terminates the command, first with the stop signal and then with
//! SIGKILL. The lock is refreshed, if possible, until all of the command's descendants are gone.

use std::time::Duration;

use super::command::Command;
use super::lock::Lock;
use super::{Action, Context, Event, Phase, Releasing, earliest};
use crate::model::{JobEvent, LossCause, Notice, OnLost, Reaction, Reply};
use crate::sys::{Signal, Tick};

/// The maximum delay between the stop signal and SIGKILL once another run may hold the lock.
const GRACE_WITHOUT_LOCK: Duration = Duration::from_secs(2);

/// SIGKILL is repeated at this interval, to catch processes that were forked in the meantime.
const KILL_INTERVAL: Duration = Duration::from_millis(100);

/// A process that survives this many SIGKILLs belongs to another user, or is stuck in the kernel.
/// They have to take longer than the two seconds that sudo(8) needs to kill its command for us.
const KILLS_UNTIL_UNKILLABLE: u32 = 30;

#[derive(Debug)]
pub struct Stopping {
    lock: Lock,
    command: Command,
    next_kill_at: Tick,
    kills_sent: u32,
}

impl Stopping {
    /// Stops a command that has exceeded `--max-runtime`.
    pub fn after_timeout(lock: Lock, mut command: Command, cx: &mut Context) -> Phase {
        command.record_timeout();

        let stopping = Stopping::begin(lock, command, cx.plan().timing.kill_after, cx);
        cx.announce(Notice::TimedOut {
            limit: cx.plan().command.max_runtime.unwrap_or_default(),
            pid: stopping.command.pid(),
            reaction: stopping.reaction(cx),
        });
        Phase::Stopping(stopping)
    }

    /// Stops a command whose lock is lost, or is about to be.
    pub fn after_loss(lock: Lock, command: Command, cause: LossCause, cx: &mut Context) -> Phase {
        let mut stopping = Stopping::begin(lock, command, grace_after(&cause, cx), cx);
        stopping.lose_lock(cause, cx);
        Phase::Stopping(stopping)
    }

    /// Sends the stop signal (`--signal`), and schedules SIGKILL for at most `grace` from now.
    fn begin(lock: Lock, command: Command, grace: Duration, cx: &mut Context) -> Stopping {
        let next_kill_at = end_of_grace(grace, &lock, cx);

        // Skip the stop signal if SIGKILL is already due. Sending it would resume a suspended
        // command, which could then run without the lock.
        if cx.now() < next_kill_at {
            cx.act(Action::SignalTree(cx.plan().command.stop_signal));
        }
        Stopping {
            lock,
            command,
            next_kill_at,
            kills_sent: 0,
        }
    }

    pub fn lock(&self) -> &Lock {
        &self.lock
    }

    pub fn next_timer(&self) -> Option<Tick> {
        earliest([Some(self.next_kill_at), self.lock.refresh_at()])
    }

    /// Whether the run should react to wake-ups from the store.
    pub fn is_listening(&self) -> bool {
        self.lock.is_listening()
    }

    /// Handles one event, and returns the next phase.
    pub fn handle(mut self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Timer if cx.now() >= self.next_kill_at => return self.kill(cx),
            Event::Timer => self.lock.refresh_if_due(cx),
            Event::Wake => self.lock.wake(cx.now()),
            Event::Signal(signal, reach) => {
                self.lock.handle_signal(signal, cx.now());
                self.command
                    .forward(signal, reach, Some(self.next_kill_at), cx);
            }
            Event::Reply(Reply::Refreshed(sent_at, result)) => {
                if let Some(cause) = self.lock.refreshed(sent_at, result, cx) {
                    self.lose_lock(cause, cx);
                }
            }

            Event::Job(JobEvent::NotStarted(failure)) => self.command.record_failure(failure),
            // Don't release the lock yet. The command's descendants have to exit too.
            Event::Job(JobEvent::Exited {
                status,
                ending,
                leftover,
            }) => {
                self.command.record_exit(status, ending, leftover);
            }
            // A process that SIGKILL spares on purpose mustn't count as unkillable.
            Event::Job(JobEvent::FreeingNestedLocks) => self.kills_sent = 1,
            Event::Job(JobEvent::TreeGone) => return Releasing::begin(self.lock, self.command, cx),
            _ => {}
        }
        Phase::Stopping(self)
    }

    /// Records the loss, and brings SIGKILL forward if necessary. The stop signal isn't repeated.
    fn lose_lock(&mut self, cause: LossCause, cx: &mut Context) {
        let reaction = match cx.plan().command.on_lost {
            OnLost::Stop => {
                let kill_at = end_of_grace(grace_after(&cause, cx), &self.lock, cx);
                self.next_kill_at = self.next_kill_at.min(kill_at);
                self.reaction(cx)
            }
            OnLost::Continue => Reaction::KeepsRunning,
        };
        self.command.lose(&mut self.lock, cause, reaction, cx);
    }

    /// Sends SIGKILL to the command and its descendants, and schedules the next SIGKILL.
    fn kill(mut self, cx: &mut Context) -> Phase {
        cx.act(Action::SignalTree(Signal::KILL));
        self.kills_sent = self.kills_sent.saturating_add(1);
        self.next_kill_at = cx.now() + KILL_INTERVAL;

        // If we began stopping the command for another reason, such as a timeout, the lease may
        // have run out since then.
        if cx.is_due(self.lock.kill_at()) {
            self.command.lose(
                &mut self.lock,
                LossCause::NotRefreshed,
                Reaction::Killing,
                cx,
            );
        }

        if self.kills_sent == KILLS_UNTIL_UNKILLABLE {
            cx.announce(Notice::Unkillable {
                pid: self.command.pid(),
            });
        }

        // Once the lock is gone, waiting for an unkillable process no longer keeps other runs out,
        // so give up.
        if self.kills_sent >= KILLS_UNTIL_UNKILLABLE && self.lock.lease().is_none() {
            return cx.finish(self.command.summary(&self.lock, cx));
        }
        Phase::Stopping(self)
    }

    /// Describes what tasklock is doing to the command, for use in a message to the user.
    fn reaction(&self, cx: &Context) -> Reaction {
        if self.kills_sent > 0 || cx.now() >= self.next_kill_at {
            return Reaction::Killing;
        }
        Reaction::Stopping {
            signal: cx.plan().command.stop_signal,
            kill_in: self.next_kill_at.since(cx.now()),
        }
    }
}

/// How long to give the command to exit after losing the lock. This depends on why it was lost.
fn grace_after(cause: &LossCause, cx: &Context) -> Duration {
    let kill_after = cx.plan().timing.kill_after;
    match cause {
        LossCause::Gone(_) => kill_after.min(GRACE_WITHOUT_LOCK),
        _ => kill_after,
    }
}

/// When to send SIGKILL: after `grace`, or sooner if the command would otherwise outlive the lease.
fn end_of_grace(grace: Duration, lock: &Lock, cx: &Context) -> Tick {
    let end = cx.now() + grace;
    lock.kill_at().map_or(end, |kill_at| kill_at.min(end))
}
