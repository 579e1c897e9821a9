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

use super::kill::{KillRound, RelaySignals};
use super::table::scan;
use crate::sys::final_wait::{FinalWait, WaitError};
use crate::sys::spawn::{self, Gate, Inheritance, ProcessGroup, Program, Purpose, Variable};
use crate::sys::wait::{self, Wait};
use crate::sys::{Pid, Signal, Tick, descriptor, scratch_file};
use crate::text::duration::show_duration;
use crate::text::printable;

const SHELL: &str = "/bin/sh";

pub const TIME_LIMIT: Duration = Duration::from_secs(30);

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
    #[error("is a malformed URL: {0}")]
    MalformedUrl(String),
    #[error("could not post to {host}: {reason}")]
    NotPosted { host: String, reason: String },
    #[error("exited with {0}")]
    Failed(i32),
    #[error("was killed by {0}")]
    Killed(Signal),
    #[error("did not finish within {}, and was killed", show_duration(TIME_LIMIT))]
    TimedOut,
    #[error("was stopped, because tasklock received {0}")]
    Interrupted(Signal),
}

impl From<WaitError> for HookError {
    fn from(error: WaitError) -> HookError {
        match error {
            WaitError::TimedOut => HookError::TimedOut,
            WaitError::Interrupted(signal) => HookError::Interrupted(signal),
            WaitError::Failed(error) => HookError::NotRun(error),
        }
    }
}

impl Hook<'_> {
    /// Runs the hook and waits for it.
    ///
    /// If the hook finishes in time, anything that it has left in the background keeps running.
    pub fn run(&self) -> Result<(), HookError> {
        let mut wait = FinalWait::begin(Some(TIME_LIMIT)).map_err(HookError::NotRun)?;
        let (shell, gate) = self.spawn().map_err(HookError::NotRun)?;

        let status = wait
            .until(&[], || try_reap(shell))
            .inspect_err(|_| kill(shell))?;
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
    let mut round = KillRound::default();
    round.stop_group(shell);
    round.kill_trees(vec![shell]);
    round.kill_stopped();

    RelaySignals::default().send_final(round.relays(), Signal::send);

    scan::wait_for_exits(&round.killed(), Tick::now() + KILL_TIMEOUT);
    wait::reap_all();
}
