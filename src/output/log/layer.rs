//! Formats `tracing` events as lines of text or JSON.

use std::fmt;

use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::{LogFormat, stderr};
use crate::model::EventCode;
use crate::output::json;
use crate::output::style::{Screen, Tone};
use crate::output::tokens::Tokens;

const PREFIX: &str = "tasklock:";

/// A `tracing` layer that writes each event to standard error as one line.
#[derive(Clone)]
pub struct MessageLayer {
    format: LogFormat,
    /// The lock name to include in JSON messages, if any.
    lock_name: Option<String>,
    tokens: Tokens,
}

impl MessageLayer {
    pub fn new(format: LogFormat, lock_name: Option<&str>, tokens: Tokens) -> MessageLayer {
        MessageLayer {
            format,
            lock_name: lock_name.map(str::to_owned),
            tokens,
        }
    }

    /// Formats a message that isn't a `tracing` event.
    pub fn format_message(&self, event: EventCode, message: &str) -> String {
        let mut fields = Map::new();
        fields.insert("event".to_owned(), event.as_str().into());
        fields.insert("message".to_owned(), message.into());
        self.to_line(Fields(fields), PREFIX)
    }

    fn to_line(&self, fields: Fields, prefix: &str) -> String {
        match self.format {
            LogFormat::Text => format!("{prefix} {}", self.tokens.hide(fields.message())),
            LogFormat::Json => self.to_json(fields),
        }
    }

    fn to_json(&self, Fields(mut fields): Fields) -> String {
        fields.insert("time".to_owned(), Timestamp::now().to_string().into());
        if let Some(name) = &self.lock_name {
            fields.insert("name".to_owned(), name.as_str().into());
        }

        // Serialization can't fail, because the fields are JSON values already.
        json::to_line_with(&fields, |text| self.tokens.hide(text)).unwrap_or_default()
    }
}

impl<S: Subscriber> Layer<S> for MessageLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);

        let prefix = match *event.metadata().level() {
            Level::ERROR => Screen::of_stderr().paint(Tone::Bad, PREFIX),
            _ => PREFIX.to_owned(),
        };
        stderr::write_line(&self.to_line(fields, &prefix));
    }
}

/// Makes a field appear as an object in JSON messages, as in `holder = display(Json(holder))`.
pub struct Json<T>(pub T);

impl<T: Serialize> fmt::Display for Json<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_string(&self.0).map_err(|_| fmt::Error)?;
        f.write_str(&json)
    }
}

/// Collects an event's fields, including its message.
#[derive(Default)]
struct Fields(Map<String, Value>);

impl Fields {
    fn message(&self) -> &str {
        self.0
            .get("message")
            .and_then(Value::as_str)
            .unwrap_or_default()
    }
}

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.into());
    }

    /// Receives every value that isn't a string. Numbers, booleans and [`Json`] values all print as
    /// valid JSON, so parsing the printed form restores their type. `tracing` offers no stable way
    /// to pass structured values.
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        let value = match field.name() {
            "message" => Value::String(text),
            _ => serde_json::from_str(&text).unwrap_or(Value::String(text)),
        };
        self.0.insert(field.name().to_owned(), value);
    }
}
