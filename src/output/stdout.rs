//! Writes results to standard output.
//!
//! A reader may close the pipe as soon as it has seen enough, as `head -1` does. Only [`try_print`]
//! reports that as an error. The other functions ignore it, so that the subcommand still
//! finishes its work and keeps its exit code.

use std::io::{self, Write};

use anyhow::Result;
use serde::Serialize;

use crate::output::{json, tokens};
use crate::text::printable;

/// How many lines [`print_lines`] writes at a time.
const LINES_PER_WRITE: usize = 100;

#[derive(Debug, thiserror::Error)]
pub enum PrintError {
    #[error("cannot write to standard output: the reader has closed the pipe")]
    Closed,
    #[error("cannot write to standard output: {}", printable::io_error(.0))]
    Failed(io::Error),
}

/// Prints `text` for people and a newline, with lock tokens hidden.
pub fn print(text: &str) -> Result<()> {
    print_verbatim(&tokens::without_tokens(text))
}

/// Prints `text` for programs and a newline. The caller must have hidden the tokens in its values.
pub fn print_verbatim(text: &str) -> Result<()> {
    match try_print(text) {
        Ok(()) | Err(PrintError::Closed) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Prints `value` as one line of JSON.
pub fn print_json(value: &impl Serialize) -> Result<()> {
    print_verbatim(&json::to_line(value)?)
}

/// Prints lines for people until there are no more, or until the reader closes the pipe.
pub fn print_lines(lines: impl IntoIterator<Item = String>) -> Result<()> {
    let mut lines = lines.into_iter();
    loop {
        let batch: Vec<String> = lines.by_ref().take(LINES_PER_WRITE).collect();
        if batch.is_empty() {
            return Ok(());
        }

        match try_print(&tokens::without_tokens(&batch.join("\n"))) {
            Ok(()) => {}
            Err(PrintError::Closed) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Like [`print_verbatim`], but reports a closed pipe.
pub fn try_print(text: &str) -> Result<(), PrintError> {
    let line = format!("{text}\n");
    match io::stdout().write_all(line.as_bytes()) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(PrintError::Closed),
        Err(error) => Err(PrintError::Failed(error)),
    }
}
