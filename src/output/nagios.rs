//! Formats the results of checks the way a Nagios plugin does.

use std::cmp::Reverse;

use super::describe::Advice;
use super::style::{Screen, Tone};
use super::wrap::wrap;
use crate::model::LockName;

/// How a check turned out, ordered from best to worst.
///
/// Nagios's CRITICAL level is left out, because `tasklock status` exits with 1 for every failed
/// check, and Nagios reads that exit code as WARNING.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The job isn't being checked yet.
    Pending,
    Ok,
    Warning,
    Unknown,
}

/// The result of checking one lock.
#[derive(Debug)]
pub struct Check<'a> {
    pub name: &'a LockName,
    pub level: Level,
    pub finding: Finding,
    /// A single line of text. It is printed without further escaping, so the caller must already
    /// have escaped any untrusted text in it.
    pub description: String,
    /// The shorter description for an alert.
    pub summary: String,
    /// A clause to follow the description and the advice. It may be empty.
    pub background: String,
    pub advice: Option<Advice>,
}

impl<'a> Check<'a> {
    pub fn new(
        name: &'a LockName,
        level: Level,
        finding: Finding,
        description: String,
    ) -> Check<'a> {
        Check {
            name,
            level,
            finding,
            summary: description.clone(),
            description,
            background: String::new(),
            advice: None,
        }
    }
}

/// What is wrong with a lock if its check has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The job has missed the time at which it was due, or without such a time, its `--max-age`.
    Late {
        due_at: Option<u64>,
    },
    NotRunning,
    TooFewHosts,
    /// The lock has no schedule that this host can read.
    Unchecked,
    Unreadable,
    /// The whole store has an outage.
    StoreUnavailable,
    /// The whole store has another problem, such as a wrong password.
    StoreUnusable,
    /// The name is a pattern that matches no job with a schedule.
    NothingWatched,
}

/// Returns one line for each check, such as `OK: backup: last success: 02:21:07 (6h ago)`. The
/// worst results come first, because an alert shows only the first line. Checks with the same level
/// keep their order. At a terminal, a long line is wrapped.
pub fn render(mut checks: Vec<Check<'_>>, screen: Screen) -> Vec<String> {
    checks.sort_by_key(|check| Reverse(check.level));
    checks
        .iter()
        .flat_map(|check| lines(check, screen))
        .collect()
}

fn lines(check: &Check<'_>, screen: Screen) -> Vec<String> {
    let (label, tone) = match check.level {
        Level::Pending => ("PENDING", Tone::Faint),
        Level::Ok => ("OK", Tone::Good),
        Level::Warning => ("WARNING", Tone::Bad),
        Level::Unknown => ("UNKNOWN", Tone::Unclear),
    };

    let advice = check
        .advice
        .map(|advice| format!("; {}", advice.for_lock(check.name)));

    // Nagios treats everything after a `|` as performance data, and has no way to escape that
    // character. So replace it with a broken bar, which looks similar.
    let text = format!(
        "{}: {}{}{}",
        check.name,
        check.description,
        advice.unwrap_or_default(),
        check.background
    )
    .replace('|', "¦");

    let mut lines = wrap(&text, &format!("{label}: "), "    ", screen);
    lines[0].replace_range(..label.len(), &screen.paint(tone, label));
    lines
}
