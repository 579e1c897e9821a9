//! What a lock remembers about earlier runs, and what we conclude from that.
//!
//! Start with `past_run.rs`, the record of one run. `skips.rs` and `saved_output.rs` are stored too, whereas
//! `statistics.rs` and `attendance.rs` are computed from the records, which `snapshot.rs` holds.

pub mod attendance;
pub mod past_run;
pub mod saved_output;
pub mod skips;
pub mod snapshot;
pub mod statistics;
