//! Messages on standard error: `tasklock: …` for people, or one JSON object per line.
//!
//! Every message is a `tracing` event, and its level is its severity. Warnings and errors are shown
//! by default, and `-v` and `-vv` add the info and debug levels. `-q` shows only errors, plus any
//! message whose target is [`ALWAYS`].
//!
//! Start with `layer.rs`, which formats a message, and then read `stderr.rs`, which writes it.

mod layer;
mod line_writer;
pub(crate) mod status_line;
mod stderr;

use std::env;
use std::sync::OnceLock;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

pub use self::layer::Json;
use self::layer::MessageLayer;
pub use self::stderr::{redirect, write_in_background, write_line};
use super::tokens::Tokens;
use crate::model::EventCode;

/// The `target` for a message that isn't an error, but that `-q` must not hide.
pub const ALWAYS: &str = "always";

/// A copy of the layer that formats the messages, for [`format_message`].
static LAYER: OnceLock<MessageLayer> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    Text,
    Json,
}

/// Starts showing messages. JSON messages include `lock_name`, if there is one. No message
/// shows any of the `tokens`.
pub fn start(level: LevelFilter, format: LogFormat, lock_name: Option<&str>, tokens: Tokens) {
    let layer = LAYER.get_or_init(|| MessageLayer::new(format, lock_name, tokens));
    let filter = Targets::new()
        .with_default(level)
        .with_target(ALWAYS, LevelFilter::TRACE);

    // This only fails if logging has already been started, in which case messages are shown anyway.
    let _ = tracing_subscriber::registry()
        .with(layer.clone())
        .with(filter)
        .try_init();
}

/// Formats a message as a line of the log, for a caller that has to write that line itself, such as a
/// helper process or the panic hook.
pub fn format_message(event: EventCode, message: &str) -> String {
    match LAYER.get() {
        Some(layer) => layer.format_message(event, message),
        None => format!("tasklock: {message}"),
    }
}

/// Removes the status line and waits for all messages to be written, unless standard error is
/// blocked.
pub fn finish() {
    status_line::clear();
    stderr::flush();
}

/// Whether tasklock is running in a CI job, whose output ends up in a log.
pub fn is_ci() -> bool {
    env::var("CI").is_ok_and(|value| !matches!(value.as_str(), "" | "false"))
}
