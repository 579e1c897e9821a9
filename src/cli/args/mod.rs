//! The arguments of a run and of each subcommand.
//!
//! The options that files and environment variables can set are declared in [`super::options`], and
//! are flattened into these structs. The other fields exist only on the command line.
//!
//! An argument whose clap id is the key of such an option counts as that option, as `doctor --ttl`
//! does. An argument that merely has the same name, such as `stop --wait`, needs an id of its own.
//!
//! A field's doc comment is the option's documentation. `-h` shows the first paragraph, `--help` the
//! first two, and the man page and `docs/reference.md` all of them. Write names of options and
//! environment variables as they are, and put commands, values and paths in backticks.
//!
//! Start with `run.rs`. The subcommands are grouped by purpose in the other files.

mod hold;
mod inspect;
mod manage;
mod run;
mod setup;

pub(super) use self::hold::OWN_LOCK;
pub use self::hold::{AcquireArgs, HoldFormat, RefreshArgs, ReleaseArgs, TokenArgs};
pub use self::inspect::{
    DisplayArgs, HistoryArgs, HistoryFormat, ListArgs, ListFormat, LogsArgs, StatsArgs, StatsOrder,
    StatusArgs,
};
pub use self::manage::{ForgetArgs, LockArgs, PauseArgs, StopArgs};
pub use self::run::RunArgs;
pub use self::setup::{CompletionsArgs, ConfigArgs, DoctorArgs, Shell};
