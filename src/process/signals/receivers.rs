//! Decides which of a job's processes should receive a termination signal such as SIGTERM.
//!
//! Signalling every process would be wrong, because a program that handles the signal shuts down
//! its own children gracefully. For example, Celery lets its workers finish, and Terraform needs
//! its providers alive to unlock its state. So we work down the process tree from the command, and
//! stop on each branch at the first program that survives the signal.
//!
//! Shells are the exception. A shell doesn't run its trap until its foreground program exits, so we
//! signal that program too. We don't signal background jobs, because the trap may still need them.
//!
//! This module only inspects snapshots of the process tree. `shutdown.rs` decides when a signal is due.
//!
//! We watch whether a program dies instead of relying on whether it has a signal handler, because Go
//! and Node.js programs always have one.

use std::collections::{HashMap, HashSet};

use crate::process::helpers::nesting::HELPER_NAME;
use crate::process::known_launchers::{is_relay, is_wrapper};
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::process_table::PipeId;
use crate::sys::{Pid, Signal};

#[cfg(test)]
mod tests;

/// Programs that do nothing with their input but filter or record it.
const LOGGERS: [&str; 10] = [
    "cat",
    "cronolog",
    "grep",
    "logger",
    "multilog",
    "rotatelogs",
    "sed",
    "svlogd",
    "tee",
    "tr",
];

/// A process selected to receive a termination signal.
pub struct Receiver<'a> {
    pub process: &'a Process,
    /// Whether the process is a wrapper such as sudo(8), whose child is signalled in its place.
    pub is_bypassed: bool,
    /// The descendants that we have to signal ourselves if the signal kills this process.
    pub dependents: Vec<Pid>,
}

/// Returns the processes to signal in order to terminate `targets`, in the order they should be
/// signalled. A shell's children are skipped if they are in
/// `log_readers`; see [`log_readers`].
pub fn receivers<'a>(
    tree: &'a Snapshot,
    targets: &[Pid],
    log_readers: &HashSet<Pid>,
    signal: Signal,
) -> Vec<Receiver<'a>> {
    let mut receivers = Vec::new();

    // Popping from a stack visits the last stage of a pipeline first. The order matters for
    // `pg_dump | psql`: if pg_dump died first, psql would see EOF and assume that the dump was
    // complete.
    let mut stack: Vec<_> = targets.iter().filter_map(|&pid| tree.get(pid)).collect();
    let mut visited = HashSet::new();
    while let Some(process) = stack.pop() {
        // In `dump > >(upload)`, the last stage is a child of the first. Come back to the writer later.
        let readers = data_readers(tree, process, log_readers, signal);
        let readers = Vec::from_iter(readers.filter(|reader| !visited.contains(&reader.pid)));
        if !readers.is_empty() {
            stack.push(process);
            stack.extend(readers);
            continue;
        }
        if !visited.insert(process.pid) {
            continue;
        }

        let has_children = tree.children(process.pid).next().is_some();
        let mut receiver = Receiver {
            process,
            is_bypassed: is_wrapper(process) && has_children && !is_relay(tree, process.pid),
            dependents: Vec::new(),
        };

        if children_need_signal(tree, process, signal) {
            let children = tree.children(process.pid);
            stack.extend(children.filter(|child| !is_spared(tree, child, process, log_readers)));
        } else {
            let descendants = tree.with_descendants(&[process.pid]).into_iter().skip(1);
            let pids = descendants.map(|other| other.pid);
            receiver.dependents = pids.filter(|pid| !visited.contains(pid)).collect();
        }
        receivers.push(receiver);
    }
    receivers
}

/// The children that read the output of `writer` as data, and would take its death for the
/// end of that data.
fn data_readers<'a>(
    tree: &'a Snapshot,
    writer: &Process,
    log_readers: &HashSet<Pid>,
    signal: Signal,
) -> impl Iterator<Item = &'a Process> {
    // A program that handles SIGHUP may only reload its configuration, and still needs its reader then.
    // A wrapper such as timeout(1) handles it too, but its children get the signal in any case.
    let may_reload = signal == Signal::HUP
        && writer.caught_signals.contains(signal)
        && !children_need_signal(tree, writer, signal);
    let has_data = !writer.is_shell() && !may_reload;

    // tee starts no children, so the one in `tee >(upload)` reads a copy of its standard output.
    let is_tee = writer.tool_name() == "tee";

    tree.children(writer.pid).filter(move |child| {
        let reads_output = child.stdin.is_some() && (is_tee || child.stdin == writer.stdout);
        has_data && reads_output && !log_readers.contains(&child.pid)
    })
}

/// Whether we have to signal the children of `process` ourselves, because it may not pass `signal`
/// on to them.
fn children_need_signal(tree: &Snapshot, process: &Process, signal: Signal) -> bool {
    if is_relay(tree, process.pid) {
        return false;
    }

    // At a terminal, Ctrl-C and Ctrl-\ reach every foreground process. Programs such as make(1)
    // rely on that and don't forward SIGINT or SIGQUIT to their children. A nested tasklock does.
    let relies_on_terminal =
        matches!(signal, Signal::INT | Signal::QUIT) && !is_tasklock(tree, process);

    process.is_shell() || is_wrapper(process) || relies_on_terminal || process.ignores(signal)
}

/// Recognizes a nested tasklock by its guard, because the binary may have any name.
fn is_tasklock(tree: &Snapshot, process: &Process) -> bool {
    let mut children = tree.children(process.pid);
    children.any(|child| child.program.starts_with(HELPER_NAME))
}

/// Whether to skip `child` because it is a shell's background job or log reader, which the shell's
/// trap may still need.
pub fn is_spared(
    tree: &Snapshot,
    child: &Process,
    parent: &Process,
    log_readers: &HashSet<Pid>,
) -> bool {
    parent.is_shell()
        && (log_readers.contains(&child.pid) || !is_in_foreground(tree, child, parent))
}

/// Finds the *log readers*: processes that read the job's messages from a pipe and log them, such
/// as the `tee` in `./deploy.sh 2>&1 | tee log` or `exec > >(tee log)`. They must outlive the rest
/// of the job. Otherwise a cleanup handler would die from SIGPIPE as soon as it printed anything.
///
/// The reader in `list 2>&1 | xargs …` looks the same, so it takes a second SIGTERM to stop such a
/// pipeline if the script has a trap.
///
/// Only the messages of the processes that `is_source` accepts count, including those that another
/// log reader passes on.
pub fn log_readers(tree: &Snapshot, is_source: impl Fn(&Process) -> bool) -> HashSet<Pid> {
    let mut writers: HashMap<PipeId, Vec<&Process>> = HashMap::new();
    for process in tree.iter() {
        for pipe in [process.stdout, process.stderr].into_iter().flatten() {
            writers.entry(pipe).or_default().push(process);
        }
    }

    // The stages of a pipeline can be listed in any order, so repeat until no reader is added.
    let mut readers = HashSet::new();
    loop {
        let count_before = readers.len();
        for reader in tree.iter() {
            let candidates = reader.stdin.and_then(|pipe| writers.get(&pipe));
            let is_log_reader = candidates.into_iter().flatten().any(|writer| {
                (is_source(writer) || readers.contains(&writer.pid))
                    && logs_to(tree, writer, reader, &readers)
            });
            if is_log_reader {
                readers.insert(reader.pid);
            }
        }

        if readers.len() == count_before {
            return readers;
        }
    }
}

/// Whether the process `pid` does nothing but handle logs. A shell never counts, because it may be
/// a loop that is only running such a program for the moment.
pub fn is_known_logger(tree: &Snapshot, pid: Pid) -> bool {
    let is_listed = |process: &Process| LOGGERS.contains(&process.tool_name());
    tree.get(pid).is_some_and(is_listed) && tree.children(pid).next().is_none()
}

/// Whether `shell` passes its input to a pipeline of known loggers, as in `>(tee log | logger)`.
fn runs_known_loggers(tree: &Snapshot, shell: &Process) -> bool {
    let stages = || tree.children(shell.pid);
    stages().count() > 1
        && stages().any(|stage| stage.stdin == shell.stdin)
        && stages().all(|stage| is_known_logger(tree, stage.pid))
}

/// Whether the process `writer` pipes log messages, as opposed to data, to the process `reader`.
fn logs_to(
    tree: &Snapshot,
    writer: &Process,
    reader: &Process,
    known_readers: &HashSet<Pid>,
) -> bool {
    // A process that reads its own child's output, as a `while read` loop may, isn't a logger. It
    // is processing that output as part of the job.
    if tree.is_at_or_below(writer, reader.pid) {
        return false;
    }

    // Stderr always carries log messages. Stdout may carry data, as in `pg_dump | psql`, so treat
    // it as a log only if a script has redirected its own stdout to a child, if another program's
    // child is a known logger, or if `writer` is itself an earlier stage of the logging pipeline.
    let is_logging_child = reader.parent == Some(writer.pid)
        && (writer.is_shell()
            || is_known_logger(tree, reader.pid)
            || runs_known_loggers(tree, reader));
    let stdout_is_log = is_logging_child || known_readers.contains(&writer.pid);
    writer.stderr == reader.stdin || (stdout_is_log && writer.stdout == reader.stdin)
}

/// Whether a shell is waiting for `process`, as opposed to running it in the background.
pub fn is_in_foreground(tree: &Snapshot, process: &Process, shell: &Process) -> bool {
    // With `set -m`, each shell job gets its own process group. Scripts use that to shield jobs
    // from the script's signals, so treat such a process as a background job. Wrappers such as
    // timeout(1) are exempt, because they create a group even without `set -m`.
    let has_own_group = process.group != shell.group && process.session == shell.session;
    if has_own_group && !is_wrapper(process) {
        return false;
    }

    if !is_started_with_ampersand(process, shell) {
        return true;
    }

    // The process ignores SIGINT like a background job, but so does a foreground program that is
    // waiting in system(3). The difference is that the child of system(3) doesn't ignore SIGINT.
    let mut children = tree.children(process.pid);
    !process.is_shell()
        && children.any(|child| process.ignores(Signal::INT) && !child.ignores(Signal::INT))
}

/// Whether a process appears to have been started with `&`. Scripts start such processes with
/// SIGINT and SIGQUIT ignored. We check only SIGINT, because bash always ignores SIGQUIT.
pub fn is_started_with_ampersand(process: &Process, parent: &Process) -> bool {
    process.ignores(Signal::INT) && !parent.ignores(Signal::INT)
}
