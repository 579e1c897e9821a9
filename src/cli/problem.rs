//! Says why an option's value was rejected, whether it came from the command line, a file or an
//! environment variable.

use std::error::Error as _;
use std::ffi::OsStr;
use std::fmt;
use std::num::ParseIntError;

use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::text::pasted::describe as describe_typographic_character;
use crate::text::printable::user_value;

/// What is wrong with an argument. It is displayed directly after the argument's name.
#[derive(Clone, Debug)]
pub enum Problem {
    /// Completes a sentence that starts with the name, as in `--ttl needs a value`.
    Phrase(String),
    /// Quotes the rejected value, as in `--slots "x": not a whole number`.
    InvalidValue { value: String, reason: String },
    /// Gives a reason without showing any value, as in `--token: REASON`.
    Reason(String),
}

impl Problem {
    /// The same problem without the rejected value.
    pub(super) fn without_value(self) -> Problem {
        match self {
            Problem::InvalidValue { reason, .. } => Problem::Reason(reason),
            other => other,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Problem::Phrase(phrase) => write!(f, " {phrase}"),
            Problem::InvalidValue { value, reason } => write!(f, " \"{value}\": {reason}"),
            Problem::Reason(reason) => write!(f, ": {reason}"),
        }
    }
}

/// Explains the `error` with which an option's parser rejected `value`.
pub(super) fn value_problem(error: &clap::Error, value: &OsStr) -> Problem {
    match invalid_byte(value) {
        Some(problem) => problem,
        None => problem(error),
    }
}

pub(super) fn needs_value() -> Problem {
    Problem::Phrase("needs a value".to_owned())
}

/// Says what is wrong with the argument that `error` is about.
pub(super) fn problem(error: &clap::Error) -> Problem {
    let value = context(error, ContextKind::InvalidValue);
    let choices = context(error, ContextKind::ValidValue);

    match error.kind() {
        ErrorKind::InvalidValue if value.is_empty() && choices.is_empty() => needs_value(),
        ErrorKind::InvalidValue if value.is_empty() => {
            Problem::Phrase(format!("needs a value: {choices}"))
        }
        ErrorKind::InvalidValue => {
            let reason = format!("must be {choices}");
            Problem::InvalidValue { value, reason }
        }
        ErrorKind::ValueValidation => {
            let mut reason = reason(error);
            if let Some(character) = describe_typographic_character(&value) {
                reason += &format!(" (the value has {character})");
            }
            Problem::InvalidValue { value, reason }
        }
        ErrorKind::TooManyValues => Problem::Phrase("takes no value".to_owned()),
        kind => Problem::Reason(kind.to_string()),
    }
}

/// Why a value parser rejected a value.
fn reason(error: &clap::Error) -> String {
    match error.source() {
        Some(source) if source.is::<ParseIntError>() => "not a whole number".to_owned(),
        // clap writes ranges in Rust's syntax, as in "0 is not in 1..=1000".
        Some(source) => source.to_string().replace("..=", " to "),
        None => String::new(),
    }
}

/// Names the first byte of `value` that isn't valid UTF-8, if there is one.
pub(super) fn invalid_byte(value: &OsStr) -> Option<Problem> {
    let mut chunks = value.as_encoded_bytes().utf8_chunks();
    let byte = chunks.find_map(|chunk| chunk.invalid().first())?;
    let phrase = format!("is not valid UTF-8: it contains the byte 0x{byte:02X}");
    Some(Problem::Phrase(phrase))
}

/// Formats one piece of context from a clap error so that it is safe to display. A list becomes "a,
/// b or c". Returns an empty string if the error has no context of this `kind`.
pub(super) fn context(error: &clap::Error, kind: ContextKind) -> String {
    match error.get(kind) {
        Some(ContextValue::String(text)) => user_value(text),
        Some(ContextValue::Strings(texts)) => join_list(texts, "or"),
        _ => String::new(),
    }
}

/// Joins `items` as in "a, b and c", with `conjunction` before the last item.
pub(super) fn join_list(items: &[String], conjunction: &str) -> String {
    match items {
        [] => String::new(),
        [only] => only.clone(),
        [others @ .., last] => format!("{} {conjunction} {last}", others.join(", ")),
    }
}
