//! The JSON object of `--report`, which is also the start of a hook's input.

use jiff::Timestamp;
use serde::{Deserialize, Serialize, Serializer};

use super::PastRunView;
use crate::model::{Holder, PastRun, RunOutcome};

/// The report's JSON object. Unless noted otherwise, a field that doesn't apply is null.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub name: String,
    pub outcome: Option<String>,
    /// Whether the command succeeded, taking `--success-codes` into account. A command that was
    /// interrupted hasn't succeeded, even if it exited with 0.
    pub success: bool,
    /// Why the run was skipped, or why it lost the lock.
    pub cause: Option<String>,
    pub child_exit: Option<u8>,
    pub child_signal: Option<i32>,
    /// The fencing token, if the lock was granted.
    pub fence: Option<u64>,
    /// The slot that the run held, if it used `--slots`.
    pub slot: Option<u32>,
    /// The run that was holding the lock, if this run was skipped.
    pub holder: Option<Holder>,
    /// The newer run that stopped this run. The field is omitted if there is no such run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<Holder>,
    /// The earlier run that already did the job, if this run was skipped for that reason.
    /// Otherwise, the field is omitted. Such a run has nothing to pass to the messenger process,
    /// which is the only reader of reports.
    #[serde(skip_serializing_if = "Option::is_none", skip_deserializing)]
    #[serde(serialize_with = "serialize_past_run")]
    pub done_by: Option<PastRun>,
    pub waited_ms: u64,
    pub held_ms: u64,
    pub started_at: String,
    /// The store's URL, without credentials. It is empty if the run failed during setup.
    pub store: String,
}

impl Report {
    /// A report without an outcome. A check sends this too, so that a hook's input always has the
    /// same fields.
    pub fn new(name: &str, started_at: Timestamp, store: String) -> Report {
        Report {
            name: name.to_owned(),
            started_at: format!("{started_at:.3}"),
            store,
            ..Report::default()
        }
    }

    /// The report for a run that failed before it could request the lock `name`.
    pub fn not_started(name: &str) -> Report {
        Report {
            outcome: RunOutcome::NotStarted.json_name().map(str::to_owned),
            ..Report::new(name, Timestamp::now(), String::new())
        }
    }
}

fn serialize_past_run<S: Serializer>(
    run: &Option<PastRun>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    run.as_ref().map(PastRunView::new).serialize(serializer)
}
