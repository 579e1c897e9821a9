//! Starts all of tasklock's threads, and counts them for [`fork`](super::fork::fork).

#![expect(clippy::disallowed_methods, reason = "these threads are counted")]

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, JoinHandle};

use super::{Signal, SignalSet};

static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// Spawns a thread with all signals blocked, so that signals are only delivered to the main thread.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    let counted = Counted::new();
    let work = move || {
        work();
        drop(counted);
    };

    with_signals_blocked(|| Builder::new().name(name.to_owned()).spawn(work))
}

/// Has a thread call `handler` after Ctrl-C. Fails if SIGINT is ignored or already has a handler.
pub fn on_interrupt(handler: impl FnMut() + Send + 'static) -> io::Result<()> {
    with_signals_blocked(|| ctrlc::try_set_handler(handler)).map_err(io::Error::other)?;

    // The thread never exits, so it stays in the count.
    RUNNING.fetch_add(1, Ordering::AcqRel);
    Ok(())
}

/// Blocks all signals during `start_thread`, because a new thread inherits its creator's signal mask.
/// Otherwise that thread would receive a signal that the main thread has to delay, such as SIGTSTP while
/// a state file is locked.
fn with_signals_blocked<T>(start_thread: impl FnOnce() -> T) -> T {
    let previous_mask = SignalSet::blocked();
    SignalSet::from_iter(Signal::all()).block();
    let result = start_thread();
    previous_mask.set_as_mask();
    result
}

/// Whether any thread started by this module is still running.
pub(super) fn any_running() -> bool {
    RUNNING.load(Ordering::Acquire) > 0
}

/// Represents one thread in the [`RUNNING`] count. Dropping this value decrements the count, so the
/// count stays correct even if the thread fails to start.
struct Counted;

impl Counted {
    fn new() -> Counted {
        RUNNING.fetch_add(1, Ordering::AcqRel);
        Counted
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::AcqRel);
    }
}
