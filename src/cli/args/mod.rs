//! The definition of every option and operand.
//!
//! Adding a field to [`RunArgs`], or to a struct flattened into it, creates both a command-line
//! option and a configuration key. [`super::options`] lists the exceptions.
//!
//! A setting from a file or the environment applies to every subcommand that has an argument with
//! the same clap id. Some arguments have an explicit id to opt out of this. For example, a lock's
//! `wait` setting must not affect `tasklock stop --wait`.
//!
//! A field's doc comment is the option's documentation. `-h` shows the first paragraph, while
//! `--help`, the man page and `docs/reference.md` show all of it. Write names of options and
//! environment variables as they are, and put commands, values and paths in backticks.

mod hold;
mod inspect;
mod manage;
mod run;
mod setup;
mod shared;
mod store;

pub use self::hold::{AcquireArgs, HoldFormat, RefreshArgs, ReleaseArgs, TokenArgs};
pub use self::inspect::{
    DisplayArgs, HistoryArgs, HistoryFormat, ListArgs, ListFormat, StatsArgs, StatsOrder,
    StatusArgs,
};
pub use self::manage::{ForgetArgs, LockArgs, PauseArgs, StopArgs};
pub use self::run::{OutputArgs, RunArgs, ScheduleArgs};
pub use self::setup::{CompletionsArgs, ConfigArgs, DoctorArgs, Shell};
pub use self::shared::{ChildArgs, LogArgs, WaitArgs};
pub use self::store::StoreArgs;

/// The clap group for the name and token of a lock that the caller holds, as in `tasklock check`.
/// These arguments default to `TASKLOCK_NAME` and `TASKLOCK_TOKEN`, which tasklock sets for the
/// command it runs. Subcommands without this group ignore both variables, because a command that
/// runs under one lock often inspects or acquires another.
pub(super) const OWN_LOCK: &str = "own_lock";
