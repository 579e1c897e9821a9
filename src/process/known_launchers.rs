//! What we know about *launchers*, the programs such as sudo(8) and make(1) that run the job for us.
//!
//! We go by name, because behaviour doesn't tell them apart: go-task and Celery both survive SIGTERM
//! without passing it on, but only Celery lets its script finish on purpose. Don't list a program that
//! can also be the job itself, as bun can.
//!
//! An ordinary user may signal sudo, but not the command that sudo runs. Such a launcher is a *relay*.

use self::OnSigterm::{Mishandles, PassesOn, TellsOnlyShell};
use super::table::snapshot::{Process, Snapshot};
use crate::sys::{Pid, SendError, Signal, process_table};

/// Each launcher's name, what it does about SIGTERM, and its *final signal*, which makes it kill its
/// command two seconds later. sudo takes SIGALRM to mean that its `command_timeout` has expired.
const LAUNCHERS: [(&str, OnSigterm, Option<Signal>); 17] = [
    ("chronic", Mishandles, None),
    ("runuser", Mishandles, None),
    ("su", Mishandles, None),
    ("timeout", Mishandles, None),
    ("unshare", Mishandles, None),
    ("sudo", Mishandles, Some(Signal::ALRM)),
    ("sudo-rs", Mishandles, Some(Signal::ALRM)),
    ("sudo.ws", Mishandles, Some(Signal::ALRM)),
    ("doas", PassesOn, Some(Signal::TERM)),
    ("gmake", TellsOnlyShell, None),
    ("gnumake", TellsOnlyShell, None),
    ("just", TellsOnlyShell, None),
    ("make", TellsOnlyShell, None),
    ("micromamba", TellsOnlyShell, None),
    ("npm", TellsOnlyShell, None),
    ("pixi", TellsOnlyShell, None),
    ("uv", TellsOnlyShell, None),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum OnSigterm {
    /// A *wrapper* forwards the signal twice, not at all, or with SIGKILL two seconds later. So we signal
    /// its child instead, unless the wrapper is a relay.
    Mishandles,
    /// The launcher gets the signal like any other program.
    PassesOn,
    /// A *task runner* signals a script's shell but not its current step; see `signals/task_runners.rs`.
    TellsOnlyShell,
}

#[derive(Clone, Copy)]
pub struct KnownLauncher {
    on_sigterm: OnSigterm,
    final_signal: Option<Signal>,
}

impl KnownLauncher {
    fn named(name: &str) -> Option<KnownLauncher> {
        let &(_, on_sigterm, final_signal) = LAUNCHERS.iter().find(|(known, ..)| *known == name)?;
        Some(KnownLauncher {
            on_sigterm,
            final_signal,
        })
    }

    /// A launcher can be a script, like chronic, or a script's interpreter, as in `#!/usr/bin/make -f`.
    fn of(process: &Process) -> Option<KnownLauncher> {
        KnownLauncher::named(&process.program).or_else(|| KnownLauncher::named(process.tool_name()))
    }
}

pub fn is_wrapper(process: &Process) -> bool {
    KnownLauncher::of(process).is_some_and(|launcher| launcher.on_sigterm == Mishandles)
}

pub fn is_task_runner(process: &Process) -> bool {
    KnownLauncher::of(process).is_some_and(|launcher| launcher.on_sigterm == TellsOnlyShell)
}

pub fn final_signal(pid: Pid) -> Option<Signal> {
    LiveProcesses.launcher(pid)?.final_signal
}

/// Whether `pid` is a launcher whose command we may not signal, so that a signal can only reach the
/// command through `pid`. A chain of sudo processes, as with `use_pty`, counts as one.
pub fn is_relay(tree: &impl ProcessTree, pid: Pid) -> bool {
    let Some(launcher) = tree.launcher(pid) else {
        return false;
    };

    let can_form_chain = launcher.final_signal.is_some();
    let needs_relay = |child| !tree.may_signal(child) || (can_form_chain && is_relay(tree, child));
    launcher.on_sigterm != TellsOnlyShell && tree.child_pids(pid).into_iter().any(needs_relay)
}

/// The facts that tell a relay.
pub trait ProcessTree {
    fn launcher(&self, pid: Pid) -> Option<KnownLauncher>;
    fn child_pids(&self, pid: Pid) -> Vec<Pid>;
    fn may_signal(&self, pid: Pid) -> bool;
}

impl ProcessTree for Snapshot {
    fn launcher(&self, pid: Pid) -> Option<KnownLauncher> {
        KnownLauncher::of(self.get(pid)?)
    }

    fn child_pids(&self, pid: Pid) -> Vec<Pid> {
        self.children(pid).map(|child| child.pid).collect()
    }

    fn may_signal(&self, pid: Pid) -> bool {
        self.get(pid)
            .is_some_and(|process| process.may_be_signalled)
    }
}

/// Asks the system for each fact, because SIGKILL can't wait for a snapshot of the whole job.
pub struct LiveProcesses;

impl ProcessTree for LiveProcesses {
    fn launcher(&self, pid: Pid) -> Option<KnownLauncher> {
        KnownLauncher::named(&process_table::name(pid)?)
    }

    fn child_pids(&self, pid: Pid) -> Vec<Pid> {
        process_table::children(pid)
    }

    fn may_signal(&self, pid: Pid) -> bool {
        pid.probe() != Err(SendError::NotPermitted)
    }
}
