//! Lets a run wait for all of its event sources in a single call: signals, messages from other
//! threads, readable descriptors and a timer.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use crate::sys::clock::Alarm;
use crate::sys::mailbox::{Mailbox, MailboxSender};
use crate::sys::{Delivery, Signal, SignalInbox, Tick, poll};

#[derive(Debug)]
pub enum Incoming<Message, Source> {
    Signal(Delivery),
    Message(Message),
    /// The descriptor that was passed to [`Events::next`] with this label is readable.
    Readable(Source),
    /// The deadline passed to [`Events::next`] has been reached.
    Timer,
}

pub struct Events<Message> {
    signals: SignalInbox,
    mailbox: Mailbox<Message>,
    /// A message that was taken from the mailbox but not yet returned, because signals have
    /// priority.
    held_back: Option<Message>,
    alarm: Alarm,
}

impl<Message> Events<Message> {
    /// Installs the signal handlers. Until this is called, a signal such as SIGTERM kills tasklock.
    pub fn new() -> io::Result<Events<Message>> {
        Ok(Events {
            signals: SignalInbox::open()?,
            mailbox: Mailbox::new()?,
            held_back: None,
            alarm: Alarm::new()?,
        })
    }

    /// Returns a handle that other threads can use to send messages to the event loop.
    pub fn sender(&self) -> MailboxSender<Message> {
        self.mailbox.sender()
    }

    pub fn signals(&mut self) -> &mut SignalInbox {
        &mut self.signals
    }

    /// Blocks until the next event, or until the optional deadline `until` passes. `sources` lists
    /// the descriptors to watch, each with a label that identifies it in [`Incoming::Readable`].
    pub fn next<Source: Copy>(
        &mut self,
        until: Option<Tick>,
        sources: &[(Source, BorrowedFd<'_>)],
    ) -> io::Result<Incoming<Message, Source>> {
        let fds: Vec<_> = sources.iter().map(|&(_, fd)| fd).collect();
        let mut readable = None;
        loop {
            // If SIGCONT is pending, report readable descriptors first, because their data arrived
            // while tasklock was stopped. Otherwise, an old report that the command had stopped
            // would be handled after the SIGCONT and look like a new suspension.
            if self.signals.has_continue()
                && let Some(index) = poll::first_readable(&fds, Some(Duration::ZERO))?
            {
                return Ok(Incoming::Readable(sources[index].0));
            }

            if let Some(event) = self.take_signal_or_message() {
                return Ok(event);
            }
            if let Some(source) = readable {
                return Ok(Incoming::Readable(source));
            }
            if until.is_some_and(|until| until <= Tick::now()) {
                return Ok(Incoming::Timer);
            }

            let mut watched = fds.clone();
            watched.push(self.mailbox.as_fd());
            let index = match until {
                Some(deadline) => self.alarm.wait(&mut self.signals, &watched, deadline)?,
                None => self.signals.wait(&watched, None)?,
            };

            // An index beyond `sources` is the mailbox, which the next iteration checks.
            readable = index.and_then(|index| Some(sources.get(index)?.0));
        }
    }

    /// Returns the next message or signal. A message gives way to a signal that cancels or suspends
    /// the run, so that a run doesn't start its command if SIGTERM and the lock grant arrive at the
    /// same moment. It doesn't give way to other signals, because a stream of those would keep the
    /// reply to a renewal from ever being read.
    fn take_signal_or_message<Source>(&mut self) -> Option<Incoming<Message, Source>> {
        // Take the message before checking for signals. In the opposite order, a signal and then a
        // message could both arrive between the two steps, and we would return the message first.
        if self.held_back.is_none() {
            self.held_back = self.mailbox.take();
        }

        let is_urgent = |signal: Signal| {
            signal != Signal::CHLD && (signal.ends_wait() || signal.is_suspension())
        };
        if self.held_back.is_some() && !self.signals.has(is_urgent) {
            return self.held_back.take().map(Incoming::Message);
        }
        self.signals.take().map(Incoming::Signal)
    }
}
