//! Rule 9: a dry run changes nothing, and says what the real run then does.

use super::Verdict;
use crate::scenarios::history::History;
use crate::scenarios::step::Flag;

pub(super) fn check(history: &History) -> Verdict {
    for run in &history.runs {
        let name = &run.name;
        let is_new = run.launched.round == history.now.round;
        let Some(dry_run) = run.dry_run.as_ref().filter(|_| is_new) else {
            continue;
        };

        if dry_run.code.is_none() {
            broken!(9, "a dry run hangs", "{name}");
        }
        if dry_run.has_changed_store {
            broken!(9, "a dry run changes the store", "{name}");
        }
        if !history.arrived_in_calm(run) {
            continue;
        }

        let has_started = run.job.is_some();
        let has_exited_alike = !has_started && run.exit_code() == dry_run.code;
        let is_right = match dry_run.verdict.as_deref() {
            Some("run") => dry_run.code == Some(0) && has_started,
            // A run with --replace may not have to wait for long.
            Some("wait") if run.has(Flag::Replace) && has_started => dry_run.code == Some(75),
            Some("wait") => dry_run.code == Some(75) && run.is_waiting(),
            Some("skip") => has_exited_alike && run.skipped == dry_run.cause,
            _ => has_exited_alike,
        };
        if !is_right {
            broken!(9, "a dry run is wrong", "{name}, with {dry_run:?}");
        }
    }
    Ok(())
}
