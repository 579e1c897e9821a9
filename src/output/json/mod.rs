//! JSON output.
//!
//! The views in this module define the JSON that users see. They are separate from the stored
//! records, so that a change to a record can't change the output by accident. Each view lists its
//! fields alphabetically, which is the order in which they are printed.

mod lock;
mod logs;
mod run;
mod statistics;

use serde::Serialize;
use serde_json::Value;

pub use self::lock::{HistoryView, LockView};
pub use self::logs::LogsView;
pub use self::run::PastRunView;
pub use self::statistics::StatisticsView;
use crate::model::printable::escape_with;

/// Serializes `value` on one line that is safe to show in a terminal.
pub fn to_line(value: &impl Serialize) -> serde_json::Result<String> {
    let json = serde_json::to_string(value)?;
    Ok(escape_json(&json))
}

/// Like [`to_line`], but for a [`Value`], whose serialization can't fail.
pub fn json_line(value: &Value) -> String {
    escape_json(&value.to_string())
}

/// Escapes the unprintable characters that serde_json passes through, such as DEL, the C1 controls
/// and the characters that reverse the text direction.
fn escape_json(json: &str) -> String {
    escape_with(json, |c| format!("\\u{:04x}", u32::from(c)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::printable::is_printable;

    #[test]
    fn json_cannot_change_the_terminal() {
        let value = serde_json::json!({"who": "a\u{1b}[2J\n\u{7f}\u{9b}2J\u{202e}ü"});
        let line = json_line(&value);
        assert!(line.chars().all(is_printable), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
    }
}
