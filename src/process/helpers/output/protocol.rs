//! The settings and messages that tasklock and its output reader share.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::EventCode;
use crate::sys::descriptor;
use crate::text::Excerpt;
use crate::text::secrets::KnownSecrets;

/// The size of the output pipe. On a busy host, the output reader may not be scheduled for several
/// milliseconds, and a large pipe keeps a chatty command from blocking in the meantime.
pub(super) const PIPE_CAPACITY: i32 = 1 << 20;

/// What to do with the output of a command.
#[derive(Clone, Debug)]
pub struct Capture {
    pub visibility: Visibility,
    /// How long to wait for a failed command's last line of output, or `None` if that line isn't
    /// being recorded.
    pub last_line_timeout: Option<Duration>,
    /// Whether tasklock wants the [`Tail`] of the output.
    pub keeps_tail: bool,
    /// What to mask in the tail and in the last line.
    pub secrets: KnownSecrets,
    /// The message to print before the held-back output if tasklock is killed.
    pub killed_message: String,
    /// Turns a message of the output reader into a line in the format of tasklock's log.
    pub format_message: fn(EventCode, &str) -> String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// The output is passed through as it arrives.
    Immediate,
    /// The output is held back, and only shown if the command fails.
    OnFailure,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// The command is about to start.
    Start,
    /// Asks for a [`Reply::LastLine`].
    SendLastLine,
    FinishAfterSuccess,
    FinishAfterFailure,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    LastLine(Option<String>),
    /// The reply to either request to finish.
    Finished(Captured),
}

/// What has become of the command's output by the end of the run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Captured {
    /// The final tail, if tasklock wants it.
    pub tail: Option<Tail>,
    /// Why some of the output couldn't be passed through.
    pub write_error: Option<String>,
}

/// Asks for the [`Tail`] while the command is running. The reply is `None` if there is no new output,
/// because preparing a tail means searching up to a megabyte.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TailRequest {
    pub known_bytes: u64,
}

/// The end of the command's output so far.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tail {
    pub excerpt: Excerpt,
    /// How much the command has written in all.
    pub total_bytes: u64,
    /// How long ago the command last wrote anything.
    pub idle: Option<Duration>,
    /// Standard output isn't captured, because it goes somewhere else.
    pub is_stderr_only: bool,
}

/// Stdout is captured only if it goes to the same place as stderr. Otherwise it may carry data for
/// another program, as in `tasklock … pg_dump | gzip`.
pub(super) fn captures_stdout() -> bool {
    descriptor::is_same_file(io::stdout(), io::stderr())
}
