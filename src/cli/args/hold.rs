//! The options of the subcommands that let a script hold a lock: `acquire`, `refresh`, `release`
//! and `check`.

use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use crate::cli::options::{
    CONFLICT_EXIT_CODE, ChildArgs, InvalidOption, LogArgs, NAME, RawValues, TOKEN, WaitArgs,
};
use crate::cli::values;
use crate::model::{LockName, Token};

/// The clap group for the name and token of a lock that the caller holds, as in `tasklock check`.
/// These arguments default to `TASKLOCK_NAME` and `TASKLOCK_TOKEN`.
pub(in crate::cli) const OWN_LOCK: &str = "own_lock";

/// The clap id of `--while`.
const PROCESS: &str = "process";

/// The clap id of `--ttl`. The `ttl` setting is meant for runs, so it must not apply here.
const LEASE: &str = "lease";

/// The arguments of `tasklock acquire`.
#[derive(Clone, Debug, Args)]
pub struct AcquireArgs {
    /// Name of the lock to acquire
    pub name: LockName,

    /// Hold the lock until process PID exits
    ///
    /// In a shell script, pass `$$` to lock the rest of the script. A background process named
    /// `lock-holder` keeps the lock until the script exits or calls `tasklock release`. If the lock
    /// is lost, `lock-holder` stops the script.
    #[arg(id = PROCESS, long = "while", value_name = "PID")]
    #[arg(conflicts_with_all = [LEASE, TOKEN.key, "format", "json"])]
    pub process: Option<i32>,

    /// Hold the lock for DUR and print a token
    ///
    /// Use this option instead of --while when no single process lives for the whole job. Nothing
    /// renews the lock automatically, so it expires after DUR unless you renew it with `tasklock
    /// refresh`. This option requires Redis.
    #[arg(id = LEASE, long = "ttl", value_name = "DUR", value_parser = values::at_least_a_second)]
    #[arg(required_unless_present = PROCESS)]
    pub ttl: Option<Duration>,

    /// Use T as the token instead of a random one
    ///
    /// Choosing the token yourself saves you from passing the output of `acquire` to later steps. A
    /// token is 8 to 128 letters, digits, dots, underscores or hyphens. Keep it secret, because
    /// anyone who has it can release the lock. Don't reuse a token, because the store refuses it
    /// for up to an hour after the release.
    ///
    /// If T already holds the lock, `acquire` renews the lease with the new --ttl. Even a call that
    /// fails may have done so, and it frees the lock only if it can't print the token. So if you
    /// repeat `acquire`, call `tasklock release` at the end even after a failure.
    #[arg(long, value_name = "T")]
    pub token: Option<Token>,

    #[command(flatten)]
    pub wait: WaitArgs,

    /// Exit with N if the lock is held or paused
    ///
    /// The exit codes for errors, such as an unreachable store, don't change.
    #[arg(id = CONFLICT_EXIT_CODE.key, short = 'E', long = CONFLICT_EXIT_CODE.key)]
    #[arg(value_name = "N", default_value = CONFLICT_EXIT_CODE.default)]
    pub conflict_exit_code: u8,

    #[command(flatten)]
    pub child: ChildArgs,

    #[command(flatten)]
    pub log: LogArgs,

    /// How to print the token
    ///
    /// The `plain` format prints the secret token, a space, and the fencing token (a number that
    /// increases with each holder). The `json` format prints one object. The `env` format prints
    /// assignments to TASKLOCK_NAME, TASKLOCK_TOKEN and TASKLOCK_FENCE, which you can pass to
    /// `export` or append to `$GITHUB_ENV`.
    #[arg(long, value_name = "FORMAT", default_value = "plain")]
    pub format: HoldFormat,

    /// Print the token as JSON
    ///
    /// This is shorthand for `--format json`.
    #[arg(long, conflicts_with = "format")]
    pub json: bool,
}

impl AcquireArgs {
    /// The ids of the options that `acquire -h` shows, apart from those that it shares with a run.
    pub(in crate::cli) const COMMON: [&str; 2] = [PROCESS, LEASE];

    /// Takes the options that `acquire` shares with a run from `values`.
    pub(in crate::cli) fn read_settings(
        &mut self,
        values: &impl RawValues,
    ) -> Result<(), InvalidOption> {
        self.wait = WaitArgs::read(values)?;
        self.conflict_exit_code = CONFLICT_EXIT_CODE.read(values, value_parser!(u8))?;
        self.child = ChildArgs::read(values)?;
        self.log = LogArgs::read(values)?;
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum HoldFormat {
    Plain,
    Json,
    Env,
}

/// The arguments that identify a lock held by the caller. `tasklock check` takes only these.
#[derive(Clone, Debug, Args)]
#[group(id = OWN_LOCK)]
pub struct TokenArgs {
    /// Name of the lock
    ///
    /// If you omit the name, it is taken from the TASKLOCK_NAME environment variable.
    pub name: Option<LockName>,

    /// Token printed by tasklock acquire
    ///
    /// If you omit this option, the token is taken from the TASKLOCK_TOKEN environment variable. A
    /// script that used `acquire --while` doesn't need a token.
    #[arg(long, value_name = "T")]
    pub token: Option<Token>,
}

impl TokenArgs {
    pub(in crate::cli) fn read(values: &impl RawValues) -> Result<TokenArgs, InvalidOption> {
        Ok(TokenArgs {
            name: NAME.read(values, LockName::from_str)?,
            token: TOKEN.read(values, Token::from_str)?,
        })
    }
}

/// The arguments of `tasklock refresh`.
#[derive(Clone, Debug, Args)]
pub struct RefreshArgs {
    /// Make the lock expire DUR from now
    ///
    /// By default, the lock is renewed for the ttl that was last given to `acquire` or `refresh`.
    #[arg(id = LEASE, long = "ttl", value_name = "DUR", value_parser = values::at_least_a_second)]
    pub ttl: Option<Duration>,

    #[command(flatten)]
    pub token: TokenArgs,
}

/// The arguments of `tasklock release`.
#[derive(Clone, Debug, Args)]
pub struct ReleaseArgs {
    /// Record N as the exit code of the work
    ///
    /// The code appears in the lock's history, where 0 counts as a success and anything else as a
    /// failure. Without this option, tasklock normally records a success. However, work that
    /// someone had asked to stop doesn't count as a success.
    #[arg(long, value_name = "N")]
    pub exit_code: Option<u8>,

    /// Free the reservation of this pipeline
    ///
    /// Use this option when a pipeline was cancelled or rejected between two steps. Pass the ID
    /// that its steps passed to --step-of. No token is needed. `release` exits with 0 even if
    /// nothing is reserved for ID, and with 75 while a step of that pipeline is running. It never
    /// frees a lock that someone else holds or has reserved, and it doesn't record a success.
    #[arg(long, value_name = "ID", value_parser = values::pipeline_id, conflicts_with = "exit_code")]
    pub step_of: Option<String>,

    #[command(flatten)]
    pub token: TokenArgs,
}
