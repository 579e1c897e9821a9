//! The subcommands.

use clap::Subcommand;

use super::{
    AcquireArgs, CompletionsArgs, ConfigArgs, DoctorArgs, ForgetArgs, HistoryArgs, ListArgs,
    LockArgs, LogArgs, PauseArgs, RefreshArgs, ReleaseArgs, RunArgs, StatsArgs, StatusArgs,
    StopArgs, TokenArgs,
};
use crate::model::LockName;

/// What the user wants tasklock to do.
///
/// To add a subcommand, add a variant here and a topic to [`super::topics::SUBCOMMANDS`]. The
/// subcommand then accepts the store options automatically.
#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Run a command under a lock. This is the default, so the user doesn't have to type `run`.
    #[command(skip)]
    Run(RunArgs),
    Status(StatusArgs),
    #[command(alias = "ls")]
    List(ListArgs),
    History(HistoryArgs),
    Stats(StatsArgs),
    #[command(alias = "unlock")]
    Stop(StopArgs),
    Pause(PauseArgs),
    Resume(LockArgs),
    Forget(ForgetArgs),
    Acquire(AcquireArgs),
    Refresh(RefreshArgs),
    Release(ReleaseArgs),
    Check(TokenArgs),
    Config(ConfigArgs),
    Doctor(DoctorArgs),
    Completions(CompletionsArgs),
    Man,
}

impl Command {
    /// Returns the logging options and the lock name for `run` and `acquire`, and `None` for any
    /// other subcommand.
    pub fn log_args(&self) -> Option<(&LogArgs, &LockName)> {
        match self {
            Command::Run(args) => Some((&args.output.log, &args.name)),
            Command::Acquire(args) => Some((&args.log, &args.name)),
            _ => None,
        }
    }
}
