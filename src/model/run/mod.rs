//! What the supervisor works with while a run is in progress.
//!
//! Start with `plan.rs`, which has a run's settings. `event.rs` lists what can happen to the run, and
//! `notice.rs` what the user is told. `lease.rs` and `timing.rs` work out the deadlines.

pub mod cron_timing;
pub mod event;
pub mod held_slot;
pub mod lease;
pub mod notice;
pub mod plan;
mod timing;
