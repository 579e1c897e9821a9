//! Runs the `--notify` shell command (the *hook*) with a time limit, so that it can't keep tasklock
//! from exiting.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use super::scan;
use crate::model::duration::show_duration;
use crate::model::printable;
use crate::sys::spawn::{self, Gate, Inheritance, ProcessGroup, Program, Purpose, Variable};
use crate::sys::wait::{self, Wait};
use crate::sys::{Pid, Signal, SignalInbox, Tick, descriptor, scratch_file};

const SHELL: &str = "/bin/sh";

pub(super) const TIME_LIMIT: Duration = Duration::from_secs(30);

/// How much longer a hook may run after SIGTERM. A service manager often stops the whole service
/// just after its job has failed, which is when the hook is sending the news.
const GRACE: Duration = Duration::from_secs(5);

/// How long to wait for a hook to exit after SIGKILL. The wait is limited because we may not be
/// permitted to kill all of its processes, for example if it uses sudo(8).
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// A shell command to run, with its stdin and environment.
pub struct Hook<'a> {
    pub command: &'a OsStr,
    /// The text for the command's standard input.
    pub input: &'a str,
    /// Changes to the environment that the command inherits.
    pub variables: &'a [Variable],
    pub output: HookOutput,
}

/// Where a hook's stdout and stderr go. They never go to tasklock's stdout, which may be carrying
/// the job's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookOutput {
    Discarded,
    ToStderr,
}

/// Why a hook didn't succeed. The message never quotes the hook, which may contain a secret.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    #[error("could not be run: {}", printable::io_error(.0))]
    NotRun(io::Error),
    #[error(
        "is a URL, but has to be a shell command, such as: \
         curl -fsS --data-raw \"$TASKLOCK_MESSAGE\" URL"
    )]
    IsUrl,
    #[error("exited with {0}")]
    Failed(i32),
    #[error("was killed by {0}")]
    Killed(Signal),
    #[error("did not finish within {}, and was killed", show_duration(TIME_LIMIT))]
    TimedOut,
    #[error("was stopped, because tasklock received {0}")]
    Interrupted(Signal),
}

impl Hook<'_> {
    /// Runs the hook and waits for it. A process can have only one [`SignalInbox`], so the caller
    /// must not have one open.
    ///
    /// If the hook finishes in time, anything that it has left in the background keeps running.
    pub fn run(&self) -> Result<(), HookError> {
        if is_url(self.command) {
            return Err(HookError::IsUrl);
        }

        let mut signals = SignalInbox::open().map_err(HookError::NotRun)?;
        let (shell, gate) = self.spawn().map_err(HookError::NotRun)?;

        let status = wait_for(shell, &mut signals).inspect_err(|_| kill(shell))?;
        if let Some(error) = gate.failure() {
            return Err(HookError::NotRun(error.into()));
        }

        match (status.code(), status.signal()) {
            (_, Some(number)) => Err(HookError::Killed(Signal::from_number(number))),
            (Some(0) | None, None) => Ok(()),
            (Some(code), None) => Err(HookError::Failed(code)),
        }
    }

    fn spawn(&self) -> io::Result<(Pid, Gate)> {
        // Pass the input in a file, because writing to a pipe could block if the hook never reads
        // it.
        let mut input = scratch_file::create("tasklock-report")?;
        input.write_all(self.input.as_bytes())?;
        input.rewind()?;

        let output = match self.output {
            HookOutput::Discarded => File::options().write(true).open("/dev/null")?,
            HookOutput::ToStderr => descriptor::duplicate(io::stderr().as_raw_fd())?,
        };

        let output = Arc::new(output);
        let mut inheritance = Inheritance::new(self.variables.to_vec());
        inheritance.insert(Purpose::Stdin, Arc::new(input));
        inheritance.insert(Purpose::Stdout, Arc::clone(&output));
        inheritance.insert(Purpose::Stderr, output);

        let program = Program {
            args: vec![SHELL.into(), "-c".into(), self.command.into()],
            dies_with_parent: true,
        };
        let gate = inheritance.add_gate()?;
        let shell = spawn::spawn(&program, &inheritance, ProcessGroup::New)?;
        gate.open();
        Ok((shell, gate))
    }
}

/// Whether `command` is just the URL of a webhook, which the shell would take for a program's path.
pub fn is_url(command: &OsStr) -> bool {
    let command = command.to_string_lossy().trim().to_ascii_lowercase();
    let has_scheme = command.starts_with("https://") || command.starts_with("http://");
    has_scheme && !command.contains(char::is_whitespace)
}

/// Whether `signal`, sent to tasklock, ends a hook.
pub(super) fn is_interruption(signal: Signal) -> bool {
    signal != Signal::CHLD && signal.ends_wait()
}

/// Whether a hook gets a moment to finish after `signal`. Someone who presses Ctrl-C shouldn't have
/// to wait.
pub(super) fn allows_grace(signal: Signal) -> bool {
    matches!(signal, Signal::TERM | Signal::HUP)
}

/// Waits until `shell` exits. If this returns an error, the caller has to kill the shell.
fn wait_for(shell: Pid, signals: &mut SignalInbox) -> Result<ExitStatus, HookError> {
    let mut deadline = Tick::now() + TIME_LIMIT;
    let mut error_at_deadline = HookError::TimedOut;
    loop {
        // Empty the inbox before reaping. In the opposite order, we could discard the SIGCHLD of an
        // exit that we haven't seen yet.
        while let Some(delivery) = signals.take() {
            let signal = delivery.signal;
            if is_interruption(signal) {
                let grace = if allows_grace(signal) {
                    GRACE
                } else {
                    Duration::ZERO
                };
                deadline = deadline.min(Tick::now() + grace);
                error_at_deadline = HookError::Interrupted(signal);
            }
        }
        if let Some(status) = try_reap(shell) {
            return Ok(status);
        }

        let time_left = deadline.since(Tick::now());
        if time_left.is_zero() {
            return Err(error_at_deadline);
        }
        signals
            .wait(&[], Some(time_left))
            .map_err(HookError::NotRun)?;
    }
}

/// Returns the status of `shell` if it has exited, without blocking. This also reaps any other
/// children that have exited, because tasklock adopts orphaned processes.
fn try_reap(shell: Pid) -> Option<ExitStatus> {
    while let Wait::Changed(pid, status) = wait::any_child() {
        if pid == shell && status.stopped_signal().is_none() {
            return Some(status);
        }
    }
    None
}

/// Kills the hook's process group, and any descendants of the shell that are in other groups. For
/// example, timeout(1) moves itself into a new group.
fn kill(shell: Pid) {
    // Stop the group first, so that it can't start more processes while we list them.
    Signal::STOP.send_to_group(shell);
    let mut pids = Vec::new();
    scan::walk(vec![shell], |pid| pids.push(pid));

    Signal::KILL.send_to_group(shell);
    for pid in &pids {
        Signal::KILL.send(*pid);
    }

    scan::wait_for_exits(&pids, Tick::now() + KILL_TIMEOUT);
    wait::reap_all();
}
