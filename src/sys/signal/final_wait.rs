//! Waits for a step that passes a result on, such as a hook.
//!
//! A service manager often stops the whole service just after its job has failed, which is when
//! tasklock is reporting the failure. So SIGTERM doesn't end such a wait at once, but limits it to a
//! few more seconds.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use super::Signal;
use super::inbox::SignalInbox;
use crate::sys::Tick;

/// How much longer a step may take after SIGTERM or SIGHUP.
const GRACE: Duration = Duration::from_secs(5);

/// Why a wait has ended before its step.
#[derive(Debug)]
pub enum WaitError {
    TimedOut,
    Interrupted(Signal),
    Failed(io::Error),
}

pub struct FinalWait {
    signals: SignalInbox,
    deadline: Option<Tick>,
    interrupted_by: Option<Signal>,
}

impl FinalWait {
    /// Starts catching signals.
    pub fn begin(time_limit: Option<Duration>) -> io::Result<FinalWait> {
        Ok(FinalWait {
            signals: SignalInbox::open()?,
            deadline: time_limit.map(|limit| Tick::now() + limit),
            interrupted_by: None,
        })
    }

    /// Waits until `check` returns a value. It is called again whenever a child process changes its
    /// state or one of `fds` is readable.
    pub fn until<T>(
        &mut self,
        fds: &[BorrowedFd<'_>],
        mut check: impl FnMut() -> Option<T>,
    ) -> Result<T, WaitError> {
        loop {
            // Empty the inbox before checking. In the opposite order, we could discard the SIGCHLD
            // of an exit that we haven't seen yet.
            while let Some(delivery) = self.signals.take() {
                self.handle(delivery.signal);
            }
            if let Some(value) = check() {
                return Ok(value);
            }

            let time_left = self.deadline.map(|deadline| deadline.since(Tick::now()));
            if time_left == Some(Duration::ZERO) {
                return Err(self
                    .interrupted_by
                    .map_or(WaitError::TimedOut, WaitError::Interrupted));
            }
            self.signals
                .wait(fds, time_left)
                .map_err(WaitError::Failed)?;
        }
    }

    fn handle(&mut self, signal: Signal) {
        if is_interruption(signal) {
            let grace = if allows_grace(signal) {
                GRACE
            } else {
                Duration::ZERO
            };
            let end = Tick::now() + grace;
            self.deadline = Some(self.deadline.map_or(end, |deadline| deadline.min(end)));
            self.interrupted_by = Some(signal);
        } else if signal.is_suspension() && self.deadline.is_none() {
            // After Ctrl-Z, the shell waits for us to stop, so a wait without an end has to obey.
            self.signals.suspend(|| false);
        }
    }
}

/// Whether `signal`, sent to tasklock, cuts a wait short.
pub fn is_interruption(signal: Signal) -> bool {
    signal != Signal::CHLD && signal.ends_wait()
}

/// Whether a step gets a moment to finish after `signal`. Someone who presses Ctrl-C shouldn't have
/// to wait.
pub fn allows_grace(signal: Signal) -> bool {
    matches!(signal, Signal::TERM | Signal::HUP)
}
