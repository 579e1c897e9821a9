//! What can go wrong with lock files, and how each error is worded for the user.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use crate::model::{Holder, StoreError, StoreErrorKind};
use crate::sys::file::Problem;
use crate::sys::{Pid, process_table};
use crate::text::printable;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {}: {}", printable::path(.path), describe_io_error(*.action, .source))]
    Io {
        action: Action,
        path: PathBuf,
        source: io::Error,
    },

    #[error(
        "{} is a symbolic link: delete it, or choose another directory with --url local:/dir",
        printable::path(.0)
    )]
    SymbolicLink(PathBuf),

    #[error(
        "{} belongs to another user, or others can write to it: choose a directory with --url \
         local:/dir",
        printable::path(.0)
    )]
    DirectoryNotPrivate(PathBuf),

    #[error("{} is corrupt: fix its last line, or delete the file", printable::path(.0))]
    CorruptState(PathBuf),

    #[error("another process keeps {} locked{}", printable::path(.path), name_process(*.process))]
    StateLocked { path: PathBuf, process: Option<Pid> },

    #[error(
        "too many runs are using {} at once: start fewer together, or raise --store-timeout",
        printable::path(.0)
    )]
    StateBusy(PathBuf),

    #[error("{}", StoreError::needs_upgrade(.name))]
    NeedsUpgrade { name: String },

    #[error(
        "cannot stop {holder}: only its own user, root, and the owner of {} can",
        printable::path(.directory)
    )]
    MayNotStop {
        holder: Box<Holder>,
        directory: PathBuf,
    },

    #[error(
        "cannot ask the run to stop: the file system of {} does not support symbolic links; stop \
         the run yourself, or free the lock with --force",
        printable::path(.directory)
    )]
    StopUnsupported { directory: PathBuf },

    /// A run unlocked its lock file, but couldn't write its result to the state file.
    #[error(transparent)]
    NotRecorded(Box<Error>),
}

impl Error {
    pub fn io(action: Action, path: &Path, source: io::Error) -> Error {
        Error::Io {
            action,
            path: path.to_owned(),
            source,
        }
    }

    pub fn kind(&self) -> StoreErrorKind {
        match self {
            Error::Io { source, .. } => kind_of_io_error(source),
            Error::SymbolicLink(_)
            | Error::DirectoryNotPrivate(_)
            | Error::CorruptState(_)
            | Error::NeedsUpgrade { .. } => StoreErrorKind::Misconfigured,
            Error::StateLocked { .. } => StoreErrorKind::Unavailable,
            Error::StateBusy(_) => StoreErrorKind::Busy,
            Error::MayNotStop { .. } | Error::StopUnsupported { .. } => StoreErrorKind::Denied,
            Error::NotRecorded(_) => StoreErrorKind::NotRecorded,
        }
    }
}

impl From<Error> for StoreError {
    fn from(error: Error) -> StoreError {
        StoreError {
            is_about_one_lock: matches!(error, Error::NeedsUpgrade { .. }),
            ..StoreError::new(error.kind(), error.to_string())
        }
    }
}

fn describe_io_error(action: Action, error: &io::Error) -> String {
    let advice = match (action, error.kind()) {
        (_, io::ErrorKind::ReadOnlyFilesystem) => {
            "; choose a writable directory with --url local:/DIR"
        }
        // On many distributions, only root can write to /run/lock.
        (Action::Create, io::ErrorKind::PermissionDenied) => {
            "; to share locks between users, create a directory for their group \
             (sudo install -d -m 2770 -g GROUP /DIR), and give all of them --url local:/DIR"
        }
        _ => "",
    };
    printable::io_error(error) + advice
}

/// Returns the clause that tells the user which process is in the way, if that is known.
fn name_process(process: Option<Pid>) -> String {
    let Some(pid) = process else {
        return String::new();
    };

    let mut clause = format!(": pid {}", pid.get());
    if let Some(name) = process_table::name(pid) {
        clause += &format!(" ({})", printable::escape(&name));
    }
    if process_table::state(pid) == process_table::State::Stopped {
        clause += " is suspended; resume it or kill it";
    }
    clause
}

fn kind_of_io_error(error: &io::Error) -> StoreErrorKind {
    match Problem::of(error) {
        Problem::AccessDenied | Problem::NotPermitted => StoreErrorKind::Denied,
        Problem::BadPath | Problem::Unsupported => StoreErrorKind::Misconfigured,
        Problem::Stale | Problem::NotOpenForWriting | Problem::Other => StoreErrorKind::Unavailable,
    }
}

/// What tasklock was trying to do with a file when an I/O error occurred.
#[derive(Clone, Copy, Debug)]
pub enum Action {
    Create,
    Delete,
    Examine,
    List,
    Lock,
    Open,
    Read,
    Replace,
    UseDirectory,
    Write,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Action::Create => "create",
            Action::Delete => "delete",
            Action::Examine => "examine",
            Action::List => "list",
            Action::Lock => "lock",
            Action::Open => "open",
            Action::Read => "read",
            Action::Replace => "replace",
            Action::UseDirectory => "use the lock directory",
            Action::Write => "write",
        })
    }
}

/// Adds the action and the path to an I/O error.
pub trait IoContext<T> {
    fn context(self, action: Action, path: &Path) -> Result<T>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, action: Action, path: &Path) -> Result<T> {
        self.map_err(|source| Error::io(action, path, source))
    }
}
