//! Describes a lock's state and history in words, for commands such as `tasklock status`.

use std::iter;

use super::run::{last_success, time_and_age};
use super::schedule::schedule_line;
use super::{absences, held, last_line, outcome, paused, started_by, took};
use crate::model::{LockName, PastRun, RunOutcome, Status, StoreTime};
use crate::sys::user;
use crate::text::duration::show_duration;
use crate::text::printable::escape;

/// Sums up the lock's current state, as in `free` or `2 of 3 slots are held`.
pub fn state(lock: &Status) -> String {
    match lock.paused() {
        None => occupancy(lock),
        Some(pause) if lock.is_held() => {
            format!("{}; {}", paused(pause, lock.now), occupancy(lock))
        }
        Some(pause) => paused(pause, lock.now),
    }
}

/// Says who holds the lock. Only a semaphore has a capacity of more than 1.
fn occupancy(lock: &Status) -> String {
    if lock.capacity() > 1 {
        format!(
            "{} of {} slots are held",
            lock.held().count(),
            lock.capacity()
        )
    } else if let Some(slot) = lock.held().next() {
        held(slot)
    } else if let Some(left) = lock.min_hold_left() {
        let left = show_duration(left);
        format!("locked for another {left} (minimum hold of the last run)")
    } else {
        "free".to_owned()
    }
}

/// Describes the lock in full. The first line has its name and state. Indented lines follow for its
/// slots, its waiters, its last run, its schedule, its `--sequence` numbers, any hosts that were
/// skipped or have stopped requesting it, and a failure's last line of output.
pub fn details(name: &LockName, lock: &Status) -> String {
    let mut lines = vec![format!("{name}: {}", state(lock))];
    lines.extend(slot_lines(lock));
    lines.extend(queue_lines(lock));
    lines.extend(history_lines(lock));
    lines.extend(schedule_line(lock));
    lines.extend(sequence_lines(lock));
    lines.extend(absences(lock, StoreTime::UNSET));

    let failure = lock.last_run().filter(|run| run.assessment().is_failure());
    lines.extend(
        failure
            .and_then(last_line)
            .map(|line| format!("last output: {line}")),
    );
    lines.join("\n  ")
}

fn slot_lines(lock: &Status) -> Vec<String> {
    // If there is only one slot, the lock's state already names its holder.
    if lock.capacity() <= 1 {
        return Vec::new();
    }
    lock.held()
        .map(|slot| format!("slot {}: {}", slot.slot, held(slot)))
        .collect()
}

fn queue_lines(lock: &Status) -> Vec<String> {
    let mut lines = Vec::new();
    for waiter in &lock.waiters {
        let waited = show_duration(lock.ago(waiter.since));
        lines.push(format!("waiting for {waited}: {}", waiter.holder));
    }

    // If the queue is long, the store returns only the waiters at the front.
    let listed = lock.waiters.len() as u32;
    if let Some(total) = lock.waiting
        && total > listed
    {
        lines.push(format!("{} more are waiting", total - listed));
    }
    lines
}

/// Describes the last run and, if that run didn't succeed, the last success.
fn history_lines(lock: &Status) -> Vec<String> {
    match lock.last_run() {
        Some(run) if run.assessment().has_succeeded() => vec![last_run(lock, run)],
        Some(run) if lock.is_failing() && !run.assessment().is_failure() => {
            let failures = format!(
                "failures in a row before that run: {}",
                lock.failures_in_a_row
            );
            vec![last_run(lock, run), failures, last_success(lock)]
        }
        Some(run) => vec![last_run(lock, run), last_success(lock)],
        // A mistyped name looks like a free lock, so point out that this lock has never been used.
        None if lock.is_free() => vec!["no run is recorded".to_owned()],
        None => Vec::new(),
    }
}

/// Describes the highest build number seen for each source in `--sequence [SOURCE:]N`, as in
/// `highest sequence: shop:101, started 02:00:03 (3h ago) by ci@runner`.
fn sequence_lines(lock: &Status) -> Vec<String> {
    let mut lines = Vec::new();
    for granted in &lock.sequences {
        lines.push(format!(
            "highest sequence: {}, started {} by {}",
            granted.sequence(),
            time_and_age(lock.ago(granted.at)),
            started_by(&granted.holder)
        ));
    }
    lines
}

/// A summary for monitoring systems. It says when the job last succeeded, and what may be keeping
/// it from succeeding again.
pub fn health(lock: &Status) -> String {
    let mut parts = vec![last_success(lock)];
    if let Some(run) = lock.last_run()
        && !run.assessment().has_succeeded()
    {
        parts.push(format!("last run: {}", outcome(run)));
    }
    if let Some(pause) = lock.paused() {
        parts.push(paused(pause, lock.now));
    }
    if let Some(slot) = lock.held().next() {
        parts.push(held(slot));
    }
    parts.join(", ")
}

/// Returns a line such as `last run: exit 3 after 14m, started 02:00:03 (3h ago) by root@web3`.
fn last_run(lock: &Status, run: &PastRun) -> String {
    let verb = match run.outcome {
        RunOutcome::NotStarted => "tried",
        _ => "started",
    };
    format!(
        "last run: {}{}, {verb} {} by {}",
        outcome(run),
        took(run),
        time_and_age(lock.ago(run.started)),
        started_by(&run.holder)
    )
}

/// Returns a clause such as `: did you mean backup?`, or an empty string if there is no similar
/// name.
pub fn suggestion(similar_name: Option<&str>) -> String {
    match similar_name {
        Some(name) => format!(": did you mean {}?", escape(name)),
        None => String::new(),
    }
}

/// Returns a clause such as `; each user has separate locks, and you are root`.
pub fn separate_locks() -> String {
    let user = match user::current() {
        Some(user) => escape(&user.name),
        None => format!("user {}", user::id()),
    };
    format!("; each user has separate locks, and you are {user}")
}

/// Returns a clause such as ` (no lock with this name was recorded: did you mean backup?)`, or an
/// empty string if the store has a record of the lock.
pub fn unknown_name(lock: &Status, hint: &str) -> String {
    if lock.is_recorded() {
        return String::new();
    }
    format!(" (no lock with this name was recorded{hint})")
}

/// Describes a lock that the user `who` has just paused, and mentions any earlier or longer pauses.
/// `before` and `after` are the lock's status before and after the change.
pub fn after_pause(before: &Status, after: &Status, who: &str) -> String {
    match after.paused() {
        Some(pause) if pause.who != who => outlasting_pause(after),
        _ => state(after) + &earlier_pauses(before),
    }
}

/// Describes a lock whose pause lasts longer than the user has asked for.
pub fn outlasting_pause(lock: &Status) -> String {
    state(lock) + "; that pause outlasts yours and remains in effect"
}

/// Describes the state of a lock that has just been resumed, and the pauses that were lifted.
pub fn after_resume(before: &Status, after: &Status) -> String {
    match after.paused() {
        // Someone has paused the lock again in the meantime.
        Some(_) => outlasting_pause(after),
        None => state(after) + &earlier_pauses(before),
    }
}

/// Lists the pauses that the lock had before the change, each as a clause such as
/// `; was paused by root@adm until 14:00:00 (1h59m)`.
fn earlier_pauses(before: &Status) -> String {
    // Several users can pause a lock. Each pause links to the one that expires before it.
    iter::successors(before.paused(), |pause| pause.other.as_deref())
        .map(|pause| format!("; was {}", paused(pause, before.now)))
        .collect()
}
