//! The waiters of version 0.8, which keeps a queue of its own in the state file.
//!
//! We don't take turns with those waiters, because they don't know about ours. They do count as
//! waiting in `status`, and as waiting steps of their pipelines. Their tickets look like ours, but
//! are always empty.

use super::ticket::{self, Liveness, TicketRecord};
use crate::store::local::files::LockFiles;
use crate::store::local::state::State;

/// Returns one item for each live waiter, which is `None` if the state doesn't say who is waiting.
pub fn describe(files: &LockFiles, state: &State) -> Vec<Option<TicketRecord>> {
    let mut waiters = Vec::new();
    for (&number, run) in &state.earlier_queue {
        let Liveness::Live(ticket) = ticket::check(files, number) else {
            continue;
        };

        let since = ticket.created_at();
        waiters.push(run.holder.clone().map(|holder| TicketRecord {
            holder,
            started_at: since,
            since,
            ..TicketRecord::default()
        }));
    }
    waiters
}

pub fn has_step_of(pipeline: &str, files: &LockFiles, state: &State) -> bool {
    state.earlier_queue.iter().any(|(&number, run)| {
        run.is_step_of(pipeline) && matches!(ticket::check(files, number), Liveness::Live(_))
    })
}

/// Removes the waiters that are gone from the front of the queue, and returns their ticket numbers.
/// Their entries would otherwise stay in the state file for good once all runs have been upgraded.
pub fn remove_killed(files: &LockFiles, state: &mut State) -> Vec<u64> {
    let mut killed = Vec::new();
    while let Some(&number) = state.earlier_queue.keys().next()
        && matches!(ticket::check(files, number), Liveness::Gone)
    {
        state.remove_earlier_waiter(number);
        killed.push(number);
    }
    killed
}
