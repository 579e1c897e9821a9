//! How long a run keeps requesting the lock. A limit of `None` means forever.

use super::earliest;
use crate::model::{CronTiming, Plan};
use crate::sys::Tick;

#[derive(Debug)]
pub struct Limits {
    /// The end of `--wait`, or of the store timeout for a run that doesn't wait.
    usual: Option<Tick>,
    /// With `--cron`, an unavailable store is retried in silence until then.
    cron_retries: Option<Tick>,
    /// With the minimum hold of `--cron`, no request is sent after this time, whatever happens.
    deadline: Option<Tick>,
}

impl Limits {
    pub fn new(plan: &Plan, started_at: Tick) -> Limits {
        let first_attempt = started_at + plan.delay;
        Limits {
            usual: plan.acquire_limit().map(|limit| first_attempt + limit),
            cron_retries: plan
                .cron
                .filter(|cron| cron.retries)
                .map(|cron| first_attempt + cron.window),
            deadline: plan
                .cron
                .and_then(CronTiming::deadline)
                .map(|limit| started_at + limit),
        }
    }

    /// When to stop waiting for a holder.
    pub fn for_lock(&self) -> Option<Tick> {
        earliest([self.usual, self.deadline])
    }

    /// When to stop retrying an unavailable store.
    pub fn for_store(&self) -> Option<Tick> {
        let extended = self
            .usual
            .map(|usual| usual.max(self.cron_retries.unwrap_or(usual)));
        earliest([extended, self.deadline])
    }

    pub fn is_outage_silent(&self, now: Tick) -> bool {
        self.cron_retries.is_some_and(|end| now < end)
    }

    /// Returns `time`, or the deadline if that comes first.
    pub fn within_deadline(&self, time: Tick) -> Tick {
        self.deadline.map_or(time, |deadline| deadline.min(time))
    }

    /// Lets the usual limit count from `time`.
    pub fn restart_at(&mut self, time: Tick, plan: &Plan) {
        self.usual = plan.acquire_limit().map(|limit| time + limit);
    }
}
