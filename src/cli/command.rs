//! The subcommands.

use clap::Subcommand;

use super::options::{InvalidOption, RawValues, RunOptions};
use super::{
    AcquireArgs, CompletionsArgs, ConfigArgs, DoctorArgs, ForgetArgs, HistoryArgs, ListArgs,
    LockArgs, LogArgs, LogsArgs, PauseArgs, RefreshArgs, ReleaseArgs, RunArgs, StatsArgs,
    StatusArgs, StopArgs, TokenArgs,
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
    Logs(LogsArgs),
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
    /// Takes each option that files or environment variables can set from `values`, which must
    /// include the command line's own values. A subcommand reads only the options that it has.
    pub fn with_settings(mut self, values: &impl RawValues) -> Result<Command, InvalidOption> {
        match &mut self {
            Command::Run(args) => args.options = RunOptions::read(values)?,
            Command::Acquire(args) => args.read_settings(values)?,
            Command::Refresh(RefreshArgs { token, .. })
            | Command::Release(ReleaseArgs { token, .. })
            | Command::Check(token) => *token = TokenArgs::read(values)?,
            _ => {}
        }
        Ok(self)
    }

    /// The lock that a run or `acquire` tries to acquire, or `None` for any other subcommand.
    pub fn acquired_lock(&self) -> Option<&LockName> {
        self.log_args().map(|(_, name)| name)
    }

    /// Returns the logging options and the lock name for `run` and `acquire`, and `None` for any
    /// other subcommand.
    pub fn log_args(&self) -> Option<(&LogArgs, &LockName)> {
        match self {
            Command::Run(args) => Some((&args.options.log, &args.name)),
            Command::Acquire(args) => Some((&args.log, &args.name)),
            _ => None,
        }
    }
}
