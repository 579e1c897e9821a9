//! Reads what the system's process table says about a process or a tree of processes.
//!
//! Start with `snapshot.rs`, the plain data on which the decisions about signals are based. `scan.rs`
//! fills in a snapshot, and `managers.rs` recognizes service managers such as systemd.

pub mod managers;
pub mod scan;
pub mod snapshot;
