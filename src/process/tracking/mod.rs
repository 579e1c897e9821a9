//! Finds the processes that belong to a job, and notices when its main process exits.
//!
//! Start with `command.rs`, which tracks a command that tasklock has started. `script.rs` does the
//! same for a script that has called `tasklock acquire --while`, and therefore isn't our child.

pub mod command;
pub mod script;
