//! Reads processes from the system's process table. None of this is atomic: a process that is
//! forked or orphaned during a scan may be missed.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::thread;
use std::time::Duration;

use super::snapshot::{Process, Snapshot};
use crate::sys::{Pid, SendError, Tick, process_table};
use crate::text::printable;

/// A scan was abandoned because its deadline had passed.
#[derive(Clone, Copy, Debug)]
pub struct OutOfTime;

/// Reads one process, without linking it to a parent.
pub fn read(pid: Pid) -> Process {
    let arguments = process_table::arguments(pid);
    Process {
        pid,
        parent: None,
        group: pid.group(),
        session: pid.session(),
        state: process_table::state(pid),
        program: program_in(&arguments, pid),
        script: script_in(&arguments, pid),
        may_be_signalled: pid.probe() != Err(SendError::NotPermitted),
        ignored_signals: process_table::ignored_signals(pid),
        caught_signals: process_table::caught_signals(pid),
        reads_null: process_table::reads_null(pid),
        stdin: process_table::pipe(pid, 0),
        stdout: process_table::pipe(pid, 1),
        stderr: process_table::pipe(pid, 2),
        is_suspect: false,
    }
}

pub fn program_name(pid: Pid) -> String {
    program_in(&process_table::arguments(pid), pid)
}

fn program_in(arguments: &[OsString], pid: Pid) -> String {
    // macOS hides the arguments of a setuid program such as sudo(8), but not its name.
    let Some(called_as) = arguments.first() else {
        return process_table::name(pid).unwrap_or_default();
    };

    // npm replaces its arguments with a title, such as `npm exec ./deploy`.
    let called_as = called_as.to_string_lossy();
    if called_as.starts_with("npm ") {
        return "npm".to_owned();
    }

    let name = called_as.rsplit('/').next().unwrap_or_default();
    // Strip the leading dash that, by convention, marks a login shell (`-bash`).
    name.trim_start_matches('-').to_owned()
}

/// Finds the name of a `#!` script, which the kernel runs as `INTERPRETER [OPTION] PATH ARGUMENT...`.
fn script_in(arguments: &[OsString], pid: Pid) -> Option<String> {
    let mut candidates = arguments
        .iter()
        .skip(1)
        .take(2)
        .map(|argument| argument.to_string_lossy());
    let path = candidates.find(|argument| !argument.starts_with('-'))?;
    let (_, name) = path.rsplit_once('/')?;

    // `flock /run/timeout` has the same form, but Linux names a process after its script. That doesn't
    // happen on macOS or with `#!/usr/bin/env`, so we also accept the interpreter of chronic(1).
    let is_script = program_in(arguments, pid).starts_with("perl")
        || process_table::name(pid).as_deref() == Some(name);
    is_script.then(|| name.to_owned())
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
