//! The requests that make up one attempt to acquire the lock.
//!
//! Start with `applicant.rs`, which uses `nesting.rs` to detect a deadlock and `replace.rs` to displace
//! older runs. The supervisor decides when to make an attempt, and the store decides whether the run
//! may start (see `src/store/mod.rs`).

pub mod applicant;
mod nesting;
mod replace;
