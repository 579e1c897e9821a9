//! What a user relies on, according to the manual. The rules know nothing about the implementation.
//!
//! | Rule | Promise | File |
//! |---|---|---|
//! | 1 | No more jobs run than the lock allows. | `exclusion.rs` |
//! | 2 | Nobody waits for a free lock, and every process exits. | `progress.rs` |
//! | 3 | Waiters start in order. | `order.rs` |
//! | 4 | No lower `--sequence` starts after a higher one. | `order.rs` |
//! | 5 | A run displaces only older runs of other pipelines, and then starts. | `replacing.rs` |
//! | 6 | `status --json` agrees with reality. | `status.rs` |
//! | 7 | Each failure, crash or recovery gives one notification. | `notifications.rs` |
//! | 8 | Nothing panics, and every exit code has a documented reason. | `exits.rs` |
//! | 9 | A dry run changes nothing, and predicts the real run. | `dry_run.rs` |
//!
//! A rule passes whenever it is unsure. Every excuse for a mishap ends after [`History::aftermath`].

use std::fmt;

pub(super) use self::notifications::check as check_notifications;
pub(super) use self::progress::{no_process_is_left, step_is_over};
use super::history::History;
use super::status::Status;

/// Returns a violation from the calling function: `broken!(RULE, "symptom", "details {name}")`.
macro_rules! broken {
    ($rule:literal, $symptom:expr, $($details:tt)+) => {
        return Err($crate::scenarios::rules::Violation {
            rule: $rule,
            symptom: $symptom,
            details: format!($($details)+),
            is_conclusive: false,
        })
    };
}

mod dry_run;
mod exclusion;
mod exits;
mod notifications;
mod order;
mod progress;
mod replacing;
mod status;

#[derive(Clone, Debug)]
pub(super) struct Violation {
    pub(super) rule: u8,
    /// The same words for every violation of this sort.
    pub(super) symptom: &'static str,
    pub(super) details: String,
    /// Whether seeing it once is proof. Otherwise, a slow machine may just have missed a time limit.
    pub(super) is_conclusive: bool,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rule {}, {}: {}", self.rule, self.symptom, self.details)
    }
}

pub(super) type Verdict = Result<(), Violation>;

/// The rules that hold at all times, however slow the machine is: no unexcused overlap, and no panic.
pub(super) fn check_at_any_moment(history: &History) -> Verdict {
    let verdict = exclusion::check_at_any_moment(history).and(exits::check_panics(history));
    verdict.map_err(|violation| Violation {
        is_conclusive: true,
        ..violation
    })
}

/// The rules for the end of a round that need only the processes. The gravest come first.
pub(super) fn check_processes(history: &History) -> Verdict {
    exclusion::check(history)?;
    order::check(history)?;
    replacing::check(history)?;
    exits::check(history)?;
    notifications::check_promptness(history)?;
    progress::check_processes(history)?;
    dry_run::check(history)
}

/// The remaining rules for the end of a round. Returns the status if it is right.
pub(super) fn check_with_status(
    history: &History,
    status: Result<Status, String>,
) -> Result<Status, Violation> {
    let status = match status {
        Ok(status) => status,
        Err(output) => broken!(6, "status fails", "{output}"),
    };

    // Where the history leaves open whether the lock is paused or reserved, the later rules believe the
    // status. So it has to be checked first.
    status::check_obstacles(history, &status)?;
    progress::check_waiters(history, &status)?;
    replacing::check_progress(history, &status)?;
    progress::check_skips(history, &status)?;
    Ok(status)
}

/// How the status is wrong about the runs. No other rule relies on that part of the status.
pub(super) fn misreports(history: &History, status: &Status) -> Vec<Violation> {
    let checks = status::CHECKS_OF_RUNS.iter();
    checks
        .filter_map(|check| check(history, status).err())
        .collect()
}
