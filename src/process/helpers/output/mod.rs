//! Captures the command's output for `--output-on-failure`, `--record-last-line` and `--record-output`.
//!
//! The command writes to a pipe, as it would under cron. The pipe is read by a helper process, the
//! *output reader*, rather than by tasklock itself. That way, the command never blocks because
//! tasklock is suspended, the output is shown even if tasklock is killed, and a service started by
//! the command can keep writing after tasklock exits. A temporary file would be simpler, but a script
//! that writes to `/dev/stderr` would truncate that file and lose its earlier output.
//!
//! This file implements tasklock's side of the protocol, and `reader.rs` implements the helper's.

mod buffer;
mod protocol;
mod reader;

use std::fs::{File, Permissions};
use std::io::{self, IsTerminal, PipeWriter};
use std::mem;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

pub use self::protocol::{Capture, Tail, Visibility};
use self::protocol::{Captured, PIPE_CAPACITY, Reply, Request, TailRequest, captures_stdout};
use super::channel::{self, Channel};
use super::helper::Helper;
use crate::sys::final_wait::{FinalWait, WaitError};
use crate::sys::spawn::{Inheritance, Purpose};
use crate::sys::{Pid, Tick, poll, process_control, process_table};

/// A channel on which another thread can request the [`Tail`] while the command is running.
pub struct TailSource(Channel<TailRequest, Option<Tail>>);

impl TailSource {
    /// Blocks until the output reader replies. Returns `None` if the command has written no more than
    /// `known_bytes`, or if the output reader has exited.
    pub fn read_if_longer_than(&self, known_bytes: u64) -> Option<Tail> {
        self.0.send(&TailRequest { known_bytes }).ok()?;
        self.0.receive().ok()?
    }
}

/// tasklock's handle to the output reader process.
pub struct Output {
    helper: Helper<Request, Reply>,
    /// The write end of the output pipe, until the command gets it.
    writer: Option<PipeWriter>,
    last_line_timeout: Option<Duration>,
    tail_source: Option<TailSource>,
}

impl Output {
    /// Forks the output reader. Returns `None` if the output won't be captured, in which case the
    /// command writes directly to tasklock's stdout and stderr.
    pub(in crate::process) fn spawn(capture: Capture, dies_with_tasklock: bool) -> Option<Output> {
        // Don't capture at a terminal, where the user may need to see and answer a prompt. Don't
        // capture without /proc either, because tasklock couldn't then distinguish the output
        // reader from the command's processes.
        if io::stderr().is_terminal() || !process_table::is_available() {
            return None;
        }

        let last_line_timeout = capture.last_line_timeout;
        let tail_channel = capture.keeps_tail.then(channel::pair).and_then(Result::ok);
        let (own_end, helper_end) = tail_channel.unzip();
        let (pipe, writer) = io::pipe().ok()?;

        let helper = Helper::spawn("lock-output", |channel| {
            // Ignore errors, because the helper process has nowhere to report them.
            let _ = reader::main(channel, helper_end, pipe, capture, dies_with_tasklock);
        });
        Some(Output {
            helper: helper.ok()?,
            writer: Some(writer),
            last_line_timeout,
            tail_source: own_end.map(TailSource),
        })
    }

    pub fn take_tail_source(&mut self) -> Option<TailSource> {
        self.tail_source.take()
    }

    pub(in crate::process) fn pid(&self) -> Pid {
        self.helper.pid()
    }

    /// Tells the output reader to start, and adds its pipe to what the command inherits.
    pub(in crate::process) fn connect(&mut self, inheritance: &mut Inheritance) -> io::Result<()> {
        let writer = self.writer.take().ok_or(io::ErrorKind::NotConnected)?;
        if !self.helper.resume() || self.helper.channel().send(&Request::Start).is_err() {
            return Err(io::Error::other("lock-output has died"));
        }

        process_control::set_pipe_capacity(&writer, PIPE_CAPACITY);
        let writer = Arc::new(File::from(OwnedFd::from(writer)));

        // On Linux, opening /dev/stderr opens the pipe anew, and a job that has dropped root needs
        // permission for that. Other users gain nothing, because the only path to the pipe is in
        // the /proc entries of the processes that have it. macOS neither needs nor allows this.
        let _ = writer.set_permissions(Permissions::from_mode(0o666));

        if captures_stdout() {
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
        match self.helper.channel().try_receive().ok()?? {
            Reply::LastLine(line) => line,
            Reply::Finished(_) => None,
        }
    }

    /// Lets the output reader outlive tasklock. It then acts as if tasklock had been killed.
    pub fn abandon(self) {
        // Dropping the handle would kill the helper.
        mem::forget(self);
    }

    /// Tells the output reader to finish and waits for it to exit. If `has_failed` is set, it first
    /// prints the held-back output, so this call blocks for as long as writing to stderr blocks.
    ///
    /// This is a [`FinalWait`].
    pub fn finish(self, has_failed: bool) -> Result<Captured, WaitError> {
        let request = if has_failed {
            Request::FinishAfterFailure
        } else {
            Request::FinishAfterSuccess
        };
        let _ = self.helper.channel().send(&request);

        let result = self.wait_for_exit();
        if result.is_err() {
            self.abandon();
        }
        result
    }

    fn wait_for_exit(&self) -> Result<Captured, WaitError> {
        let mut wait = FinalWait::begin(None).map_err(WaitError::Failed)?;

        // Read the reply first. It may be larger than the socket's buffer, and the helper can't exit
        // until it has sent all of it. Pass over a last line that was too late for the release.
        let captured = loop {
            wait.until(&[self.wake_fd()], || {
                let has_exited = !self.helper.resume();
                (has_exited || poll::is_readable(self.wake_fd(), Duration::ZERO)).then_some(())
            })?;
            match self.helper.channel().try_receive() {
                Ok(Some(Reply::Finished(captured))) => break captured,
                Ok(Some(Reply::LastLine(_))) => {}
                Ok(None) | Err(_) => break Captured::default(),
            }
        };

        wait.until(&[], || (!self.helper.resume()).then_some(()))?;
        Ok(captured)
    }
}
