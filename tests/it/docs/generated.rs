//! The man pages and the reference contain sections that are generated from the definitions in
//! `src/cli`. This module decides what those sections say; `roff` and `markdown` format them.

use std::{env, fs};

use clap::{Arg, ArgAction, Command};
use strum::{EnumMessage, IntoEnumIterator};
use tasklock::cli::environment;
use tasklock::cli::exit_codes::{self, EXIT_CODES};
use tasklock::cli::options::{self, FileScope};
use tasklock::cli::topics::{self, Example, SUBCOMMANDS, Topic};
use tasklock::cli::{Syntax, help};
use tasklock::model::EventCode;

use super::{file, markdown, roff, text};

/// A piece of a document. Its text is marked up as in the doc comments of `src/cli`.
pub(super) enum Block {
    Heading(String),
    /// The synopsis of a subcommand.
    Usage(String),
    Paragraph(String),
    /// An option or operand, such as `-w, --wait DUR`, and the paragraphs that explain it.
    Argument(String, Vec<String>),
    /// Terms and their meanings, under the given column titles.
    Table([&'static str; 2], Vec<(String, String)>),
    Examples(&'static [Example]),
}

/// How a file format delimits and displays a generated section.
pub(super) struct Format {
    /// The text before and after a section's name, in the line that opens the section.
    pub opening: (&'static str, &'static str),
    /// The line that closes a section.
    pub closing: &'static str,
    pub render: fn(&[Block]) -> String,
}

const PAGES: [(&str, Format); 3] = [
    ("man/tasklock.1", roff::FORMAT),
    ("man/tasklock.toml.5", roff::FORMAT),
    ("docs/reference.md", markdown::FORMAT),
];

/// These pages have sections that are generated from the option definitions in `src/cli`.
#[test]
fn the_man_pages_and_the_reference_are_up_to_date() {
    for (path, format) in PAGES {
        let current = text(path);
        let expected = regenerate(&current, &format);

        if env::var_os("UPDATE_DOCS").is_some() {
            fs::write(file(path), expected).unwrap();
        } else {
            assert!(
                current == expected,
                "{path} is stale; run: UPDATE_DOCS=1 cargo test --test it docs::generated"
            );
        }
    }
}

/// Returns `page` with fresh content in each of its generated sections.
fn regenerate(page: &str, format: &Format) -> String {
    let (before_name, after_name) = format.opening;
    let mut result = String::new();
    let mut is_generated = false;

    for line in page.lines() {
        if line == format.closing {
            is_generated = false;
        }
        if is_generated {
            continue;
        }
        result += line;
        result += "\n";

        if let Some(rest) = line.strip_prefix(before_name) {
            let name = rest.strip_suffix(after_name).unwrap();
            result += &(format.render)(&section(name));
            is_generated = true;
        }
    }

    assert!(!is_generated, "a generated section is never closed");
    result
}

fn section(name: &str) -> Vec<Block> {
    match name {
        "description" => description(&topics::RUN),
        "examples" => vec![Block::Examples(topics::RUN.examples)],
        "options" => run_options(),
        "subcommands" => subcommands(),
        "exit codes" => exit_codes(),
        "environment" => environment(),
        "keys" => configuration_keys(),
        "events" => events(),
        _ => panic!("there is no generated section named {name:?}"),
    }
}

fn description(topic: &Topic) -> Vec<Block> {
    let paragraphs = topic.description.iter();
    paragraphs.map(|text| paragraph(text)).collect()
}

fn run_options() -> Vec<Block> {
    let run = Syntax::run().definition().clone();

    // Like `--help`, list the groups in the order of their first options.
    let mut headings = Vec::new();
    for heading in documented_options(&run).filter_map(Arg::get_help_heading) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }

    let mut blocks = vec![paragraph(help::DURATIONS)];
    for heading in headings {
        let group = documented_options(&run).filter(|arg| arg.get_help_heading() == Some(heading));
        let noun = if heading.contains(' ') {
            ""
        } else {
            " options"
        };
        blocks.push(Block::Heading(format!("{heading}{noun}")));
        blocks.extend(group.map(argument));
    }
    blocks
}

/// The options that several subcommands have, and that are explained only once.
fn shared_options() -> [Arg; 2] {
    [("list", "color"), ("check", "token")].map(|(subcommand, id)| {
        let syntax = Syntax::subcommand(subcommand).unwrap();
        let mut options = syntax.definition().get_opts();
        options.find(|arg| arg.get_id() == id).unwrap().clone()
    })
}

fn subcommands() -> Vec<Block> {
    let mut blocks = vec![
        paragraph(help::PATTERNS),
        Block::Heading("Options of several subcommands".to_owned()),
    ];
    blocks.extend(shared_options().iter().map(argument));
    for (name, topic) in SUBCOMMANDS {
        blocks.extend(subcommand(name, topic));
    }
    blocks
}

fn subcommand(name: &str, topic: &'static Topic) -> Vec<Block> {
    let command = Syntax::subcommand(name).unwrap().definition().clone();
    let run = Syntax::run().definition().clone();
    let is_store_option =
        |arg: &Arg| options::for_store().any(|option| *arg.get_id() == option.key);
    let shared_options = shared_options();
    let is_explained_above = |arg: &&Arg| {
        let mut above = documented_options(&run).chain(&shared_options);
        above.any(|other| explanation(other) == explanation(arg))
    };
    let (shared, own): (Vec<_>, Vec<_>) = documented_options(&command)
        .filter(|arg| !is_store_option(arg))
        .partition(is_explained_above);

    let mut blocks = vec![
        Block::Heading(format!("tasklock {name}")),
        Block::Usage(usage(&command)),
        Block::Paragraph(format!("{}.", topic.summary)),
    ];
    blocks.extend(description(topic));
    blocks.extend(command.get_positionals().chain(own).map(argument));
    if !shared.is_empty() {
        let names = code_list(shared.into_iter().map(long_name));
        let text = format!("`{name}` also accepts {names}");
        blocks.push(Block::Paragraph(text));
    }
    blocks.push(Block::Examples(topic.examples));
    blocks
}

/// For example, `tasklock pause [OPTIONS] NAME... TIME`.
fn usage(command: &Command) -> String {
    let mut words = vec![format!("tasklock {}", command.get_name())];
    if command.get_opts().next().is_some() {
        words.push("[OPTIONS]".to_owned());
    }

    for operand in command.get_positionals() {
        let mut word = value_name(operand).to_owned();
        if matches!(operand.get_action(), ArgAction::Append) {
            word += "...";
        }
        if !operand.is_required_set() {
            word = format!("[{word}]");
        }
        words.push(word);
    }
    words.join(" ")
}

fn exit_codes() -> Vec<Block> {
    let rows = EXIT_CODES.map(|(code, meaning)| ((code as u8).to_string(), meaning.to_owned()));
    vec![
        paragraph(exit_codes::INTRODUCTION),
        Block::Table(["Code", "Meaning"], rows.to_vec()),
    ]
}

fn events() -> Vec<Block> {
    let rows = EventCode::iter().map(|code| {
        let meaning = code.get_documentation().unwrap();
        (code.as_str().to_owned(), meaning.to_owned())
    });
    vec![Block::Table(["Code", "Meaning"], rows.collect())]
}

fn environment() -> Vec<Block> {
    let option_variables = code_list(options::with_variable().map(|option| option.variable()));
    let table = |variables: &[(&str, &str)]| {
        let rows = variables
            .iter()
            .map(|(name, meaning)| (name.to_string(), meaning.to_string()));
        Block::Table(["Variable", "Meaning"], rows.collect())
    };

    vec![
        Block::Heading("Variables that set options".to_owned()),
        paragraph(environment::OPTIONS_INTRODUCTION),
        Block::Paragraph(option_variables),
        Block::Heading("Variables set for the command".to_owned()),
        paragraph(environment::COMMAND_INTRODUCTION),
        table(&environment::SET_FOR_COMMAND),
        Block::Heading("Variables set for the hook".to_owned()),
        paragraph(environment::HOOK_INTRODUCTION),
        table(&environment::SET_FOR_HOOK),
        Block::Heading("Other variables that tasklock reads".to_owned()),
        table(&environment::ALSO_READ),
    ]
}

fn configuration_keys() -> Vec<Block> {
    let (for_one_lock, for_any_lock): (Vec<_>, Vec<_>) =
        options::keys().partition(|option| option.file_scope == FileScope::OneLock);

    [
        ("Keys for all locks or for a single lock", for_any_lock),
        ("Keys for a single lock only", for_one_lock),
    ]
    .into_iter()
    .flat_map(|(heading, options)| {
        let rows = options
            .into_iter()
            .map(|option| (option.key.to_owned(), format!("{}.", option.summary())));
        [
            Block::Heading(heading.to_owned()),
            Block::Table(["Key", "Meaning"], rows.collect()),
        ]
    })
    .collect()
}

/// The options of `command`, except for the hidden ones that only old scripts use.
fn documented_options(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_opts().filter(|arg| !arg.is_hide_set())
}

fn argument(arg: &Arg) -> Block {
    Block::Argument(synopsis(arg), explanation(arg))
}

/// For example, `-w, --wait DUR` or `--on-lost stop|continue`.
fn synopsis(arg: &Arg) -> String {
    if arg.is_positional() {
        return value_name(arg).to_owned();
    }

    let mut text = match arg.get_short() {
        Some(short) => format!("-{short}, {}", long_name(arg)),
        None => long_name(arg),
    };
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        let names: Vec<_> = values.iter().map(|value| value.get_name()).collect();
        if names.is_empty() {
            text += &format!(" {}", value_name(arg));
        } else {
            text += &format!(" {}", names.join("|"));
        }
    }
    text
}

/// The paragraphs of an argument's doc comment. The first paragraph starts with the summary and
/// ends with the default value.
fn explanation(arg: &Arg) -> Vec<String> {
    let comment = arg.get_long_help().or(arg.get_help()).unwrap().to_string();
    let text = match comment.split_once("\n\n") {
        Some((summary, details)) => format!("{summary}. {details}"),
        None => format!("{comment}."),
    };
    let mut paragraphs: Vec<_> = text.split("\n\n").map(str::to_owned).collect();

    if let [default] = arg.get_default_values()
        && !arg.is_hide_default_value_set()
    {
        paragraphs[0] += &format!(" The default is `{}`.", default.display());
    }
    paragraphs
}

fn long_name(arg: &Arg) -> String {
    format!("--{}", arg.get_long().unwrap())
}

fn value_name(arg: &Arg) -> &str {
    &arg.get_value_names().unwrap()[0]
}

fn paragraph(text: &str) -> Block {
    Block::Paragraph(text.to_owned())
}

/// The names as code, separated by commas and followed by a full stop.
fn code_list(names: impl IntoIterator<Item = String>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| format!("`{name}`")).collect();
    names.join(", ") + "."
}

/// Puts backticks around the options and `TASKLOCK_` variables in `text` that have none yet.
pub(super) fn mark_code(text: &str) -> String {
    let mut parts: Vec<_> = text.split('`').map(str::to_owned).collect();

    // Every other part lies outside backticks.
    for prose in parts.iter_mut().step_by(2) {
        let words: Vec<_> = prose.split(' ').map(mark_word).collect();
        *prose = words.join(" ");
    }
    parts.join("`")
}

fn mark_word(word: &str) -> String {
    let name = word.trim_matches(['(', ')', ',', '.', ';', ':']);
    if name.starts_with("--") || name.starts_with("TASKLOCK_") {
        word.replace(name, &format!("`{name}`"))
    } else {
        word.to_owned()
    }
}
