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
//!    The guards of nested runs get time to free their own locks; see `keepers.rs`.
//! 3. Once it has no children left, the guard frees the run's *slot*, which is one of the N places
//!    in a lock with `--slots N` (a plain lock has just one). For a local lock, the guard closes
//!    the lock file. In Redis, the slot is a *lease*, an entry that expires after a time to live
//!    (TTL) unless tasklock renews it. The guard opens a new connection and expires the lease if it
//!    still belongs to this run, retrying for up to one TTL or until it gets SIGTERM. If that fails,
//!    the lease runs out.
//!
//! Nobody renews the lease during step 2. So if a process survives SIGKILL, a Redis lease can
//! expire while that process is still running, whereas a lock file stays locked.
//!
//! Step 1 can be late if tasklock's output goes to a file server that hangs, because the kernel may
//! keep a killed process until its files are closed. And the guard only learns of the slot along
//! with the request to start the command, so if tasklock is killed just as the lock is granted, the
//! lease has to run out.
//!
//! In a normal run, the guard just starts the command and reports its status, and tasklock kills
//! the guard when it releases the lock. If the guard dies first, tasklock kills the job, which
//! would otherwise be unprotected.
//!
//! Some runs have no guard, and tasklock itself is then the command's parent: runs with
//! `--on-lost continue` (the command is meant to outlive tasklock), runs in which tasklock is PID 1
//! (the kernel kills the whole container if PID 1 dies), runs that hit a resource limit, and runs in a
//! sandbox that doesn't let us pass descriptors.
//!
//! This file implements tasklock's side of the protocol, and `process.rs` implements the guard's.

mod cleanup;
mod process;
mod protocol;

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;
use std::{mem, thread};

pub use self::protocol::{Grouping, Report};
use self::protocol::{GuardMessage, GuardRequest};
use super::channel::Disconnected;
use super::helper::Helper;
use super::nesting;
use crate::model::HeldSlot;
use crate::sys::orphans::Marker;
use crate::sys::spawn::{Inheritance, Program};
use crate::sys::{Pid, Signal, Tick, descriptor, wait};

/// How long tasklock waits for the guard to clean up before it exits itself.
const TIME_TO_TAKE_OVER: Duration = Duration::from_secs(2);

/// Why the guard didn't create the command's process.
#[derive(Debug)]
pub enum StartError {
    Died,
    Failed(io::Error),
}

/// tasklock's handle to the guard process. Dropping the handle kills the guard.
#[derive(Debug)]
pub struct Guard {
    helper: Helper<GuardRequest, GuardMessage>,
    is_connected: bool,
}

impl Guard {
    /// Forks the guard, which then waits for [`Guard::start_command`]. If tasklock is killed, the
    /// guard kills the job and then calls `free_slot`.
    ///
    /// A guard that `is_replacement` is forked after the wait for the lock.
    pub fn spawn(
        program: &Program,
        grouping: Grouping,
        run_id: &str,
        marker: &Marker,
        is_replacement: bool,
        free_slot: impl FnOnce(HeldSlot),
    ) -> io::Result<Guard> {
        let tasklock = Pid::current();
        let helper = Helper::spawn(&nesting::guard_name(run_id), |channel| {
            // Don't keep tasklock's connections, its place in the queue or the channels to its
            // other helpers open.
            if is_replacement && descriptor::discard_own_except(&[channel.as_fd()]).is_err() {
                return;
            }
            process::main(channel, tasklock, program, grouping, marker, free_slot);
        })?;

        Ok(Guard {
            helper,
            is_connected: true,
        })
    }

    pub fn pid(&self) -> Pid {
        self.helper.pid()
    }

    /// Tells the guard to create the command's process. [`Guard::started_command`] has the result.
    pub fn start_command(
        &self,
        inheritance: &Inheritance,
        slot: Option<&HeldSlot>,
    ) -> Result<(), StartError> {
        // Someone may have killed or stopped the guard while we were waiting for the lock.
        if !self.helper.resume() {
            return Err(StartError::Died);
        }

        let request = GuardRequest::StartCommand(inheritance.clone(), slot.cloned());
        let sent = self
            .helper
            .channel()
            .send_with_fds(&request, &inheritance.fds());
        sent.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => StartError::Failed(error),
            _ => StartError::Died,
        })
    }

    /// Returns the command's PID, or `None` if the guard hasn't replied yet.
    pub fn started_command(&self) -> Result<Option<Pid>, StartError> {
        if !self.helper.resume_if_stopped() {
            return Err(StartError::Died);
        }

        match self.helper.channel().try_receive() {
            Ok(None) => Ok(None),
            Ok(Some(GuardMessage::Started(Ok(pid)))) => Ok(Some(pid)),
            Ok(Some(GuardMessage::Started(Err(errno)))) => {
                Err(StartError::Failed(io::Error::from_raw_os_error(errno)))
            }
            Ok(Some(_)) | Err(Disconnected) => Err(StartError::Died),
        }
    }

    /// Tells the guard to send `signal` to a program such as sudo(8).
    pub fn signal_relay(&self, signal: Signal, relay: Pid) -> Result<(), Disconnected> {
        let request = GuardRequest::SignalRelay(signal, relay);
        self.helper.channel().send(&request)
    }

    /// Returns the oldest unread report from the guard, if there is one.
    pub fn next_report(&mut self) -> Option<Report> {
        if self.is_connected {
            match self.helper.channel().try_receive() {
                Ok(Some(GuardMessage::Report(report))) => return Some(report),
                Ok(Some(GuardMessage::Started(_)) | None) => {}
                Err(Disconnected) => self.is_connected = false,
            }
        }
        None
    }

    /// A descriptor that becomes readable when the guard sends a message.
    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.is_connected.then(|| self.helper.channel().as_fd())
    }

    /// Makes the guard act as if tasklock had been killed, and gives it a moment to do so.
    pub fn take_over(self) {
        let _ = self.helper.channel().send(&GuardRequest::TakeOver);

        let deadline = Tick::now() + TIME_TO_TAKE_OVER;
        while self.helper.resume() && Tick::now() < deadline {
            thread::sleep(Duration::from_millis(5));
        }

        // If the guard is still busy, it has to outlive us, and dropping the handle would kill it.
        mem::forget(self);
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // A guard that we can't kill would take the EOF on its channel for our death.
        if wait::kill_child(self.pid()).is_err() {
            let _ = self.helper.channel().send(&GuardRequest::Exit);
        }
    }
}
