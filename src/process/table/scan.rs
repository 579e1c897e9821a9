//! Reads processes from the system's process table. None of this is atomic: a process that is
//! forked or orphaned during a scan may be missed.

use std::collections::VecDeque;
use std::thread;
use std::time::Duration;

use super::snapshot::{Process, Snapshot};
use crate::sys::{Pid, Tick, process_table};
use crate::text::printable;

/// A scan was abandoned because its deadline had passed.
#[derive(Clone, Copy, Debug)]
pub struct OutOfTime;

/// Reads one process, without linking it to a parent.
pub fn read(pid: Pid) -> Process {
    Process {
        pid,
        parent: None,
        group: pid.group(),
        session: pid.session(),
        state: process_table::state(pid),
        program: program_name(pid),
        ignored_signals: process_table::ignored_signals(pid),
        stdin: process_table::pipe(pid, 0),
        stdout: process_table::pipe(pid, 1),
        stderr: process_table::pipe(pid, 2),
        is_suspect: false,
    }
}

pub fn program_name(pid: Pid) -> String {
    let arguments = process_table::arguments(pid);
    let Some(called_as) = arguments.first() else {
        return String::new();
    };

    let called_as = called_as.to_string_lossy();
    let name = called_as.rsplit('/').next().unwrap_or_default();
    // Strip the leading dash that, by convention, marks a login shell (`-bash`).
    name.trim_start_matches('-').to_owned()
}

/// Adds `root` and its living descendants to `snapshot`, apart from the current process. Does
/// nothing if `root` is already there.
///
/// Reading thousands of processes takes a while, and nothing may delay SIGKILL when the lease is
/// running out. So this gives up at `deadline`.
pub fn add_tree(
    snapshot: &mut Snapshot,
    root: Pid,
    deadline: Option<Tick>,
) -> Result<(), OutOfTime> {
    let current = Pid::current();

    let mut queue = VecDeque::from([(root, None)]);
    while let Some((pid, parent)) = queue.pop_front() {
        if deadline.is_some_and(|deadline| Tick::now() >= deadline) {
            return Err(OutOfTime);
        }
        if pid == current || snapshot.contains(pid) {
            continue;
        }

        let process = Process {
            parent,
            ..read(pid)
        };
        if parent.is_none() || !process.state.has_exited() {
            snapshot.push(process);
            let children = process_table::children(pid);
            queue.extend(children.into_iter().map(|child| (child, Some(pid))));
        }
    }
    Ok(())
}

/// Visits `roots` and their descendants, apart from the current process. This is much faster than
/// [`add_tree`], because it reads nothing but the lists of children. It lists a process's children
/// before visiting that process, so `visit` may kill it.
pub fn walk(roots: Vec<Pid>, mut visit: impl FnMut(Pid)) {
    let current = Pid::current();

    let mut queue = VecDeque::from(roots);
    while let Some(pid) = queue.pop_front() {
        if pid != current {
            queue.extend(process_table::children(pid));
            visit(pid);
        }
    }
}

/// Blocks until every process in `pids` has exited or `deadline` passes, and returns whether they
/// all exited. Never call this while a lease is held, because nothing would renew it.
pub fn wait_for_exits(pids: &[Pid], deadline: Tick) -> bool {
    // Poll instead of calling waitpid(2), because the processes may not be our children.
    while !pids
        .iter()
        .all(|&pid| process_table::state(pid).has_exited())
    {
        if Tick::now() >= deadline {
            return false;
        }
        thread::sleep(Duration::from_millis(1));
    }
    true
}

/// Names a process in a message, as in `pid 4121 (rsync)`.
pub fn describe(pid: Pid) -> String {
    let name = printable::escape(&process_table::name(pid).unwrap_or_default());
    format!("pid {pid} ({name})")
}
