//! Writes the sections of the manual that come from the definitions in `src/cli`.

use clap::{Arg, ArgAction, Command};
use strum::{EnumMessage, IntoEnumIterator};
use tasklock::cli::environment;
use tasklock::cli::exit_codes::{self, EXIT_CODES};
use tasklock::cli::options::{self, FileScope};
use tasklock::cli::topics::{self, Example, SUBCOMMANDS, Topic};
use tasklock::cli::{Syntax, help};
use tasklock::model::EventCode;

use super::slug;

/// A piece of a document. Its text is marked up as in the doc comments of `src/cli`.
enum Block {
    Heading(String),
    /// The synopsis of a subcommand.
    Usage(String),
    Paragraph(String),
    /// An option or operand, such as `-w, --wait DUR`, and the paragraphs that explain it.
    Argument(String, Vec<String>),
    /// Terms, which are already Markdown, and their meanings, under the given column titles.
    Table([&'static str; 2], Vec<(String, String)>),
    Examples(&'static [Example]),
}

/// The Markdown of the generated section with this `name`.
pub(super) fn markdown(name: &str) -> String {
    Vec::from_iter(section(name).iter().map(render)).join("\n\n")
}

fn render(block: &Block) -> String {
    match block {
        Block::Heading(title) => format!("### {title}"),
        Block::Usage(usage) => format!("Usage: `{usage}`"),
        Block::Paragraph(text) => mark_code(text),
        Block::Argument(synopsis, paragraphs) => {
            let paragraphs: Vec<_> = paragraphs.iter().map(|text| mark_code(text)).collect();
            format!("#### `{synopsis}`\n\n{}", paragraphs.join("\n\n"))
        }
        Block::Table([term_title, meaning_title], rows) => {
            let mut table = format!("| {term_title} | {meaning_title} |\n|---|---|");
            for (term, meaning) in rows {
                table += &format!("\n| {term} | {} |", mark_code(meaning));
            }
            table
        }
        Block::Examples(examples) => {
            let examples = examples
                .iter()
                .map(|example| format!("# {}\n{}", example.purpose, example.command));
            format!("```bash\n{}\n```", Vec::from_iter(examples).join("\n\n"))
        }
    }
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
    for heading in run.get_opts().filter_map(Arg::get_help_heading) {
        if !headings.contains(&heading) {
            headings.push(heading);
        }
    }

    let mut blocks = vec![paragraph(help::DURATIONS)];
    for heading in headings {
        let group = run
            .get_opts()
            .filter(|arg| arg.get_help_heading() == Some(heading));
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
        let mut above = run.get_opts().chain(&shared_options);
        above.any(|other| explanation(other) == explanation(arg))
    };
    let (shared, own): (Vec<_>, Vec<_>) = command
        .get_opts()
        .filter(|arg| !is_store_option(arg))
        .partition(is_explained_above);

    let mut blocks = vec![
        Block::Heading(format!("tasklock {name}")),
        Block::Usage(usage(&command)),
        Block::Paragraph(format!(
            "{}. {}",
            topic.summary,
            topic.description.join("\n\n")
        )),
    ];
    if !shared.is_empty() {
        let links = Vec::from_iter(shared.into_iter().map(link));
        let text = format!("`{name}` also accepts {}.", links.join(", "));
        blocks.push(Block::Paragraph(text));
    }
    blocks.push(Block::Examples(topic.examples));
    blocks.extend(command.get_positionals().chain(own).map(argument));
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
    let rows = EXIT_CODES.map(|(code, meaning)| (format!("`{}`", code as u8), meaning.to_owned()));
    vec![
        paragraph(exit_codes::INTRODUCTION),
        Block::Table(["Code", "Meaning"], rows.to_vec()),
    ]
}

fn events() -> Vec<Block> {
    let rows = EventCode::iter().map(|code| {
        let meaning = code.get_documentation().unwrap();
        (format!("`{}`", code.as_str()), meaning.to_owned())
    });
    vec![Block::Table(["Code", "Meaning"], rows.collect())]
}

fn environment() -> Vec<Block> {
    let option_variables = code_list(options::with_variable().map(|option| option.variable()));
    let table = |variables: &[(&str, &str)]| {
        let rows = variables
            .iter()
            .map(|(name, meaning)| (format!("`{name}`"), meaning.to_string()));
        Block::Table(["Variable", "Meaning"], rows.collect())
    };

    vec![
        Block::Heading("Variables that set options".to_owned()),
        Block::Paragraph(format!(
            "Each of these environment variables sets the option of the same name: {option_variables}"
        )),
        paragraph(environment::RULES_FOR_OPTIONS),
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
    let run = Syntax::run();
    let (for_one_lock, for_any_lock): (Vec<_>, Vec<_>) =
        options::keys().partition(|option| option.file_scope == FileScope::OneLock);

    [
        ("Keys for all locks or for a single lock", for_any_lock),
        ("Keys for a single lock only", for_one_lock),
    ]
    .into_iter()
    .flat_map(|(heading, options)| {
        let rows = options.into_iter().map(|option| {
            let mut args = run.definition().get_opts();
            let arg = args.find(|arg| *arg.get_id() == option.key).unwrap();
            let value = if arg.get_action().takes_values() {
                value_name(arg)
            } else {
                "true"
            };
            let key = format!("[`{} = {value}`](reference.md#{})", option.key, anchor(arg));
            (key, format!("{}.", option.summary()))
        });
        [
            Block::Heading(heading.to_owned()),
            Block::Table(["Key", "Meaning"], rows.collect()),
        ]
    })
    .collect()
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

fn link(arg: &Arg) -> String {
    format!("[`{}`](#{})", long_name(arg), anchor(arg))
}

fn anchor(arg: &Arg) -> String {
    slug(&synopsis(arg))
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
fn mark_code(text: &str) -> String {
    let mut parts: Vec<_> = text.split('`').map(str::to_owned).collect();

    // Every other part lies outside backticks.
    for prose in parts.iter_mut().step_by(2) {
        *prose = prose.split_inclusive([' ', '\n']).map(mark_word).collect();
    }
    parts.join("`")
}

fn mark_word(word: &str) -> String {
    let name = word.trim_end().trim_matches(['(', ')', ',', '.', ';', ':']);
    if name.starts_with("--") || name.starts_with("TASKLOCK_") {
        word.replace(name, &format!("`{name}`"))
    } else {
        word.to_owned()
    }
}
