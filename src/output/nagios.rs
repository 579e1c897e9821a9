//! Formats the results of checks the way a Nagios plugin does.

use std::cmp::Reverse;

use super::style::{Screen, Tone};
use super::wrap::wrap;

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
pub struct Line {
    pub level: Level,
    /// This is printed without further escaping, so any untrusted text in it must already be escaped.
    pub text: String,
}

/// Returns one line for each check, such as `OK: backup: last success: 02:21:07 (6h ago)`. The
/// worst results come first, because an alert shows only the first line. Checks with the same level
/// keep their order. At a terminal, a long line is wrapped.
pub fn render(mut checks: Vec<Line>, screen: Screen) -> Vec<String> {
    checks.sort_by_key(|check| Reverse(check.level));
    checks
        .iter()
        .flat_map(|check| lines(check, screen))
        .collect()
}

fn lines(check: &Line, screen: Screen) -> Vec<String> {
    let (label, tone) = match check.level {
        Level::Pending => ("PENDING", Tone::Faint),
        Level::Ok => ("OK", Tone::Good),
        Level::Warning => ("WARNING", Tone::Bad),
        Level::Unknown => ("UNKNOWN", Tone::Unclear),
    };

    // Nagios treats everything after a `|` as performance data, and has no way to escape that
    // character. So replace it with a broken bar, which looks similar.
    let text = check.text.replace('|', "¦");

    let mut lines = wrap(&text, &format!("{label}: "), "    ", screen);
    lines[0].replace_range(..label.len(), &screen.paint(tone, label));
    lines
}
