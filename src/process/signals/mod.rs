//! Decides who gets a signal such as SIGTERM, and which processes the lock then waits for.
//!
//! Start with `receivers.rs`, which chooses the processes that get a termination signal.
//!
//! | File | What it decides |
//! |---|---|
//! | `arrivals.rs` | whether the job has already received a signal that reached tasklock |
//! | `shutdown.rs` | when a signal is due, and what happens to the processes that the command leaves behind |
//! | `later_work.rs` | which of those processes were started after the command had survived a signal |
//! | `task_runners.rs` | when the current step of a script under a task runner such as make gets SIGTERM |
//! | `terminal.rs` | how Ctrl-Z and `fg` suspend and resume the job |
//! | `container.rs` | how the rest of a container is stopped if tasklock is its PID 1 |

pub mod arrivals;
pub mod container;
mod later_work;
pub mod receivers;
pub mod shutdown;
mod task_runners;
pub mod terminal;
