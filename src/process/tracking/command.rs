//! Keeps track of a command that tasklock has started, and of its descendants.

use std::ffi::OsString;
use std::os::fd::BorrowedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use tracing::{debug, error};

use super::{Change, Main};
use crate::model::{EventCode, Leftover};
use crate::process::helpers::guard::{Guard, Report};
use crate::process::helpers::keepers::LockKeepers;
use crate::process::kill::KillRound;
use crate::process::program::spawn_failure;
use crate::process::signals::shutdown::Stop;
use crate::process::table::scan::{self, OutOfTime};
use crate::process::table::snapshot::Snapshot;
use crate::sys::orphans::{Marker, OrphanTracker};
use crate::sys::spawn::Gate;
use crate::sys::wait::{self, Wait};
use crate::sys::{Pid, Signal, Tick, process_table};

/// If a process exits during a pass over the tree, its children move up to the subreaper, whose
/// children we have already listed. A second pass picks them up.
const PASSES: usize = 2;

pub struct Command {
    pid: Pid,
    /// The program's name as the user typed it.
    name: OsString,
    stage: Stage,
    parent: Parent,
    /// Whether the command started as the leader of a process group.
    has_own_group: bool,
    others: OtherChildren,
    /// Whether the command's parent has no children left, according to waitpid(2).
    is_childless: bool,
    /// Finds the orphans that went to PID 1 because the system has no subreapers.
    orphans: OrphanTracker,
}

enum Stage {
    AtGate(Gate),
    /// We keep the gate because it tells us if the exec has failed.
    Running(Gate),
    /// The gate was never opened, so the process is about to exit.
    TurnedBack,
    Exited,
}

/// The process that is the parent of the command and adopts its orphans.
enum Parent {
    Guard(Guard),
    /// The command was started without a guard.
    Tasklock,
    /// The guard has died, so its children were reparented to tasklock. Without subreapers, they go
    /// to PID 1 instead, and we track them as orphans.
    TasklockAfterGuardDied,
}

/// The children of tasklock that are neither the guard nor part of the job.
#[derive(Debug, Default)]
pub struct OtherChildren {
    pub witness: Option<Pid>,
    pub output_reader: Option<Pid>,
    /// The helpers, and any processes inherited from a shell that ran `exec tasklock`.
    pub all: Vec<Pid>,
}

impl Command {
    pub fn new(
        pid: Pid,
        name: OsString,
        gate: Gate,
        guard: Option<Guard>,
        others: OtherChildren,
        marker: Marker,
    ) -> Command {
        Command {
            pid,
            name,
            stage: Stage::AtGate(gate),
            parent: guard.map_or(Parent::Tasklock, Parent::Guard),
            has_own_group: pid.group() == Some(pid),
            others,
            is_childless: false,
            orphans: OrphanTracker::new(pid, marker),
        }
    }

    fn guard_mut(&mut self) -> Option<&mut Guard> {
        match &mut self.parent {
            Parent::Guard(guard) => Some(guard),
            Parent::Tasklock | Parent::TasklockAfterGuardDied => None,
        }
    }

    fn read_reports(&mut self, changes: &mut Vec<Change>) {
        while let Some(report) = self.guard_mut().and_then(Guard::next_report) {
            match report {
                Report::Command(status) => self.changed(ExitStatus::from_raw(status), changes),
                Report::Signal(signal) => changes.push(Change::SignalForGuard(signal)),
                Report::SignalFromManager(signal) => {
                    changes.push(Change::ManagerSignalledGuard(signal));
                }
                // This report only wakes the event loop, so that it checks for leftovers again.
                Report::OrphanExited => {}
                Report::NoneLeft => self.is_childless = true,
            }
        }
    }

    /// Handles one of tasklock's own children exiting or stopping.
    fn child_changed(&mut self, pid: Pid, status: ExitStatus, changes: &mut Vec<Change>) {
        if pid == self.pid && self.is_running() {
            return self.changed(status, changes);
        }

        let is_guard = self.guard().is_some_and(|guard| guard.pid() == pid);
        let is_witness = self.others.witness == Some(pid);
        let is_output_reader = self.others.output_reader == Some(pid);

        // The run would hang if a helper stayed stopped.
        if status.stopped_signal().is_some() {
            if is_guard || is_witness || is_output_reader {
                Signal::CONT.send(pid);
                debug!(
                    event = EventCode::HelperResumed.as_str(),
                    "resumed the stopped helper with pid {pid}"
                );
            }
            return;
        }

        // Forget this PID, because it could now be reused by one of the command's processes.
        self.others.all.retain(|&other| other != pid);

        if is_guard {
            self.parent = Parent::TasklockAfterGuardDied;
            error!(
                event = EventCode::GuardFailed.as_str(),
                "the helper process lock-guard (pid {pid}) has died; killing the command, which \
                 could otherwise outlive its lock"
            );
        } else if is_output_reader {
            self.others.output_reader = None;
            error!(
                event = EventCode::HelperFailed.as_str(),
                "the helper process lock-output (pid {pid}) has died, so the command's output is \
                 lost, and writing more will give it SIGPIPE"
            );
        } else if is_witness {
            self.others.witness = None;
            debug!(
                event = EventCode::HelperFailed.as_str(),
                "the witness (pid {pid}) has died, so the command may get a signal twice"
            );
        }
    }

    /// Handles a wait status of the command.
    fn changed(&mut self, status: ExitStatus, changes: &mut Vec<Change>) {
        if let Some(signal) = status.stopped_signal() {
            return changes.push(Change::Stopped(Signal::from_number(signal)));
        }

        if let Stage::AtGate(gate) | Stage::Running(gate) = &self.stage
            && let Some(error) = gate.failure()
        {
            changes.push(Change::NotExecuted(spawn_failure::explain(
                &self.name, error,
            )));
        }
        self.stage = Stage::Exited;
        changes.push(Change::Exited(Some(status)));
    }

    /// Whether the command's process group has members, if that is all we can find out about our children.
    fn has_unlisted_group(&self) -> bool {
        self.has_own_group
            && !process_table::can_list_children(Pid::current())
            && self.pid.group_exists()
    }

    /// Lists the command and the orphans that the guard, or else this process, has adopted.
    fn adopted(&self) -> Vec<Pid> {
        let parent = self.guard().map_or_else(Pid::current, Guard::pid);
        let mut children = process_table::children(parent);
        children.retain(|child| !self.others.all.contains(child));

        // The list lacks the command if /proc is unavailable, or if a sibling has just exited. Once
        // the guard is lost, we may never hear of the command's exit, so its PID proves nothing.
        let is_missing = self.is_running() && !children.contains(&self.pid);
        if is_missing && !self.has_lost_guard() && self.pid.exists() {
            children.push(self.pid);
        }
        children
    }
}

impl Main for Command {
    fn pid(&self) -> Pid {
        self.pid
    }

    fn is_running(&self) -> bool {
        !matches!(self.stage, Stage::Exited)
    }

    fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.guard()?.wake_fd()
    }

    /// Only a system that doesn't report the command's orphans to us needs regular updates.
    fn next_update(&self) -> Option<Tick> {
        self.orphans.next_update()
    }

    /// Reaps our children and reads the guard's reports.
    fn update(&mut self, _: Stop) -> Vec<Change> {
        let mut changes = Vec::new();
        self.orphans.update_if_due();

        loop {
            let waited = wait::any_child();
            // Read the guard's reports between reaping a child and handling it. If that child is
            // the guard, `child_changed` drops the channel, and any unread reports would be lost.
            self.read_reports(&mut changes);

            match waited {
                Wait::Changed(pid, status) => self.child_changed(pid, status, &mut changes),
                Wait::NoneReady => return changes,
                Wait::NoChildren => {
                    self.is_childless = true;
                    return changes;
                }
            }
        }
    }

    fn scan(&mut self, _: Stop, deadline: Option<Tick>) -> Result<Snapshot, OutOfTime> {
        let mut processes = Snapshot::default();
        for _ in 0..PASSES {
            for root in self.adopted() {
                scan::add_tree(&mut processes, root, deadline)?;
            }
        }
        for orphan in self.orphans.search() {
            scan::add_tree(&mut processes, orphan, deadline)?;
        }
        Ok(processes)
    }

    /// The lease may be about to expire, and the fastest way to halt the work is a signal for the
    /// process group. But if the job `has_known_relay`, we leave the group alone, so that the relay
    /// can do its work.
    fn kill(&mut self, keepers: &mut LockKeepers, has_known_relay: bool) -> KillRound {
        let mut round = KillRound::default();
        if !has_known_relay && let Some(group) = self.own_group() {
            round.stop_group(group);
        }

        for _ in 0..PASSES {
            keepers.kill_others(&mut round, self.adopted());
        }
        keepers.kill_others(&mut round, self.orphans.search());
        round.kill_stopped();
        round
    }

    /// The command's daemons count too. Without subreapers, this has to search for orphans.
    fn is_gone(&mut self, _: Option<Leftover>) -> bool {
        let has_children = match self.parent {
            _ if self.is_childless => false,
            Parent::Guard(_) => true,
            Parent::Tasklock | Parent::TasklockAfterGuardDied => {
                self.others.all.is_empty()
                    || !self.adopted().is_empty()
                    || self.has_unlisted_group()
            }
        };
        !has_children && self.orphans.search().is_empty()
    }

    fn is_at_gate(&self) -> bool {
        matches!(self.stage, Stage::AtGate(_))
    }

    fn open_gate(&mut self) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Exited) {
            Stage::AtGate(_) if self.has_lost_guard() => Stage::TurnedBack,
            Stage::AtGate(gate) => {
                gate.open();
                Stage::Running(gate)
            }
            stage => stage,
        };
    }

    fn abandon_gate(&mut self) {
        if self.is_at_gate() {
            self.stage = Stage::TurnedBack;
        }
    }

    fn guard(&self) -> Option<&Guard> {
        match &self.parent {
            Parent::Guard(guard) => Some(guard),
            Parent::Tasklock | Parent::TasklockAfterGuardDied => None,
        }
    }

    fn has_lost_guard(&self) -> bool {
        matches!(self.parent, Parent::TasklockAfterGuardDied)
    }

    /// All of a guard's children belong to the job. Ours may not, so we go by the process group.
    fn has_processes_left(&self) -> bool {
        !self.is_childless && (self.guard().is_some() || self.has_unlisted_group())
    }

    fn leave_to_guard(self: Box<Self>) {
        if let Parent::Guard(guard) = self.parent {
            guard.take_over();
        }
    }

    fn own_group(&self) -> Option<Pid> {
        (self.has_own_group && self.is_running()).then_some(self.pid)
    }
}
