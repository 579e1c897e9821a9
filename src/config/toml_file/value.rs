//! Converts a TOML value to the form that it would have on the command line, so that each option needs only
//! one parser.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use toml::de::DeValue;

use crate::cli::options::ValueKind;

/// Converts a `value` from the configuration file `file`, or says why an option of this `kind` can't take it.
pub(super) fn to_argument(
    file: &Path,
    kind: ValueKind,
    value: &DeValue<'_>,
) -> Result<OsString, String> {
    let Some(text) = to_text(value, kind) else {
        let expected = match kind {
            ValueKind::ShellCommand => "a URL or a shell command in quotes, or false",
            _ => "a quoted string, a number, true or false",
        };
        return Err(format!("must be {expected}"));
    };

    Ok(match kind {
        ValueKind::Path => resolve_path(file, &text).into_os_string(),
        _ => text.into(),
    })
}

/// Resolves a `path` that appears in the configuration file `file`. Relative paths are resolved
/// against that file's directory.
fn resolve_path(file: &Path, path: &str) -> PathBuf {
    match file.parent() {
        Some(directory) => directory.join(path),
        None => path.into(),
    }
}

/// Returns `None` for a type of value that the option can't take.
fn to_text(value: &DeValue<'_>, kind: ValueKind) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        // Someone who writes `notify = false` wants no hook, rather than the program false(1).
        DeValue::Boolean(false) if kind == ValueKind::ShellCommand => Some(String::new()),
        _ if kind == ValueKind::ShellCommand => None,
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Float(number) => Some(number.as_str().trim_start_matches('+').to_owned()),
        DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
            Ok(decimal) => Some(decimal.to_string()),
            // The number is too large. Pass it on, and let the option's parser report the error.
            Err(_) => Some(number.to_string()),
        },
        DeValue::Array(items) if kind == ValueKind::List => {
            let items: Option<Vec<_>> = items
                .iter()
                .map(|item| to_text(item.get_ref(), ValueKind::Plain))
                .collect();
            Some(items?.join(","))
        }
        _ => None,
    }
}
