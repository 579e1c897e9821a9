//! Describes locks, their holders and their runs in words.
//!
//! The functions return phrases that callers combine into messages and table cells. A function for
//! an optional clause includes the leading punctuation, and returns an empty string if the clause
//! doesn't apply. Text that comes from the store is always escaped.
//!
//! Start with `lock.rs`, which combines the phrases of the other files.

pub(crate) mod alert;
mod lock;
mod participants;
mod pause;
mod queue;
mod run;
mod schedule;
mod slot;

pub use self::lock::{
    after_pause, after_resume, details, health, outlasting_pause, separate_locks, state,
    suggestion, unknown_name,
};
pub use self::participants::{absences, missing_hosts, shortfall};
pub use self::pause::{paused, paused_and_held, until};
pub use self::queue::{next_runs, position, queued, wait};
pub use self::run::{
    copied_entry, ending, extra_start, last_line, once_key, outcome, outcome_briefly, started_by,
    took,
};
pub use self::schedule::{
    Advice, Cause, due, due_briefly, late_job_background, not_late, unrequested, unseen, why_late,
};
pub use self::slot::{command_and_reason, held, holder, reservation, slot_holder};
use crate::model::attendance::short_host;
use crate::output::width::cut;
use crate::text::printable::escape;

/// Stands in for the holder's name if the holder isn't tasklock.
const ANOTHER_PROGRAM: &str = "another program";

/// Returns a clause such as `, reason: nightly`, or an empty string if there is no reason.
pub fn because(reason: Option<&str>) -> String {
    match reason {
        Some(reason) => format!(", reason: {}", escape(reason)),
        None => String::new(),
    }
}

/// Formats a name such as `root@web3` for a comma-separated list. `--holder` accepts any text, so
/// the name is shortened, and quoted if it contains a comma.
pub fn who(name: &str) -> String {
    const MAX_COLUMNS: usize = 60;

    let name = cut(&escape(name), MAX_COLUMNS, '…');
    if name.contains(',') {
        format!("\"{name}\"")
    } else {
        name
    }
}

/// Returns `web3` for `root@web3.example.com`.
pub fn host(who: &str) -> String {
    escape(short_host(who))
}
