//! Observes the lock `job` directly on a server, without a request from tasklock that could change it.

use tasklock::model::Slot;

use super::Server;
use crate::support::wait_for;

impl Server {
    /// The server's record of the first slot of the lock `job`.
    #[track_caller]
    pub(crate) fn first_slot(&self) -> Slot {
        match self.text(&["HGET", "{task_lock:job}:state", "0"]) {
            Some(record) => serde_json::from_str(&record).unwrap(),
            None => Slot::default(),
        }
    }

    /// Waits until the holder of `job` has renewed its lease. `--ttl 12s` suits such a test, because
    /// that lease is renewed every two seconds and still survives a busy machine.
    #[track_caller]
    pub(crate) fn wait_for_renewal(&self) {
        let old_expiry = self.first_slot().ends;
        wait_for("the lease to be renewed", || {
            (self.first_slot().ends > old_expiry).then_some(())
        });
    }

    /// The Pub/Sub channels of the runs that are listening for messages, one for each run.
    #[track_caller]
    pub(crate) fn channels(&self) -> Vec<String> {
        redis::from_redis_value(self.command(&["PUBSUB", "CHANNELS", "task_lock:*"])).unwrap()
    }

    /// The number of runs that are listening for messages.
    #[track_caller]
    pub(crate) fn subscriber_count(&self) -> usize {
        self.channels().len()
    }
}
