//! Everything that tasklock prints: messages on standard error, and results on standard output.
//!
//! For a message, start with `run/`, which words what happens to a run, or with `log/`, which writes it.
//! For a result, start with the file that is named after it, such as `lock_table.rs` or `metrics.rs`.
//! `describe/` has the phrases that messages and results share.

pub mod chart;
pub mod describe;
pub mod history_table;
pub mod json;
pub mod lock_table;
pub mod log;
pub(crate) mod metrics;
pub(crate) mod nagios;
pub(crate) mod run;
pub(crate) mod saved_output;
pub(crate) mod shell;
pub(crate) mod spelling;
pub mod stats_table;
pub(crate) mod stdout;
pub(crate) mod store_warning;
pub mod style;
pub(crate) mod table;
pub(crate) mod time;
pub(crate) mod tokens;
pub mod width;
pub(crate) mod wrap;
