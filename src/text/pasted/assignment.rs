//! Extracts a value from lines that were copied out of a shell script, a TOML file or a YAML file.

use super::typography::{split_quoted, trim};

/// Why [`find_value`] would have to guess.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoValue {
    Missing,
    /// The text has several values, and they differ.
    Ambiguous,
    /// The value seems to continue on the next line.
    Wrapped,
}

/// Finds the value that satisfies `is_wanted` in text such as
/// `export TASKLOCK_URL="redis://host" # production`. The value may appear more than once.
///
/// `is_wanted` gets the name and the value of each line. The name is empty if the line has none.
pub fn find_value(text: &str, is_wanted: impl Fn(&str, &str) -> bool) -> Result<&str, NoValue> {
    let lines: Vec<&str> = text
        .lines()
        .map(trim)
        .filter(|line| has_content(line))
        .collect();

    let mut wanted = lines
        .iter()
        .filter(|line| is_wanted(split_assignment(line).0, value_of(line)))
        .map(|line| value_of(line));
    let value = wanted.next().ok_or(NoValue::Missing)?;
    if wanted.any(|other| other != value) {
        return Err(NoValue::Ambiguous);
    }

    // If `value_of` finds nothing to strip from the next line, that line isn't an assignment. It is
    // probably the second half of a value that an editor has wrapped.
    for (&line, &next) in lines.iter().zip(&lines[1..]) {
        if value_of(line) == value && value_of(next) == next && next != value {
            return Err(NoValue::Wrapped);
        }
    }
    Ok(value)
}

/// Whether `line` is neither blank, nor a comment, nor a section header.
fn has_content(line: &str) -> bool {
    !line.is_empty() && !line.starts_with(['#', '['])
}

/// Extracts the value from a line such as `export NAME="value" # comment`. Everything but the value
/// is optional.
fn value_of(line: &str) -> &str {
    let (_name, value) = split_assignment(line);

    if let Some((quoted, _rest)) = split_quoted(value) {
        return quoted;
    }
    let uncommented = value
        .split_once(" #")
        .map_or(value, |(value, _comment)| value);
    uncommented.trim()
}

/// Splits `line` into a name, which may be empty, and the rest.
fn split_assignment(line: &str) -> (&str, &str) {
    let line = line.strip_prefix("export ").unwrap_or(line);
    split_name(line, "=")
        .or_else(|| split_name(line, ": "))
        .unwrap_or(("", line))
}

/// If `line` has the form `NAME<separator>VALUE`, returns the trimmed name and value.
fn split_name<'a>(line: &'a str, separator: &str) -> Option<(&'a str, &'a str)> {
    let (name, value) = line.split_once(separator)?;
    let is_name = name
        .trim()
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
    is_name.then_some((name.trim(), value.trim()))
}
