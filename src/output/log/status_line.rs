//! The status line tells a user at a terminal what the run is waiting for. It appears below the
//! messages and is updated in place.

use std::env;
use std::io::{self, IsTerminal};

use super::{is_ci, stderr};
use crate::output::width::{cut, terminal_width};
use crate::sys::terminal;

/// Whether standard error is an interactive terminal that can erase a line.
pub fn is_available() -> bool {
    let can_erase = env::var("TERM").is_ok_and(|term| !term.is_empty() && term != "dumb");
    io::stderr().is_terminal() && can_erase && !is_ci() && !is_in_background()
}

/// Replaces the status line with `text`. Call this only if [`is_available`] returned `true`.
pub fn show(text: &str) {
    if is_in_background() {
        stderr::abandon_status_line();
        return;
    }

    stderr::write_status_line(&cut(text, columns(), '…'));
}

/// How wide the status line may be.
pub fn columns() -> usize {
    // Leave the last column empty, because some terminals wrap as soon as it is written to.
    terminal_width(io::stderr()) - 1
}

/// Erases the status line, unless tasklock has been moved to the background.
pub fn clear() {
    if is_in_background() {
        stderr::abandon_status_line();
    } else {
        stderr::erase_status_line();
    }
}

/// Whether tasklock is a background job. If so, the cursor is on the shell's prompt, and erasing
/// that line would erase what the user is typing.
fn is_in_background() -> bool {
    terminal::is_in_background(io::stderr())
}
