//! Passes on a run's result: to a file (`report.rs`), to the hook (`notifier/`), and to the store, which
//! keeps the command's output (`recorder.rs`).
//!
//! Start with `reporter.rs`, which calls the others. What counts as a failure is decided in `src/model/outcome`.

pub(super) mod done_by;
mod notifier;
pub(super) mod recorder;
pub mod report;
pub(super) mod reporter;

use jiff::Timestamp;

use crate::model::{Clash, Outcome, Plan, Summary};
use crate::output::run::skip::EarlierSuccess;
use crate::sys::Pid;
use crate::text::Excerpt;

/// A run whose lock has been released, or was never granted.
pub struct FinishedRun<'a> {
    pub plan: &'a Plan,
    pub started_at: Timestamp,
    pub summary: Summary,
    /// The run that had already done the job, if this run was skipped for that reason.
    pub done_by: Option<EarlierSuccess>,
    pub command_pid: Option<Pid>,
    /// The length of the series of failures that the run belongs to or has ended. The store sends it
    /// in its reply to the release, so it is `None` if there was no such reply.
    pub series_length: Option<u32>,
    /// The end of a failed command's output, with `--record-output`.
    pub output: Excerpt,
    /// Whether the store has accepted the `output`.
    pub is_output_saved: bool,
    /// A failed command's last line, with `--record-last-line` or `--record-output`.
    pub last_line: Option<String>,
    /// Why some of the recorded output is missing from the job's own log.
    pub write_error: Option<String>,
}

impl<'a> FinishedRun<'a> {
    /// A run of which nothing is known beyond its `summary`.
    pub fn new(plan: &'a Plan, started_at: Timestamp, summary: Summary) -> FinishedRun<'a> {
        FinishedRun {
            plan,
            started_at,
            summary,
            done_by: None,
            command_pid: None,
            series_length: None,
            output: Excerpt::default(),
            is_output_saved: false,
            last_line: None,
            write_error: None,
        }
    }

    /// Whether, and how, another run of this host has kept the run from starting.
    pub fn clash(&self) -> Option<Clash> {
        let Outcome::Skipped(skip) = &self.summary.outcome else {
            return None;
        };
        Clash::find(skip, &self.plan.claim, self.plan.cron?.window)
    }
}
