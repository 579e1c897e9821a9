//! The witness: a helper process that detects whether a signal was sent to tasklock's whole process
//! group.
//!
//! At a terminal, the command shares tasklock's process group. If someone signals the whole group,
//! as CI agents do, the command receives the signal directly and tasklock must not forward it. A
//! signal carries no indication that it was sent to a group. But the witness is in the same group,
//! so if both tasklock and the witness have just received a signal, the command has too.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::channel::Channel;
use super::helper::Helper;
use super::nesting;
use crate::sys::{Pid, Signal, SignalInbox, Tick, descriptor};

/// How long tasklock waits for the witness to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// A helper process hasn't answered yet. Ask again when it sends a message, or at this time.
#[derive(Clone, Copy, Debug)]
pub struct NotKnownUntil(pub Tick);

/// Asks the witness to confirm that it has reported every signal so far.
#[derive(Debug, Serialize, Deserialize)]
struct CatchUp;

#[derive(Debug, Serialize, Deserialize)]
enum Report {
    Received(Signal),
    CaughtUp,
}

#[derive(Debug)]
pub struct Witness {
    helper: Helper<CatchUp, Report>,
    is_connected: bool,
    /// The reported signals that haven't been matched with one of tasklock's yet.
    received: Vec<Signal>,
    /// How many requests the witness hasn't answered yet.
    unanswered: usize,
    /// When we stop waiting for an answer about the current signal, if we have asked for one.
    reply_by: Option<Tick>,
}

impl Witness {
    pub fn spawn() -> io::Result<Witness> {
        Ok(Witness {
            helper: Helper::spawn(nesting::HELPER_NAME, report_signals)?,
            is_connected: true,
            received: Vec::new(),
            unanswered: 0,
            reply_by: None,
        })
    }

    pub fn pid(&self) -> Pid {
        self.helper.pid()
    }

    pub fn resume(&self) -> bool {
        self.helper.resume()
    }

    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.is_connected.then(|| self.helper.channel().as_fd())
    }

    pub fn read_reports(&mut self) {
        while self.is_connected {
            match self.helper.channel().try_receive() {
                Ok(Some(Report::Received(signal))) => self.received.push(signal),
                Ok(Some(Report::CaughtUp)) => self.unanswered = self.unanswered.saturating_sub(1),
                Ok(None) => return,
                Err(_) => self.is_connected = false,
            }
        }
    }

    /// Whether the witness has also received `signal`, which has just reached tasklock. If the
    /// witness doesn't reply, the answer is no.
    pub fn has_received(&mut self, signal: Signal) -> Result<bool, NotKnownUntil> {
        let is_reported = self.received.contains(&signal);

        if !is_reported && self.is_connected {
            if self.reply_by.is_none() && self.helper.channel().send(&CatchUp).is_ok() {
                self.unanswered += 1;
            }
            let reply_by = *self.reply_by.get_or_insert(Tick::now() + REPLY_TIMEOUT);
            if self.unanswered > 0 && Tick::now() < reply_by {
                return Err(NotKnownUntil(reply_by));
            }
        }

        self.reply_by = None;
        if let Some(index) = self.received.iter().position(|&other| other == signal) {
            self.received.remove(index);
        }
        Ok(is_reported)
    }

    /// Forgets the reported signals for which `is_needed` returns `false`.
    pub fn keep_only(&mut self, mut is_needed: impl FnMut(Signal) -> bool) {
        self.received.retain(|&signal| is_needed(signal));
    }
}

/// The witness's main loop. Returns when tasklock is gone.
fn report_signals(channel: Channel<Report, CatchUp>) {
    // Our inherited descriptors include tasklock's end of its channel to the guard.
    let _ = descriptor::discard_all_except(&[channel.as_fd()]);
    let Ok(mut signals) = SignalInbox::open_after_fork() else {
        return;
    };

    while let Ok(readable) = signals.wait(&[channel.as_fd()], None) {
        if readable.is_some() && channel.receive().is_err() {
            return;
        }

        while let Some(delivery) = signals.take() {
            let _ = channel.send(&Report::Received(delivery.signal));
        }
        if readable.is_some() {
            let _ = channel.send(&Report::CaughtUp);
        }
    }
}
