//! Parsers for option values.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::{BoolishValueParser, OsStringValueParser, TypedValueParser};

use super::time_of_day::{InvalidTime, Span};
use crate::sys::Tick;
use crate::text::cron::InvalidCron;
use crate::text::duration::{InvalidDuration, parse_duration};
use crate::text::secrets::redact;

/// Pauses are limited so that a forgotten pause can't block a job forever.
const LONGEST_PAUSE: Duration = Duration::from_hours(30 * 24);

/// The maximum length of a `--once-key` or a pipeline ID, in characters.
const LONGEST_KEY: usize = 200;

/// Why a value was rejected. The message is printed after the option's name and the value.
#[derive(Debug, thiserror::Error)]
pub enum InvalidValue {
    #[error("{0}")]
    Duration(#[from] InvalidDuration),
    #[error("{0}")]
    Time(#[from] InvalidTime),
    #[error("{0}")]
    Cron(#[from] InvalidCron),
    #[error("expected five fields in quotes, as in '*/5 * * * *', or a shortcut such as @daily")]
    CronFieldCount,
    #[error("expected the crontab entry's five fields in quotes; for a period, use --once-per")]
    CronPeriod,
    #[error("{0}, or \"forever\"")]
    WaitLimit(InvalidDuration),
    #[error("{0}, or \"due\" to follow --schedule or --cron")]
    OnceSince(InvalidTime),
    #[error("must be more than zero")]
    Zero,
    #[error("must be at least 1s")]
    LessThanASecond,
    #[error("must be more than zero and at most 30d")]
    PauseLength,
    #[error("must be true or false")]
    Boolean,
    #[error("an exit code must be a number from 0 to 255")]
    ExitCode,
    #[error("a key must be 1 to {LONGEST_KEY} characters long, without control characters")]
    OnceKey,
    #[error(
        "an ID must be 1 to {LONGEST_KEY} characters long and contain a letter or digit (is an \
         environment variable unset?)"
    )]
    PipelineId,
    #[error("a prefix must not be empty or contain control characters, \"{{\" or \"}}\"")]
    KeyPrefix,
    #[error("there is nothing to run (is an environment variable unset?)")]
    EmptyCommand,
}

/// The value of a `--wait` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    UpTo(Duration),
    Forever,
}

impl WaitLimit {
    /// The deadline for a wait that began at `start`, or `None` if there is no limit.
    pub fn deadline(self, start: Tick) -> Option<Tick> {
        match self {
            WaitLimit::UpTo(limit) => Some(start + limit),
            WaitLimit::Forever => None,
        }
    }
}

pub(super) fn wait_limit(text: &str) -> Result<WaitLimit, InvalidValue> {
    match text {
        "forever" => Ok(WaitLimit::Forever),
        _ => parse_duration(text)
            .map(WaitLimit::UpTo)
            .map_err(InvalidValue::WaitLimit),
    }
}

pub(super) fn nonzero_duration(text: &str) -> Result<Duration, InvalidValue> {
    let duration = parse_duration(text)?;
    if duration.is_zero() {
        return Err(InvalidValue::Zero);
    }
    Ok(duration)
}

pub(super) fn at_least_a_second(text: &str) -> Result<Duration, InvalidValue> {
    let duration = parse_duration(text)?;
    if duration < Duration::from_secs(1) {
        return Err(InvalidValue::LessThanASecond);
    }
    Ok(duration)
}

/// Parses `--once-per`, which must be at least one second or exactly zero. Zero lets the user turn
/// off a period set in a configuration file.
pub(super) fn period(text: &str) -> Result<Duration, InvalidValue> {
    match parse_duration(text)? {
        Duration::ZERO => Ok(Duration::ZERO),
        _ => at_least_a_second(text),
    }
}

/// Parses `history --since`.
pub(super) fn age(text: &str) -> Result<Span, InvalidValue> {
    match text.parse()? {
        Span::Length(Duration::ZERO) => Err(InvalidValue::Zero),
        span => Ok(span),
    }
}

/// Parses the `TIME` argument of `tasklock pause`: a duration or a time of day.
pub(super) fn pause_length(text: &str) -> Result<Span, InvalidValue> {
    match text.parse()? {
        Span::Length(length) if length.is_zero() || length > LONGEST_PAUSE => {
            Err(InvalidValue::PauseLength)
        }
        span => Ok(span),
    }
}

/// Parses the value of a flag such as `--quiet`, which a configuration file or an environment
/// variable can also turn off.
pub(super) fn boolean(text: &str) -> Result<bool, InvalidValue> {
    BoolishValueParser::new()
        .parse_ref(&clap::Command::default(), None, text.as_ref())
        .map_err(|_| InvalidValue::Boolean)
}

pub(super) fn exit_code(text: &str) -> Result<u8, InvalidValue> {
    text.trim().parse().map_err(|_| InvalidValue::ExitCode)
}

pub(super) fn once_key(key: &str) -> Result<String, InvalidValue> {
    if !is_valid_key(key) {
        return Err(InvalidValue::OnceKey);
    }
    Ok(key.to_owned())
}

/// Parses `--step-of`. The ID needs a letter or a digit, because `"$PROJECT-$BUILD"` expands to `-`
/// if the variables are unset, and unrelated pipelines would then share that ID.
pub(super) fn pipeline_id(id: &str) -> Result<String, InvalidValue> {
    if !is_valid_key(id) || !id.contains(char::is_alphanumeric) {
        return Err(InvalidValue::PipelineId);
    }
    Ok(id.to_owned())
}

fn is_valid_key(key: &str) -> bool {
    (1..=LONGEST_KEY).contains(&key.chars().count()) && !key.contains(char::is_control)
}

/// Parses `--key-prefix`. The prefix can't be empty, because a nested tasklock receives it in an
/// environment variable and would treat an empty value as unset. It can't contain braces, because
/// Redis Cluster would read them as a hash tag.
pub(super) fn key_prefix(prefix: &str) -> Result<String, InvalidValue> {
    if prefix.is_empty() || prefix.contains(char::is_control) || prefix.contains(['{', '}']) {
        return Err(InvalidValue::KeyPrefix);
    }
    Ok(prefix.to_owned())
}

/// Parses text that is stored with the lock for everyone to read, and hides any credentials in it.
/// The text can have any encoding, because a commit title with invalid UTF-8 in `--reason` shouldn't
/// keep the job from running.
pub(super) fn public_text() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|text| redact::hide_credentials(&text.to_string_lossy()))
}

/// Parses `-c`. A shell would accept blank text, and the job would count as a success.
pub(super) fn shell_text() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new().try_map(|text| {
        if text.as_encoded_bytes().trim_ascii().is_empty() {
            return Err(InvalidValue::EmptyCommand);
        }
        Ok(text)
    })
}
