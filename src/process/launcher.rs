//! Forks the helper processes before tasklock waits for the lock, and creates the command's process
//! once the lock is granted.
//!
//! That process waits at a [`Gate`] until the [`Job`] opens it. So whatever goes wrong here, nothing
//! has run yet, and it is safe to try another way:
//!
//! 1. Ask the guard to create the process.
//! 2. If the guard has died, fork a new guard and ask that one.
//! 3. If there is no guard to be had, create the process ourselves and tell the user.
//! 4. If a process limit prevents even that, give up our threads, and then the other helpers.
//!
//! The lease is already running, so the event loop drives these steps through [`Launcher::poll`].
//!
//! Creating the process during the wait would save less than 0.1 ms, and under gVisor and QEMU such a
//! waiting process can't be told apart from the running command.

use std::fs::File;
use std::io;
use std::mem;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use tracing::{debug, error};

use super::helpers::guard::{Grouping, Guard, StartError};
use super::helpers::nesting;
use super::helpers::output::{Capture, Output};
use super::helpers::witness::Witness;
use super::job::Job;
use super::program::spawn_failure;
use super::signals::terminal::Terminal;
use super::tracking::command::{Command, OtherChildren};
use crate::model::{EventCode, Failure, HeldSlot, MainProcess};
use crate::sys::orphans::Marker;
use crate::sys::process_control::{self, Scheduling};
use crate::sys::spawn::{
    self, ExecError, Gate, Inheritance, ProcessGroup, Program, Purpose, Variable,
};
use crate::sys::terminal::Tty;
use crate::sys::{Pid, Tick, process_table};
use crate::text::printable;

/// A thread or a process still counts for a moment after it has been told to exit, so a step that
/// needs its place is retried for this long.
const TIME_TO_MAKE_ROOM: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// What the launcher needs from the part of tasklock that talks to the store.
pub trait StoreAccess {
    /// Stops the threads that are idle, because they prevent a fork and count towards a process
    /// limit.
    fn stop_threads(&mut self);

    /// Frees the run's slot in the lock. Only the guard calls this, on its forked copy of `self`.
    fn free_slot(&self, slot: HeldSlot);
}

/// Owns the helper processes until the command's process exists. Dropping the launcher kills them.
pub struct Launcher {
    program: Program,
    kind: MainProcess,
    grouping: Grouping,
    run_id: String,
    marker: Marker,
    /// Our settings at the time when the guard inherited them.
    scheduling: Scheduling,
    guard: Option<Guard>,
    /// What went wrong with the last guard, in words that follow "lock-guard".
    guard_problem: Option<String>,
    has_replaced_guard: bool,
    messenger: Option<Pid>,
    witness: Option<Witness>,
    output: Option<Output>,
    inheritance: Inheritance,
    slot: Option<HeldSlot>,
    other_children: Vec<Pid>,
    step: Step,
}

enum Step {
    AskGuard,
    AwaitGuard(Gate),
    ReplaceGuard(Retry),
    SpawnDirectly(Retry),
}

#[derive(Clone, Copy)]
struct Retry {
    at: Tick,
    until: Tick,
}

impl Retry {
    fn from_now() -> Retry {
        let now = Tick::now();
        Retry {
            at: now,
            until: now + TIME_TO_MAKE_ROOM,
        }
    }

    fn next(self) -> Option<Retry> {
        let at = Tick::now() + RETRY_INTERVAL;
        (self.at < self.until).then_some(Retry { at, ..self })
    }
}

impl Launcher {
    /// Forks the helper processes that the command needs. Call this after opening the run's signal
    /// inbox and before starting any threads.
    ///
    /// If a helper can't be forked, the run goes ahead without it. A job shouldn't fail just
    /// because a process limit leaves no room for tasklock's helpers.
    pub fn new(
        program: Program,
        kind: MainProcess,
        grouping: Grouping,
        run_id: &str,
        capture: Option<Capture>,
        messenger: Option<Pid>,
        store: &impl StoreAccess,
    ) -> Launcher {
        let mut launcher = Launcher {
            program,
            kind,
            grouping,
            run_id: run_id.to_owned(),
            marker: Marker::new(nesting::CHAIN, run_id),
            scheduling: Scheduling::current(),
            guard: None,
            guard_problem: None,
            has_replaced_guard: false,
            messenger,
            witness: None,
            output: None,
            inheritance: Inheritance::default(),
            slot: None,
            other_children: Vec::new(),
            step: Step::AskGuard,
        };

        // Fork the guard first, so that it doesn't inherit the channels to the other helpers.
        if launcher.program.dies_with_parent && Pid::current() != Pid::INIT {
            match launcher.fork_guard(store) {
                Ok(guard) => launcher.guard = Some(guard),
                Err(error) => launcher.guard_problem = Some(cannot_start(&error)),
            }
        }
        if grouping == Grouping::Shared && Tty::open().is_some() {
            launcher.witness = Witness::spawn().ok();
        }
        let dies_with_tasklock = launcher.program.dies_with_parent;
        launcher.output = capture.and_then(|capture| Output::spawn(capture, dies_with_tasklock));
        launcher
    }

    fn fork_guard(&self, store: &impl StoreAccess) -> io::Result<Guard> {
        Guard::spawn(
            &self.program,
            self.grouping,
            &self.run_id,
            &self.marker,
            self.has_replaced_guard,
            |slot| store.free_slot(slot),
        )
    }

    /// Supplies what isn't known until the lock is granted. Call [`Launcher::poll`] next.
    ///
    /// The command and the guard share the open `lock_file`, so it stays locked until all of them
    /// have closed it, even if tasklock is killed. `slot` is for [`StoreAccess::free_slot`], and is
    /// `None` if the command runs without the lock.
    pub fn begin(
        &mut self,
        variables: Vec<Variable>,
        lock_file: Option<Arc<File>>,
        slot: Option<HeldSlot>,
    ) {
        self.slot = slot;
        self.inheritance = Inheritance::new(variables);
        if let Some(lock_file) = lock_file {
            self.inheritance.insert(Purpose::LockFile, lock_file);
        }

        // Someone may have stopped or killed a helper during the wait.
        self.witness = self.witness.take().filter(Witness::resume);
        if let Some(output) = &mut self.output
            && let Err(error) = output.connect(&mut self.inheritance)
        {
            debug!(
                event = EventCode::HelperFailed.as_str(),
                "not capturing the output: {error}"
            );
            self.output = None;
        }

        process_control::adopt_orphans();
    }

    /// A descriptor that becomes readable when the launcher needs polling.
    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.guard.as_ref()?.wake_fd()
    }

    /// When the launcher next needs polling, unless its descriptor or SIGCHLD comes first.
    pub fn next_poll(&self) -> Option<Tick> {
        match self.step {
            Step::AskGuard => Some(Tick::now()),
            Step::AwaitGuard(_) => None,
            Step::ReplaceGuard(retry) | Step::SpawnDirectly(retry) => Some(retry.at),
        }
    }

    /// Takes the next step. Returns `None` if there is no result yet. Call this on the main thread,
    /// because the kernel kills a command without a guard when the thread that spawned it exits.
    pub fn poll(&mut self, store: &mut impl StoreAccess) -> Option<Result<Job, Failure>> {
        match mem::replace(&mut self.step, Step::AskGuard) {
            Step::AskGuard => self.ask_guard(),
            Step::AwaitGuard(gate) => return self.await_guard(gate).map(Ok),
            Step::ReplaceGuard(retry) => self.replace_guard(retry, store),
            Step::SpawnDirectly(retry) => return self.spawn_directly(retry, store),
        }
        None
    }

    /// Hands over the output reader, which outlives the job.
    pub fn take_output(&mut self) -> Option<Output> {
        self.output.take()
    }

    fn ask_guard(&mut self) {
        let Some(guard) = &self.guard else {
            self.step = Step::SpawnDirectly(Retry::from_now());
            return;
        };
        let gate = match self.inheritance.add_gate() {
            Ok(gate) => gate,
            Err(error) => return self.lose_guard(StartError::Failed(error)),
        };

        match guard.start_command(&self.inheritance, self.slot.as_ref()) {
            Ok(()) => {
                self.step = Step::AwaitGuard(gate);
                self.list_other_children();
            }
            Err(error) => self.lose_guard(error),
        }
    }

    fn await_guard(&mut self, gate: Gate) -> Option<Job> {
        match self.guard.as_mut()?.started_command() {
            Ok(Some(pid)) => {
                self.scheduling.pass_changes_to(pid);
                return Some(self.finish(pid, gate));
            }
            Ok(None) => self.step = Step::AwaitGuard(gate),
            Err(error) => self.lose_guard(error),
        }
        None
    }

    fn lose_guard(&mut self, error: StartError) {
        self.guard = None;
        self.step = match error {
            StartError::Died if !self.has_replaced_guard => Step::ReplaceGuard(Retry::from_now()),
            StartError::Died | StartError::Failed(_) => Step::SpawnDirectly(Retry::from_now()),
        };
        self.guard_problem = Some(match error {
            StartError::Died => "has died".to_owned(),
            StartError::Failed(error) => {
                format!("cannot start the command ({})", printable::io_error(&error))
            }
        });
    }

    fn replace_guard(&mut self, retry: Retry, store: &mut impl StoreAccess) {
        self.has_replaced_guard = true;
        store.stop_threads();

        match self.fork_guard(store) {
            Ok(guard) => self.guard = Some(guard),
            Err(error) => match retry.next() {
                Some(retry) if error.kind() == io::ErrorKind::ResourceBusy => {
                    self.step = Step::ReplaceGuard(retry);
                }
                _ => self.guard_problem = Some(format!("has died and {}", cannot_start(&error))),
            },
        }
    }

    fn spawn_directly(
        &mut self,
        retry: Retry,
        store: &mut impl StoreAccess,
    ) -> Option<Result<Job, Failure>> {
        let group = match self.grouping {
            Grouping::Own => ProcessGroup::New,
            Grouping::Shared => ProcessGroup::Inherit,
        };
        self.list_other_children();

        let spawned = self.inheritance.add_gate().and_then(|gate| {
            let pid = spawn::spawn(&self.program, &self.inheritance, group)?;
            Ok((pid, gate))
        });
        let error = match spawned {
            Ok((pid, gate)) => return Some(Ok(self.finish(pid, gate))),
            Err(error) => error,
        };

        store.stop_threads();
        if let Some(retry) = retry.next() {
            self.step = Step::SpawnDirectly(retry);
        } else if self.output.is_some() || self.witness.is_some() {
            self.output = None;
            self.witness = None;
            self.inheritance.remove(Purpose::Stdout);
            self.inheritance.remove(Purpose::Stderr);
            self.step = Step::SpawnDirectly(Retry::from_now());
        } else {
            let name = self.program.args.first().cloned().unwrap_or_default();
            return Some(Err(spawn_failure::explain(
                &name,
                ExecError::NoProcess(error),
            )));
        }
        None
    }

    fn list_other_children(&mut self) {
        let guard = self.guard.as_ref().map(Guard::pid);
        self.other_children = process_table::children(Pid::current());
        self.other_children.retain(|&child| Some(child) != guard);

        // Add the helpers explicitly, because the list of children is empty if we can't read /proc.
        let helpers = [
            self.messenger,
            self.witness.as_ref().map(Witness::pid),
            self.output.as_ref().map(Output::pid),
        ];
        self.other_children.extend(helpers.into_iter().flatten());
    }

    /// Creates the job for the process `pid`, which is waiting at `gate`.
    fn finish(&mut self, pid: Pid, gate: Gate) -> Job {
        let others = OtherChildren {
            witness: self.witness.as_ref().map(Witness::pid),
            output_reader: self.output.as_ref().map(Output::pid),
            all: mem::take(&mut self.other_children),
        };
        self.log_start(pid);

        let terminal = match self.grouping {
            Grouping::Shared => Terminal::open(),
            Grouping::Own => None,
        };
        let name = self.program.args.first().cloned().unwrap_or_default();
        let marker = self.marker.clone();
        let command = Command::new(pid, name, gate, self.guard.take(), others, marker);
        Job::of_command(command, self.kind, terminal, self.witness.take())
    }

    fn log_start(&self, pid: Pid) {
        match (&self.guard_problem, &self.guard) {
            (None, _) => {}
            (Some(problem), Some(_)) => error!(
                event = EventCode::GuardFailed.as_str(),
                "the helper process lock-guard {problem}; a new one has taken its place"
            ),
            (Some(problem), None) => error!(
                event = EventCode::GuardFailed.as_str(),
                "the helper process lock-guard {problem}; running the command without it, so its \
                 processes can outlive the lock if tasklock is killed"
            ),
        }

        debug!(
            event = EventCode::CommandStarted.as_str(),
            pid = pid.get(),
            "starting the command as pid {pid}"
        );
    }
}

fn cannot_start(error: &io::Error) -> String {
    format!("cannot be started ({})", printable::io_error(error))
}
