//! The arguments of a *run*, which executes a command under a lock: `tasklock --name NAME COMMAND`.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::Args;

use crate::cli::options::{COMMAND, NAME, RunOptions};
use crate::cli::topics;
use crate::model::{Failure, FailureKind, LockName};
use crate::output::shell::Suggestion;
use crate::text::shell;

/// The arguments for running a command under a lock.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Lock")]
#[group(skip)]
pub struct RunArgs {
    /// Name of the lock
    ///
    /// Runs with the same name and the same store exclude each other. A name has 1 to 200
    /// characters, and no braces or control characters.
    ///
    /// To hold two locks, run one tasklock inside another, and take the locks in the same order in
    /// every job.
    #[arg(id = NAME.key, long = NAME.key, value_name = "NAME")]
    pub name: LockName,

    #[command(flatten)]
    pub options: RunOptions,

    /// The command and its arguments, executed without a shell
    #[arg(value_name = "COMMAND", trailing_var_arg = true, hide = true)]
    #[arg(required_unless_present = COMMAND.key, conflicts_with = COMMAND.key)]
    argv: Vec<OsString>,
}

impl RunArgs {
    /// The program to execute, followed by its arguments. The list is never empty.
    pub fn argv(&self) -> Vec<OsString> {
        match self.shell_text() {
            Some(text) => vec![user_shell(), "-c".into(), text.to_owned()],
            None => self.argv.clone(),
        }
    }

    /// The text of `-c`, which may contain secrets.
    pub fn shell_text(&self) -> Option<&OsStr> {
        self.options.launch.shell_text.as_deref()
    }

    /// Whether the text of `-c` runs several commands.
    pub fn is_compound(&self) -> bool {
        self.shell_text()
            .is_some_and(|text| !shell::is_single_command(&text.to_string_lossy()))
    }

    /// The program that `status` and the history show for this run.
    pub fn shown_program(&self) -> OsString {
        let Some(text) = self.shell_text() else {
            return without_arguments(&self.argv[0]);
        };
        shell::first_program(&text.to_string_lossy()).map_or_else(user_shell, OsString::from)
    }

    /// Adds a hint to `failure` if the program wasn't found and has the name of a subcommand, as in
    /// `tasklock --name backup status`.
    pub fn suggest_subcommand(&self, failure: &mut Failure) {
        let [program, args @ ..] = &self.argv[..] else {
            return;
        };
        let program = program.to_string_lossy();
        let is_subcommand = topics::find(&program).is_some() || program == "unlock";
        if failure.kind != FailureKind::CommandNotFound || !is_subcommand {
            return;
        }

        // The arguments aren't repeated, because they may include a token.
        let rest = if args.is_empty() { "" } else { " …" };
        let command = Suggestion::for_lock(&program, self.name.as_str());
        failure.message += &format!("; did you mean {command}{rest}?");
    }
}

/// The shell for `-c`. sudo and systemd set SHELL to the user's login shell, which for a service
/// account is a program that runs nothing.
fn user_shell() -> OsString {
    const NOT_SHELLS: [&str; 3] = ["nologin", "false", "true"];

    let shell = env::var_os("SHELL").unwrap_or_default();
    match Path::new(&shell).file_name() {
        Some(name) if !NOT_SHELLS.map(OsStr::new).contains(&name) => shell,
        _ => "/bin/sh".into(),
    }
}

/// Cuts off the arguments of a command that was quoted as a whole by mistake, as in `'db -pSECRET'`.
fn without_arguments(program: &OsStr) -> OsString {
    match program.to_string_lossy().split_once(char::is_whitespace) {
        Some((first_word, _)) if !Path::new(program).exists() => first_word.into(),
        _ => program.to_owned(),
    }
}
