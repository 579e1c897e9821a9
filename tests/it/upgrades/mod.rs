//! Compatibility with earlier releases, which share locks with this version until every host is upgraded.
//!
//! Most modules run an earlier release beside this version, so `tests/run` skips them by name.
//! `tests/release-checks 0.9.0` builds that release, and runs them.

mod exclusion;
mod history;
mod interface;
mod many_slots;
mod pause_and_replace;
mod pipelines;
mod schedules;
mod sequence_backup;
mod sequences;
mod stored_records;
pub(crate) mod versions;
mod waiters;
