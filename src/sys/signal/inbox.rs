//! Turns signals into messages, so that an event loop can wait for signals and file descriptors at
//! the same time.
//!
//! This is the self-pipe trick: the signal handler writes each signal to a socket, and the event
//! loop polls the other end. We also keep the signals blocked except while checking the inbox, so
//! they never interrupt any other system call in the program.

use std::collections::VecDeque;
use std::ffi::c_void;
use std::fs::File;
use std::io::{self, Read};
use std::mem;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{self, c_int, siginfo_t};

use super::inherited::caught_signals;
use super::{Signal, SignalSet, disposition, suspension};
use crate::sys::{Pid, os, poll, socket_pair};

/// The socket that the signal handler writes to, or -1 if no inbox is open.
static HANDLER_FD: AtomicI32 = AtomicI32::new(-1);

/// A signal that this process received, along with who sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub signal: Signal,
    pub sender: Sender,
    /// The integer that the sender attached to the signal with `send_with_value`, if any.
    pub value: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender {
    /// The kernel sent the signal, for example on behalf of the terminal.
    Kernel,
    Process(Pid),
    /// The sender is a process outside our container, or this system doesn't report senders.
    Unknown,
}

/// Receives the signals sent to this process. A process can have only one inbox open at a time.
pub struct SignalInbox {
    caught: SignalSet,
    reader: File,
    /// Keeps [`HANDLER_FD`] open.
    _writer: File,
    /// Signals that we've read from the socket but that the caller hasn't taken yet.
    queue: VecDeque<Delivery>,
}

impl SignalInbox {
    /// Starts catching signals, so that they no longer terminate or stop the process.
    ///
    /// Signals that were ignored when tasklock started stay ignored, as nohup(1) expects.
    ///
    /// Fails with [`io::ErrorKind::ResourceBusy`] if another inbox is open, because that inbox would
    /// never receive a signal again.
    pub fn open() -> io::Result<SignalInbox> {
        if HANDLER_FD.load(Ordering::Relaxed) >= 0 {
            let message = "cannot open a second signal inbox";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
        }

        let inbox = SignalInbox::open_after_fork()?;
        inbox.caught.block();
        for signal in inbox.caught.iter() {
            // SAFETY: `forward_to_inbox` only calls write(2), which is async-signal-safe.
            unsafe { disposition::set_handler(signal, forward_to_inbox) };
        }
        Ok(inbox)
    }

    /// Opens an inbox in a forked child whose parent already had one. The child inherits the signal
    /// handlers and the signal mask, so it only needs its own socket.
    pub fn open_after_fork() -> io::Result<SignalInbox> {
        let (reader, writer) = socket_pair::nonblocking()?;
        HANDLER_FD.store(writer.as_raw_fd(), Ordering::Relaxed);

        Ok(SignalInbox {
            caught: caught_signals(),
            reader,
            _writer: writer,
            queue: VecDeque::new(),
        })
    }

    /// Returns the next signal without blocking, or `None` if no signal has arrived.
    pub fn take(&mut self) -> Option<Delivery> {
        self.collect();
        self.queue.pop_front()
    }

    /// Blocks until a signal arrives, one of `fds` becomes readable, or `timeout` expires. Returns
    /// the index of the first readable descriptor in `fds`, if there is one.
    pub fn wait(
        &mut self,
        fds: &[BorrowedFd<'_>],
        timeout: Option<Duration>,
    ) -> io::Result<Option<usize>> {
        let timeout = if self.queue.is_empty() {
            timeout
        } else {
            Some(Duration::ZERO)
        };
        let all = [fds, &[self.reader.as_fd()]].concat();

        self.caught.unblock();
        let readable = poll::first_readable(&all, timeout);
        self.caught.block();

        Ok(readable?.filter(|&index| index < fds.len()))
    }

    /// Whether a SIGCONT is waiting in the inbox. The signal stays queued.
    pub fn has_continue(&mut self) -> bool {
        self.collect();
        self.queue
            .iter()
            .any(|queued| queued.signal == Signal::CONT)
    }

    /// Whether a signal such as SIGTSTP is waiting in the inbox. The signal stays queued.
    pub fn has_suspension(&mut self) -> bool {
        self.collect();
        self.queue
            .iter()
            .any(|queued| queued.signal.is_suspension())
    }

    /// Whether a signal that `matches` is waiting in the inbox. The signal stays queued.
    pub fn has(&mut self, matches: impl Fn(Signal) -> bool) -> bool {
        self.collect();
        self.queue.iter().any(|queued| matches(queued.signal))
    }

    /// Stops this process as Ctrl-Z would, and returns once the process is resumed.
    ///
    /// Just before stopping, this calls `is_cancelled`, and skips the stop if that returns `true`.
    ///
    /// Returns `false` if the kernel refuses to stop us because there is no shell to resume us (our
    /// process group is orphaned), for example under `ssh -t`.
    pub fn suspend(&mut self, is_cancelled: impl FnOnce() -> bool) -> bool {
        let _other_threads_are_ready = suspension::wait_until_allowed();
        let stop = SignalSet::from_iter([Signal::TSTP]);

        // We're about to stop, which satisfies any queued Ctrl-Z and supersedes any earlier
        // SIGCONT, so drop both from the queue.
        self.queue
            .retain(|queued| !matches!(queued.signal, Signal::TSTP | Signal::CONT));

        // Raise SIGTSTP while it's blocked, and only then check whether the stop was cancelled. If
        // we checked first, a SIGCONT that arrived between the check and the raise would be lost,
        // and we would stay stopped.
        stop.block();
        Signal::TSTP.raise();
        if is_cancelled() {
            // Cancel the stop: raising SIGCONT makes the kernel discard the pending SIGTSTP.
            Signal::CONT.raise();
        }

        if self.caught.contains(Signal::TSTP) {
            disposition::set_default(Signal::TSTP);
            // The process stops in the next call. If another Ctrl-Z arrives before the process has
            // run again, it stops once more without our noticing. POSIX has no way to prevent that.
            stop.unblock();
            stop.block();
            // SAFETY: `forward_to_inbox` only calls write(2), which is async-signal-safe.
            unsafe { disposition::set_handler(Signal::TSTP, forward_to_inbox) };
        } else {
            // tasklock was started with SIGTSTP ignored, so unblocking the signal discards it
            // instead of stopping us.
            stop.unblock();
        }

        self.has_continue()
    }

    /// Briefly unblocks the caught signals so that the handler runs for any that are pending, then
    /// moves everything the handler wrote from the socket to the queue.
    fn collect(&mut self) {
        self.caught.unblock();
        self.caught.block();

        while let Some(delivery) = read_delivery(&self.reader) {
            // In the kernel, a stop signal cancels a pending SIGCONT and vice versa. We apply the
            // same rule to our queue, so that only the most recent request takes effect.
            if delivery.signal == Signal::CONT {
                self.queue.retain(|queued| !queued.signal.is_suspension());
            } else if delivery.signal.is_suspension() {
                self.queue.retain(|queued| queued.signal != Signal::CONT);
            }
            self.queue.push_back(delivery);
        }
    }
}

impl Drop for SignalInbox {
    fn drop(&mut self) {
        HANDLER_FD.store(-1, Ordering::Relaxed);
    }
}

/// The signal handler, which writes the signal's `siginfo_t` to the inbox's socket.
extern "C" fn forward_to_inbox(_: c_int, info: *mut siginfo_t, _: *mut c_void) {
    let errno_of_interrupted_code = Errno::last_raw();
    let fd = HANDLER_FD.load(Ordering::Relaxed);
    // If the socket buffer is full, the write fails and the signal is dropped.
    // SAFETY: the kernel passes the handler a valid `siginfo_t`.
    unsafe { libc::write(fd, info.cast(), size_of::<siginfo_t>()) };
    Errno::set_raw(errno_of_interrupted_code);
}

fn read_delivery(mut socket: &File) -> Option<Delivery> {
    let mut bytes = [0; size_of::<siginfo_t>()];
    socket.read_exact(&mut bytes).ok()?;
    // SAFETY: `siginfo_t` is plain data, and the handler copied these bytes from a valid
    // `siginfo_t`.
    let info: siginfo_t = unsafe { mem::transmute(bytes) };

    Some(Delivery {
        signal: Signal::from_number(info.si_signo),
        sender: os::sender_of(&info),
        value: os::attached_value(&info),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_inbox_is_refused() {
        // This constructor leaves the signal handlers of the test process alone.
        let _first = SignalInbox::open_after_fork().unwrap();

        let error = SignalInbox::open().err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
    }
}
