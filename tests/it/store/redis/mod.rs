//! One Redis or Valkey server: what requests cost, what may fail, and what is said about it.

mod clock;
mod connecting;
mod data_loss;
mod evicted_marker;
mod eviction;
mod flush;
pub(super) mod host_names;
mod key_expiry;
mod keys;
mod killed_waiters;
mod late_check;
mod lateness;
mod name_servers;
mod queue;
mod queue_cost;
mod recovery;
mod recovery_pause;
mod refused_commands;
mod restart;
mod retaking;
mod retries;
mod scanning;
mod slot_summary;
mod timeouts;
