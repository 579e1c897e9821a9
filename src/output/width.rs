//! Measures terminals and text, in columns.

use std::env;
use std::io::{IsTerminal, stdout};
use std::os::fd::AsFd;

use terminal_size::{Width, terminal_size_of};

use super::tokens::without_tokens;
use crate::text::printable::truncate;
pub use crate::text::printable::width;

const DEFAULT_WIDTH: usize = 80;

/// The maximum line width for standard output, or `None` if lines may be of any length.
pub fn width_limit() -> Option<usize> {
    if stdout().is_terminal() {
        Some(terminal_width(stdout()))
    } else {
        // watch(1) reads our output through a pipe, and passes the terminal's width in COLUMNS.
        env::var("COLUMNS").ok()?.parse().ok()
    }
}

/// The width of a terminal, or [`DEFAULT_WIDTH`] if the terminal doesn't report its size.
pub fn terminal_width(terminal: impl AsFd) -> usize {
    terminal_size_of(terminal).map_or(DEFAULT_WIDTH, |(Width(columns), _)| columns.into())
}

/// Shortens `text` to fit into `columns`. Secret lock tokens are hidden first, because hiding them
/// afterwards would change the width, and could miss a token that was cut in half.
pub fn cut(text: &str, columns: usize, ellipsis: char) -> String {
    truncate(&without_tokens(text), columns, ellipsis)
}

/// Appends spaces to `text` until it takes up `columns`. Unlike the padding of `format!`, this
/// counts columns rather than characters.
pub fn pad(text: &str, columns: usize) -> String {
    let padding = " ".repeat(columns.saturating_sub(width(text)));
    format!("{text}{padding}")
}
