//! The messages that tasklock logs about a run.
//!
//! The supervisor (the state machine that drives a run) reports what happens as notices, and a
//! [`RunLog`] turns each notice into a message. After the run, the functions in [`closing`] say how
//! it turned out.

pub mod closing;
pub mod dry_run;
mod holding;
pub mod skip;
mod waiting;

use std::time::Duration;

use tracing::{debug, info, warn};

pub use self::holding::{describe_cause, describe_process};
pub use self::waiting::WaitDisplay;
use self::waiting::WaitLog;
use super::log::ALWAYS;
use crate::model::{EventCode, Grant, LockName, Notice, Plan};
use crate::text::duration::{millis, show_duration};

/// Logs what happens during a run. `--quiet` shows only errors, and messages whose target is
/// [`ALWAYS`].
pub struct RunLog {
    name: LockName,
    wait: WaitLog,
}

impl RunLog {
    pub fn new(plan: &Plan, display: WaitDisplay) -> RunLog {
        RunLog {
            name: plan.claim.name.clone(),
            wait: WaitLog::new(plan, display),
        }
    }

    /// Tells the user that the run will sleep for `delay` before requesting the lock (`--jitter`).
    pub fn show_delay(&self, delay: Duration) {
        self.wait.show_delay(delay);
    }

    /// Shows that the wait is over, just before the command starts. `grant` is `None` if the
    /// command is going to run without the lock.
    pub fn end_wait(&self, grant: Option<&Grant>) {
        self.wait.end(grant);
    }

    /// Logs the message for `notice`, or updates the status line.
    pub fn show(&mut self, notice: Notice) {
        let name = &self.name;
        match notice {
            Notice::Waiting {
                queued,
                until,
                is_due,
            } => match self.wait.display() {
                WaitDisplay::StatusLine => self.wait.update_status_line(&queued, until),
                WaitDisplay::Messages if is_due => self.wait.log_queued(&queued, until),
                WaitDisplay::Messages => {}
            },
            Notice::Delayed(delay) => info!(
                event = EventCode::Waiting.as_str(),
                left_ms = millis(delay),
                "waiting {} for \"{name}\": Redis may have lost data, and a holder may still come back",
                show_duration(delay)
            ),
            Notice::WaitingForStore { error, outage } => self.wait.log_outage(&error, outage),
            Notice::StoreIsBack => info!(
                target: ALWAYS,
                event = EventCode::Acquired.as_str(),
                "the store is available again: got \"{name}\", starting the command"
            ),
            Notice::Acquired { fence, waited } => info!(
                event = EventCode::Acquired.as_str(),
                fence = fence.0,
                waited_ms = millis(waited),
                "acquired \"{name}\" in {}, fence {fence}",
                show_duration(waited)
            ),
            Notice::AfterCrash(slot) => holding::after_crash(name, &slot),
            Notice::RunningUnlocked(error) => warn!(
                target: ALWAYS,
                event = EventCode::RunsUnlocked.as_str(),
                "{error}; running without the lock (--on-unavailable run)"
            ),

            Notice::Refreshed => {
                debug!(event = EventCode::Refreshed.as_str(), "renewed \"{name}\"")
            }
            Notice::RefreshFailed(error) => info!(
                event = EventCode::RefreshFailed.as_str(),
                error = error.message,
                "cannot renew \"{name}\": {error}"
            ),
            Notice::LockAtRisk { error, stop_in } => holding::lock_at_risk(name, &error, stop_in),
            Notice::OutageOver => info!(
                target: ALWAYS,
                event = EventCode::Refreshed.as_str(),
                "renewed \"{name}\": the outage is over"
            ),
            Notice::Retaken(expiry) => holding::retaken(name, expiry),
            Notice::Suspending { expires_in } => holding::suspending(name, expires_in),
            Notice::Lost {
                cause,
                held_for,
                pid,
                reaction,
            } => {
                holding::lost(name, &cause, held_for, pid, reaction);
            }

            Notice::RepeatedSignal(signal) => debug!(
                event = EventCode::SignalIgnored.as_str(),
                "ignoring {signal}: it only repeats the previous signal"
            ),
            Notice::TimedOut {
                limit,
                pid,
                reaction,
            } => holding::timed_out(name, limit, pid, reaction),
            Notice::Unkillable { pid } => holding::unkillable(name, pid),
            Notice::Leftover { pid, .. } => holding::leftover(name, pid),
            Notice::Lingering { pid, limit } => holding::lingering(name, pid, limit),

            Notice::Released { held_for } => info!(
                event = EventCode::Released.as_str(),
                held_ms = millis(held_for),
                "released \"{name}\" after {}",
                show_duration(held_for)
            ),
            Notice::ReleaseFailed(failure) => holding::release_failed(name, &failure),
        }
    }
}
