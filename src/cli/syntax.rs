//! Builds the clap definitions for runs and subcommands, and uses them to parse arguments. A *run*
//! is an invocation without a subcommand: `tasklock --name NAME COMMAND`.

use std::ffi::{OsStr, OsString};
use std::sync::LazyLock;

use clap::{ArgAction, ArgMatches, Args, FromArgMatches, Subcommand};

use super::args::OWN_LOCK;
use super::options::{self, RunOption};
use super::scan::Scan;
use super::{Command, RunArgs, StoreArgs, UsageError, name_option, topics, usage};

/// The subcommands that don't accept the store options. They don't read any settings, so they work
/// even if the configuration is broken.
const WITHOUT_STORE: [&str; 2] = ["completions", "man"];

pub(super) const RUN_USAGE: &str = "\
tasklock [OPTIONS] --name NAME [--] COMMAND [ARG]...
       tasklock [OPTIONS] --name NAME -c TEXT
       tasklock status|list|history|logs|stop|pause|config|doctor|... [--help]";

/// The options and operands accepted by one form of the command line: either a subcommand, or a
/// *run* (`tasklock --name NAME COMMAND`).
///
/// The syntax of a run doesn't include the subcommands, because the first operand of a run is the
/// program to execute: `tasklock --name x status` runs a program called `status`.
#[derive(Debug)]
pub struct Syntax {
    /// The definition plus the options that the help leaves out: clap's own, such as `--help`, and
    /// the `--name` of a subcommand. Building or cloning it takes a noticeable part of a short run.
    parser: clap::Command,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Run,
    Subcommand { definition: Box<clap::Command> },
}

/// Valid arguments, both as typed values and as the user wrote them.
#[derive(Debug)]
pub(super) struct Parsed {
    pub typed: Command,
    pub raw: ArgMatches,
}

impl Syntax {
    /// The syntax of `tasklock --name NAME COMMAND`.
    pub fn run() -> Syntax {
        Syntax::new(run_definition(), Kind::Run)
    }

    /// The syntax of the subcommand with this name or alias, if there is such a subcommand.
    pub fn subcommand(name: impl AsRef<OsStr>) -> Option<Syntax> {
        // A run normally starts with an option, which can't be a subcommand. Return early for it,
        // because building the definitions of all the subcommands is slow.
        if name.as_ref().as_encoded_bytes().starts_with(b"-") {
            return None;
        }

        let definition = subcommands().find_subcommand(name)?.clone();
        let bin_name = format!("tasklock {}", definition.get_name());
        let definition = Box::new(with_conventions(definition).bin_name(bin_name));
        let parser = name_option::declare(clap::Command::clone(&definition));
        Some(Syntax::new(parser, Kind::Subcommand { definition }))
    }

    fn new(mut parser: clap::Command, kind: Kind) -> Syntax {
        parser.build();
        Syntax { parser, kind }
    }

    /// clap's definition, from which the help and the documentation are generated.
    pub fn definition(&self) -> &clap::Command {
        // An ordinary run never gets here, so it doesn't pay for this second copy.
        static RUN: LazyLock<clap::Command> = LazyLock::new(run_definition);

        match &self.kind {
            Kind::Run => &RUN,
            Kind::Subcommand { definition } => definition,
        }
    }

    pub fn is_run(&self) -> bool {
        matches!(self.kind, Kind::Run)
    }

    /// The name of the subcommand, or `None` for `tasklock --name NAME COMMAND`.
    pub fn subcommand_name(&self) -> Option<&str> {
        match self.kind {
            Kind::Run => None,
            Kind::Subcommand { .. } => Some(self.parser.get_name()),
        }
    }

    pub fn uses_store(&self) -> bool {
        !WITHOUT_STORE.contains(&self.parser.get_name())
    }

    /// The options whose `TASKLOCK_*` environment variables are read.
    pub fn variables(&self) -> impl Iterator<Item = &'static RunOption> {
        let mut groups = self.parser.get_groups();
        let acts_on_own_lock = groups.any(|group| group.get_id() == OWN_LOCK);
        let name_and_token = acts_on_own_lock.then_some([&options::NAME, &options::TOKEN]);
        options::with_variable().chain(name_and_token.into_iter().flatten())
    }

    /// Parses `args`, which don't include the name of the subcommand.
    pub(super) fn parse(&mut self, args: &[OsString]) -> Result<Parsed, UsageError> {
        match self.kind {
            Kind::Run => self.parse_run(args),
            Kind::Subcommand { .. } => self.parse_subcommand(args),
        }
    }

    fn parse_run(&mut self, args: &[OsString]) -> Result<Parsed, UsageError> {
        let matches = self.parser.try_get_matches_from_mut(args);

        let explain = |error| UsageError::new(&error, &self.parser, args);
        let raw = matches.map_err(explain)?;
        let typed = Command::Run(RunArgs::from_arg_matches(&raw).map_err(explain)?);
        Ok(Parsed { typed, raw })
    }

    fn parse_subcommand(&self, args: &[OsString]) -> Result<Parsed, UsageError> {
        let explain = |error| UsageError::new(&error, &self.parser, args);

        // `Command::from_arg_matches` needs the subcommand's name to pick the enum variant.
        let name_and_args = [&[self.parser.get_name().into()], args].concat();
        let mut matches = program()
            .subcommand(self.parser.clone())
            .try_get_matches_from(name_and_args)
            .map_err(explain)?;
        let mut typed = Command::from_arg_matches(&matches).map_err(explain)?;
        let (_name, raw) = matches.remove_subcommand().unwrap_or_default();

        if let Some(operand) = name_option::operand(self.definition()) {
            let names = name_option::values(&raw, operand.get_id().as_str());
            if let (ArgAction::Set, [_, extra, ..]) = (operand.get_action(), &names[..]) {
                return Err(usage::extra_name(extra, self.definition()));
            }
            name_option::apply(&mut typed, &names);
        }
        Ok(Parsed { typed, raw })
    }

    pub(super) fn scan(&self, args: &[OsString]) -> Scan {
        Scan::new(&self.parser, args)
    }
}

fn run_definition() -> clap::Command {
    RunArgs::augment_args(program())
        .version(env!("CARGO_PKG_VERSION"))
        .about(topics::RUN.summary)
        .override_usage(RUN_USAGE)
}

/// The top-level clap definition with all the subcommands. It leaves out the options for running a
/// command, which are in [`Syntax::run`].
fn subcommands() -> clap::Command {
    let program = Command::augment_subcommands(program()).disable_help_subcommand(true);

    program.mut_subcommands(|mut subcommand| {
        if !WITHOUT_STORE.contains(&subcommand.get_name()) {
            subcommand = StoreArgs::augment_args(subcommand);
        }
        match topics::find(subcommand.get_name()) {
            Some(topic) => subcommand.about(topic.summary),
            None => subcommand,
        }
    })
}

fn program() -> clap::Command {
    with_conventions(clap::Command::new("tasklock"))
}

/// Applies the parser settings common to tasklock and all its subcommands.
fn with_conventions(definition: clap::Command) -> clap::Command {
    definition
        .no_binary_name(true)
        // If an option is repeated, the last value counts, as with flock(1).
        .args_override_self(true)
        .max_term_width(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subcommand_has_a_topic() {
        let program = subcommands();
        let names: Vec<_> = program
            .get_subcommands()
            .map(clap::Command::get_name)
            .collect();
        assert_eq!(names, topics::SUBCOMMANDS.map(|(name, _)| name));
    }
}
