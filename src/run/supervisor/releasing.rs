//! The last phase: the command has finished or couldn't be started, and the lock is being released.

use std::time::Duration;

use super::command::Command;
use super::lock::Lock;
use super::{Action, Context, Event, Phase, asks_to_hurry, earliest};
use crate::model::lease::{Expiry, Lease};
use crate::model::limits::TIMEOUTS_WHILE_BUSY;
use crate::model::{
    Loss, LossCause, Notice, Reaction, Refresh, Release, ReleaseFailure, ReleaseReason, Reply,
    StoreError, StoreErrorKind, Summary,
};
use crate::sys::Tick;

/// How long to retry an ordinary release. This is long enough for Redis to restart.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// How long to retry a release if other runs or the late check depend on the result that it records.
const TIME_LIMIT_FOR_RESULT: Duration = Duration::from_mins(1);

/// How much longer to retry after a termination signal.
const TIME_LIMIT_AFTER_SIGNAL: Duration = Duration::from_secs(1);

const RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Releasing {
    lock: Lock,
    command: Command,
    /// When to send the next request. Nothing is scheduled while a request is in flight.
    send_at: Option<Tick>,
    began_at: Tick,
    give_up_at: Tick,
    last_error: Option<StoreError>,
    was_interrupted: bool,
}

impl Releasing {
    /// Starts releasing the lock, or finishes the run immediately if there is no lock to release.
    pub fn begin(mut lock: Lock, mut command: Command, cx: &mut Context) -> Phase {
        let now = cx.now();
        command.record_finish(now);

        let Some(lease) = lock.lease() else {
            return cx.finish(command.summary(&lock, cx));
        };

        let mut give_up_at = now + time_limit(&command, cx);
        match lease.deadline() {
            // There is no point in retrying once the lease has expired.
            Some(deadline) if now < deadline => give_up_at = give_up_at.min(deadline),
            // tasklock or its host was suspended until after the deadline, so the command may have
            // run without the lock.
            Some(_) if command.was_started() => {
                command.lose(&mut lock, LossCause::Asleep, Reaction::AlreadyExited, cx);
            }
            _ => {}
        }

        Phase::Releasing(Releasing {
            lock,
            command,
            send_at: Some(now),
            began_at: now,
            give_up_at,
            last_error: None,
            was_interrupted: false,
        })
    }

    pub fn next_timer(&self) -> Option<Tick> {
        earliest([Some(self.give_up_at), self.send_at])
    }

    pub fn handle(mut self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Timer if cx.now() >= self.give_up_at => return self.give_up(cx),
            Event::Timer if cx.is_due(self.send_at) => self.send(cx),
            Event::Signal(signal, _) if asks_to_hurry(signal) => self.hurry(cx.now()),
            Event::Reply(Reply::Released(Ok(reply))) => return self.handle_reply(reply, cx),
            Event::Reply(Reply::Released(Err(error))) => return self.handle_error(error, cx),

            // The reply to the last refresh can arrive after the command has exited.
            Event::Reply(Reply::Refreshed(_, Ok(Refresh::Lost(loss)))) => {
                return self.handle_loss(loss, cx);
            }
            _ => {}
        }
        Phase::Releasing(self)
    }

    fn send(&mut self, cx: &mut Context) {
        let result = self.command.result_for_history(&self.lock, cx);
        cx.act(Action::Release(ReleaseReason::Ran(result)));
        self.send_at = None;
    }

    /// Shortens the time limit after a termination signal. The first signal leaves a little time
    /// for the release, and a second one ends the run immediately.
    fn hurry(&mut self, now: Tick) {
        let limit = if self.was_interrupted {
            now
        } else {
            now + TIME_LIMIT_AFTER_SIGNAL
        };
        self.give_up_at = self.give_up_at.min(limit);
        self.was_interrupted = true;
    }

    fn handle_reply(self, reply: Release, cx: &mut Context) -> Phase {
        match reply {
            // An expired lease isn't a new loss. Either it expired after the command had exited, or
            // the loss was recorded when the deadline passed.
            Release::Lost(loss) if loss != Loss::Expired => self.handle_loss(loss, cx),
            reply => {
                cx.announce(Notice::Released {
                    held_for: self.command.ran_for(cx.now()),
                });
                cx.finish(Summary {
                    release: Some(reply),
                    ..self.summary(cx)
                })
            }
        }
    }

    fn handle_error(mut self, error: StoreError, cx: &mut Context) -> Phase {
        // An unreleased lease blocks other runs, so any error is worth retrying. For example, Redis
        // may accept a rotated password in a moment. A lock file (`Expiry::Never`) is unlocked when
        // the run exits, so only transient errors are retried for it.
        let should_retry = error.is_transient() || cx.plan().timing.expiry != Expiry::Never;
        if error.kind == StoreErrorKind::Busy {
            // This isn't the error to report, because the file may be stuck by the time we give up.
            self.extend_while_busy(cx);
        } else {
            self.last_error = Some(error);
        }

        if !should_retry {
            return self.give_up(cx);
        }
        self.send_at = Some(cx.now() + RETRY_DELAY);
        Phase::Releasing(self)
    }

    /// Restarts the usual time limit, because the release only has to wait for its turn at a lock file.
    fn extend_while_busy(&mut self, cx: &Context) {
        // Whoever has sent a signal is waiting for tasklock to exit.
        if self.was_interrupted || self.command.interrupted_by(cx).is_some() {
            return;
        }

        let timeout = cx.plan().timing.store_timeout;
        let longest = self.began_at + timeout.saturating_mul(TIMEOUTS_WHILE_BUSY);
        let restarted = cx.now() + TIME_LIMIT.max(timeout);
        self.give_up_at = self.give_up_at.max(restarted.min(longest));
    }

    fn handle_loss(mut self, loss: Loss, cx: &mut Context) -> Phase {
        self.command.lose(
            &mut self.lock,
            LossCause::Gone(loss),
            Reaction::AlreadyExited,
            cx,
        );
        cx.finish(self.summary(cx))
    }

    fn give_up(mut self, cx: &mut Context) -> Phase {
        // If the lock was lost, the user has already been told, and the release hardly matters.
        if self.lock.loss().is_none() {
            let expires_at = self.lock.lease().and_then(Lease::expires_at);
            cx.announce_conclusion(Notice::ReleaseFailed(ReleaseFailure {
                error: self.last_error.take(),
                command_succeeded: self.command.outcome(&self.lock, cx).is_success(),
                may_run_again: cx.plan().claim.is_once(),
                expires_in: expires_at.map(|time| time.since(cx.now())),
            }));
        }
        cx.finish(self.summary(cx))
    }

    fn summary(&self, cx: &Context) -> Summary {
        self.command.summary(&self.lock, cx)
    }
}

/// How long to keep retrying the release.
fn time_limit(command: &Command, cx: &Context) -> Duration {
    let plan = cx.plan();

    // Without its result, a job with a schedule would be reported as crashed, and then as late.
    let is_result_needed = plan.claim.is_depended_on() || plan.claim.schedule.is_some();

    // An interrupted job has to be repeated anyway. And at a shutdown, cron's jobs get their signal when
    // the network is already down, so each retry would only delay the reboot.
    let usual_limit = if is_result_needed && command.interrupted_by(cx).is_none() {
        TIME_LIMIT_FOR_RESULT
    } else {
        TIME_LIMIT
    };

    // A request waits for a silent master for half of the store timeout, and only then looks for
    // another master. A shorter limit would end the run before that.
    usual_limit.max(plan.timing.store_timeout)
}
