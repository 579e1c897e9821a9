//! The platform layer: the only module that uses nix, libc or `unsafe`, and the only one that knows
//! which operating system it is running on.
//!
//! Most of this module is plain POSIX. The rest exists twice, with the same interface:
//!
//! - `linux` uses subreapers, /proc and other features that only Linux has.
//! - `portable` does without them, and is used on all other systems. To test that implementation on
//!   Linux, build with the cargo feature `portable`.
//!
//! Each file wraps one facility. Start with `spawn.rs` for processes, `signal/` for signals, or `tick.rs`
//! for the clock that leases use.

#![allow(unsafe_code, reason = "each block says why it is sound")]

pub(crate) mod cron;
pub(crate) mod descriptor;
pub(crate) mod file;
pub(crate) mod file_system;
pub(crate) mod fork;
pub(crate) mod group;
pub mod host;
pub(crate) mod mailbox;
mod pid;
pub mod poll;
pub(crate) mod process_table;
pub(crate) mod random;
mod signal;
pub(crate) mod socket_pair;
pub(crate) mod spawn;
pub(crate) mod terminal;
pub(crate) mod thread;
mod tick;
pub(crate) mod time_zone;
pub(crate) mod user;
pub(crate) mod wait;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux/mod.rs"]
mod os;

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
#[path = "portable/mod.rs"]
mod os;

pub use self::os::{answer_lookup, clock, orphans, process_control, scratch_file};
pub use self::pid::Pid;
pub use self::signal::final_wait;
pub use self::signal::inbox::{Delivery, Sender, SignalInbox};
pub use self::signal::inherited::{
    die_by, ignore_self_inflicted_signals, inherited_ignored_signals, restore_signals,
};
pub use self::signal::suspension;
pub use self::signal::{SendError, Signal, SignalSet};
pub use self::tick::Tick;

/// Prepares the platform layer. Call this at the start of `main`, before any threads exist.
pub fn initialize() {
    os::initialize();
}
