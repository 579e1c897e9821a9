//! The options of a *run*, which is `tasklock --name NAME COMMAND`. Configuration files and
//! environment variables can set most of them, and subcommands share some.
//!
//! Each option is declared once, with its help, its parser and its properties. The command line,
//! the configuration keys, the environment variables and the documentation are all derived from
//! that declaration. `declaration.rs` explains the syntax and the properties.
//!
//! In the help, write names of options and environment variables as they are, and put commands,
//! values and paths in backticks.
//!
//! Start with `run.rs`, which has most of the options.

mod declaration;
mod run;
mod shared;
mod store;

use clap::Args;

pub use self::declaration::{FileScope, InvalidOption, RawValues, RunOption, ValueKind, Writers};
pub use self::run::*;
pub use self::shared::*;
pub use self::store::*;

/// The name of the lock: `--name` in a run, and an operand of most subcommands.
///
/// tasklock sets `TASKLOCK_NAME` and `TASKLOCK_TOKEN` for its command, so only the subcommands that
/// act on the caller's own lock, such as `check`, read those two variables. Other subcommands ignore
/// them, because a command that runs under one lock often inspects or acquires another.
pub static NAME: RunOption = RunOption::new("name").kind(ValueKind::Identifier);

/// `--token`, which only subcommands have.
pub static TOKEN: RunOption = RunOption::new("token").kind(ValueKind::Token);

/// The options that normally only serve monitoring, so that a mistake in them mustn't stop a job.
/// `config/monitoring.rs` has the exception.
pub static FOR_MONITORING: [&RunOption; 3] = [&SCHEDULE, &LATE_AFTER, &NOTIFY_INTERVAL];

/// The parsed value of every option of a run.
#[derive(Clone, Debug, Args)]
#[group(skip)]
pub struct RunOptions {
    #[command(flatten)]
    pub wait: WaitArgs,
    #[command(flatten)]
    pub locking: LockingArgs,
    #[command(flatten)]
    pub schedule: ScheduleArgs,
    #[command(flatten)]
    pub child: ChildArgs,
    #[command(flatten)]
    pub launch: LaunchArgs,
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub output: OutputArgs,
    #[command(flatten)]
    pub log: LogArgs,
}

impl RunOptions {
    pub fn read(values: &impl RawValues) -> Result<RunOptions, InvalidOption> {
        Ok(RunOptions {
            wait: WaitArgs::read(values)?,
            locking: LockingArgs::read(values)?,
            schedule: ScheduleArgs::read(values)?,
            child: ChildArgs::read(values)?,
            launch: LaunchArgs::read(values)?,
            store: StoreArgs::read(values)?,
            output: OutputArgs::read(values)?,
            log: LogArgs::read(values)?,
        })
    }
}

/// The options in [`RunOptions`], in the order of the help.
pub fn all() -> impl Iterator<Item = &'static RunOption> {
    let groups = [
        WaitArgs::OPTIONS,
        LockingArgs::OPTIONS,
        ScheduleArgs::OPTIONS,
        ChildArgs::OPTIONS,
        LaunchArgs::OPTIONS,
        StoreArgs::OPTIONS,
        OutputArgs::OPTIONS,
        LogArgs::OPTIONS,
    ];
    groups.into_iter().flatten().copied()
}

/// Looks up an option by its name without the dashes, such as `kill-after`.
pub fn find(key: &str) -> Option<&'static RunOption> {
    all().find(|option| option.key == key)
}

/// The options that a configuration file can set.
pub fn keys() -> impl Iterator<Item = &'static RunOption> {
    all().filter(|option| option.file_scope != FileScope::Nowhere)
}

/// The options that an environment variable can set.
pub fn with_variable() -> impl Iterator<Item = &'static RunOption> {
    all().filter(|option| option.has_variable)
}

/// The options that select the store and say how to connect to it.
pub fn for_store() -> impl Iterator<Item = &'static RunOption> {
    StoreArgs::OPTIONS.iter().copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Syntax;
    use crate::exit::Code;

    #[test]
    fn every_option_of_the_command_line_is_listed() {
        let run = Syntax::run();
        let options = run.definition().get_arguments();
        let names = Vec::from_iter(options.filter_map(clap::Arg::get_long));
        let listed = [&NAME].into_iter().chain(all());
        assert_eq!(names, Vec::from_iter(listed.map(|option| option.key)));
    }

    #[test]
    fn a_skipped_run_exits_with_the_documented_code() {
        let code = (Code::Skipped as u8).to_string();
        assert_eq!(CONFLICT_EXIT_CODE.default, Some(code.as_str()));
    }
}
