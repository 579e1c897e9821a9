//! The *messenger*: a helper process that runs hooks while tasklock is busy with the lock.
//!
//! The messenger is forked before tasklock has a lock file, an output pipe or any other helper, so
//! a hook can't inherit them. It adopts the orphans of its hooks, so none of them is mistaken for a
//! process of the job. If tasklock is killed, the messenger still delivers what it was given.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::helper::Helper;
use crate::process::hook::{self, HookError};
use crate::sys::final_wait::{allows_grace, is_interruption};
use crate::sys::{Pid, Signal, SignalInbox, Tick, fork, process_control};

/// How long the messenger may take for one message, in addition to the hook's time limit.
const OVERHEAD: Duration = Duration::from_secs(5);

/// Sending must not block while a hook runs, but a message with the job's output is larger than the
/// default buffer on macOS.
const CHANNEL_CAPACITY: usize = 200_000;

type HookResult<Answer> = Result<Answer, HookFailure>;

/// What tasklock learns of a [`HookError`] in the messenger.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct HookFailure {
    message: String,
    /// Whether the user has ended the hook on purpose, as with Ctrl-C.
    pub is_deliberate: bool,
}

impl From<HookError> for HookFailure {
    fn from(error: HookError) -> HookFailure {
        HookFailure {
            message: error.to_string(),
            is_deliberate: matches!(error, HookError::Interrupted(signal) if !allows_grace(signal)),
        }
    }
}

/// Identifies a message that the messenger has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt(usize);

pub struct Messenger<Message, Answer> {
    helper: Helper<Message, HookResult<Answer>>,
    time_per_message: Duration,
    sent: u32,
}

impl<Message, Answer> Messenger<Message, Answer>
where
    Message: Serialize + DeserializeOwned,
    Answer: Serialize + DeserializeOwned,
{
    /// Forks a messenger that calls `deliver` for each message, one after the other. Call this
    /// before forking any other helper, because the messenger would keep that helper's channel open.
    ///
    /// `longest_wait` is how long `deliver` may wait before it starts a hook.
    pub fn spawn(
        longest_wait: Duration,
        deliver: impl Fn(Message) -> Result<Answer, HookError>,
    ) -> Option<Self> {
        let helper = Helper::spawn("lock-notify", |channel| {
            // Keep out of the way of Ctrl-C and Ctrl-Z, which are meant for the job. If that fails,
            // a message may be cut short, and is then repeated.
            let _ = fork::start_session();
            process_control::adopt_orphans();

            while let Ok(message) = channel.receive() {
                let result = deliver(message).map_err(HookFailure::from);
                // If tasklock is gone, nobody needs the result.
                let _ = channel.send(&result);
            }
        });
        let helper = helper.ok()?;
        let _ = helper.channel().set_capacity(CHANNEL_CAPACITY);

        Some(Messenger {
            helper,
            time_per_message: longest_wait + hook::TIME_LIMIT + OVERHEAD,
            sent: 0,
        })
    }

    pub fn pid(&self) -> Pid {
        self.helper.pid()
    }

    /// Passes `message` on without waiting for its hook. Returns `None` if the messenger is gone.
    pub fn send(&mut self, message: &Message) -> Option<Receipt> {
        if !self.helper.resume() || self.helper.channel().send(message).is_err() {
            return None;
        }

        let receipt = Receipt(self.sent as usize);
        self.sent += 1;
        Some(receipt)
    }

    /// Waits for the hooks, and returns their results. Some are missing if the messenger has died.
    ///
    /// Signals are passed on to the messenger, so they limit a hook's time as they do for any hook.
    /// That includes `earlier_signal`, which tasklock has received already, unless it was Ctrl-C.
    pub fn finish(self, earlier_signal: Option<Signal>) -> BTreeMap<Receipt, HookResult<Answer>> {
        let mut results = BTreeMap::new();
        if self.sent == 0 {
            return results;
        }
        let Ok(mut signals) = SignalInbox::open() else {
            return results;
        };

        let channel = self.helper.channel();
        let deadline = Tick::now() + self.time_per_message * self.sent;
        let mut signal = earlier_signal.filter(|&signal| allows_grace(signal));

        while results.len() < self.sent as usize {
            match channel.try_receive() {
                Ok(Some(result)) => {
                    // The messenger answers in the order of the messages.
                    results.insert(Receipt(results.len()), result);
                    continue;
                }
                Ok(None) => {}
                Err(_) => break,
            }

            while let Some(delivery) = signals.take() {
                if is_interruption(delivery.signal) {
                    signal = Some(delivery.signal);
                }
            }
            if self.helper.resume()
                && let Some(signal) = signal.take()
            {
                signal.send(self.helper.pid());
            }

            let time_left = deadline.since(Tick::now());
            if time_left.is_zero() || signals.wait(&[channel.as_fd()], Some(time_left)).is_err() {
                break;
            }
        }
        results
    }
}
