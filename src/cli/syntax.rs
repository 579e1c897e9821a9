//! Builds the clap definitions for runs and subcommands, and uses them to parse arguments. A *run*
//! is an invocation without a subcommand: `tasklock --name NAME COMMAND`.

use std::ffi::{OsStr, OsString};
use std::sync::{Arc, LazyLock};

use clap::{Arg, ArgAction, ArgGroup, ArgMatches, Args, FromArgMatches, Id, Subcommand};

use super::args::OWN_LOCK;
use super::values::{self, InvalidValue};
use super::{Command, RunArgs, StoreArgs, UsageError, options, topics};

/// The subcommands that don't accept the store options. They don't read any settings, so they work
/// even if the configuration is broken.
const WITHOUT_STORE: [&str; 2] = ["completions", "man"];

const RUN_USAGE: &str = "\
tasklock [OPTIONS] --name NAME [--] COMMAND [ARG]...
       tasklock status|list|history|stats|stop|config|doctor|... [--help]
       tasklock --version";

/// The options and operands accepted by one form of the command line: either a subcommand, or a
/// *run* (`tasklock --name NAME COMMAND`).
///
/// The syntax of a run doesn't include the subcommands, because the first operand of a run is the
/// program to execute: `tasklock --name x status` runs a program called `status`.
#[derive(Clone, Debug)]
pub struct Syntax {
    definition: Arc<clap::Command>,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Run,
    Subcommand,
}

/// Valid arguments, both as typed values and as the user wrote them.
#[derive(Debug)]
pub(super) struct Parsed<T> {
    pub typed: T,
    pub raw: ArgMatches,
}

impl Syntax {
    /// The syntax of `tasklock --name NAME COMMAND`.
    pub fn run() -> Syntax {
        // Startup needs this definition several times, and it is too large to build that often.
        static DEFINITION: LazyLock<Arc<clap::Command>> = LazyLock::new(|| {
            let definition = RunArgs::augment_args(program())
                .version(env!("CARGO_PKG_VERSION"))
                .about(topics::RUN.summary)
                .override_usage(RUN_USAGE);
            Arc::new(definition)
        });

        Syntax {
            definition: Arc::clone(&DEFINITION),
            kind: Kind::Run,
        }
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
        Some(Syntax {
            definition: Arc::new(with_conventions(definition).bin_name(bin_name)),
            kind: Kind::Subcommand,
        })
    }

    /// clap's definition, from which the help and the documentation are generated.
    pub fn definition(&self) -> &clap::Command {
        &self.definition
    }

    pub fn is_run(&self) -> bool {
        self.kind == Kind::Run
    }

    /// The name of the subcommand, or `None` for `tasklock --name NAME COMMAND`.
    pub fn subcommand_name(&self) -> Option<&str> {
        match self.kind {
            Kind::Run => None,
            Kind::Subcommand => Some(self.definition.get_name()),
        }
    }

    pub fn uses_store(&self) -> bool {
        !WITHOUT_STORE.contains(&self.definition.get_name())
    }

    /// The ids of the arguments that a `TASKLOCK_*` environment variable can set.
    pub fn ids_set_by_environment(&self) -> impl Iterator<Item = &str> {
        let general_options = options::with_variable().map(|option| option.id.as_str());

        // Subcommands that act on the caller's own lock, such as `release`, also read TASKLOCK_NAME
        // and TASKLOCK_TOKEN. Only those subcommands define the `OWN_LOCK` group.
        let name_and_token = self
            .definition
            .get_groups()
            .filter(|group| group.get_id() == OWN_LOCK)
            .flat_map(ArgGroup::get_args)
            .map(Id::as_str);
        general_options.chain(name_and_token)
    }

    /// Formats a setting as a command-line argument. For example, the id `ttl` with the text `5m`
    /// becomes `--ttl=5m`. For a positional argument, the result is just `text`.
    ///
    /// Returns `None` if there is nothing to pass, because:
    /// - this syntax has no such option,
    /// - the option is a flag and `text` turns it off, or
    /// - the option is `--verbose`, which only the command line can set.
    ///
    /// Fails if the option is a flag and `text` isn't a boolean.
    pub fn to_argument(&self, id: &str, text: &OsStr) -> Result<Option<OsString>, InvalidValue> {
        let Some(arg) = self
            .definition
            .get_arguments()
            .find(|arg| arg.get_id() == id)
        else {
            return Ok(None);
        };
        let Some(long) = arg.get_long() else {
            return Ok(Some(text.to_owned()));
        };

        let mut argument = OsString::from(format!("--{long}"));
        match arg.get_action() {
            // `--verbose` is the only option that uses `Count`.
            ArgAction::Count => Ok(None),
            ArgAction::SetTrue => Ok(values::boolean(text)?.then_some(argument)),
            _ => {
                argument.push("=");
                argument.push(text);
                Ok(Some(argument))
            }
        }
    }

    /// Parses `args`, which don't include the name of the subcommand.
    pub(super) fn parse(&self, args: &[OsString]) -> Result<Parsed<Command>, UsageError> {
        let Some(name) = self.subcommand_name() else {
            let Parsed { typed, raw } = parse_with(self.definition().clone(), args)?;
            let typed = Command::Run(typed);
            return Ok(Parsed { typed, raw });
        };

        // Parse with the top-level definition rather than `self.definition`, because
        // `Command::from_arg_matches` needs the subcommand's name to pick the enum variant.
        let name_and_args = [&[name.into()], args].concat();
        let explain = |error| UsageError::new(&error, &self.built(), args);
        let mut matches = subcommands()
            .try_get_matches_from(name_and_args)
            .map_err(explain)?;

        let typed = Command::from_arg_matches(&matches).map_err(explain)?;
        let (_name, raw) = matches.remove_subcommand().unwrap_or_default();
        Ok(Parsed { typed, raw })
    }

    /// Parses as much of `args` as possible: any value is accepted, and everything after an unknown
    /// option is ignored. The only errors are clap's requests to print the help or the version.
    pub(super) fn parse_leniently(&self, args: &[OsString]) -> clap::error::Result<ArgMatches> {
        self.with_any_values()
            .ignore_errors(true)
            .try_get_matches_from(args)
    }

    /// A copy of the definition, including the arguments that clap adds automatically, such as
    /// `--help`.
    pub(super) fn built(&self) -> clap::Command {
        let mut definition = self.definition().clone();
        definition.build();
        definition
    }

    /// A copy of the definition in which every argument accepts any value.
    pub(super) fn with_any_values(&self) -> clap::Command {
        self.definition().clone().mut_args(accept_any_value)
    }
}

/// Parses the arguments of `tasklock --name NAME COMMAND`.
pub fn parse_run_args(args: &[OsString]) -> Result<RunArgs, UsageError> {
    parse_with(Syntax::run().definition().clone(), args).map(|parsed| parsed.typed)
}

/// Parses arguments that consist only of store options.
pub fn parse_store_args(args: &[OsString]) -> Result<StoreArgs, UsageError> {
    parse_with(StoreArgs::augment_args(program()), args).map(|parsed| parsed.typed)
}

fn parse_with<T: FromArgMatches>(
    mut definition: clap::Command,
    args: &[OsString],
) -> Result<Parsed<T>, UsageError> {
    let matches = definition.try_get_matches_from_mut(args);
    let explain = |error| UsageError::new(&error, &definition, args);

    let raw = matches.map_err(explain)?;
    let typed = T::from_arg_matches(&raw).map_err(explain)?;
    Ok(Parsed { typed, raw })
}

/// The top-level clap definition with all the subcommands. It leaves out the options for running a
/// command, which are in [`Syntax::run`].
pub(super) fn subcommands() -> clap::Command {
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

fn accept_any_value(arg: Arg) -> Arg {
    if arg.get_action().takes_values() {
        arg.value_parser(clap::value_parser!(OsString))
    } else {
        arg
    }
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
