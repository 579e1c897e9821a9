//! Explains why a command's program can't be executed, or won't do what the user meant.
//!
//! Start with `spawn_failure.rs`, which turns a failed exec into a message. `preflight.rs` predicts
//! such a failure without running anything, and `dash.rs` finds shell text that escapes the lock.

pub mod dash;
pub mod preflight;
pub mod spawn_failure;
