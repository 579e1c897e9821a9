//! Shows that a run is waiting, either for the lock or for the store.

use std::time::Duration;

use tracing::{Level, enabled, warn};

use crate::model::{EventCode, Grant, LockName, Outage, Plan, Queued, Repeat, Slot, StoreError};
use crate::output::describe;
use crate::output::log::{ALWAYS, Json, status_line};
use crate::output::time::clock_time_in;
use crate::sys::Tick;
use crate::text::duration::{millis, show_duration};

/// How to show that a run is in the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitDisplay {
    /// A line at the terminal that is updated in place.
    StatusLine,
    /// Ordinary log messages.
    Messages,
}

/// Tells the user about a wait, and keeps track of what they have already been told.
pub struct WaitLog {
    name: LockName,
    display: WaitDisplay,
    /// How often to repeat the message about an ongoing outage.
    reminders: Repeat,
    /// When the run's first request was due. An outage can precede the run's time in the queue.
    waiting_since: Tick,
    /// Whether the user has been shown that the run is in the queue.
    was_queued: bool,
    /// When the last message about an outage was shown.
    outage_shown_at: Option<Tick>,
    /// The last limit on the wait for replicas that the user has been told.
    shown_replica_limit: Option<Tick>,
}

impl WaitLog {
    pub fn new(plan: &Plan, display: WaitDisplay) -> WaitLog {
        WaitLog {
            name: plan.claim.name.clone(),
            display,
            reminders: plan.reminders,
            waiting_since: Tick::now() + plan.delay,
            was_queued: false,
            outage_shown_at: None,
            shown_replica_limit: None,
        }
    }

    pub fn display(&self) -> WaitDisplay {
        self.display
    }

    /// Shows the `--jitter` delay in the status line, because tasklock would otherwise seem to
    /// hang. Nothing is shown if there is no status line.
    pub fn show_delay(&self, delay: Duration) {
        if self.display == WaitDisplay::StatusLine && !delay.is_zero() {
            let time = clock_time_in(delay);
            let name = &self.name;
            status_line::show(&format!(
                "waiting until {time} to start \"{name}\" (--jitter)"
            ));
        }
    }

    /// Redraws the status line. `until` is when the run gives up, or `None` if it waits forever.
    pub fn update_status_line(&mut self, queued: &Queued, until: Option<Tick>) {
        let now = Tick::now();
        self.was_queued = true;
        let time_left = until.map(|until| until.since(now));
        status_line::show(&describe::wait(
            &self.name,
            queued,
            now.since(self.waiting_since),
            time_left,
            status_line::columns(),
        ));
    }

    /// Logs that the run is in the queue. `until` is when it gives up, or `None` if it waits
    /// forever.
    pub fn log_queued(&mut self, queued: &Queued, until: Option<Tick>) {
        let now = Tick::now();
        self.was_queued = true;

        let time_left = until.map(|until| until.since(now));
        let limit = match time_left {
            Some(time_left) => format!(" for up to {}", show_duration(time_left)),
            None => String::new(),
        };
        let holder = queued.held.as_ref().and_then(Slot::run);
        warn!(
            event = EventCode::Waiting.as_str(),
            position = queued.position,
            left_ms = time_left.map(millis),
            holder = holder.map(|holder| display(Json(holder))),
            "waiting for \"{}\"{limit}: {}{}",
            self.name,
            describe::queued(queued),
            describe::position(queued)
        );
    }

    /// Logs an outage when it is first noticed, when it turns into a wait for replicas, and whenever a
    /// reminder is due. With `--quiet`, only long outages are logged.
    pub fn log_outage(&mut self, error: &StoreError, outage: Outage) {
        if !outage.is_long && !enabled!(Level::WARN) {
            return;
        }

        let now = Tick::now();

        // Ignore the last message if it was about an earlier outage.
        let last_shown = self.outage_shown_at.filter(|&time| time > outage.since);
        let has_new_limit = outage.replica_limit > self.shown_replica_limit;
        if !has_new_limit && !self.reminders.is_due(last_shown, now) {
            return;
        }

        self.outage_shown_at = Some(now);
        self.shown_replica_limit = self.shown_replica_limit.max(outage.replica_limit);

        let time_left = outage.replica_limit.map(|limit| limit.since(now));
        let limit = match time_left {
            Some(time_left) => format!(" for about {}", show_duration(time_left)),
            None => String::new(),
        };
        warn!(
            target: ALWAYS,
            event = EventCode::WaitingForStore.as_str(),
            left_ms = time_left.map(millis),
            "waiting for \"{}\": {error}; trying again{limit}",
            self.name
        );
    }

    /// Removes the status line and, if the run had to wait, says that it now has the lock.
    pub fn end(&self, grant: Option<&Grant>) {
        status_line::clear();

        // With `-v`, an "acquired" message has already been logged, so don't repeat it.
        if self.was_queued
            && let Some(grant) = grant
            && !enabled!(Level::INFO)
        {
            let waited = Tick::now().since(self.waiting_since);
            warn!(
                event = EventCode::Acquired.as_str(),
                fence = grant.fence.0,
                waited_ms = millis(waited),
                "got \"{}\" after {}",
                self.name,
                show_duration(waited)
            );
        }
    }
}
