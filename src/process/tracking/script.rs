//! Keeps track of the process that `tasklock acquire --while` watches, which is usually the calling
//! script, and of its descendants.
//!
//! The script isn't our child, so we get no SIGCHLD for it, and some other process (the *adopter*)
//! gets its orphans. We therefore poll the script's children and remember them, so that we can
//! recognize them after they are reparented.
//!
//! A step that starts after the last poll is orphaned before we have seen it. So we also poll the
//! adopter's children. One that appears just as the script dies, and looks like the script's
//! foreground step, is a *suspect*: the lock waits for it, but it is never signalled.
//!
//! Which orphan was the script's current step is a guess, which can be wrong both ways:
//!
//! - A step keeps running if it looks like a background job, because it ignores SIGINT or has its own
//!   process group. That is so after `setsid`, `set -m` or `trap '' INT`, and if the script itself was
//!   started with `&`. It also keeps running if a trap exits with 0, or if the script isn't a shell.
//! - A background service that handles SIGINT looks like a step. So does a `tee` that background jobs
//!   write to. Both are stopped if the script fails without calling `tasklock release`.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use super::{Change, Main};
use crate::model::Leftover;
use crate::process::helpers::keepers::LockKeepers;
use crate::process::kill::KillRound;
use crate::process::signals::receivers::is_in_foreground;
use crate::process::signals::shutdown::Stop;
use crate::process::table::scan::{self, OutOfTime};
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::process_table::{self, Identity};
use crate::sys::{Pid, Signal, Tick, process_control};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns a display name for a process: the script that it is running, if any, or else the
/// program.
pub fn name_of(pid: Pid) -> Option<OsString> {
    let arguments = process_table::arguments(pid);
    let (program, rest) = arguments.split_first()?;
    if program.is_empty() {
        return None;
    }

    // Assume that the first argument naming a file is the script, as in `bash -e ./deploy.sh`.
    let script = rest.iter().find(|argument| Path::new(argument).is_file());
    Some(script.unwrap_or(program).clone())
}

pub struct Script {
    identity: Identity,
    /// The script's process as it was when the lock was acquired.
    process: Process,
    parent: Option<Pid>,
    /// A pidfd that becomes readable as soon as the script exits. Without pidfds, as on macOS or
    /// an old kernel, we notice the exit at the next poll instead.
    exit_fd: Option<OwnedFd>,
    stage: Stage,
    /// How the script has exited. Older kernels and portable mode may not tell us.
    status: Option<ExitStatus>,
    /// Whether the script has called `tasklock release`.
    has_released: bool,
    next_update: Tick,
    /// The processes that we have seen in the script's process tree.
    known: HashMap<Pid, Identity>,
    suspects: HashMap<Pid, Identity>,
    /// The holder's ancestors from before it detached. One of them, or PID 1, is the adopter.
    ancestors: Vec<Pid>,
    /// The adopter's children when the script was last seen alive.
    bystanders: HashSet<Pid>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Running,
    /// The script has just exited. A service that it started last may not have detached yet, and
    /// would look like an unfinished step, so we give it until this time.
    Settling(Tick),
    Exited,
}

impl Script {
    /// Starts watching a process. Call this in the holder just before it detaches: we assume that the
    /// holder's new parent also adopts the script's orphans.
    pub fn watch(identity: Identity) -> Script {
        let pid = identity.pid;
        let mut script = Script {
            identity,
            process: scan::read(pid),
            parent: process_table::parent(pid),
            exit_fd: process_control::exit_descriptor(pid),
            stage: Stage::Running,
            status: None,
            has_released: false,
            next_update: Tick::now(),
            known: HashMap::new(),
            suspects: HashMap::new(),
            ancestors: process_table::ancestors(),
            bystanders: HashSet::new(),
        };

        // If the script has exited during the wait, its PID may belong to another process by now.
        if identity.has_exited() {
            script.stage = Stage::Settling(Tick::now());
        }
        script.bystanders = script.adopted();
        script
    }

    pub(in crate::process) fn session(&self) -> Option<Pid> {
        self.process.session
    }

    /// Lists the adopter's children. Until the holder has been orphaned, we don't know which process
    /// that is, so we list the children of every candidate.
    fn adopted(&self) -> HashSet<Pid> {
        let parent = Pid::parent().unwrap_or(Pid::INIT);
        let mut candidates = vec![parent];
        if self.ancestors.first() == Some(&parent) {
            candidates.extend(&self.ancestors);
            candidates.push(Pid::INIT);
        }
        candidates
            .into_iter()
            .flat_map(process_table::children)
            .collect()
    }

    /// Records that `pids` are in the script's tree, and forgets the processes that are gone.
    fn remember(&mut self, pids: HashSet<Pid>) {
        self.known
            .retain(|pid, identity| pids.contains(pid) || identity.exists());

        for pid in pids {
            if !self.known.contains_key(&pid)
                && pid != self.pid()
                && let Some(identity) = Identity::of(pid)
            {
                self.known.insert(pid, identity);
            }
        }
    }

    /// Looks for a step that started after the last poll. Call this as soon as the script has exited.
    fn find_suspects(&mut self) {
        let exit_fd = self.exit_fd.as_ref();
        self.status = exit_fd.and_then(|fd| process_control::exit_status(self.pid(), fd));
        let adopter = Pid::parent();

        let may_have_left_step = match self.status {
            // A shell doesn't exit by itself while it is waiting for a step.
            Some(status) => status.signal().is_some(),
            // If the adopter has run the script, as a container's entry point does, the next program
            // that it runs looks just like an orphan.
            None => self.parent != adopter || adopter.and_then(Pid::group) != self.process.group,
        };
        if !may_have_left_step || self.pid() == Pid::INIT {
            return;
        }

        for pid in self.adopted() {
            let is_new = !self.bystanders.contains(&pid) && !self.known.contains_key(&pid);
            if is_new && pid.session() == self.process.session {
                self.suspects
                    .extend(Identity::of(pid).map(|identity| (pid, identity)));
            }
        }
    }

    /// Whether we are stopping a job that `docker exec` started, and only the container's PID 1 is
    /// left. PID 1 can't be killed from inside the container, but in this case it isn't doing any
    /// of the job's work, so the job counts as finished.
    fn is_idle_container(&mut self, stop: Stop) -> bool {
        let is_started_by_docker_exec = !self.ancestors.contains(&Pid::INIT);
        self.pid() == Pid::INIT
            && stop == Stop::Forced
            && is_started_by_docker_exec
            && self
                .scan_all(stop, None)
                .is_ok_and(|processes| processes.iter().count() == 1)
    }

    fn scan_all(&mut self, stop: Stop, deadline: Option<Tick>) -> Result<Snapshot, OutOfTime> {
        let mut processes = Snapshot::default();
        if self.is_running() && self.identity.exists() {
            scan::add_tree(&mut processes, self.pid(), deadline)?;
        }

        let strays = self.strays().into_iter().map(|pid| (pid, false));
        let suspects = topmost(&self.suspects).into_iter().map(|pid| (pid, true));
        for (pid, is_suspect) in strays.chain(suspects) {
            if processes.contains(pid) {
                continue;
            }

            let mut tree = Snapshot::default();
            scan::add_tree(&mut tree, pid, deadline)?;
            if (stop == Stop::Forced && !is_suspect) || self.was_awaited(pid, &tree) {
                for process in tree.iter().cloned() {
                    processes.push(Process {
                        is_suspect,
                        ..process
                    });
                }
            }
        }

        let (suspects, proven): (Vec<_>, Vec<_>) =
            processes.iter().partition(|process| process.is_suspect);
        for process in suspects {
            self.suspects
                .extend(Identity::of(process.pid).map(|identity| (process.pid, identity)));
        }
        self.remember(proven.iter().map(|process| process.pid).collect());
        Ok(processes)
    }

    /// Returns the topmost processes that belong to the script, other than the script itself. Some
    /// of them may still be its children.
    fn strays(&self) -> Vec<Pid> {
        if self.pid() != Pid::INIT {
            return topmost(&self.known);
        }

        // A lock held for PID 1 covers the whole container, including processes started by
        // `docker exec`.
        let mut strays = process_table::with_outside_parent();
        strays.retain(|&pid| pid != Pid::INIT && !process_table::state(pid).has_exited());
        strays
    }

    /// Whether the script was waiting for the root of `tree` to finish, rather than leaving it
    /// running as a service.
    fn was_awaited(&self, root: Pid, tree: &Snapshot) -> bool {
        // We recognize a background job by the fact that it ignores SIGINT. That only works if the
        // script is a shell and doesn't ignore SIGINT itself.
        let script = &self.process;
        let can_tell = script.is_shell() && !script.ignores(Signal::INT);

        let root = tree.get(root);
        (can_tell || script.pid == Pid::INIT)
            && root.is_some_and(|root| is_in_foreground(tree, root, script))
    }
}

impl Main for Script {
    fn pid(&self) -> Pid {
        self.identity.pid
    }

    fn is_running(&self) -> bool {
        self.stage == Stage::Running
    }

    fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        // Stop watching the pidfd once the script has exited, because it stays readable forever.
        let exit_fd = self.exit_fd.as_ref()?;
        self.is_running().then(|| exit_fd.as_fd())
    }

    fn next_update(&self) -> Option<Tick> {
        Some(self.next_update)
    }

    /// Looks at the script's children, and reports the script's exit once.
    fn update(&mut self, stop: Stop) -> Vec<Change> {
        self.next_update = Tick::now() + POLL_INTERVAL;

        if self.is_running() {
            // Both lists are only valid if the script is still alive afterwards.
            let adopted = self.adopted();
            let children = process_table::children(self.pid());
            if !self.identity.has_exited() && !self.is_idle_container(stop) {
                self.bystanders = adopted;
                self.remember(children.into_iter().collect());
                return Vec::new();
            }

            self.stage = Stage::Settling(self.next_update);
            self.find_suspects();
            let has_orphans = self.scan(stop, None).is_ok_and(|found| !found.is_empty());
            if stop == Stop::Forced || !has_orphans {
                self.stage = Stage::Settling(Tick::now());
            }
        }

        match self.stage {
            Stage::Settling(until) if Tick::now() >= until => {
                self.stage = Stage::Exited;
                vec![Change::Exited(None)]
            }
            _ => Vec::new(),
        }
    }

    /// Lists the processes that still matter to the lock.
    fn scan(&mut self, stop: Stop, deadline: Option<Tick>) -> Result<Snapshot, OutOfTime> {
        let processes = self.scan_all(stop, deadline)?;
        if !self.has_released {
            return Ok(processes);
        }

        // The script has declared its work done. But if we are stopping it by force, its exit trap
        // has done that, and its background jobs may still be working.
        let mut background = Snapshot::default();
        if stop == Stop::Forced {
            for process in processes.iter().filter(|process| process.pid != self.pid()) {
                let is_topmost = process.parent.is_none_or(|parent| parent == self.pid());
                if is_topmost && !is_in_foreground(&processes, process, &self.process) {
                    scan::add_tree(&mut background, process.pid, deadline)?;
                }
            }
        }
        Ok(background)
    }

    /// Sends SIGKILL to the script and everything that provably belongs to it, apart from `keepers` and relays.
    fn kill(&mut self, keepers: &mut LockKeepers, _: bool) -> KillRound {
        let mut round = KillRound::default();
        if self.is_running() && self.identity.exists() {
            keepers.kill_others(&mut round, vec![self.pid()]);
        }
        keepers.kill_others(&mut round, self.strays());

        let relays = round.relays().iter().map(|relay| relay.pid);
        self.remember(
            relays
                .chain(keepers.spared())
                .chain(round.killed())
                .collect(),
        );
        round
    }

    fn is_gone(&mut self, leftover: Option<Leftover>) -> bool {
        leftover.is_none()
    }

    fn release(&mut self) -> bool {
        self.has_released = true;
        true
    }

    fn script_status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// An exit code would say less, because a script that doesn't call `tasklock release` may not care
    /// about its code.
    fn fatal_status(&self) -> Option<ExitStatus> {
        let signal = Signal::from_number(self.status?.signal()?);
        self.status.filter(|_| signal != Signal::INT)
    }
}

/// Returns those of `processes` that are still running and whose parent isn't one of them.
fn topmost(processes: &HashMap<Pid, Identity>) -> Vec<Pid> {
    let is_running = |pid| processes.get(&pid).is_some_and(|known| !known.has_exited());

    let mut pids: Vec<_> = processes.keys().copied().collect();
    pids.retain(|&pid| is_running(pid) && !process_table::parent(pid).is_some_and(is_running));
    pids.sort_by_key(|pid| pid.get());
    pids
}
