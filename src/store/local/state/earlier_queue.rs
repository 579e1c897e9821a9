//! The queue that version 0.8 keeps in the state file. We only read it and remove its dead entries.

use super::State;
use crate::model::Holder;
use crate::model::record::{is_default, record};

record! {
    /// A run of version 0.8 that is waiting for the lock.
    pub struct QueuedRun {
        /// Who is waiting. This is recorded only for pipeline steps and for runs near the front.
        #[serde(skip_serializing_if = "is_default")]
        pub holder: Option<Holder>,
    }
}

impl QueuedRun {
    pub fn is_step_of(&self, pipeline: &str) -> bool {
        let step_of = self.holder.as_ref().and_then(|run| run.step_of.as_deref());
        step_of == Some(pipeline)
    }
}

impl State {
    /// Removes the run with this ticket from the queue of version 0.8.
    pub fn remove_earlier_waiter(&mut self, ticket: u64) {
        if let Some(run) = self.earlier_queue.remove(&ticket)
            && let Some(holder) = run.holder
        {
            self.next_step.take_if(|step| step.id == holder.id);
        }
    }
}
