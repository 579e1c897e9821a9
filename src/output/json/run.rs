//! Runs in JSON output.

use serde::ser::Error as _;
use serde::{Serialize, Serializer};

use crate::model::{Holder, PastRun};
use crate::output::time::utc_time;
use crate::text::secrets::redact::hide_secrets;

/// The identity of a run. Unlike the other views, this shows the record as it is stored, including
/// any fields that a later version has added.
#[derive(Debug)]
pub(super) struct HolderView<'a>(pub &'a Holder);

impl Serialize for HolderView<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // All JSON output has its fields in alphabetical order, and converting to a `Value` sorts
        // them.
        let sorted = serde_json::to_value(self.0).map_err(S::Error::custom)?;
        sorted.serialize(serializer)
    }
}

/// A finished run. Fields that also occur in `--report` have the same names as they do there.
#[derive(Debug, Serialize)]
pub struct PastRunView<'a> {
    blocked: Option<BlockedView<'a>>,
    child_exit: Option<u8>,
    child_signal: Option<i32>,
    /// The fencing token.
    fence: u64,
    held_ms: Option<u64>,
    holder: HolderView<'a>,
    last_line: Option<&'a str>,
    once_key: Option<String>,
    outcome: Option<&'static str>,
    /// How many runs were skipped between the previous run's start and this run's start.
    skips: u32,
    slot: u32,
    started_at: Option<String>,
    stopped_by: Option<&'a str>,
    success: bool,
    waited_ms: Option<u64>,
}

impl<'a> PastRunView<'a> {
    pub fn new(run: &'a PastRun) -> Self {
        PastRunView {
            blocked: BlockedView::new(run),
            // `run.exit_code` is set only if the outcome doesn't contain the command's real exit
            // code, for example because `--success-codes` turned it into 0.
            child_exit: run.exit_code.or(run.outcome.code()),
            child_signal: run.outcome.signal(),
            fence: run.fence.0,
            held_ms: run.duration_ms,
            holder: HolderView(&run.holder),
            last_line: run.last_line.as_deref(),
            once_key: run.once_key.as_deref().map(hide_secrets),
            outcome: run.outcome.json_name(),
            skips: run.skips,
            slot: run.slot,
            started_at: utc_time(run.started),
            stopped_by: run.stopped_by.as_deref(),
            success: run.assessment().has_succeeded(),
            waited_ms: run.waited_ms,
        }
    }
}

/// The other runs that were skipped because this run was holding the lock.
#[derive(Debug, Serialize)]
struct BlockedView<'a> {
    count: u32,
    last_at: Option<String>,
    last_who: Option<&'a str>,
}

impl<'a> BlockedView<'a> {
    /// Returns `None` if `run` didn't block any other run.
    fn new(run: &'a PastRun) -> Option<Self> {
        if run.blocked == 0 {
            return None;
        }

        Some(BlockedView {
            count: run.blocked,
            last_at: run.blocked_at.and_then(utc_time),
            last_who: run.blocked_who.as_deref(),
        })
    }
}
