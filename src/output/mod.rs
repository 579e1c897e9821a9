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
pub mod metrics;
pub mod nagios;
pub mod run;
pub mod saved_output;
pub mod shell;
pub mod spelling;
pub mod stats_table;
pub mod stdout;
pub mod store_warning;
pub mod style;
pub mod table;
pub mod time;
pub mod tokens;
pub mod width;
pub mod wrap;
