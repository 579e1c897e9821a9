//! A lock, and the records that say who holds it, who wants it and whether it is paused.
//!
//! Start with `slot.rs`, the record of one holder's place in a lock. `status.rs` combines all the records
//! into the snapshot that subcommands read.

pub mod cron_mark;
pub mod holder;
pub mod name;
pub mod participant;
pub mod pause;
pub mod schedule;
pub mod sequence;
pub mod slot;
pub mod status;
pub mod token;
