//! The arguments of a *run*, which executes a command under a lock: `tasklock --name NAME COMMAND`.

use std::ffi::OsString;

use clap::Args;

use crate::cli::options::{NAME, RunOptions};
use crate::model::LockName;

/// The arguments for running a command under a lock.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Lock")]
#[group(skip)]
pub struct RunArgs {
    /// Name of the lock
    ///
    /// Runs that use the same name and the same store exclude each other. A name is 1 to 200
    /// characters long and can't contain braces or control characters.
    ///
    /// A run holds only one lock, so if you repeat --name, only the last name is used. tasklock
    /// warns about the ignored names if it runs at a terminal or if you pass --verbose. To hold two
    /// locks, nest one tasklock command inside another, and always nest them in the same order to
    /// avoid deadlocks.
    #[arg(id = NAME.key, long = NAME.key, value_name = "NAME")]
    pub name: LockName,

    #[command(flatten)]
    pub options: RunOptions,

    /// The command and its arguments, executed without a shell
    #[arg(required = true, trailing_var_arg = true, hide = true)]
    pub command: Vec<OsString>,
}
