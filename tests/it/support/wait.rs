//! Waits for an event by polling.

use std::thread;
use std::time::{Duration, Instant};

use super::tools;

/// How long a test waits for an event before it fails. The limit is this high because a Sentinel that
/// got no CPU time for two seconds does nothing for the next 30.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

const SHORTEST_INTERVAL: Duration = Duration::from_millis(2);
const LONGEST_INTERVAL: Duration = Duration::from_millis(20);

/// Evaluates a condition until it is true. A timeout fails the test, and quotes the condition.
macro_rules! wait_until {
    ($condition:expr $(,)?) => {{
        let is_met: &mut dyn FnMut() -> bool = &mut || $condition;
        $crate::support::wait_for(stringify!($condition), || is_met().then_some(()))
    }};
}
pub(crate) use wait_until;

/// Evaluates an `Option` until it has a value, and returns that value.
macro_rules! wait_for_some {
    ($option:expr $(,)?) => {
        $crate::support::wait_for(stringify!($option), || $option)
    };
}
pub(crate) use wait_for_some;

/// Returns the first value that `poll` finds. A timeout fails the test, and names the `event`.
#[track_caller]
pub(crate) fn wait_for<T>(event: &str, poll: impl FnMut() -> Option<T>) -> T {
    // A panic in a closure would hide the caller's location.
    match some_within(PATIENCE, poll) {
        Some(found) => found,
        None => panic!("timed out after {PATIENCE:?} waiting for: {event}"),
    }
}

/// Returns the first value that `poll` finds, or `None` once `limit` has passed.
pub(crate) fn some_within<T>(limit: Duration, mut poll: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let found = poll();
        tools::expect_no_undeclared_use();
        if found.is_some() {
            return found;
        }

        let elapsed = start.elapsed();
        if elapsed > limit {
            return None;
        }

        // Many tests wait for seconds, and polling takes CPU time from the other tests.
        thread::sleep((elapsed / 50).clamp(SHORTEST_INTERVAL, LONGEST_INTERVAL));
    }
}
