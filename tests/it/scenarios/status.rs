//! The part of `tasklock status --json` that the rules compare with reality.

use serde_json::Value;

#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) is_free: bool,
    /// The names of runs, which each run passes to `--holder`.
    pub(super) holders: Vec<String>,
    pub(super) asked_to_stop: Vec<String>,
    pub(super) waiters: Vec<String>,
    pub(super) waiting: usize,
    pub(super) reserved_for: Option<String>,
    pub(super) is_paused: bool,
    /// The pause is a recovery pause rather than a user's.
    pub(super) is_recovering: bool,
    pub(super) is_in_min_hold: bool,
}

impl Status {
    pub(super) fn parse(text: &str) -> Option<Status> {
        let json: Value = serde_json::from_str(text).ok()?;
        let holders = json["holders"].as_array()?;
        let waiters = json["waiters"].as_array()?;

        let name = |entry: &Value| Some(entry["holder"]["who"].as_str()?.to_owned());
        let stopping = holders
            .iter()
            .filter(|entry| !entry["stop_requested_by"].is_null());
        let reserved_for = holders
            .iter()
            .find_map(|entry| entry["reserved_for"].as_str());

        // A lock file can be held by a process that the state file doesn't name.
        let held = holders
            .iter()
            .filter(|entry| entry["reserved_for"].is_null());
        let holder_name = |entry| name(entry).unwrap_or_else(|| "(unknown)".to_owned());

        Some(Status {
            is_free: json["free"].as_bool()?,
            holders: held.map(holder_name).collect(),
            asked_to_stop: stopping.filter_map(name).collect(),
            waiters: waiters.iter().filter_map(name).collect(),
            waiting: json["waiting"].as_u64().unwrap_or(0) as usize,
            reserved_for: reserved_for.map(str::to_owned),
            is_paused: !json["pause"].is_null(),
            is_recovering: json["pause"]["reason"] == "Redis has lost its data",
            is_in_min_hold: !json["min_hold_left_ms"].is_null(),
        })
    }
}
