//! Renders `-h`, which fits on one screen, and `--help`, which explains everything.
//!
//! Be careful when changing the layout of `--help`: the scripts in `completions/` parse everything
//! up to the end of the option list.

use clap::{Arg, Command};

use super::AcquireArgs;
use super::environment::SET_FOR_COMMAND;
use super::exit_codes::{self, EXIT_CODES};
use super::options::{self, NAME, URL, VERBOSE};
use super::syntax::Syntax;
use super::topics::{self, ALIASES, SUBCOMMANDS, Topic};

/// The paragraph that explains the placeholder `DUR`.
pub const DURATIONS: &str = "DUR is a duration such as `500ms`, `30s`, `5m`, `1h30m` or `7d`. A \
    number without a unit means seconds.";

const SHORT_NOTES_FOR_RUN: &str = "\
DUR is a duration such as 30s, 5m or 1h30m.
Exit codes: the command's own, or 75 (skipped), 79 (lock lost),
69 (store unreachable) or 124 (timed out). See --help for the rest.";

/// Renders `-h` for the main command or a subcommand.
pub(super) fn short_help(syntax: &Syntax) -> String {
    let mut shown = definition_for_help(syntax).mut_args(|arg| {
        if arg.is_positional() {
            return arg;
        }
        let is_hidden = arg.is_hide_set() || !is_common(syntax, arg.get_id().as_str());
        arg.hide(is_hidden)
            .help_heading("Common options (--help shows all)")
    });
    if syntax.is_run() {
        shown = shown.after_help(SHORT_NOTES_FOR_RUN);
    }

    shown.render_help().to_string()
}

/// Renders `--help` for the main command or a subcommand.
pub(super) fn long_help(syntax: &Syntax) -> String {
    let topic = syntax.subcommand_name().and_then(topics::find);
    let topic = topic.unwrap_or(&topics::RUN);
    let description = format!("{}\n\n{}", topic.summary, topic.description.join("\n\n"));
    let mut shown = definition_for_help(syntax)
        .long_about(description)
        .mut_args(mention_variable);

    let mut notes = Vec::new();
    if shown.get_arguments().any(takes_duration) {
        notes.push(format!("Durations:\n{DURATIONS}"));
    }
    if syntax.is_run() {
        let subcommands = SUBCOMMANDS.map(|(name, topic)| Command::new(name).about(topic.summary));
        let aliases = ALIASES.map(|(alias, summary)| Command::new(alias).about(summary));
        shown = shown
            .subcommands(subcommands)
            .subcommands(aliases)
            .subcommand_help_heading("Subcommands")
            .disable_help_subcommand(true);
        notes.extend([exit_codes_section(), environment_section()]);
    }

    let text = shown
        .after_long_help(notes.join("\n\n"))
        .render_long_help()
        .to_string();

    // Append the examples ourselves, because clap would wrap their commands in a narrow terminal.
    format!("{}\n\n{}", text.trim_end(), examples_section(topic))
}

/// Returns the clap definition with `--help` and `--version` hidden, because the usage line already
/// mentions them.
fn definition_for_help(syntax: &Syntax) -> Command {
    let mut definition = syntax.definition().clone();
    definition.build();
    definition.mut_args(|arg| match arg.get_id().as_str() {
        "help" | "version" => arg.hide(true),
        _ => arg,
    })
}

/// Whether `-h` shows the option with this id.
fn is_common(syntax: &Syntax, id: &str) -> bool {
    let is_common_for_run =
        id == NAME.key || options::find(id).is_some_and(|option| option.is_common);
    match syntax.subcommand_name() {
        None => is_common_for_run,
        Some("acquire") => {
            AcquireArgs::COMMON.contains(&id) || (is_common_for_run && id != VERBOSE.key)
        }
        Some(_) => id == URL.key || !options::for_store().any(|option| option.key == id),
    }
}

fn takes_duration(arg: &Arg) -> bool {
    let is_duration = arg
        .get_value_names()
        .is_some_and(|names| names.first().is_some_and(|name| name == "DUR"));
    is_duration && !arg.is_hide_set()
}

/// Appends `[env: TASKLOCK_…]` to the long help of an option that has an environment variable.
fn mention_variable(arg: Arg) -> Arg {
    let Some(option) = options::with_variable().find(|option| *arg.get_id() == option.key) else {
        return arg;
    };
    let Some(explanation) = arg.get_long_help() else {
        return arg;
    };

    let text = format!("{explanation}\n\n[env: {}]", option.variable());
    arg.long_help(text)
}

fn exit_codes_section() -> String {
    let mut section = format!("Exit codes:\n{}", exit_codes::INTRODUCTION);
    for (code, meaning) in EXIT_CODES {
        section += &entry(&(code as u8).to_string(), meaning);
    }
    section
}

fn environment_section() -> String {
    let mut section = "Environment variables set for the command:".to_owned();
    for (name, meaning) in SET_FOR_COMMAND {
        section += &entry(name, meaning);
    }
    section
}

/// Formats a term and its meaning with the same indentation as an option. clap preserves this
/// indentation when it wraps long lines.
fn entry(term: &str, meaning: &str) -> String {
    format!("\n  {term}\n          {meaning}")
}

fn examples_section(topic: &Topic) -> String {
    let examples: Vec<_> = topic
        .examples
        .iter()
        .map(|example| format!("  # {}\n  $ {}", example.purpose, example.command))
        .collect();
    format!("Examples:\n{}", examples.join("\n\n"))
}
