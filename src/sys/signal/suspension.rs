//! Keeps Ctrl-Z from suspending the process while it has a lock that other processes need.
//!
//! A run catches SIGTSTP, and suspends itself in [`SignalInbox::suspend`](crate::sys::SignalInbox), which
//! waits here for the other threads. A subcommand doesn't catch the signal, so it is enough to block
//! the signal for a moment. Nothing can hold off SIGSTOP.

use std::marker::PhantomData;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{Signal, SignalSet};

/// The longest delay of a suspension. A thread can hang on a file system for any length of time, and
/// the user still has to get the terminal back.
const LONGEST_DELAY: Duration = Duration::from_secs(2);

/// How many [`NoSuspension`] values exist.
static COUNT: Mutex<usize> = Mutex::new(0);
static COUNT_DECREASED: Condvar = Condvar::new();

/// Delays any suspension by Ctrl-Z for as long as this value exists.
#[derive(Debug)]
pub struct NoSuspension {
    was_blocked: bool,
    /// The value must be dropped by the thread whose signal mask it changed, so it isn't `Send`.
    this_thread: PhantomData<*const ()>,
}

impl NoSuspension {
    pub fn begin() -> NoSuspension {
        *lock_count() += 1;

        let was_blocked = SignalSet::blocked().contains(Signal::TSTP);
        if !was_blocked {
            SignalSet::from_iter([Signal::TSTP]).block();
        }
        NoSuspension {
            was_blocked,
            this_thread: PhantomData,
        }
    }
}

impl Drop for NoSuspension {
    fn drop(&mut self) {
        *lock_count() -= 1;
        COUNT_DECREASED.notify_all();

        if !self.was_blocked {
            SignalSet::from_iter([Signal::TSTP]).unblock();
        }
    }
}

/// Waits until no [`NoSuspension`] exists. No thread can create another until the result is dropped.
pub(super) fn wait_until_allowed() -> MutexGuard<'static, usize> {
    let (count, _timeout) = COUNT_DECREASED
        .wait_timeout_while(lock_count(), LONGEST_DELAY, |count| *count > 0)
        .unwrap_or_else(PoisonError::into_inner);
    count
}

fn lock_count() -> MutexGuard<'static, usize> {
    COUNT.lock().unwrap_or_else(PoisonError::into_inner)
}
