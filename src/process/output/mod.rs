//! Captures the command's output for `--output-on-failure` and `--record-last-line`.
//!
//! The command writes to a pipe, as it would under cron. The pipe is read by a helper process, the
//! *output reader*, rather than by tasklock itself. That way, the command never blocks because
//! tasklock is suspended, the output is shown even if tasklock is killed, and a service started by
//! the command can keep writing after tasklock exits.
//!
//! This file implements tasklock's side of the protocol, and `reader.rs` implements the helper's.

mod buffer;
mod reader;

use std::fs::File;
use std::io::{self, IsTerminal};
use std::mem;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::helper::Helper;
use crate::sys::spawn::{Inheritance, Purpose};
use crate::sys::{Pid, Tick, descriptor, process_control, process_table};

/// The size of the output pipe. On a busy host, the output reader may not be scheduled for several
/// milliseconds, and a large pipe keeps a chatty command from blocking in the meantime.
const PIPE_CAPACITY: i32 = 1 << 20;

/// What to do with the output of a command.
#[derive(Clone, Debug)]
pub struct Capture {
    pub visibility: Visibility,
    /// How long to wait for a failed command's last line of output, or `None` if that line isn't
    /// being recorded.
    pub last_line_timeout: Option<Duration>,
    /// The line to print before the held-back output if tasklock is killed.
    pub killed_message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// The output is passed through as it arrives.
    Immediate,
    /// The output is held back, and only shown if the command fails.
    OnFailure,
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    /// The command is about to start. The read end of its output pipe is attached to this message.
    Start,
    /// Asks for a [`LastLine`].
    SendLastLine,
    FinishAfterSuccess,
    FinishAfterFailure,
}

#[derive(Debug, Serialize, Deserialize)]
struct LastLine(Option<String>);

/// tasklock's handle to the output reader process.
pub struct Output {
    helper: Helper<Request, LastLine>,
    last_line_timeout: Option<Duration>,
}

impl Output {
    /// Forks the output reader. Returns `None` if the output won't be captured, in which case the
    /// command writes directly to tasklock's stdout and stderr.
    pub(super) fn spawn(capture: Capture, dies_with_tasklock: bool) -> Option<Output> {
        // Don't capture at a terminal, where the user may need to see and answer a prompt. Don't
        // capture without /proc either, because tasklock couldn't then distinguish the output
        // reader from the command's processes.
        if io::stderr().is_terminal() || !process_table::is_available() {
            return None;
        }

        let last_line_timeout = capture.last_line_timeout;
        let helper = Helper::spawn("lock-output", |channel| {
            // Ignore errors, because the helper process has nowhere to report them.
            let _ = reader::main(channel, capture, dies_with_tasklock);
        });
        Some(Output {
            helper: helper.ok()?,
            last_line_timeout,
        })
    }

    pub(super) fn pid(&self) -> Pid {
        self.helper.pid()
    }

    /// Creates the output pipe, sends its read end to the helper process, and adds its write end to
    /// what the command inherits.
    pub(super) fn connect(&self, inheritance: &mut Inheritance) -> io::Result<()> {
        let (reader, writer) = io::pipe()?;
        process_control::set_pipe_capacity(&reader, PIPE_CAPACITY);

        let channel = self.helper.channel();
        if !self.helper.resume()
            || channel
                .send_with_fds(&Request::Start, &[reader.as_fd()])
                .is_err()
        {
            return Err(io::Error::other("lock-output has died"));
        }

        // Capture stdout only if it goes to the same place as stderr. Otherwise it may carry data
        // for another program, as in `tasklock … pg_dump | gzip`.
        let writer = Arc::new(File::from(OwnedFd::from(writer)));
        if descriptor::is_same_file(io::stdout(), io::stderr()) {
            inheritance.insert(Purpose::Stdout, Arc::clone(&writer));
        }
        inheritance.insert(Purpose::Stderr, writer);
        Ok(())
    }

    /// Requests the command's last line of output, and returns until when to wait for
    /// [`Output::wake_fd`]. Returns `None` without `--record-last-line`.
    pub fn request_last_line(&self) -> Option<Tick> {
        // The helper process may wait up to `last_line_timeout` before it replies, so allow twice
        // that. If there is still no reply, the helper is probably stuck writing the output.
        let timeout = self.last_line_timeout? * 2;

        self.helper.resume();
        self.helper.channel().send(&Request::SendLastLine).ok()?;
        Some(Tick::now() + timeout)
    }

    /// A descriptor that becomes readable when the last line has arrived.
    pub fn wake_fd(&self) -> BorrowedFd<'_> {
        self.helper.channel().as_fd()
    }

    /// Returns the requested last line, if there is one and it has arrived.
    pub fn last_line(&self) -> Option<String> {
        let LastLine(line) = self.helper.channel().try_receive().ok()??;
        line
    }

    /// Lets the output reader outlive tasklock. It then acts as if tasklock had been killed.
    pub fn abandon(self) {
        // Dropping the handle would kill the helper.
        mem::forget(self);
    }

    /// Tells the output reader to finish and waits for it to exit. If `has_failed` is set, it first
    /// prints the held-back output, so this call blocks for as long as writing to stderr blocks.
    pub fn finish(self, has_failed: bool) {
        let request = if has_failed {
            Request::FinishAfterFailure
        } else {
            Request::FinishAfterSuccess
        };
        let _ = self.helper.channel().send(&request);
        self.helper.wait();
    }
}
