//! Finds the tasklock runs that this process is nested inside. Those runs are waiting for this
//! process to exit, so waiting for one of their locks would deadlock.
//!
//! Each run passes its ID to its command in `TASKLOCK_CHAIN`. That environment variable isn't
//! reliable on its own: daemons inherit it even though no run waits for them, and sudo(8) removes
//! it. So we also look among our ancestors for *guards*, the helper processes that sit between a
//! run and its command. Each guard's process name contains a prefix of its run's ID.

use std::env;

use crate::sys::{Pid, process_control, process_table};

/// The environment variable that lists the IDs of the enclosing runs, outermost first.
pub const CHAIN: &str = "TASKLOCK_CHAIN";

/// The process name for two helpers: the witness (see `witness.rs`) and the guard's short-lived
/// child. Neither is a guard, but released versions used this name, and we keep process names
/// stable.
pub(in crate::process) const HELPER_NAME: &str = "lock-guard";

pub(super) const GUARD_PREFIX: &str = "lock-guard:";

/// The command line that a guard shows once its command has exited. It has to be short, because it
/// overwrites tasklock's own command line.
const TITLE_AFTER_EXIT: &str = "lock-guard (done)";

/// Returns the process name of a run's guard. Process names are limited to 15 bytes, which leaves
/// room for the first four characters of the run ID.
pub(in crate::process) fn guard_name(run_id: &str) -> String {
    format!("{GUARD_PREFIX}{run_id:.4}")
}

pub(in crate::process) fn is_guard(pid: Pid) -> bool {
    process_table::name(pid).is_some_and(|name| name.starts_with(GUARD_PREFIX))
}

/// Changes the guard's command line to show that the command has exited. This tells nested runs
/// that the guard's remaining children are all orphans.
pub(in crate::process) fn announce_command_exit() {
    process_control::set_title(TITLE_AFTER_EXIT);
}

/// The IDs in `TASKLOCK_CHAIN`, outermost first.
pub fn inherited_runs() -> Vec<String> {
    let chain = env::var(CHAIN).unwrap_or_default();
    let ids = chain.split(',').filter(|id| !id.is_empty());
    ids.map(str::to_owned).collect()
}

/// Returns the IDs of the runs that are waiting for this process to exit, outermost first.
pub fn enclosing_runs() -> Vec<String> {
    let mut runs = inherited_runs();
    if runs.is_empty() {
        return runs;
    }

    // A run doesn't wait for its daemons. So if one of our ancestors is a daemon, keep only the
    // runs between that daemon and us.
    let guards = Guards::above_us();
    if guards.ended_at_daemon {
        runs.drain(..runs.len().saturating_sub(guards.nearest_first.len()));
    }
    runs
}

/// Whether this process is part of the given run's command. This works even if `TASKLOCK_CHAIN` was
/// removed from the environment.
pub fn is_below_run(run_id: &str, run: Pid) -> bool {
    // A run that holds a lock is usually on another host, so its pid rarely exists here and we can
    // skip searching our ancestors.
    if !run.exists() {
        return false;
    }

    let name = guard_name(run_id);
    Guards::above_us().nearest_first.into_iter().any(|guard| {
        process_table::parent(guard) == Some(run)
            && process_table::name(guard).as_ref() == Some(&name)
    })
}

/// The guard processes among our ancestors, limited to runs that are waiting for this process.
struct Guards {
    nearest_first: Vec<Pid>,
    /// Whether the walk up the process tree stopped at a daemon, meaning a process that a guard
    /// adopted but that the guard's run doesn't wait for.
    ended_at_daemon: bool,
}

impl Guards {
    fn above_us() -> Guards {
        let mut guards = Guards {
            nearest_first: Vec::new(),
            ended_at_daemon: false,
        };

        let mut child = Pid::current();
        while let Some(parent) = process_table::parent(child) {
            if is_guard(parent) {
                if !is_awaited(child, parent) {
                    guards.ended_at_daemon = true;
                    break;
                }
                guards.nearest_first.push(parent);
            }
            child = parent;
        }
        guards
    }
}

/// Whether the run that `guard` belongs to is waiting for this child of the guard.
fn is_awaited(child: Pid, guard: Pid) -> bool {
    let title = process_table::title(guard);
    let has_command_exited = title.is_some_and(|title| title == TITLE_AFTER_EXIT);

    if has_command_exited {
        // If a run is still alive after its command has exited, it is waiting for processes that
        // the command left behind. Unlike daemons, those processes are still in the run's session.
        let run = process_table::parent(guard);
        child.session() == run.and_then(Pid::session)
    } else {
        // The command is the guard's oldest child, because the guard can't adopt any orphans
        // before it has started the command.
        process_table::children(guard).first() == Some(&child)
    }
}
