//! Functions on text that several layers need.
//!
//! Start with `printable.rs`, which makes untrusted text safe to show. `redact.rs` masks secrets,
//! `secret_values.rs` finds those of a job, and `excerpt.rs` shortens a command's output. `duration.rs`,
//! `cron.rs`, `shell.rs` and `pasted/` interpret what the user has typed.

pub mod cron;
pub mod duration;
pub mod excerpt;
pub mod pasted;
pub mod printable;
pub mod redact;
pub mod secret_values;
pub mod shell;
