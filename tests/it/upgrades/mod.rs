//! What has to keep working: today's interface, the records of every release, and running beside the
//! previous release.
//!
//! Most modules run that release beside this version, so `tests/run` skips them by name.
//! `tests/release-checks latest-release` builds it, and runs them.

mod exclusion;
mod finished_work;
mod history;
mod interface;
mod many_slots;
mod pause_and_replace;
mod pipelines;
mod schedules;
mod sequences;
mod stored_records;
pub(crate) mod versions;
mod waiters;
