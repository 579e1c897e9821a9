//! The JSON output of `tasklock logs`.

use serde::Serialize;

use crate::model::{History, LockName, PastRun, SavedOutput, SavedOutputs};
use crate::output::time::utc_time;

#[derive(Debug, Serialize)]
pub struct LogsView<'a> {
    failed: Option<OutputView<'a>>,
    name: String,
    running: Option<OutputView<'a>>,
}

impl<'a> LogsView<'a> {
    pub fn new(name: &LockName, saved: &'a SavedOutputs, history: &'a History) -> Self {
        let failure = saved.latest_failure(history);
        let running = saved.running(&history.lock);
        LogsView {
            failed: failure.map(|(run, record)| OutputView::new(record, Some(run))),
            name: name.to_string(),
            running: running.map(|(_, record)| OutputView::new(record, None)),
        }
    }
}

/// One run's output. Fields that also occur in the history have the same names as they do there.
#[derive(Debug, Serialize)]
struct OutputView<'a> {
    child_exit: Option<u8>,
    child_signal: Option<i32>,
    fence: u64,
    held_ms: Option<u64>,
    last_output_at: Option<String>,
    outcome: Option<&'static str>,
    output: &'a str,
    started_at: Option<String>,
    stderr_only: bool,
    truncated: bool,
    who: &'a str,
}

impl<'a> OutputView<'a> {
    /// `run` is `None` if the job is still running.
    fn new(record: &'a SavedOutput, run: Option<PastRun>) -> Self {
        let run = run.unwrap_or_default();
        OutputView {
            child_exit: run.exit_code.or(run.outcome.code()),
            child_signal: run.outcome.signal(),
            fence: record.fence.0,
            held_ms: run.duration_ms,
            last_output_at: record.written_at.and_then(utc_time),
            outcome: run.outcome.json_name(),
            output: &record.text,
            started_at: utc_time(record.started_at()),
            stderr_only: record.is_stderr_only,
            truncated: record.is_cut,
            who: &record.who,
        }
    }
}
