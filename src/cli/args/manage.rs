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
    /// Lock names, or patterns such as 'backup-*'
    ///
    /// In a pattern, `*` matches any text and `?` matches one character. Patterns match only locks
    /// that already have a record in the store.
    #[arg(id = "name", value_name = "NAME", required = true)]
    pub names: Vec<LockName>,
}

/// The arguments of `tasklock stop`.
#[derive(Clone, Debug, Args)]
pub struct StopArgs {
    /// Lock name, or a pattern such as 'backup-*'
    ///
    /// A pattern selects every held lock that matches it. If a lock has exactly the given name,
    /// only that lock is selected.
    pub name: LockName,

    /// Stop only the holder of slot N
    ///
    /// If a lock has several holders (--slots), `stop` normally stops all of them, including other
    /// users' jobs. `tasklock status NAME` shows the slot numbers.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(..i64::from(SLOTS_MAX)))]
    pub slot: Option<u32>,

    /// Free the lock without waiting for its holder
    ///
    /// The holder's command may keep running until the holder notices, so it can overlap with the
    /// next run. Use this option only to end a minimum hold early, or to free a lock whose holder
    /// can't respond or can't stop its job, such as an abandoned lock from `tasklock acquire --ttl`.
    #[arg(long)]
    pub force: bool,

    /// Don't ask for confirmation
    ///
    /// At a terminal, `stop` asks for confirmation if you give a pattern or pass --force. Without
    /// a terminal it can't ask, so a pattern requires --yes.
    #[arg(short, long)]
    pub yes: bool,

    /// Wait at most DUR for the holder to stop
    ///
    /// By default, `stop` waits as long as it takes. If the holder still has the lock after DUR,
    /// `stop` exits with 75, but the request to stop remains in effect.
    #[arg(id = "free_within", short = 'w', long = "wait", value_name = "DUR")]
    #[arg(value_parser = values::wait_limit)]
    wait: Option<WaitLimit>,

    // For old scripts: ask the holder to stop, and exit with 0 immediately.
    #[arg(long, hide = true, conflicts_with = "force")]
    no_wait: bool,

    /// Print JSON instead of text
    ///
    /// The resulting state of each lock is printed as one JSON object per line, as in `tasklock
    /// status --json`.
    #[arg(long)]
    pub json: bool,
}

impl StopArgs {
    /// Whether `stop` should wait for the holder after asking it to stop.
    pub fn waits_for_holder(&self) -> bool {
        !self.no_wait
    }

    /// How long to wait for the holder to stop.
    pub fn wait_limit(&self) -> WaitLimit {
        self.wait.unwrap_or(WaitLimit::Forever)
    }
}

/// The arguments of `tasklock pause`.
#[derive(Clone, Debug, Args)]
pub struct PauseArgs {
    #[command(flatten)]
    pub locks: LockArgs,

    /// Duration or end of the pause, such as 2h or 18:00
    ///
    /// A pause can last at most 30 days, so that a forgotten pause can't block a job forever.
    #[arg(value_name = "TIME", value_parser = values::pause_length)]
    until: Span,

    /// Tell others why the locks are paused
    ///
    /// The text appears in `tasklock status` and in the message of every run that the pause blocks.
    #[arg(id = "pause_reason", long = "reason", value_name = "TEXT", value_parser = values::public_text())]
    pub reason: Option<String>,

    /// Wait up to DUR for running jobs to finish
    ///
    /// By default, `pause` returns immediately, even if jobs are still running. With this option,
    /// it exits with 0 once those jobs have finished, or with 75 if one is still running after DUR.
    /// The pause remains in effect either way. A lock that is reserved for the next step of a
    /// pipeline (--step-of) counts as a running job.
    ///
    /// A mistyped name would make `pause --wait` succeed while the real job is still running. To
    /// prevent that, `pause --wait` checks the names first. If a pattern matches nothing, an
    /// unknown name resembles an existing lock, or one of the locks can't be read, it fails and
    /// pauses nothing.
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
    /// tasklock remembers which hosts request each lock and reports those that stop doing so. After
    /// you retire a host, use this option so that it is no longer reported as missing. All other
    /// records are kept.
    #[arg(long, value_name = "HOST")]
    pub host: Option<String>,

    // For old scripts, and ignored because `forget` doesn't ask for confirmation.
    #[arg(short, long, hide = true)]
    yes: bool,
}
