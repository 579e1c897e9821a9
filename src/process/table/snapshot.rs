//! A job's processes at one moment. This is plain data, which `scan.rs` fills in.

use std::collections::HashMap;

use crate::sys::process_table::{PipeId, State};
use crate::sys::{Pid, Signal, SignalSet};

const SHELLS: [&str; 11] = [
    "ash", "bash", "busybox", "dash", "fish", "ksh", "ksh93", "mksh", "sh", "yash", "zsh",
];

/// What we know about one process. Fields that we can't read are left empty.
#[derive(Clone, Debug)]
pub struct Process {
    pub pid: Pid,
    /// The parent within the job. The main process and the orphans have none.
    pub parent: Option<Pid>,
    pub group: Option<Pid>,
    pub session: Option<Pid>,
    pub state: State,
    /// The name of the program without its directory. For a script, this is the interpreter.
    pub program: String,
    /// The name of the `#!` script that the program is running, if we can tell.
    pub script: Option<String>,
    /// Whether we have permission to signal the process, which we lack if it belongs to another user.
    pub may_be_signalled: bool,
    pub ignored_signals: SignalSet,
    pub caught_signals: SignalSet,
    /// Whether standard input is /dev/null.
    pub reads_null: bool,
    /// The pipes connected to the standard streams. A stream that isn't a pipe is `None`.
    pub stdin: Option<PipeId>,
    pub stdout: Option<PipeId>,
    pub stderr: Option<PipeId>,
    /// Whether the process only appears to be part of the job. The lock waits for such a process,
    /// but tasklock never signals it.
    pub is_suspect: bool,
}

impl Process {
    pub fn ignores(&self, signal: Signal) -> bool {
        self.ignored_signals.contains(signal)
    }

    pub fn is_shell(&self) -> bool {
        SHELLS.contains(&self.program.as_str())
    }

    /// The name by which users know a tool, even if that tool is a `#!` script, as `timeout` and `tee` are
    /// with coreutils-single. A shell script counts as a shell whatever its name is, because it may have a trap.
    pub fn tool_name(&self) -> &str {
        match &self.script {
            Some(script) if !self.is_shell() => script,
            _ => &self.program,
        }
    }
}

/// A forest of processes, indexed so that decisions stay fast for a job with thousands of them.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    processes: Vec<Process>,
    positions: HashMap<Pid, usize>,
    children: HashMap<Pid, Vec<usize>>,
}

impl Snapshot {
    /// Adds a process, unless it is already there. Its parent has to be added first.
    pub fn push(&mut self, process: Process) {
        if self.contains(process.pid) {
            return;
        }

        let position = self.processes.len();
        self.positions.insert(process.pid, position);
        if let Some(parent) = process.parent {
            self.children.entry(parent).or_default().push(position);
        }
        self.processes.push(process);
    }

    pub fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    pub fn contains(&self, pid: Pid) -> bool {
        self.positions.contains_key(&pid)
    }

    pub fn get(&self, pid: Pid) -> Option<&Process> {
        Some(&self.processes[*self.positions.get(&pid)?])
    }

    /// Returns every process, each parent before its children.
    pub fn iter(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter()
    }

    pub fn children(&self, pid: Pid) -> impl Iterator<Item = &Process> {
        let positions = self.children.get(&pid).into_iter().flatten();
        positions.map(|&position| &self.processes[position])
    }

    /// Returns `roots` followed by all of their descendants, each parent before its children.
    pub fn with_descendants(&self, roots: &[Pid]) -> Vec<&Process> {
        let mut found: Vec<_> = roots.iter().filter_map(|&root| self.get(root)).collect();
        let mut next = 0;
        while let Some(&parent) = found.get(next) {
            found.extend(self.children(parent.pid));
            next += 1;
        }
        found
    }

    /// Whether any process can still write to the pipe that `reader` has as its standard input.
    pub fn has_writer(&self, reader: Pid) -> bool {
        let pipe = self.get(reader).and_then(|reader| reader.stdin);
        pipe.is_some()
            && self
                .iter()
                .any(|other| other.stdout == pipe || other.stderr == pipe)
    }

    /// Whether `process` is `ancestor` itself or one of its descendants.
    pub fn is_at_or_below(&self, process: &Process, ancestor: Pid) -> bool {
        let mut lineage = std::iter::successors(Some(process), |child| self.get(child.parent?));
        lineage.any(|member| member.pid == ancestor)
    }
}
