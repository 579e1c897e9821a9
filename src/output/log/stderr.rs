//! Writes messages and the status line to standard error, without blocking a run.

use std::io::{self, Write};
use std::mem;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use super::line_writer::LineWriter;
use crate::output::tokens::without_tokens;
use crate::sys::{file, poll};

/// How long to wait for a line to be written, so that it appears before the command's next output.
/// The wait has to be short, because it could otherwise delay killing the command until after the
/// lease has expired.
const LINE_TIMEOUT: Duration = Duration::from_millis(20);

/// How long [`flush`] waits for each line before it checks whether standard error is blocked.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

const ERASE_LINE: &str = "\r\x1b[2K";

static STDERR: Mutex<Stderr> = Mutex::new(Stderr {
    may_block: true,
    writer: None,
    has_status_line: false,
});

/// The file that replaces standard error. This is separate from `STDERR` because the writer thread
/// reads it while the main thread holds that mutex.
static REDIRECTION: OnceLock<PathBuf> = OnceLock::new();

struct Stderr {
    /// Whether to write directly, at the risk of blocking, instead of using the writer thread.
    may_block: bool,
    /// The writer thread is only started when it is first needed, because most runs print nothing.
    writer: Option<LineWriter>,
    has_status_line: bool,
}

impl Stderr {
    fn lock() -> MutexGuard<'static, Stderr> {
        STDERR.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes `text` directly, or through the writer thread once [`write_in_background`] has been
    /// called.
    fn write(&mut self, text: String) {
        if self.may_block {
            write_now(&text);
            return;
        }

        if self.writer.is_none() {
            self.writer = LineWriter::start(write_now).ok();
        }
        match &mut self.writer {
            Some(writer) => writer.write(text, LINE_TIMEOUT),
            // The thread couldn't be started, probably because of a process limit. Write directly
            // if that won't block, and otherwise drop the text.
            None if is_writable() => write_now(&text),
            None => {}
        }
    }
}

/// Hands all further writes to a thread. A write can block indefinitely, for example on a pager or
/// after Ctrl-S, and that must not keep a run from stopping its command in time.
pub fn write_in_background() {
    Stderr::lock().may_block = false;
}

/// Appends all further messages to `path`. The file is only open while a message is being written.
/// Only the first call has any effect.
pub fn redirect(path: PathBuf) {
    REDIRECTION.get_or_init(|| path);
}

/// Writes a message, replacing the status line if there is one.
pub fn write_line(line: &str) {
    let mut stderr = Stderr::lock();
    let erase = if mem::take(&mut stderr.has_status_line) {
        ERASE_LINE
    } else {
        ""
    };
    stderr.write(format!("{erase}{line}\n"));
}

/// Writes text that the next write will replace.
pub fn write_status_line(text: &str) {
    let mut stderr = Stderr::lock();
    stderr.has_status_line = true;
    stderr.write(format!("{ERASE_LINE}{}", without_tokens(text)));
}

pub fn erase_status_line() {
    let mut stderr = Stderr::lock();
    if mem::take(&mut stderr.has_status_line) {
        stderr.write(ERASE_LINE.to_owned());
    }
}

/// Forgets about the status line without erasing it. Use this once the cursor may have moved to
/// another line, which the next write would otherwise erase.
pub fn abandon_status_line() {
    Stderr::lock().has_status_line = false;
}

/// Waits until everything has been written, unless standard error is blocked.
pub fn flush() {
    let Some(writer) = Stderr::lock().writer.take() else {
        return;
    };

    // On a busy host, the thread may simply not have been scheduled yet. So keep waiting for as
    // long as a write would succeed.
    writer.finish(FLUSH_TIMEOUT, is_writable);
}

fn write_now(text: &str) {
    // Errors are ignored, because there is nowhere else to report them.
    let _ = try_write_now(text);
}

fn try_write_now(text: &str) -> io::Result<()> {
    match REDIRECTION.get() {
        Some(path) => file::open_for_appending(path)?.write_all(text.as_bytes()),
        None => poll::write_all(io::stderr(), text.as_bytes()),
    }
}

fn is_writable() -> bool {
    poll::is_writable(io::stderr())
}
