//! The options for `stop`, `pause`, `resume` and `forget`, which manage locks that the caller
//! doesn't hold.

use std::time::Duration;

use clap::{Args, value_parser};
use jiff::Timestamp;

use crate::cli::time_of_day::Span;
use crate::cli::values::{self, WaitLimit};
use crate::model::LockName;
use crate::model::limits::SLOTS_MAX;

/// The names of the locks to act on. `tasklock resume` takes only these.
#[derive(Clone, Debug, Args)]
pub struct LockArgs {
    /// Lock names, or patterns that match existing locks
    #[arg(id = "name", value_name = "NAME", required = true)]
    pub names: Vec<LockName>,
}

/// The arguments of `tasklock stop`.
#[derive(Clone, Debug, Args)]
pub struct StopArgs {
    /// Lock name, or a pattern such as 'backup-*'
    ///
    /// If NAME contains `*` or `?`, but a lock has exactly that name, `stop` acts only on that lock
    /// instead of treating NAME as a pattern.
    pub name: LockName,

    /// Stop only the holder of slot N
    ///
    /// Otherwise, all holders are stopped, including other users' jobs. `status` shows the slot
    /// numbers.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..i64::from(SLOTS_MAX)))]
    pub slot: Option<u32>,

    /// Free the lock without waiting for its holder
    ///
    /// A running job can then overlap with the next run. Use this option only if the holder can't
    /// respond or can't stop its job, or to free a lock that --min-hold or --cron keeps after the
    /// job has finished.
    #[arg(long)]
    pub force: bool,

    /// Don't ask for confirmation
    ///
    /// At a terminal, `stop` asks first if you give a pattern of lock names or --force. Without a
    /// terminal, it refuses a pattern unless you pass --yes.
    #[arg(short, long)]
    pub yes: bool,

    /// Wait at most DUR for the holder to stop
    ///
    /// After DUR, `stop` exits with 75, but its request remains in effect. By default, there is no
    /// limit.
    #[arg(id = "free_within", short = 'w', long = "wait", value_name = "DUR")]
    #[arg(value_parser = values::wait_limit)]
    wait: Option<WaitLimit>,

    /// Print JSON instead of text
    ///
    /// The output is each lock's status after the stop request, in the format of `status --json`.
    #[arg(long)]
    pub json: bool,
}

impl StopArgs {
    /// How long to wait for the holder to stop.
    pub fn wait_limit(&self) -> WaitLimit {
        self.wait.unwrap_or(WaitLimit::Forever)
    }
}

/// The arguments of `tasklock pause`.
#[derive(Clone, Debug, Args)]
pub struct PauseArgs {
    /// Lock names, or patterns that match existing locks
    ///
    /// A pattern such as 'backup-*' doesn't cover a job that first runs later.
    #[arg(id = "name", value_name = "NAME", required = true)]
    pub names: Vec<LockName>,

    /// Duration or end of the pause, such as 2h or 18:00
    ///
    /// The maximum is 30 days.
    #[arg(value_name = "TIME", value_parser = values::pause_length)]
    until: Span,

    /// Tell others why the locks are paused
    ///
    /// TEXT appears in `status`, and in the messages of blocked runs.
    #[arg(id = "pause_reason", long = "reason", value_name = "TEXT", value_parser = values::public_text())]
    pub reason: Option<String>,

    /// Wait up to DUR for running jobs to finish
    ///
    /// After DUR, `pause` exits with 75 if a job is still running, or if a lock is still reserved
    /// for a CI pipeline's next step (see --step-of). The pause remains in effect.
    ///
    /// So that a typo doesn't look like a finished job, `pause --wait` fails without pausing
    /// anything if a pattern matches no lock, or if it can't read a lock's state. It also refuses an
    /// unknown name that resembles an existing one, or that may come from an unquoted `*` because the
    /// names include every visible file of the current directory.
    #[arg(id = "free_within", short = 'w', long = "wait", value_name = "DUR")]
    #[arg(value_parser = values::wait_limit)]
    wait: Option<WaitLimit>,
}

impl PauseArgs {
    /// The length of a pause that begins at `now`.
    pub fn length(&self, now: Timestamp) -> Duration {
        self.until.after(now)
    }

    /// How long to wait for running jobs to finish, or `None` to return immediately.
    pub fn wait_limit(&self) -> Option<WaitLimit> {
        self.wait
    }
}

/// The arguments of `tasklock forget`.
#[derive(Clone, Debug, Args)]
pub struct ForgetArgs {
    #[command(flatten)]
    pub locks: LockArgs,

    /// Remove only HOST from the locks' records
    ///
    /// tasklock remembers which hosts request each lock, and `tasklock status` reports a host that
    /// has stopped doing so as missing. Use this option after you retire a host, so that the host
    /// is no longer reported.
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,

    /// Let '*' erase the records of all locks
    ///
    /// Without --host, `forget` refuses a name that consists only of stars unless you pass --yes.
    #[arg(short, long)]
    pub yes: bool,
}
