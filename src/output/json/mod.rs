//! JSON output.
//!
//! The views in this module define the JSON that users see. They are separate from the stored
//! records, so that a change to a record can't change the output by accident. Each view lists its
//! fields alphabetically, which is the order in which they are printed.
//!
//! Start with `lock.rs`, the view of a lock.

mod lock;
mod logs;
mod masking;
mod report;
mod run;
mod statistics;

use serde::Serialize;
use serde_json::{Serializer, Value};

pub use self::lock::{HistoryView, LockView};
pub use self::logs::LogsView;
use self::masking::MaskingFormatter;
pub use self::report::Report;
pub use self::run::PastRunView;
pub use self::statistics::StatisticsView;
use super::tokens::without_tokens;
use crate::text::printable::escape_with;

/// Serializes `value` on one line that is safe to show in a terminal, with the value of
/// `TASKLOCK_TOKEN` hidden in its strings.
pub fn to_line(value: &impl Serialize) -> serde_json::Result<String> {
    to_line_with(value, without_tokens)
}

/// Like [`to_line`], but it is up to `mask` to hide the secrets in each string value.
pub fn to_line_with(
    value: &impl Serialize,
    mask: impl Fn(&str) -> String,
) -> serde_json::Result<String> {
    let mut json = Vec::new();
    let formatter = MaskingFormatter::new(mask);
    value.serialize(&mut Serializer::with_formatter(&mut json, formatter))?;
    Ok(escape_json(&String::from_utf8_lossy(&json)))
}

/// Like [`to_line`], but hides nothing, and takes a [`Value`], whose serialization can't fail.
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
    use crate::text::printable::is_printable;

    #[test]
    fn only_string_values_are_masked() {
        let ascii = String::from_iter('\0'..='~');
        let value = serde_json::json!({"11": [11, "a11", {"b11": ascii}], "c": "11"});

        let line = to_line_with(&value, |text| text.replace("11", "…")).unwrap();

        let expected = serde_json::json!({"11": [11, "a…", {"b11": ascii}], "c": "…"});
        assert_eq!(line, expected.to_string());
    }

    #[test]
    fn json_cannot_change_the_terminal() {
        let value = serde_json::json!({"who": "a\u{1b}[2J\n\u{7f}\u{9b}2J\u{202e}ü"});
        let line = json_line(&value);
        assert!(line.chars().all(is_printable), "{line:?}");
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
    }
}
