//! Lets a subcommand take its lock as `--name backup`, as a run does, instead of as an operand.

use std::ffi::OsStr;

use clap::builder::ArgPredicate;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches};

use super::Command;
use super::options::NAME;
use crate::model::LockName;

/// The clap id of a subcommand's `--name`. The id `name` belongs to the operand.
pub(super) const ID: &str = "name_option";

/// The clap id of `status --late`, with which `status` needs no name.
const LATE: &str = "late";

/// The operand for which `--name` can stand in, if the subcommand has one.
pub(super) fn operand(subcommand: &clap::Command) -> Option<&Arg> {
    let mut operands = subcommand.get_positionals();
    operands.find(|arg| arg.get_id() == NAME.key || arg.get_id() == "pattern")
}

/// Adds `--name` to the definition of a subcommand that takes a lock name.
pub(super) fn declare(subcommand: clap::Command) -> clap::Command {
    let Some(operand) = operand(&subcommand) else {
        return subcommand;
    };
    let option = Arg::new(ID)
        .long(NAME.key)
        .value_name("NAME")
        .action(ArgAction::Append)
        .value_parser(operand.get_value_parser().clone());

    let has_later_operand = subcommand.get_positionals().count() > 1;
    let subcommand = subcommand.allow_missing_positional(has_later_operand);
    let has_late_check = subcommand.get_arguments().any(|arg| arg.get_id() == LATE);
    subcommand.arg(option).mut_args(|arg| {
        if arg.get_id() == NAME.key && has_late_check {
            return arg.required_unless_present_any([ID, LATE]);
        }
        if arg.get_id() != NAME.key || !arg.is_required_set() {
            return arg;
        }

        // The field of a required operand needs some value until `apply` overwrites it.
        arg.required(false)
            .required_unless_present(ID)
            .default_value_if(ID, ArgPredicate::IsPresent, "NAME")
    })
}

/// The values of `--name` and of the operand `operand_id`, in the order in which they were typed.
pub(super) fn values<'a>(matches: &'a ArgMatches, operand_id: &str) -> Vec<&'a OsStr> {
    let mut values = Vec::new();
    for id in [operand_id, ID] {
        if let Ok(Some(raw)) = matches.try_get_raw(id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
        {
            values.extend(matches.indices_of(id).into_iter().flatten().zip(raw));
        }
    }

    values.sort();
    values.into_iter().map(|(_index, value)| value).collect()
}

/// Puts the [`values`], which clap has already validated, into the field of the operand.
pub(super) fn apply(command: &mut Command, values: &[&OsStr]) {
    let mut texts = values.iter().filter_map(|value| value.to_str());
    if let Command::List(args) = command {
        args.pattern = texts.next().map(str::to_owned);
        return;
    }

    let names: Vec<LockName> = texts.filter_map(|text| text.parse().ok()).collect();
    let Some(first) = names.first().cloned() else {
        return;
    };
    match command {
        Command::Status(args) => args.names = names,
        Command::History(args) => args.names = names,
        Command::Stats(args) => args.patterns = names,
        Command::Pause(args) => args.names = names,
        Command::Resume(args) => args.names = names,
        Command::Forget(args) => args.locks.names = names,
        Command::Logs(args) => args.name = first,
        Command::Stop(args) => args.name = first,
        Command::Acquire(args) => args.name = first,
        Command::Refresh(args) => args.token.name = Some(first),
        Command::Release(args) => args.token.name = Some(first),
        Command::Check(args) => args.name = Some(first),
        Command::Config(args) => args.name = Some(first),
        Command::Doctor(args) => args.name = Some(first),
        Command::Run(_) | Command::List(_) | Command::Completions(_) | Command::Man => {}
    }
}
