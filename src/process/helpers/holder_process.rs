//! The holder process: the background process that `tasklock acquire --while` starts to hold a lock for as
//! long as another process is alive. `ps` shows it as `lock-holder PID NAME`.
//!
//! `tasklock acquire` forks the holder, and the holder waits for the lock. Until the lock is
//! granted, both processes stay in the foreground, where Ctrl-C and Ctrl-Z reach them. Then the
//! holder detaches, and `tasklock acquire` exits so that the calling script can continue.

use std::fs::File;
use std::io::IsTerminal;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;
use std::{env, io};

use serde::{Deserialize, Serialize};

use super::channel::{self, Channel};
use crate::process::table::scan::wait_for_exits;
use crate::sys::fork::{self, Forked};
use crate::sys::process_table::State;
use crate::sys::{
    Delivery, Pid, SendError, Signal, Tick, descriptor, process_control, process_table, wait,
};

/// The prefix of a holder's process title. It is followed by the watched pid and the lock name.
pub const TITLE_PREFIX: &str = "lock-holder ";

/// The prefix of a holder's process name. It is followed by the first characters of the run ID.
pub(super) const NAME_PREFIX: &str = "lock-hold:";

/// How long `tasklock release` waits for the holder to exit. This is longer than the holder spends
/// retrying a failed release, apart from its wait for a busy lock file.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The holder's only message to `tasklock acquire`. It means that the holder has acquired the lock
/// and moved to the background.
#[derive(Serialize, Deserialize)]
struct Detached;

/// Tells the caller of [`fork()`] which of the two processes it is running in.
pub enum Role {
    /// The original process, which should now exit with this status.
    Foreground(ExitStatus),
    Background(HolderProcess),
}

/// The state of the holder process before it detaches.
pub struct HolderProcess {
    watched: Pid,
    channel: Channel<Detached, ()>,
}

/// Forks a holder that will hold a lock on behalf of the process `watched`. In the original
/// process, this doesn't return until the holder has detached or given up.
pub fn fork(watched: Pid) -> io::Result<Role> {
    let foreground = Pid::current();
    let is_child_of_watched = Pid::parent() == Some(watched);
    let (foreground_end, holder_end) = channel::pair()?;
    if let Forked::Parent { child } = fork::fork()? {
        drop(holder_end);

        // If the calling script dies while we are waiting, nobody needs the lock, so request
        // SIGTERM when our parent exits.
        if is_child_of_watched {
            process_control::signal_when_parent_exits(Signal::TERM, watched)?;
        }

        let status = match foreground_end.receive() {
            Ok(Detached) => ExitStatus::default(),
            Err(_) => wait::for_exit(child).ok_or(io::ErrorKind::NotFound)?,
        };
        return Ok(Role::Foreground(status));
    }

    process_control::signal_when_parent_exits(Signal::TERM, foreground)?;

    // Discard our inherited descriptors. One of them may hold a lock that the script took with
    // flock(1), and our copy would keep that lock held after the script closed its own.
    descriptor::discard_all_except(&[
        io::stdin().as_fd(),
        io::stdout().as_fd(),
        io::stderr().as_fd(),
        holder_end.as_fd(),
    ])?;

    Ok(Role::Background(HolderProcess {
        watched,
        channel: holder_end,
    }))
}

/// Where a detached holder should write its log messages.
pub enum Messages {
    ToOwnStderr,
    /// Write to this path, which refers to the watched process's stderr. Keep it open only for the
    /// duration of each write: if it is a pipe, an open write end would keep the process reading it
    /// from seeing EOF.
    ToPath(PathBuf),
}

impl HolderProcess {
    /// Moves to the background, and lets `tasklock acquire` exit.
    pub fn detach(self, lock: &str, run_id: &str) -> io::Result<Messages> {
        fork::start_session()?;
        env::set_current_dir("/")?;
        let messages = self.discard_standard_streams()?;

        process_control::set_title(&format!("{TITLE_PREFIX}{} {lock}", self.watched));
        process_control::set_name(&process_name(run_id));
        process_control::outlive_parent()?;

        self.channel
            .send(&Detached)
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(messages)
    }

    /// Redirects our standard streams to /dev/null, so that `$(tasklock acquire …)` and pipelines
    /// see EOF without waiting for the holder to exit.
    fn discard_standard_streams(&self) -> io::Result<Messages> {
        let null = File::options().read(true).write(true).open("/dev/null")?;
        descriptor::redirect_stdin(&null)?;
        descriptor::redirect_stdout(&null)?;

        // Keep stderr if it is a regular file, since nobody waits for EOF on one. Reopening the
        // file later wouldn't work: we would get a separate file offset, and the script would
        // overwrite our messages.
        let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        if stderr.metadata()?.is_file() {
            return Ok(Messages::ToOwnStderr);
        }

        match process_table::descriptor_path(self.watched, 2) {
            Some(stderr_of_script) => {
                descriptor::redirect_stderr(&null)?;
                Ok(Messages::ToPath(stderr_of_script))
            }
            // We can't borrow the script's stderr on this system. Keep our own if it is a terminal.
            // If it is a pipe, we have to do without messages.
            None => {
                if !stderr.is_terminal() {
                    descriptor::redirect_stderr(&null)?;
                }
                Ok(Messages::ToOwnStderr)
            }
        }
    }
}

/// Returns a holder's process name. Process names are limited to 15 bytes, which leaves room for
/// the first five characters of the run ID.
fn process_name(run_id: &str) -> String {
    format!("{NAME_PREFIX}{run_id:.5}")
}

/// Whether process `run` is the background holder for `run_id`, and holds its lock on behalf of
/// this process or one of its ancestors.
pub fn is_for_ancestor(run_id: &str, run: Pid) -> bool {
    process_table::name(run) == Some(process_name(run_id)) && lock_held_for_ancestor(run).is_some()
}

/// Finds the process that holds `lock` on behalf of one of our ancestors, without querying the
/// store.
pub fn find(lock: &str) -> Option<Pid> {
    // A holder is an orphan, so its parent is PID 1 or a subreaper among our ancestors.
    let parents = process_table::ancestors().into_iter().chain([Pid::INIT]);
    let mut candidates = parents.flat_map(process_table::children);
    candidates.find(|&pid| lock_held_for_ancestor(pid).is_some_and(|held| held == lock))
}

/// Returns the name of the lock that `holder` holds, provided that it holds the lock on behalf of
/// this process or one of its ancestors.
fn lock_held_for_ancestor(holder: Pid) -> Option<String> {
    let title = process_table::title(holder)?;
    let (watched, lock) = title.strip_prefix(TITLE_PREFIX)?.split_once(' ')?;
    let watched = Pid::new(watched.parse::<i32>().ok()?)?;

    // Treat PID 1 as an ancestor, because a process started by `docker exec` belongs to the
    // container even though it doesn't descend from PID 1. Accept our own pid too, because bash
    // execs the last command of a script, which then has the script's pid.
    let is_ancestor = process_table::ancestors().contains(&watched)
        || watched == Pid::INIT
        || watched == Pid::current();
    is_ancestor.then(|| lock.to_owned())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseError {
    /// The holder belongs to another user.
    NotPermitted,
    /// The holder is still trying to release the lock.
    TimedOut,
}

/// Sends the script's exit code to a holder, and waits for the holder to release the lock and exit.
/// `busy_limit` is how long the holder may have to wait for its turn at the store.
pub fn release(holder: Pid, exit_code: u8, busy_limit: Duration) -> Result<(), ReleaseError> {
    if process_table::state(holder) == State::Stopped {
        Signal::CONT.send(holder);
    }

    let deadline = Tick::now() + RELEASE_TIMEOUT.saturating_add(busy_limit);
    match process_control::send_with_value(Signal::URG, holder, exit_code) {
        Err(SendError::NotPermitted) => Err(ReleaseError::NotPermitted),
        Err(SendError::NoSuchProcess) => Ok(()),
        Ok(()) if wait_for_exits(&[holder], deadline) => Ok(()),
        Ok(()) => Err(ReleaseError::TimedOut),
    }
}

/// Returns the exit code attached to a signal sent by [`release`], or `None` for any other signal.
pub fn exit_code_in(delivery: Delivery) -> Option<u8> {
    match delivery.signal {
        Signal::URG => u8::try_from(delivery.value?).ok(),
        _ => None,
    }
}
