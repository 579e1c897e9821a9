//! Functions on text that several layers need.
//!
//! Start with `printable.rs`, which makes untrusted text safe to show. `redact.rs` hides the secrets in
//! a message. `excerpt.rs` shortens a command's output, after `mask.rs` has hidden what `redact.rs`,
//! `secret_values.rs` and `named_secrets.rs` find. `duration.rs`, `cron.rs`, `shell.rs` and `pasted/`
//! interpret what the user has typed.

pub mod cron;
pub mod duration;
pub mod excerpt;
pub mod mask;
mod named_secrets;
pub mod pasted;
pub mod printable;
mod quotes;
pub mod redact;
pub mod secret_values;
pub mod shell;
