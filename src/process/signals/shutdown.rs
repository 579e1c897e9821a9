//! Decides which of a job's processes get a signal, and which of them the lock has to wait for.
//! This module does no I/O: [`Shutdown::decide`] takes a snapshot and the time, and `job.rs` carries
//! out the result.
//!
//! While the main process is running, the lock covers that process and its descendants. After that,
//! it depends on the [`Cleanup`] that the job's [`Ending`] calls for:
//!
//! | Cleanup | The lock waits for | Signals |
//! |---|---|---|
//! | leave running | nothing, except briefly for the log of a job that was signalled | none |
//! | wait briefly | the orphans, for a limited time | none, because they may be services |
//! | terminate | the orphans | SIGTERM for each that hasn't been signalled yet |
//!
//! A *daemon* is an orphan in a session of its own. The lock covers daemons only when tasklock stops
//! the job by force.
//!
//! A process that seems to write the job's log, such as `tee`, is spared at first, so that a cleanup
//! can still print. That is only a guess, since a `while read` loop may be doing the job's real work.
//! So the guess only postpones the signal: once nothing else is left, a log reader gets a moment to
//! finish, and is then treated like any other process.
//!
//! A wrong guess therefore never releases a cancelled job's lock early, except for a log reader that a
//! daemon still writes to.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::mem;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use super::later_work::LaterWork;
use super::receivers::{is_known_logger, is_started_with_ampersand, log_readers, receivers};
use super::task_runners::PendingSteps;
use crate::model::{Cleanup, Ending, Leftover, MainProcess};
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::process_table::State;
use crate::sys::{Pid, Signal, SignalSet, Tick};

/// How long we watch whether a signal kills a process. If the process is still alive after that, we
/// assume that it is handling the signal.
const TIME_TO_DIE: Duration = Duration::from_millis(50);
const WATCH_INTERVAL: Duration = Duration::from_millis(10);

/// How long a program such as `tee` gets to write the last lines of the job's log.
pub const TIME_TO_FLUSH: Duration = Duration::from_secs(1);

/// Whether the job has been told to stop, and by whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    NotRequested,
    /// Someone sent SIGTERM to tasklock or to the job.
    Requested,
    /// tasklock itself is stopping the job, for example because it lost the lock.
    Forced,
}

/// Which of the job's processes got a signal directly from its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipients {
    Nobody,
    /// The members of a process group. The ID is `None` if it isn't visible in our container.
    Group(Option<Pid>),
    Everybody,
}

#[derive(Debug, Default)]
pub struct Decision {
    /// The signals to send, in order.
    pub signals: Vec<(Signal, Pid)>,
    /// Once the main process has exited, a process that the lock still has to wait for.
    pub leftover: Option<Leftover>,
}

#[derive(Debug)]
pub struct Shutdown {
    main: Pid,
    kind: MainProcess,
    /// Whether the main process itself ignores SIGHUP, as under `nohup tasklock`. Its children inherit
    /// that, so ignoring SIGHUP then doesn't mark a process as a service.
    is_under_nohup: bool,
    later_work: LaterWork,
    stop: Stop,
    /// How the main process has exited, if it has.
    ending: Option<Ending>,
    /// The termination signals that tasklock has received, and when.
    received: Vec<(Signal, Tick)>,
    /// The termination signals that have arrived since the last decision.
    requests: Vec<(Signal, Recipients)>,
    /// The sessions that belong to the job. An orphan in one of them isn't a daemon.
    sessions: HashSet<Pid>,
    has_seen_ending: bool,
    /// Whether the main process is a script that we know was killed.
    was_script_killed: bool,
    /// The processes that have had a termination signal. They get no other signal unless the user
    /// sends one, because it could interrupt their cleanup.
    signalled: HashSet<Pid>,
    log_readers: HashSet<Pid>,
    /// The descendants of the programs that we have just signalled.
    dependents: HashMap<Pid, Watch>,
    pending_steps: PendingSteps,
    /// When the log readers run out of time, if they are all that is left.
    flush_until: Option<Tick>,
}

/// We can't tell in advance whether a program handles a signal, so we watch whether it dies. If that
/// orphans a process before `until`, the orphan needs `signal` too.
#[derive(Debug)]
struct Watch {
    signal: Signal,
    until: Tick,
}

impl Shutdown {
    /// The job started in `session`, and with the `ignored` signals.
    pub fn new(main: Pid, kind: MainProcess, session: Option<Pid>, ignored: SignalSet) -> Shutdown {
        Shutdown {
            main,
            kind,
            is_under_nohup: ignored.contains(Signal::HUP),
            later_work: LaterWork::default(),
            stop: Stop::NotRequested,
            ending: None,
            received: Vec::new(),
            requests: Vec::new(),
            sessions: session.into_iter().chain([main]).collect(),
            has_seen_ending: false,
            was_script_killed: false,
            signalled: HashSet::new(),
            log_readers: HashSet::new(),
            dependents: HashMap::new(),
            pending_steps: PendingSteps::default(),
            flush_until: None,
        }
    }

    pub fn stop(&self) -> Stop {
        self.stop
    }

    /// Whether the main process has exited, and its leftovers have to exit too.
    pub fn is_cancelled(&self) -> bool {
        matches!(self.cleanup(), Some(Cleanup::Terminate { .. }))
    }

    /// What to do about the leftovers, once the main process has exited. A forced stop overrules
    /// the job's ending, and a later SIGTERM extends a cancellation to every process.
    fn cleanup(&self) -> Option<Cleanup> {
        Some(match (self.stop, self.ending?.cleanup) {
            (Stop::Forced, _) | (Stop::Requested, Cleanup::Terminate { .. }) => {
                Cleanup::TERMINATE_ALL
            }
            (_, cleanup) => cleanup,
        })
    }

    /// Records that tasklock has received a termination signal, which may explain the job's exit.
    pub fn signal_received(&mut self, signal: Signal, now: Tick) {
        self.received.push((signal, now));
        if self.ending.is_none() {
            self.later_work.signal_received(now);
        }
    }

    /// Records a signal that tells the job to exit. The next decision passes it on to the processes
    /// that need it and aren't among the `recipients`.
    pub fn terminate(&mut self, signal: Signal, recipients: Recipients) {
        self.requests.push((signal, recipients));

        if signal == Signal::TERM {
            self.stop = self.stop.max(Stop::Requested);
        }
    }

    /// Records that tasklock is stopping the job itself, which spares no process.
    pub fn force(&mut self) {
        self.stop = Stop::Forced;
    }

    /// Records that `pids` are on their way out, so that they need no signal if they are orphaned.
    pub fn leave_alone(&mut self, pids: impl IntoIterator<Item = Pid>) {
        for pid in pids {
            self.signalled.insert(pid);
            self.dependents.remove(&pid);
        }
    }

    /// Records that the main process has exited, and returns what that means. `status` is `None` if
    /// it is unknown. The first verdict stands, so a later signal can't hide a failure.
    pub fn main_exited(&mut self, status: Option<ExitStatus>, now: Tick) -> Ending {
        *self
            .ending
            .get_or_insert_with(|| Ending::of(self.kind, status, &self.received, now))
    }

    /// Records that the main process is a script that has exited with a known `status`. Unless the
    /// script has succeeded, [`Shutdown::main_exited`] later treats it as cancelled, because a trap can
    /// exit with any code in the middle of a step.
    pub fn script_exited(&mut self, status: ExitStatus, now: Tick) {
        self.was_script_killed = status.signal().is_some();
        if status.success() {
            self.main_exited(Some(status), now);
        }
    }

    /// Whether there is anything to decide. A job that runs and exits undisturbed is never scanned.
    pub fn needs_snapshot(&self) -> bool {
        let has_open_question = match self.cleanup() {
            None => self.later_work.next_snapshot().is_some(),
            Some(Cleanup::LeaveRunning) => !self.log_readers.is_empty(),
            Some(Cleanup::WaitBriefly | Cleanup::Terminate { .. }) => true,
        };
        has_open_question
            || !self.requests.is_empty()
            || !self.dependents.is_empty()
            || self.pending_steps.next_due().is_some()
    }

    /// When to decide again. Also do so whenever the main process or an orphan exits.
    pub fn next_decision(&self, now: Tick) -> Option<Tick> {
        if self.dependents.is_empty() {
            let times = [
                self.flush_until,
                self.later_work.next_snapshot(),
                self.pending_steps.next_due(),
            ];
            times.into_iter().flatten().min()
        } else {
            Some(now + WATCH_INTERVAL)
        }
    }

    pub fn decide(&mut self, processes: &Snapshot, now: Tick) -> Decision {
        if self.ending.is_some() {
            self.later_work.main_exited(processes);
        } else {
            self.later_work.observe(processes, now);
            let main = processes.get(self.main);
            self.is_under_nohup |= main.is_some_and(|main| main.ignores(Signal::HUP));
        }

        let mut signals = self.follow_watches(processes, now);
        for (signal, recipients) in mem::take(&mut self.requests) {
            signals.extend(self.pass_on(signal, recipients, processes, now));
        }
        signals.extend(self.terminate_due_steps(processes, now));

        let mut leftover = None;
        if self.ending.is_some() {
            if self.is_cancelled() {
                signals.extend(self.terminate_leftovers(processes, now));
            }
            signals.extend(self.finish_log(processes, now));
            leftover = self.leftover(processes);
        }

        signals.retain(|&(_, pid)| processes.get(pid).is_some_and(|target| !target.is_suspect));
        Decision { signals, leftover }
    }

    /// Returns the processes that the lock covers.
    pub fn covered<'a>(&self, processes: &'a Snapshot) -> Vec<&'a Process> {
        processes.with_descendants(&self.roots(processes))
    }

    /// Signals the children of the programs that an earlier signal has killed.
    fn follow_watches(&mut self, processes: &Snapshot, now: Tick) -> Vec<(Signal, Pid)> {
        let mut due = Vec::new();
        for orphan in self.orphans(processes) {
            if let Some(watch) = self.dependents.remove(&orphan)
                && !self.is_spared_reader(orphan)
            {
                due.push((watch.signal, orphan));
            }
        }

        let mut signals = Vec::new();
        for batch in due.chunk_by(|a, b| a.0 == b.0) {
            let targets: Vec<_> = batch.iter().map(|&(_, pid)| pid).collect();
            signals.extend(self.signal_downwards(&targets, batch[0].0, processes, now));
        }

        self.dependents
            .retain(|&pid, watch| now < watch.until && processes.contains(pid));
        signals
    }

    /// Sends SIGTERM to the steps that keep a script under a task runner from running its trap.
    fn terminate_due_steps(&mut self, processes: &Snapshot, now: Tick) -> Vec<(Signal, Pid)> {
        let mut steps = self.pending_steps.take_due(processes, now);
        steps.retain(|pid| !self.signalled.contains(pid));
        self.signal_downwards(&steps, Signal::TERM, processes, now)
    }

    /// Passes on a termination signal that tasklock has received or has decided to send.
    fn pass_on(
        &mut self,
        signal: Signal,
        recipients: Recipients,
        processes: &Snapshot,
        now: Tick,
    ) -> Vec<(Signal, Pid)> {
        self.remember_sessions(processes);

        let mut targets = self.roots(processes);
        if recipients != Recipients::Nobody {
            // Processes that a script started with `&` are in its group, but they ignore SIGINT.
            let reached: HashSet<_> = processes
                .iter()
                .filter(|process| match recipients {
                    Recipients::Group(group) => process.group == group && !process.ignores(signal),
                    Recipients::Nobody | Recipients::Everybody => true,
                })
                .map(|process| process.pid)
                .collect();
            self.signalled.extend(&reached);

            // As long as the main process lives, passing the signal on is up to that process.
            if self.ending.is_none() || signal == Signal::HUP {
                return Vec::new();
            }
            targets.retain(|pid| !reached.contains(pid));
        }

        // A reader that has outlived its writers since the last signal is no longer spared. It may be a
        // loop that the script's trap is waiting for.
        self.log_readers.retain(|&pid| processes.has_writer(pid));
        self.log_readers.extend(log_readers(processes, |_| true));
        targets.retain(|&pid| pid == self.main || !self.is_spared_reader(pid));
        self.signal_downwards(&targets, signal, processes, now)
    }

    /// Sends SIGTERM to the orphans of a cancelled job that haven't been signalled yet.
    fn terminate_leftovers(&mut self, processes: &Snapshot, now: Tick) -> Vec<(Signal, Pid)> {
        if !mem::replace(&mut self.has_seen_ending, true) {
            self.remember_sessions(processes);
        }
        self.log_readers.extend(log_readers(processes, |_| true));

        let mut targets = self.roots(processes);
        targets.retain(|pid| !self.signalled.contains(pid) && !self.log_readers.contains(pid));
        self.signal_downwards(&targets, Signal::TERM, processes, now)
    }

    /// If only log readers are left, gives them [`TIME_TO_FLUSH`] and then stops sparing them.
    fn finish_log(&mut self, processes: &Snapshot, now: Tick) -> Vec<(Signal, Pid)> {
        let mut readers = self.awaited(processes);
        if readers.is_empty() || !readers.iter().all(|&pid| self.is_spared_reader(pid)) {
            self.flush_until = None;
            return Vec::new();
        }
        if now < *self.flush_until.get_or_insert(now + TIME_TO_FLUSH) {
            return Vec::new();
        }
        self.flush_until = None;

        // If the job wasn't cancelled, its log readers get no signal, and are left to exit by themselves.
        if !self.is_cancelled() {
            self.log_readers.clear();
            return Vec::new();
        }

        // In a chain of readers, start with the first, whose last words the others still have to log.
        let in_use = log_readers(processes, |_| true);
        if readers.iter().any(|pid| !in_use.contains(pid)) {
            readers.retain(|pid| !in_use.contains(pid));
        }

        let lasting = self.lasting_readers(processes);
        for process in processes.with_descendants(&readers) {
            if !lasting.contains(&process.pid) {
                self.log_readers.remove(&process.pid);
            }
        }
        self.signal_downwards(&readers, Signal::TERM, processes, now)
    }

    /// Signals `targets`, and those of their descendants that the targets won't shut down themselves.
    fn signal_downwards(
        &mut self,
        targets: &[Pid],
        signal: Signal,
        processes: &Snapshot,
        now: Tick,
    ) -> Vec<(Signal, Pid)> {
        if targets.is_empty() {
            return Vec::new();
        }
        self.remember_sessions(processes);

        let mut signals = Vec::new();
        for receiver in receivers(processes, targets, &self.log_readers, signal) {
            let pid = receiver.process.pid;
            if !receiver.is_bypassed {
                signals.push((signal, pid));
            }
            // A process that ignores this signal still needs SIGTERM if the job is cancelled.
            if signal == Signal::TERM || !receiver.process.ignores(signal) {
                self.signalled.insert(pid);
            }

            if signal == Signal::TERM {
                self.pending_steps
                    .note(processes, receiver.process, &self.log_readers, now);
            }

            self.dependents.remove(&pid);
            for dependent in receiver.dependents {
                let until = now + TIME_TO_DIE;
                self.dependents.insert(dependent, Watch { signal, until });
            }
        }

        // A stopped process can't act on the signal until it is resumed.
        if signal == Signal::TERM || self.stop == Stop::Forced {
            let stopped = processes
                .iter()
                .filter(|other| other.state == State::Stopped);
            signals.extend(stopped.map(|process| (Signal::CONT, process.pid)));
        }
        signals
    }

    /// Records which sessions belong to the job. su(1) and `setsid --wait` run their child in a new
    /// session, and that child would look like a daemon once a signal has killed its parent.
    fn remember_sessions(&mut self, processes: &Snapshot) {
        for process in self.covered(processes) {
            let parent = process.parent.and_then(|parent| processes.get(parent));
            let is_awaited =
                parent.is_some_and(|parent| !is_started_with_ampersand(process, parent));
            if is_awaited && process.session == Some(process.pid) {
                self.sessions.insert(process.pid);
            }
        }
    }

    fn leftover(&self, processes: &Snapshot) -> Option<Leftover> {
        let awaited = self.awaited(processes);
        let worker = awaited.iter().find(|&&pid| !self.is_spared_reader(pid));

        // A script whose exit status is unknown has probably just finished. A suspect is then more
        // likely a service than an unfinished step, and must not keep the lock indefinitely.
        let is_doubtful = |pid| {
            let is_suspect = processes.get(pid).is_some_and(|process| process.is_suspect);
            is_suspect && !self.was_script_killed && self.stop == Stop::NotRequested
        };

        Some(match worker {
            None => Leftover::LogReader(*awaited.first()?),
            Some(&pid) if self.is_cancelled() && !is_doubtful(pid) => Leftover::Cancelled(pid),
            Some(&pid) => Leftover::Doubtful(pid),
        })
    }

    /// Returns the roots that the lock waits for.
    fn awaited(&self, processes: &Snapshot) -> Vec<Pid> {
        let lasting = self.lasting_readers(processes);

        let mut roots = self.roots(processes);
        roots.retain(|pid| !lasting.contains(pid));
        roots
    }

    /// Returns the log readers that may outlive the lock, because they are still needed by a process
    /// that does so too, such as a daemon.
    fn lasting_readers(&self, processes: &Snapshot) -> HashSet<Pid> {
        let covered: HashSet<_> = self.covered(processes).iter().map(|p| p.pid).collect();
        let mut readers = log_readers(processes, |writer| !covered.contains(&writer.pid));
        readers.retain(|&pid| self.is_spared_reader(pid));

        // After a cancellation, a mistake would leave the job working without its lock. So don't go
        // by the pipes alone, even though a daemon gets SIGPIPE if we terminate its reader.
        if self.is_cancelled() {
            readers.retain(|&pid| is_known_logger(processes, pid));
        }
        readers
    }

    /// Returns the roots of the process trees that the lock covers: the main process while it is
    /// alive, and some of its orphans after that.
    fn roots(&self, processes: &Snapshot) -> Vec<Pid> {
        // Check the snapshot too, because the main process may have exited without our knowing yet.
        let main = processes.get(self.main);
        if self.ending.is_none() && main.is_some_and(|main| !main.state.has_exited()) {
            return vec![self.main];
        }

        let mut roots = self.orphans(processes);
        match self.cleanup() {
            Some(Cleanup::LeaveRunning) => roots.retain(|&pid| self.is_spared_reader(pid)),
            Some(Cleanup::Terminate {
                spares_nohup,
                spares_later_work,
            }) => {
                if spares_nohup && !self.is_under_nohup {
                    roots.retain(|&pid| {
                        let orphan = processes.get(pid);
                        orphan.is_some_and(|orphan| !orphan.ignores(Signal::HUP))
                    });
                }
                if spares_later_work {
                    roots.retain(|&pid| !self.later_work.contains(pid));
                }
            }
            Some(Cleanup::WaitBriefly) | None => {}
        }
        roots
    }

    /// Returns the orphans, apart from any daemons that are allowed to live on.
    fn orphans(&self, processes: &Snapshot) -> Vec<Pid> {
        processes
            .iter()
            .filter(|process| process.parent.is_none())
            .filter(|root| root.pid != self.main || self.ending.is_some())
            .filter(|orphan| self.stop == Stop::Forced || !self.is_daemon(orphan))
            .map(|orphan| orphan.pid)
            .collect()
    }

    fn is_daemon(&self, orphan: &Process) -> bool {
        // A process without a session may have exited during the scan, which can make the scan miss
        // other processes. Don't count it as a daemon, so that the lock waits for another scan.
        orphan
            .session
            .is_some_and(|session| !self.sessions.contains(&session))
    }

    fn is_spared_reader(&self, pid: Pid) -> bool {
        self.log_readers.contains(&pid) && !self.signalled.contains(&pid)
    }
}
