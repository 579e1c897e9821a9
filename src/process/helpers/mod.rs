//! The helper processes that tasklock forks.
//!
//! ```text
//! tasklock
//! ├── lock-notify       runs the hook for what can't wait until the end of the run (messenger.rs)
//! ├── lock-guard:ID     kills everything below it if tasklock is killed       (guard/)
//! │   └── the command
//! │       └── …
//! ├── lock-guard        at a terminal: detects signals sent to the group      (witness.rs)
//! └── lock-output       reads the command's output, if an option needs it     (output/)
//!
//! lock-holder           holds the lock for `tasklock acquire --while`         (holder_process.rs)
//! ```
//!
//! Start with `helper.rs`, which forks a helper and connects it to tasklock through `channel.rs`.
//! `nesting.rs` names the guards, and recognizes the runs that enclose this process by those names.
//! `keepers.rs` lets the helpers of nested runs free their locks when a job is killed.

mod channel;
pub mod guard;
mod helper;
pub mod holder_process;
pub mod keepers;
pub mod messenger;
pub mod nesting;
pub mod output;
pub mod witness;
