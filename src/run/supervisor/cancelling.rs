//! The phase in which a run gives up on the lock and withdraws its request before exiting.
//! Otherwise the request could still succeed, and the lock would stay held for a full TTL after the
//! run had exited.

use std::time::Duration;

use super::{Action, Context, Event, Phase};
use crate::model::{Outcome, ReleaseReason, Reply, Skip};
use crate::sys::Tick;

/// How long to wait for the store's reply. This is short because an interrupted run should exit
/// promptly.
const CANCEL_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub struct Cancelling {
    outcome: Outcome,
    give_up_at: Tick,
}

impl Cancelling {
    /// Withdraws the request. The run will finish with `outcome` whether or not that works.
    pub fn begin(outcome: Outcome, cx: &mut Context) -> Phase {
        let reason = match &outcome {
            Outcome::Skipped(Skip::WaitOver { .. }) => ReleaseReason::Skipped,
            Outcome::Skipped(skip) if skip.is_delay() => ReleaseReason::Skipped,
            _ => ReleaseReason::Cancelled,
        };
        cx.act(Action::Cancel(reason));

        Phase::Cancelling(Cancelling {
            outcome,
            give_up_at: cx.now() + CANCEL_TIMEOUT,
        })
    }

    pub fn next_timer(&self) -> Option<Tick> {
        Some(self.give_up_at)
    }

    pub fn handle(self, event: Event, cx: &mut Context) -> Phase {
        match event {
            Event::Reply(Reply::Released(_)) => cx.finish_without_command(self.outcome),
            Event::Timer if cx.now() >= self.give_up_at => cx.finish_without_command(self.outcome),
            _ => Phase::Cancelling(self),
        }
    }
}
