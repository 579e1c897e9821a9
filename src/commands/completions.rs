//! `tasklock completions`: prints a shell completion script, in case tasklock was installed without
//! one.
//!
//! The scripts are written by hand instead of being generated with clap_complete, because they also
//! complete the names of locks, and the arguments of the command that tasklock runs. They read the
//! subcommands and options from `--help`, so they don't have to change when an option is added.

use anyhow::Result;

use crate::cli::{CompletionsArgs, Shell};
use crate::exit::Code;
use crate::output::stdout::print_verbatim;

pub fn run(args: &CompletionsArgs) -> Result<Code> {
    let script = match args.shell {
        Shell::Bash => include_str!("../../completions/tasklock.bash"),
        Shell::Zsh => include_str!("../../completions/_tasklock"),
        Shell::Fish => include_str!("../../completions/tasklock.fish"),
    };

    print_verbatim(script.trim_end())?;
    Ok(Code::Ok)
}
