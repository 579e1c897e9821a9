//! The guard: a helper process between tasklock and the command that cleans up after `kill -9`.
//!
//! SIGKILL can't be caught, so tasklock gets no chance to stop its command. The guard does that on
//! tasklock's behalf:
//!
//! 1. The guard reads EOF on its channel, which means that tasklock is gone. The other helpers
//!    don't delay the EOF, because they drop their inherited copies of tasklock's end at startup.
//! 2. The guard kills the command and all of its descendants. None of them can leave the guard's
//!    subtree, because it is a subreaper: any descendant whose parent exits becomes its child.
//!    (On systems without subreapers, the guard has to search for those orphans instead, and
//!    recognizes them by a [`Marker`] that they inherit from the command.)
//!    The guards of nested runs get time to free their own locks; see [`cleanup`].
//! 3. Once it has no children left, the guard frees the run's *slot*, which is one of the N places
//!    in a lock with `--slots N` (a plain lock has just one). For a local lock, the guard closes
//!    the lock file. In Redis, the slot is a *lease*, an entry that expires after a time to live
//!    (TTL) unless tasklock renews it. The guard opens a new connection and expires the lease if it
//!    still belongs to this run, retrying for up to one TTL. If that fails, the lease runs out.
//!
//! Nobody renews the lease during step 2. So if a process survives SIGKILL, a Redis lease can
//! expire while that process is still running, whereas a lock file stays locked.
//!
//! In a normal run, the guard just starts the command and reports its status, and tasklock kills
//! the guard when it releases the lock. Some runs have no guard at all: those with
//! `--on-lost continue`, those in which tasklock is PID 1, and those that hit a process limit.
//!
//! This file implements tasklock's side of the protocol, and `process.rs` implements the guard's.

mod cleanup;
mod process;

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::channel::Disconnected;
use super::helper::Helper;
use super::launcher::Launch;
use super::nesting;
use super::output::OutputPipe;
use super::program::Program;
use crate::sys::orphans::Marker;
use crate::sys::spawn::{SpawnError, Variable};
use crate::sys::{Pid, Signal, Tick};

/// A service manager such as systemd may signal both tasklock and the guard. This is the longest
/// delay that we expect between the two signals. If only tasklock is signalled, we wait this long
/// before forwarding the signal to the command.
const MANAGER_DELAY: Duration = Duration::from_millis(30);

/// The only request that tasklock sends to the guard.
#[derive(Debug, Serialize, Deserialize)]
struct StartCommand {
    variables: Vec<Variable>,
    /// Describes the slot that the run holds, if any. The guard frees it if tasklock is killed.
    slot: Option<Value>,
    /// The purpose of each file descriptor attached to this message, in order.
    descriptors: Vec<Purpose>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Purpose {
    LockFile,
    Stdout,
    Stderr,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum GuardMessage {
    /// The reply to [`StartCommand`]. This is always the guard's first message.
    Started(Result<Pid, SpawnError>),
    Child(ChildReport),
    /// A service manager such as systemd sent this signal to the guard.
    SignalFromManager(Signal),
}

/// A waitpid(2) result that the guard reports to tasklock.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum ChildReport {
    /// The command exited or was stopped. The value is the raw wait status.
    Command(i32),
    /// An orphan adopted by the guard exited.
    OrphanExited,
    NoneLeft,
}

/// tasklock's handle to the guard process. Dropping the handle kills the guard, so any daemons
/// started by the command will then survive even if tasklock is killed.
#[derive(Debug)]
pub(super) struct Guard {
    helper: Helper<StartCommand, GuardMessage>,
    is_connected: bool,
    /// Reports that were read from the channel but not yet returned by [`Guard::next_report`].
    reports: VecDeque<ChildReport>,
    /// Signals that a service manager recently sent to the guard, and when the guard reported each
    /// one.
    manager_signals: Vec<(Signal, Tick)>,
}

impl Guard {
    /// Forks the guard, which then waits for [`Guard::start_command`].
    ///
    /// If tasklock is killed, the guard process kills the job and then calls `free_slot` with the
    /// description of the slot that was passed to [`Guard::start_command`].
    pub fn spawn<Slot: DeserializeOwned>(
        program: Program<'_>,
        run_id: &str,
        marker: &Marker,
        free_slot: impl FnOnce(Slot),
    ) -> io::Result<Guard> {
        let tasklock = Pid::current();
        let helper = Helper::spawn(&nesting::guard_name(run_id), |channel| {
            process::main(channel, tasklock, program, marker, free_slot);
        })?;

        Ok(Guard {
            helper,
            is_connected: true,
            reports: VecDeque::new(),
            manager_signals: Vec::new(),
        })
    }

    pub fn pid(&self) -> Pid {
        self.helper.pid()
    }

    /// Tells the guard to start the command, and returns the command's pid.
    pub fn start_command(
        &self,
        launch: Launch<'_>,
        pipe: Option<&OutputPipe>,
        slot: Option<Value>,
    ) -> Result<Pid, SpawnError> {
        let inheritance = launch.inheritance(pipe);
        let attachments = [
            (Purpose::LockFile, inheritance.lock_file),
            (Purpose::Stdout, inheritance.stdout),
            (Purpose::Stderr, inheritance.stderr),
        ];
        let (descriptors, fds): (Vec<_>, Vec<_>) = attachments
            .into_iter()
            .filter_map(|(purpose, fd)| Some((purpose, fd?)))
            .unzip();
        let request = StartCommand {
            variables: launch.variables.to_vec(),
            slot,
            descriptors,
        };

        // Someone may have killed or stopped the guard while we were waiting for the lock. Resume a
        // stopped guard before sending the request. Otherwise it could start the command much
        // later, after the lease has expired.
        if !self.helper.resume() {
            return Err(SpawnError::NO_PARENT);
        }
        let channel = self.helper.channel();
        if channel.send_with_fds(&request, &fds).is_err() {
            return Err(SpawnError::NO_PARENT);
        }

        match channel.receive() {
            Ok(GuardMessage::Started(result)) => result,
            // The guard was killed before it could reply, perhaps by the command itself. The
            // command may have run, so we must not start it again. Return the guard's pid in place
            // of the command's. tasklock will then reap the guard, report its SIGKILL as the
            // command's exit status, and kill any remaining processes.
            _ => Ok(self.pid()),
        }
    }

    /// Returns the oldest unhandled report from the guard, if there is one. Never blocks.
    pub fn next_report(&mut self) -> Option<ChildReport> {
        while self.receive(Duration::ZERO) {}
        self.reports.pop_front()
    }

    /// Whether any reports are queued. They have already been read from the channel, so they won't
    /// make [`Guard::wake_fd`] readable.
    pub fn has_queued_reports(&self) -> bool {
        !self.reports.is_empty()
    }

    /// A descriptor that becomes readable when the guard sends a message.
    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.is_connected.then(|| self.helper.channel().as_fd())
    }

    /// Whether the guard also received `signal`, which a service manager just sent to tasklock.
    /// Blocks for up to [`MANAGER_DELAY`] while waiting to hear from the guard.
    pub fn is_signalled_too(&mut self, signal: Signal) -> bool {
        let now = Tick::now();
        self.manager_signals
            .retain(|&(_, heard_at)| now < heard_at + MANAGER_DELAY);

        let deadline = now + MANAGER_DELAY;
        while !self.manager_signals.iter().any(|&(sent, _)| sent == signal) {
            if !self.receive(deadline.since(Tick::now())) {
                return false;
            }
        }
        true
    }

    /// Waits up to `timeout` for a message from the guard and records it. Returns whether one
    /// arrived.
    fn receive(&mut self, timeout: Duration) -> bool {
        match self.helper.channel().receive_within(timeout) {
            Ok(Some(GuardMessage::Child(report))) => self.reports.push_back(report),
            Ok(Some(GuardMessage::SignalFromManager(signal))) => {
                self.manager_signals.push((signal, Tick::now()));
            }
            Ok(Some(GuardMessage::Started(_)) | None) => return false,
            Err(Disconnected) => {
                self.is_connected = false;
                return false;
            }
        }
        true
    }
}
