//! Turns the options and settings into what a run needs before it starts.
//!
//! Start with `plan.rs`, which builds the supervisor's plan and the claim for the store. `identity.rs`
//! describes the run to others, and `launch.rs` says how its command is started.

pub mod identity;
pub(super) mod launch;
pub mod plan;
mod secrets;
