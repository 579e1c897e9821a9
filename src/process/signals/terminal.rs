//! Job control for a command that shares a terminal with tasklock.
//!
//! The user's shell knows only about tasklock, not about the command. So when the command is
//! suspended, tasklock has to stop too, or the shell would never show its prompt again. But nothing
//! renews the lease while tasklock is stopped, so no process of the job may keep running. Ctrl-Z and
//! `fg` therefore work like this:
//!
//! 1. The terminal sends SIGTSTP to the foreground process group. The command normally stops.
//!    tasklock catches the signal and keeps running for now.
//! 2. [`Terminal::stop_job`] stops the processes that are still running, because they handle SIGTSTP
//!    or are in other process groups.
//! 3. The supervisor warns about the lease, and [`Terminal::suspend`] stops tasklock.
//! 4. `fg` sends SIGCONT to tasklock's group. The supervisor renews the lease immediately and, unless
//!    it has expired, has [`Terminal::resume_job`] resume the other processes.
//!
//! tasklock waits for the command to stop first, because the command may ignore Ctrl-Z. A user who
//! presses Ctrl-Z just as the command exits may therefore have to press it again.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use tracing::{debug, error};

use crate::model::EventCode;
use crate::process::helpers::keepers::is_lock_keeper;
use crate::process::known_launchers::is_wrapper;
use crate::process::table::scan::describe;
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::process_table::{self, State};
use crate::sys::terminal::Tty;
use crate::sys::{Pid, SendError, Signal, SignalInbox, Tick};

/// If the command stops within this long of a Ctrl-Z, we assume that the Ctrl-Z caused the stop.
const REACTION_TIME: Duration = Duration::from_secs(1);

/// How long the other processes get to stop by themselves. An editor, for example, first restores
/// the terminal.
const TIME_TO_STOP: Duration = Duration::from_millis(250);

/// How long after `fg` a process may still stop itself in response to the earlier Ctrl-Z, and how
/// often we check for that.
const LATE_STOP_TIME: Duration = Duration::from_secs(30);
const LATE_STOP_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct Terminal {
    tty: Tty,
    /// When the user last pressed Ctrl-Z. This is cleared once tasklock has been suspended.
    requested_at: Option<Tick>,
    suspension: Option<Suspension>,
    /// The suspended processes that `fg` may not resume.
    to_resume: HashSet<Pid>,
    /// The processes that we may have stopped in the middle of their SIGTSTP handlers, and until when
    /// we watch each of them.
    late_stoppers: HashMap<Pid, Tick>,
}

/// A suspension of the job, up to the moment when tasklock stops.
#[derive(Debug)]
struct Suspension {
    /// When to send SIGSTOP to the processes that are still running.
    force_at: Tick,
    /// The processes that we have sent SIGSTOP.
    forced: HashSet<Pid>,
    /// Every process of the job, once none of them is running.
    stopped: Vec<Pid>,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one. Call this just before starting the command.
    pub fn open() -> Option<Terminal> {
        Some(Terminal {
            tty: Tty::open()?,
            requested_at: None,
            suspension: None,
            to_resume: HashSet::new(),
            late_stoppers: HashMap::new(),
        })
    }

    /// Restores the terminal settings, in case an interrupted command left them changed (for
    /// example, with echo turned off).
    pub fn restore_settings(&self, command: Pid) {
        // If another shell job is in the foreground, the settings belong to it, so leave them
        // alone.
        if self.tty.are_we_in_foreground() || self.tty.foreground_group() == Some(command) {
            self.tty.restore_settings();
        }
    }

    /// Records that the user pressed Ctrl-Z. `command` is `None` if the command has exited.
    pub fn suspension_requested(&mut self, command: Option<Pid>) {
        self.requested_at = Some(Tick::now());

        // If the command ignores Ctrl-Z, the job goes on, and so does tasklock.
        if command.is_none_or(|command| process_table::state(command) == State::Stopped) {
            self.begin_suspension();
        }
    }

    /// Records that `signal` has stopped the command.
    pub fn command_stopped(&mut self, command: Pid, signal: Signal) {
        // SIGSTOP alone isn't a reason to suspend tasklock. It may come from a tool such as
        // cpulimit(1), which would later resume the command but not us. We only suspend tasklock in
        // three cases: a program stops itself in response to Ctrl-Z, a shell in its own process
        // group runs `suspend`, or su(1) stops itself because its child stopped.
        let reacts_to_ctrl_z = self
            .requested_at
            .is_some_and(|requested_at| Tick::now() < requested_at + REACTION_TIME);
        let has_stopped_child = || {
            let mut children = process_table::children(command).into_iter();
            children.any(|child| process_table::state(child) == State::Stopped)
        };

        if signal != Signal::STOP
            || reacts_to_ctrl_z
            || !shares_our_group(command)
            || has_stopped_child()
        {
            self.begin_suspension();
        }
    }

    fn begin_suspension(&mut self) {
        self.suspension.get_or_insert_with(|| Suspension {
            force_at: Tick::now() + TIME_TO_STOP,
            forced: HashSet::new(),
            stopped: Vec::new(),
        });
    }

    pub fn is_suspending(&self) -> bool {
        self.suspension.is_some()
    }

    /// Gives up a suspension before tasklock has stopped, and resumes what we have stopped for it.
    pub fn cancel_suspension(&mut self) {
        if let Some(suspension) = self.suspension.take() {
            resume(suspension.forced);
        }
    }

    /// Takes one step towards stopping all of the job's `processes`. Returns `true` once none of
    /// them is running.
    pub fn stop_job(
        &mut self,
        command: Option<Pid>,
        processes: &Snapshot,
        signals: &mut SignalInbox,
    ) -> bool {
        // The report that the command has stopped is stale if the command is running again, or if it
        // dates from before a suspension that has just ended.
        let is_resumed = command.is_some_and(|pid| process_table::state(pid) == State::Running);
        if is_resumed || (!self.to_resume.is_empty() && signals.has_continue()) {
            self.cancel_suspension();
        }
        let Some(suspension) = &mut self.suspension else {
            return false;
        };

        // A process that has been sent SIGSTOP runs none of its own code any more, even if it
        // doesn't show as stopped yet. The helpers of nested runs only look after their own locks.
        let running: Vec<_> = processes
            .iter()
            .filter(|process| matches!(process.state, State::Running | State::Hidden))
            .filter(|process| Some(process.pid) != command)
            .filter(|process| !suspension.forced.contains(&process.pid))
            .filter(|process| !is_lock_keeper(process.pid))
            .collect();
        if running.is_empty() {
            suspension.stopped = processes.iter().map(|process| process.pid).collect();
            return true;
        }
        if Tick::now() < suspension.force_at {
            return false;
        }

        for process in running {
            if !force_to_stop(process) {
                self.refuse_suspension(process.pid, processes);
                return false;
            }
            suspension.forced.insert(process.pid);
        }
        // One of those processes may have forked just now, so look again.
        false
    }

    /// Resumes the job, because the process `pid` can't be stopped.
    fn refuse_suspension(&mut self, pid: Pid, processes: &Snapshot) {
        error!(
            event = EventCode::NotSuspended.as_str(),
            pid = pid.get(),
            "cannot suspend the job, because {} of another user would keep running without the lock",
            describe(pid)
        );
        self.suspension = None;
        resume(processes.iter().map(|process| process.pid));
    }

    /// Suspends tasklock after [`Terminal::stop_job`] has succeeded, and returns once tasklock is
    /// resumed.
    pub fn suspend(&mut self, command: Option<Pid>, signals: &mut SignalInbox) {
        let Some(suspension) = self.suspension.take() else {
            return;
        };
        let foreground_before = self.tty.foreground_group();
        let was_continued = stop_unless_resumed(command, signals);
        self.requested_at = None;

        let until = Tick::now() + LATE_STOP_TIME;
        self.late_stoppers
            .extend(suspension.forced.iter().map(|&pid| (pid, until)));

        // If another Ctrl-Z is waiting, the kernel didn't refuse to stop us: a shell resumed us, and
        // the second Ctrl-Z cancelled its SIGCONT.
        if !was_continued && !signals.has_suspension() {
            debug!(
                event = EventCode::NotSuspended.as_str(),
                "not suspending: no shell could resume the job"
            );
            return resume(suspension.forced);
        }

        // `fg` makes our process group the foreground group, because it is the only one that the
        // user's shell knows about. If the command is itself a shell with its own group and was in
        // the foreground before, hand the terminal back to it.
        if let Some(group) = command.and_then(Pid::group)
            && foreground_before == Some(group)
            && self.tty.are_we_in_foreground()
        {
            self.tty.set_foreground_group(group);
        }

        // `fg` resumes our own group, whereas `kill -CONT` resumes only tasklock.
        let our_group = Pid::current().group();
        let is_group_resumed =
            command.is_some_and(|command| process_table::state(command) != State::Stopped);
        for pid in suspension.stopped {
            if !is_group_resumed || pid.group() != our_group || suspension.forced.contains(&pid) {
                self.to_resume.insert(pid);
            }
        }
    }

    /// Resumes the processes that stop themselves only after `fg`, because we had interrupted their
    /// SIGTSTP handlers. Nobody else would. Returns when to call this again.
    pub fn resume_late_stoppers(&mut self, command: Option<Pid>) -> Option<Tick> {
        let now = Tick::now();
        self.late_stoppers
            .retain(|pid, until| now < *until && pid.exists());
        if self.late_stoppers.is_empty() {
            return None;
        }

        let is_stopped = |pid| process_table::state(pid) == State::Stopped;
        let is_job_suspended =
            self.is_suspending() || !self.to_resume.is_empty() || command.is_some_and(is_stopped);
        if !is_job_suspended {
            resume(
                self.late_stoppers
                    .keys()
                    .copied()
                    .filter(|&pid| is_stopped(pid)),
            );
        }
        Some(now + LATE_STOP_INTERVAL)
    }

    /// Resumes the processes that were suspended along with tasklock.
    pub fn resume_job(&mut self) {
        resume(self.to_resume.drain());
    }
}

impl Drop for Terminal {
    /// Resumes any suspended processes. Otherwise, if the run finished before resuming the job, a
    /// daemon that the job has started would stay suspended.
    fn drop(&mut self) {
        self.cancel_suspension();
        self.resume_job();
    }
}

/// Sends SIGSTOP to `process`. Returns `false` if it is known to be doing work and can't be stopped.
fn force_to_stop(process: &Process) -> bool {
    let result = Signal::STOP.try_send(process.pid);
    debug!(
        event = EventCode::SignalSent.as_str(),
        "sent STOP to pid {}, which was still running", process.pid
    );

    // sudo(8) keeps a process running that only waits for its child. If /proc hides a process, we
    // have to trust that the terminal has stopped it.
    result != Err(SendError::NotPermitted) || is_wrapper(process) || process.state == State::Hidden
}

fn resume(pids: impl IntoIterator<Item = Pid>) {
    for pid in pids {
        Signal::CONT.send(pid);
    }
}

/// Suspends tasklock, unless the user has already resumed the command. Returns `false` if the
/// kernel refuses to suspend us.
fn stop_unless_resumed(command: Option<Pid>, signals: &mut SignalInbox) -> bool {
    let were_we_continued = signals.has_continue();

    signals.suspend(|| match command.map(process_table::state) {
        Some(State::Stopped) => false,
        Some(State::Running | State::Zombie | State::Gone) => true,
        // /proc may hide a command running under sudo(8). `fg` resumes the command and tasklock
        // together, so go by whether we received SIGCONT ourselves.
        Some(State::Hidden) | None => were_we_continued,
    })
}

/// Whether the command is still in tasklock's process group. timeout(1) and shells with job control
/// move to their own group. Also returns `true` if the command has exited.
pub fn shares_our_group(command: Pid) -> bool {
    // On macOS, a process loses its group as soon as it starts to exit, although it still exists.
    command
        .group()
        .is_none_or(|group| Some(group) == Pid::current().group())
}
