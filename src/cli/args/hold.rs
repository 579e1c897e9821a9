//! The options of the subcommands that let a script hold a lock: `acquire`, `refresh`, `release`
//! and `check`.

use std::str::FromStr;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};

use crate::cli::options::{
    CONFLICT_EXIT_CODE, ChildArgs, InvalidOption, LogArgs, NAME, RawValues, TOKEN, TTL, WaitArgs,
};
use crate::cli::values;
use crate::model::{LockName, Token};

/// The clap group for the name and token of a lock that the caller holds, as in `tasklock check`.
/// These arguments default to `TASKLOCK_NAME` and `TASKLOCK_TOKEN`.
pub(in crate::cli) const OWN_LOCK: &str = "own_lock";

/// The clap id of `--while`.
const PROCESS: &str = "process";

/// The clap id of `refresh --ttl`. The `ttl` setting is meant for runs, so it must not apply here.
const LEASE: &str = "lease";

/// The arguments of `tasklock acquire`.
#[derive(Clone, Debug, Args)]
pub struct AcquireArgs {
    /// Name of the lock to acquire
    pub name: LockName,

    /// Hold the lock until process PID exits
    ///
    /// In a shell script, pass `$$`. A background process named `lock-holder` keeps the lock, and
    /// stops the script if the lock is lost.
    #[arg(id = PROCESS, long = "while", value_name = "PID")]
    #[arg(conflicts_with_all = [TOKEN.key, "format", "json"])]
    pub process: Option<i32>,

    /// Lock for DUR; print a token and a fencing token
    ///
    /// The first word is the token, a secret that proves to `refresh`, `check` and `release` that you
    /// hold the lock. The lock expires unless you renew it with `tasklock refresh`. Holding a lock by
    /// token requires Redis, and --ttl has to be on the command line, not in a configuration file.
    /// With --while, a background process renews the lock for you, so nothing is printed, and DUR
    /// only limits how long the lock stays held if the host crashes.
    #[arg(id = TTL.key, long = "ttl", value_name = "DUR", value_parser = values::at_least_a_second)]
    #[arg(required_unless_present = PROCESS)]
    pub ttl: Option<Duration>,

    /// Use T as the token instead of a random one
    ///
    /// T has 8 to 128 letters, digits, dots, underscores or hyphens. Keep T secret, because it
    /// proves that you hold the lock. Don't reuse T, because the store refuses it for up to an hour
    /// after you release the lock.
    ///
    /// If T already holds the lock, running `acquire` again with T renews the lock. Even if that
    /// second `acquire` exits with an error, it may have renewed the lock, so you still have to
    /// call `release`. Otherwise the lock may stay held until it expires.
    #[arg(long, value_name = "T")]
    pub token: Option<Token>,

    #[command(flatten)]
    pub wait: WaitArgs,

    /// Exit with N if the lock is held or paused
    ///
    /// A script takes 0 to mean that it holds the lock, so `acquire` ignores `conflict-exit-code = 0`
    /// in a configuration file, and refuses `-E 0` with --while. The exit codes for errors don't change.
    #[arg(id = CONFLICT_EXIT_CODE.key, short = 'E', long = CONFLICT_EXIT_CODE.key)]
    #[arg(value_name = "N", default_value = CONFLICT_EXIT_CODE.default)]
    pub conflict_exit_code: u8,

    #[command(flatten)]
    pub child: ChildArgs,

    #[command(flatten)]
    pub log: LogArgs,

    /// How to print the token
    ///
    /// `plain` prints the secret token, a space and the fencing token, which is a number that grows
    /// with each new holder. `env` prints assignments to TASKLOCK_NAME, TASKLOCK_TOKEN and
    /// TASKLOCK_FENCE.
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
    pub(in crate::cli) const COMMON: [&str; 2] = [PROCESS, TTL.key];

    /// Takes the options that `acquire` shares with a run from `values`.
    pub(in crate::cli) fn read_settings(
        &mut self,
        values: &impl RawValues,
    ) -> Result<(), InvalidOption> {
        self.wait = WaitArgs::read(values)?;

        // The field already has the value of `-E` or the default, so only a configured 0 is ignored.
        let conflict_exit_code: u8 = CONFLICT_EXIT_CODE.read(values, value_parser!(u8))?;
        if conflict_exit_code != 0 {
            self.conflict_exit_code = conflict_exit_code;
        }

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
    /// The default is the value of the environment variable TASKLOCK_NAME.
    pub name: Option<LockName>,

    /// The first word that tasklock acquire printed
    ///
    /// This token is a secret that proves that you hold the lock. By default, it comes from the
    /// environment variable TASKLOCK_TOKEN. A script that took the lock with `acquire --while`
    /// needs no token.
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
    /// The default is the --ttl with which the lock was acquired or last renewed.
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
    /// `tasklock history` shows N as the result of the script that held the lock. If someone has
    /// asked the script to stop, as with `tasklock stop`, the run doesn't count as a failure,
    /// whatever N is. Without --exit-code, `tasklock release` records the run as stopped if the
    /// script was asked to stop, and otherwise as a success.
    #[arg(long, value_name = "N")]
    pub exit_code: Option<u8>,

    /// Free a lock reserved for pipeline ID
    ///
    /// Use this option if a CI pipeline is cancelled while the lock is reserved for its next step.
    /// You don't need --token, and tasklock doesn't record a success for the pipeline. `release`
    /// exits with 0 even if nothing is reserved for ID, and with 75 while a step of that pipeline
    /// is running.
    #[arg(long, value_name = "ID", value_parser = values::pipeline_id, conflicts_with = "exit_code")]
    pub step_of: Option<String>,

    #[command(flatten)]
    pub token: TokenArgs,
}
