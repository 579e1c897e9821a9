//! Explains why a command's program can't be executed.
//!
//! Start with `spawn_failure.rs`, which turns a failed exec into a message. `preflight.rs` predicts
//! such a failure without running anything.

pub mod preflight;
pub mod spawn_failure;
