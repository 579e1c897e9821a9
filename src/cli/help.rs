//! Renders `-h`, which fits on one screen, and `--help`, which says what it takes to use each
//! option. The fine print is left to the man page.
//!
//! Be careful when changing the layout of `--help`: the scripts in `completions/` parse everything
//! up to the end of the option list.

use clap::{Arg, Command};

use super::AcquireArgs;
use super::exit_codes::EXIT_CODES;
use super::options::{self, NAME, URL, VERBOSE};
use super::syntax::{RUN_USAGE, Syntax};
use super::topics::{self, ALIASES, SUBCOMMANDS, Topic};
use crate::output::style::{Screen, Tone};

/// The paragraph that explains the placeholder `DUR`.
pub const DURATIONS: &str = "DUR is a duration such as `500ms`, `30s`, `5m`, `1h30m` or `7d`. A \
    number without a unit means seconds.";

/// The paragraph that explains patterns of lock names.
pub const PATTERNS: &str = "In a pattern, `*` matches any text and `?` matches one character. \
    Quote the pattern, so that the shell doesn't expand it. tasklock compares the pattern with the \
    name of every lock that the store knows about. With lock files, that includes a lock that \
    another program, such as flock(1), currently holds.";

const SEE_MAN_PAGE: &str = "For the details and the environment variables, run `tasklock man`.";

/// clap's usual layout without its first blank line, so that the help fits into 24 lines.
const SHORT_LAYOUT_FOR_RUN: &str = "{about}\n{usage-heading} {usage}\n\n{all-args}{after-help}";

const SHORT_NOTES_FOR_RUN: &str = "\
WHEN repeats the five fields of the crontab entry, as in '*/5 * * * *'.
DUR is a duration such as 30s or 5m. The exit code is the command's own, or
75 (skipped), 79 (lock lost), 69 (store unavailable) or 124 (timed out).";

/// Renders `-h` for the main command or a subcommand.
pub fn short_help(syntax: &Syntax) -> String {
    let mut shown = definition_for_help(syntax).mut_args(|arg| {
        if arg.is_positional() {
            return arg;
        }
        let is_hidden = arg.is_hide_set() || !is_common(syntax, arg.get_id().as_str());
        arg.hide(is_hidden)
            .help_heading("Common options (--help shows all)")
    });
    if syntax.is_run() {
        shown = shown
            .help_template(SHORT_LAYOUT_FOR_RUN)
            .after_help(SHORT_NOTES_FOR_RUN);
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
        .mut_args(explain_briefly);

    let mut notes = Vec::new();
    if shown.get_arguments().any(takes_duration) {
        notes.push(format!("Durations:\n{DURATIONS}"));
    }
    if shown.get_positionals().any(takes_pattern) {
        notes.push(format!("Patterns:\n{PATTERNS}"));
    }
    if syntax.is_run() {
        let subcommands = SUBCOMMANDS.map(|(name, topic)| Command::new(name).about(topic.summary));
        let aliases = ALIASES.map(|(alias, summary)| Command::new(alias).about(summary));
        shown = shown
            .override_usage(format!("{RUN_USAGE}\n       tasklock --version"))
            .subcommands(subcommands)
            .subcommands(aliases)
            .subcommand_help_heading("Subcommands")
            .disable_help_subcommand(true);
        notes.push(exit_codes_section());
    }
    notes.push(SEE_MAN_PAGE.to_owned());

    let text = shown
        .after_long_help(notes.join("\n\n"))
        .render_long_help()
        .to_string();

    // Append the examples ourselves, because clap would wrap their commands in a narrow terminal.
    format!("{}\n\n{}", text.trim_end(), examples_section(topic))
}

/// Highlights the headings, the options and the examples in a rendered `help`. clap's own colours wouldn't
/// reach the sections that we add.
pub fn paint(help: &str, screen: Screen) -> String {
    Vec::from_iter(help.lines().map(|line| paint_line(line, screen))).join("\n")
}

fn paint_line(line: &str, screen: Screen) -> String {
    /// Any line with more indent continues a description.
    const OPTION_INDENT: usize = 6;

    let text = line.trim_start();
    let indent = &line[..line.len() - text.len()];
    let (tone, length) = match indent.len() {
        0 if text.starts_with("Usage:") => (Tone::Heading, "Usage:".len()),
        0 if text.ends_with(':') && !text.contains(',') => (Tone::Heading, text.len()),
        1..=OPTION_INDENT if text.starts_with('-') => {
            (Tone::Running, text.find("  ").unwrap_or(text.len()))
        }
        1..=OPTION_INDENT if text.starts_with('#') => (Tone::Faint, text.len()),
        _ => return line.to_owned(),
    };

    let (painted, rest) = text.split_at(length);
    format!("{indent}{}{rest}", screen.paint(tone, painted))
}

/// Returns the clap definition with `--help` and `--version` hidden, because the usage lines of
/// `--help` mention them.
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
    arg.get_value_names()
        .is_some_and(|names| names.first().is_some_and(|name| name == "DUR"))
}

fn takes_pattern(operand: &Arg) -> bool {
    operand
        .get_help()
        .is_some_and(|summary| summary.to_string().contains('*'))
}

/// Reduces the long help of an option to its summary, the paragraph after that, and its environment
/// variable.
fn explain_briefly(arg: Arg) -> Arg {
    let Some(explanation) = arg.get_long_help().map(ToString::to_string) else {
        return arg;
    };

    let mut text = Vec::from_iter(explanation.split("\n\n").take(2)).join("\n\n");
    if let Some(option) = options::with_variable().find(|option| *arg.get_id() == option.key) {
        text += &format!("\n[env: {}]", option.variable());
    }
    arg.long_help(text)
}

/// Lists the exit codes, each with the first sentence of its meaning.
fn exit_codes_section() -> String {
    let mut section = "Exit codes:\nThe command's own exit code, or:".to_owned();
    for (code, meaning) in EXIT_CODES {
        let summary = meaning.split_inclusive(". ").next().unwrap_or(meaning);
        section += &format!("\n  {:<4} {}", code as u8, summary.trim_end());
    }
    section
}

fn examples_section(topic: &Topic) -> String {
    let examples: Vec<_> = topic
        .examples
        .iter()
        .map(|example| format!("  # {}\n  $ {}", example.purpose, example.command))
        .collect();
    format!("Examples:\n{}", examples.join("\n\n"))
}
