//! Tracks the run's lock from the moment it is granted until it is released. This module schedules
//! refreshes, and records whether the lock was lost.
//!
//! The *lease* is the run's right to hold the lock. It can expire unless it is refreshed in time.
//!
//! A *wake-up* is a hint from the store that something has changed, for example that someone has
//! asked the run to stop. The run responds with an early refresh, whose reply has the details.

use std::mem;
use std::time::Duration;

use super::{Action, Context};
use crate::model::lease::Lease;
use crate::model::{Grant, LossCause, Notice, OnLost, Refresh, StoreError};
use crate::sys::{Signal, Tick};

/// Wake-ups trigger at most one refresh per interval, so that a flood of them can't keep a run
/// busy.
const WAKE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Lock {
    grant: Option<Grant>,
    /// `None` if the run never had the lock, or if the store has said that the lock is gone. Either
    /// way, there is nothing to refresh or release.
    lease: Option<Lease>,
    on_lost: OnLost,
    /// Why the lock counts as lost. Only the first cause is kept. The run may still hold the lease,
    /// for example if it was only asked to stop.
    loss: Option<LossCause>,
    /// Whether the user has been told about the current series of failed refreshes.
    is_outage_reported: bool,
    /// The earliest time at which a wake-up may cause another refresh.
    next_wake_at: Tick,
}

impl Lock {
    pub fn granted(grant: Grant, lease: Lease, cx: &Context) -> Lock {
        Lock {
            grant: Some(grant),
            lease: Some(lease),
            ..Lock::not_granted(cx)
        }
    }

    /// Creates a placeholder for a run that goes ahead without the lock (`--on-unavailable run`).
    pub fn not_granted(cx: &Context) -> Lock {
        Lock {
            grant: None,
            lease: None,
            on_lost: cx.plan().command.on_lost,
            loss: None,
            is_outage_reported: false,
            next_wake_at: cx.started_at(),
        }
    }

    pub fn grant(&self) -> Option<&Grant> {
        self.grant.as_ref()
    }

    pub fn lease(&self) -> Option<&Lease> {
        self.lease.as_ref()
    }

    pub fn loss(&self) -> Option<&LossCause> {
        self.loss.as_ref()
    }

    pub fn refresh_at(&self) -> Option<Tick> {
        self.lease()?.refresh_at()
    }

    /// When the lock will count as lost unless a refresh succeeds. With `--on-lost stop`, this is
    /// before the lease's deadline, to give the command time to exit. Returns `None` if the lock is
    /// already lost or can't expire.
    pub fn lost_at(&self) -> Option<Tick> {
        if self.loss.is_some() {
            return None;
        }
        match self.on_lost {
            OnLost::Stop => self.lease()?.stop_at(),
            OnLost::Continue => self.lease()?.deadline(),
        }
    }

    /// When the command has to be killed so that it doesn't outlive the lease. Returns `None` with
    /// `--on-lost continue`, or if there is no lease that can expire.
    pub fn kill_at(&self) -> Option<Tick> {
        match self.on_lost {
            OnLost::Stop => self.lease()?.kill_at(),
            OnLost::Continue => None,
        }
    }

    /// Explains why the lease is running out. If its deadline has passed without a single failed
    /// refresh, tasklock or the host must have been suspended.
    pub fn why_lease_ran_out(&self, cx: &Context) -> LossCause {
        match self.lease() {
            Some(lease) if cx.is_due(lease.deadline()) && !lease.is_failing() => LossCause::Asleep,
            _ => LossCause::NotRefreshed,
        }
    }

    /// Whether to watch for wake-ups from the store. A wake-up only brings the next refresh
    /// forward, so there's no need to watch if that refresh is already as early as it can be.
    pub fn is_listening(&self) -> bool {
        self.lease.is_some()
            && self
                .refresh_at()
                .is_none_or(|time| time > self.next_wake_at)
    }

    /// Handles a wake-up by scheduling an early refresh.
    pub fn wake(&mut self, now: Tick) {
        if let Some(lease) = &mut self.lease {
            let refresh_at = now.max(self.next_wake_at);
            lease.refresh_by(refresh_at);
            self.next_wake_at = refresh_at + WAKE_INTERVAL;
        }
    }

    pub fn handle_signal(&mut self, signal: Signal, now: Tick) {
        match (signal, &mut self.lease) {
            // With lock files, `tasklock unlock` sends SIGURG to wake the run that holds the lock.
            (Signal::URG, _) => self.wake(now),
            // tasklock couldn't refresh the lease while it was suspended, so refresh it now.
            (Signal::CONT, Some(lease)) => lease.refresh_by(now),
            _ => {}
        }
    }

    pub fn refresh_if_due(&mut self, cx: &mut Context) {
        if let Some(lease) = &mut self.lease
            && cx.is_due(lease.refresh_at())
        {
            lease.refresh_sent(cx.now());
            cx.act(Action::Refresh);
        }
    }

    /// Handles the result of a refresh. Any error is retried, whatever its kind. If the run has to
    /// give up the lock, this returns the reason, which the caller must pass to `Command::lose`.
    #[must_use]
    pub fn refreshed(
        &mut self,
        sent_at: Tick,
        result: Result<Refresh, StoreError>,
        cx: &mut Context,
    ) -> Option<LossCause> {
        let lease = self.lease.as_mut()?;
        let reply = match result {
            Ok(reply) => reply,
            Err(error) => {
                lease.refresh_failed(cx.now());
                self.report_failed_refresh(error, cx);
                return None;
            }
        };
        lease.refreshed(sent_at);

        match reply {
            Refresh::Held => {
                let was_outage_reported = mem::take(&mut self.is_outage_reported);
                cx.announce(if was_outage_reported {
                    Notice::OutageOver
                } else {
                    Notice::Refreshed
                });
                None
            }
            Refresh::Retaken => {
                self.is_outage_reported = false;
                cx.announce_problem(Notice::Retaken(cx.plan().timing.expiry));
                None
            }
            Refresh::StopRequested(requester) => Some(LossCause::StopRequested(requester)),
            Refresh::Lost(loss) => Some(LossCause::Gone(loss)),
        }
    }

    /// Reports a failed refresh. Most outages are short, so the failure is only treated as a
    /// problem if it is urgent: the error is permanent, or the lock is lost or will be within a
    /// third of the TTL. The problem is reported once per outage.
    fn report_failed_refresh(&mut self, error: StoreError, cx: &mut Context) {
        let time_left = self.lost_at().map(|time| time.since(cx.now()));
        let is_running_out = match (time_left, cx.plan().timing.ttl()) {
            (Some(time_left), Some(ttl)) => time_left < ttl / 3,
            _ => false,
        };
        let is_urgent = is_running_out || !error.is_transient() || self.loss.is_some();

        if !is_urgent || self.is_outage_reported {
            cx.announce(Notice::RefreshFailed(error));
            return;
        }

        let stop_in = match self.on_lost {
            OnLost::Stop => time_left,
            OnLost::Continue => None,
        };
        self.is_outage_reported = true;
        cx.announce_problem(Notice::LockAtRisk { error, stop_in });
    }

    /// Records that the lock is lost, and returns whether this is the run's first loss.
    pub fn record_loss(&mut self, cause: &LossCause) -> bool {
        if matches!(cause, LossCause::Gone(_)) {
            self.lease = None;
        }
        if self.loss.is_some() {
            return false;
        }

        self.loss = Some(cause.clone());
        true
    }
}
