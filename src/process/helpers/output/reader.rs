//! The output reader: a helper process that reads the command's output from a pipe, and either
//! passes it through or holds it back until tasklock reports that the command failed.

use std::env;
use std::io::{self, PipeReader, Read};
use std::os::fd::AsFd;
use std::time::Duration;

use super::buffer::OutputBuffer;
use super::protocol::{
    Capture, Captured, PIPE_CAPACITY, Reply, Request, Tail, TailRequest, Visibility,
    captures_stdout,
};
use crate::model::EventCode;
use crate::process::helpers::channel::{Channel, Disconnected};
use crate::sys::fork::{self, Forked};
use crate::sys::{Pid, Tick, descriptor, poll};
use crate::text::printable;

/// The time limit for draining the pipe after the command exits.
const DRAIN_TIME: Duration = Duration::from_millis(20);

/// How long to wait for late output after the command fails. Output can lag when it passes through
/// another program, such as the `tee` in `exec > >(tee -a log) 2>&1`.
const LATE_OUTPUT_TIME: Duration = Duration::from_secs(2);

const CHUNK_BYTES: usize = 64 << 10;

/// The output reader's entry point. `dies_with_tasklock` says what happens to the command if tasklock
/// is killed.
pub(super) fn main(
    channel: Channel<Reply, Request>,
    tail_channel: Option<Channel<Option<Tail>, TailRequest>>,
    pipe: PipeReader,
    capture: Capture,
    dies_with_tasklock: bool,
) -> io::Result<()> {
    // This process may outlive the run, so leave tasklock's process group, which a CI runner may
    // kill. Leave the working directory too, so that it can be unmounted. Finally, discard the
    // inherited descriptors, because other processes may be waiting for EOF on them.
    let _ = Pid::current().join_group(Pid::current());
    let _ = env::set_current_dir("/");
    let is_stderr_only = !captures_stdout();
    let stderr = io::stderr();
    let mut needed = vec![channel.as_fd(), pipe.as_fd(), stderr.as_fd()];
    needed.extend(tail_channel.as_ref().map(AsFd::as_fd));
    descriptor::discard_all_except(&needed)?;

    // If tasklock dies while it is still waiting for the lock, there is no output to show.
    let Ok(Request::Start) = channel.receive() else {
        return Ok(());
    };
    let reader = Reader {
        pipe,
        is_pipe_closed: false,
        buffer: OutputBuffer::default(),
        channel,
        tail_channel,
        capture,
        is_stderr_only,
        write_error: None,
    };
    reader.run(dies_with_tasklock)
}

struct Reader {
    pipe: PipeReader,
    /// Whether there is nothing more to read, because every writer has closed the pipe or we have.
    is_pipe_closed: bool,
    buffer: OutputBuffer,
    channel: Channel<Reply, Request>,
    /// Where tasklock's recorder requests the tail. This becomes `None` when the recorder hangs up.
    tail_channel: Option<Channel<Option<Tail>, TailRequest>>,
    capture: Capture,
    is_stderr_only: bool,
    write_error: Option<io::Error>,
}

impl Reader {
    /// Buffers the command's output and answers tasklock's requests until the run is over.
    fn run(mut self, dies_with_tasklock: bool) -> io::Result<()> {
        let mut request = self.read_until_request()?;

        // The command has exited by now. Drain the pipe and take a snapshot, so that we can tell
        // the command's own output from anything that other processes write later.
        self.read_backlog()?;
        self.read_for(DRAIN_TIME)?;
        let own_output = self.buffer.clone();

        let last_line_timeout = self.capture.last_line_timeout.unwrap_or_default();
        if let Ok(Request::SendLastLine) = request {
            self.read_for(last_line_timeout)?;
            let line = self
                .relevant_output(&own_output)
                .last_line(&self.capture.secrets);
            let _ = self.channel.send(&Reply::LastLine(line));
            request = self.read_until_request()?;
        }

        let late_output_time = LATE_OUTPUT_TIME.saturating_sub(last_line_timeout);
        match request {
            Ok(Request::FinishAfterFailure) => {
                self.read_for(late_output_time)?;
                self.show_if_hidden("", &own_output);
            }
            Ok(_) => {}
            Err(Disconnected) => {
                if dies_with_tasklock {
                    self.read_for(late_output_time)?;
                } else {
                    self.read_until_eof()?;
                }
                let heading = (self.capture.format_message)(
                    EventCode::CommandFailed,
                    &self.capture.killed_message,
                );
                self.show_if_hidden(&(heading + "\n"), &own_output);
            }
        }

        let output = self.relevant_output(&own_output);
        let _ = self.channel.send(&Reply::Finished(Captured {
            tail: self.capture.keeps_tail.then(|| self.tail_of(output)),
            write_error: self.write_error.as_ref().map(printable::io_error),
        }));

        // The recorder may be waiting for a reply, and would keep waiting for the background process.
        self.tail_channel = None;
        if !self.is_pipe_closed {
            self.keep_reading_in_background()?;
        }
        Ok(())
    }

    /// Chooses which output to report for a failure. Background processes can keep writing after
    /// the command exits. If the pipe has since reached EOF, we include their output, because it
    /// probably came from a filter such as `exec > >(tee log)`. Otherwise, we assume that the
    /// command left a daemon running, whose messages would bury the command's final lines.
    fn relevant_output<'a>(&'a self, own_output: &'a OutputBuffer) -> &'a OutputBuffer {
        if self.is_pipe_closed {
            &self.buffer
        } else {
            own_output
        }
    }

    /// Prints `heading` and the captured output to stderr, unless the output was already passed
    /// through.
    fn show_if_hidden(&self, heading: &str, own_output: &OutputBuffer) {
        if self.capture.visibility == Visibility::OnFailure {
            let output = self
                .relevant_output(own_output)
                .contents(self.capture.format_message);
            let _ = poll::write_all(io::stderr(), &[heading.as_bytes(), &output].concat());
        }
    }

    /// Keeps draining the pipe for a service that the command left running, which would otherwise
    /// die from SIGPIPE. The draining happens in a forked child, because tasklock is waiting for
    /// this process to exit.
    fn keep_reading_in_background(mut self) -> io::Result<()> {
        let Forked::Child = fork::fork()? else {
            return Ok(());
        };
        fork::start_session()?;

        // Release stderr if we don't need it, because cron waits as long as any process has it open.
        if self.capture.visibility == Visibility::OnFailure {
            let _ = descriptor::discard_all_except(&[self.pipe.as_fd()]);
        }
        self.read_until_eof()
    }

    fn tail_of(&self, output: &OutputBuffer) -> Tail {
        Tail {
            excerpt: output.excerpt(&self.capture.secrets),
            total_bytes: output.total_bytes(),
            idle: output.written_at().map(|time| Tick::now().since(time)),
            is_stderr_only: self.is_stderr_only,
        }
    }

    /// Reads the pipe and answers the recorder until tasklock sends a request or dies.
    fn read_until_request(&mut self) -> io::Result<Result<Request, Disconnected>> {
        loop {
            // List the channels before the pipe, so that a flood of output can't delay a request.
            let mut fds = vec![self.channel.as_fd()];
            fds.extend(self.tail_channel.as_ref().map(AsFd::as_fd));
            let pipe_index = fds.len();
            if !self.is_pipe_closed {
                fds.push(self.pipe.as_fd());
            }

            match poll::first_readable(&fds, None)? {
                Some(0) => return Ok(self.channel.receive()),
                Some(index) if index == pipe_index => self.read_chunk()?,
                Some(_) => {
                    // The recorder asks as soon as the command has crashed, and the last lines may
                    // still be in the pipe then.
                    self.read_backlog()?;
                    self.answer_recorder();
                }
                None => {}
            }
        }
    }

    fn answer_recorder(&mut self) {
        let Some(channel) = self.tail_channel.take() else {
            return;
        };
        let Ok(request) = channel.receive() else {
            return;
        };

        let has_new_output = self.buffer.total_bytes() > request.known_bytes;
        let tail = has_new_output.then(|| self.tail_of(&self.buffer));
        if channel.send(&tail).is_ok() {
            self.tail_channel = Some(channel);
        }
    }

    /// Reads what is already in the pipe, however long it takes to pass that on.
    fn read_backlog(&mut self) -> io::Result<()> {
        // A service may keep the pipe filled, so read no more than it can hold.
        for _ in 0..PIPE_CAPACITY as usize / CHUNK_BYTES {
            if self.is_pipe_closed || !poll::is_readable(&self.pipe, Duration::ZERO) {
                break;
            }
            self.read_chunk()?;
        }
        Ok(())
    }

    /// Reads the pipe until EOF or until `duration` has elapsed.
    fn read_for(&mut self, duration: Duration) -> io::Result<()> {
        let deadline = Tick::now() + duration;
        while !self.is_pipe_closed && Tick::now() < deadline {
            if poll::is_readable(&self.pipe, deadline.since(Tick::now())) {
                self.read_chunk()?;
            }
        }
        Ok(())
    }

    fn read_until_eof(&mut self) -> io::Result<()> {
        while !self.is_pipe_closed {
            if poll::first_readable(&[self.pipe.as_fd()], None)?.is_some() {
                self.read_chunk()?;
            }
        }
        Ok(())
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        let mut chunk = [0; CHUNK_BYTES];
        let length = self.pipe.read(&mut chunk)?;
        let chunk = &chunk[..length];

        self.is_pipe_closed = chunk.is_empty();
        self.buffer.push(chunk);
        if self.capture.visibility == Visibility::Immediate {
            self.pass_through(chunk)?;
        }
        Ok(())
    }

    /// Writes `chunk` to stderr. The command should notice no more of a failure than it would without
    /// tasklock: it gets SIGPIPE if the reader of stderr has gone, but a full disk doesn't kill it.
    fn pass_through(&mut self, chunk: &[u8]) -> io::Result<()> {
        let Err(error) = poll::write_all(io::stderr(), chunk) else {
            return Ok(());
        };

        // A socket is reset if its reader goes away without having read everything.
        if matches!(
            error.kind(),
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
        ) {
            // This closes our end of the command's pipe.
            self.is_pipe_closed = true;
            self.tail_channel = None;
            descriptor::discard_all_except(&[self.channel.as_fd()])?;
        } else {
            self.write_error = Some(error);
        }
        Ok(())
    }
}
