//! The arguments that the user typed, before any settings from files or the environment are added.
//!
//! A *run* is an invocation without a subcommand: `tasklock --name NAME PROGRAM [ARG]...`.

use std::ffi::{OsStr, OsString};
use std::slice;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches};

use super::options::{self, NAME, RawValues, RunOption, TOKEN};
use super::time_of_day::Span;
use super::{Command, Syntax, UsageError, guess, help, legacy, usage};
use crate::output::tokens::Tokens;

/// The optional `run` keyword: `tasklock run --name …` is equivalent to `tasklock --name …`.
const RUN: &str = "run";

/// clap's id for the trailing `PROGRAM [ARG]...`, which is the command to run under the lock.
const COMMAND: &str = super::RunArgs::ARGV;

/// A command line, which may be invalid.
///
/// We parse as much of an invalid command line as we can, because it may still contain `--help`, or
/// a `--log-format` that applies to the error message.
#[derive(Debug)]
pub struct CommandLine {
    syntax: Syntax,
    /// The arguments, without the name of the subcommand.
    args: Vec<OsString>,
    /// The raw argument values, as far as they could be parsed.
    matches: ArgMatches,
    /// The typed arguments, or the reason why clap rejected them.
    command: Result<Command, UsageError>,
    /// The output of `--help`, `-h` or `--version`, if one of them was given.
    help: Option<String>,
    /// The error to report if the first operand looks like a mistyped subcommand rather than a
    /// program.
    unknown_subcommand: Option<UsageError>,
}

/// An option or operand on the command line.
#[derive(Debug)]
pub struct GivenArg<'a> {
    pub id: &'a str,
    /// The values as they were typed. An option that takes no value has the value `true`.
    pub values: Vec<&'a OsStr>,
    is_operand: bool,
}

/// Two different names from a repeated `--name`: the last one, which is used, and an earlier one,
/// which is ignored.
#[derive(Debug)]
pub struct IgnoredName {
    pub locked: String,
    pub ignored: String,
}

impl CommandLine {
    /// Works out which subcommand `args` invoke, and parses them. `args` must not include the
    /// program name. Errors are reported later, by [`CommandLine::parse`].
    pub fn new(args: &[OsString]) -> CommandLine {
        let Some((first, rest)) = args.split_first() else {
            return CommandLine::with_syntax(Syntax::run(), Vec::new());
        };
        if first == "help" {
            return CommandLine::new(&[rest, &["--help".into()]].concat());
        }
        if first == RUN {
            return CommandLine::with_syntax(Syntax::run(), rest.to_vec());
        }
        if let Some(syntax) = Syntax::subcommand(first) {
            let args = rest.iter().filter_map(name_as_operand).collect();
            return CommandLine::with_syntax(syntax, args);
        }

        let run = CommandLine::with_syntax(Syntax::run(), args.to_vec());
        match run.with_subcommand_first() {
            Some(reordered) => CommandLine::new(&reordered),
            None => CommandLine {
                unknown_subcommand: run.find_unknown_subcommand(),
                ..run
            },
        }
    }

    fn with_syntax(syntax: Syntax, args: Vec<OsString>) -> CommandLine {
        let (command, raw) = match syntax.parse(&args) {
            Ok(parsed) => (Ok(parsed.typed), Ok(parsed.raw)),
            Err(error) => (Err(error), syntax.parse_leniently(&args)),
        };
        let (matches, help) = match raw {
            Ok(matches) => (matches, None),
            Err(request) => (
                ArgMatches::default(),
                Some(render_help_or_version(&request, &syntax, &args)),
            ),
        };
        CommandLine {
            syntax,
            args,
            matches,
            command,
            help,
            unknown_subcommand: None,
        }
    }

    /// Moves the subcommand in front of the options, so `--url URL list` becomes `list --url URL`.
    /// Returns `None` if the first operand is a program to run: either it doesn't name a
    /// subcommand, or it comes after `--name` or `--`.
    fn with_subcommand_first(&self) -> Option<Vec<OsString>> {
        let (options, subcommand, rest) = self.split_at_possible_subcommand()?;
        if subcommand != RUN && Syntax::subcommand(subcommand).is_none() {
            return None;
        }
        Some([slice::from_ref(subcommand), options, rest].concat())
    }

    /// Returns an error if `--name` is missing and the first operand looks like a mistyped
    /// subcommand.
    fn find_unknown_subcommand(&self) -> Option<UsageError> {
        let (options, word, rest) = self.split_at_possible_subcommand()?;
        let word = word.to_str().filter(|word| guess::is_word(word))?;
        let suggestion = guess::subcommand(word);

        // If the word resembles no subcommand, assume it's a program when it follows options or is
        // followed by `--name`.
        let has_late_name = rest.iter().any(|arg| usage::is_option(arg, "--name"));
        if suggestion.is_none() && (!options.is_empty() || has_late_name) {
            return None;
        }
        Some(usage::unknown_subcommand(word, suggestion))
    }

    /// Returns the options before the first operand, that operand, and the arguments after it.
    /// Returns `None` if there is no operand, or if `--name` or `--` shows that the operand is a
    /// program.
    fn split_at_possible_subcommand(&self) -> Option<(&[OsString], &OsString, &[OsString])> {
        let (options, command) = self.split_at_command();
        let (first, rest) = command.split_first()?;

        let is_run = !self.lock_names().is_empty() || options.ends_with(&["--".into()]);
        (!is_run).then_some((options, first, rest))
    }

    pub fn syntax(&self) -> &Syntax {
        &self.syntax
    }

    /// The text to print if `--help`, `-h` or `--version` was given. In that case, tasklock does
    /// nothing else.
    pub fn help(&self) -> Option<&str> {
        self.help.as_deref()
    }

    /// Parses the command line on its own, without any settings from elsewhere.
    pub fn parse(&self) -> Result<Command, UsageError> {
        self.refuse_common_mistakes()?;
        self.command.clone()
    }

    /// Reports the mistakes that we can explain better than clap.
    fn refuse_common_mistakes(&self) -> Result<(), UsageError> {
        for arg in self.own_args().iter().filter(|arg| arg.is_operand) {
            for operand in &arg.values {
                usage::refuse_typographic_dash(operand, &self.args)?;
            }
        }
        if let Some(error) = &self.unknown_subcommand {
            return Err(error.clone());
        }
        if self.is_pause_without_time() {
            return Err(usage::missing_pause_time());
        }
        Ok(())
    }

    /// Whether this is `pause NAME` without a time. clap would mistake the lone operand for the time,
    /// and report a misleading error.
    fn is_pause_without_time(&self) -> bool {
        if self.syntax.subcommand_name() != Some("pause") {
            return false;
        }

        let operands = [self.values(NAME.key), self.values("until")].concat();
        let [operand] = operands[..] else {
            return false;
        };
        operand.to_string_lossy().parse::<Span>().is_err()
    }

    /// The raw value of each option that was given. Of several lock names, this includes the first.
    ///
    /// An invalid run also yields the options that follow an unknown option, because it has to
    /// overwrite its `--report` whatever the mistake is.
    pub fn option_values(&self) -> Vec<(&'static RunOption, OsString)> {
        let mut recovered = None;
        if self.syntax.is_run() && self.command.is_err() {
            let known = self.syntax.without_unknown_options(&self.args);
            recovered = self.syntax.parse_leniently(&known).ok();
        }
        let matches = recovered.as_ref().unwrap_or(&self.matches);

        let options = options::all().chain([&NAME, &TOKEN]);
        let given = options.filter_map(|option| Some((option, matches.raw(option)?)));
        given.collect()
    }

    /// The options and operands that were given to tasklock itself. They include the name of the
    /// program to run, but not that program's arguments.
    pub fn own_args(&self) -> Vec<GivenArg<'_>> {
        let mut given = Vec::new();
        for arg in self.syntax.definition().get_arguments() {
            let id = arg.get_id().as_str();
            let mut values = self.values(id);
            if values.is_empty() {
                continue;
            }
            if id == COMMAND {
                values.truncate(1);
            }

            given.push(GivenArg {
                id,
                values,
                is_operand: arg.is_positional(),
            });
        }
        given
    }

    /// The lock names or patterns that were given.
    pub fn lock_names(&self) -> Vec<&OsStr> {
        self.values(NAME.key)
    }

    /// The lock tokens that messages must not reveal: the value of `--token`, and any argument that
    /// looks like a generated token, because the user may have passed a token in the wrong place.
    ///
    /// A valid run or `acquire` creates the lock that it names, so there such an argument is a name.
    pub fn tokens(&self) -> Tokens {
        let mut tokens = match self.parse() {
            Ok(Command::Run(_) | Command::Acquire(_)) => Tokens::default(),
            _ => Tokens::probably_in(self.args.iter().map(|arg| arg.to_string_lossy())),
        };
        for token in self.values(TOKEN.key) {
            tokens.add(&token.to_string_lossy());
        }
        tokens
    }

    /// Whether `--url` was given more than once.
    pub fn has_several_urls(&self) -> bool {
        let (options, _) = self.split_at_command();
        legacy::has_several_urls(options)
    }

    /// If `--name` was repeated with different values, returns the name that is used and one of the
    /// ignored names. Always returns `None` for a subcommand.
    pub fn ignored_name(&self) -> Option<IgnoredName> {
        if !self.syntax.is_run() {
            return None;
        }

        // clap normally keeps only the last `--name`, so parse again and collect all of them.
        let definition = self.syntax.with_any_values();
        let keep_all_names = definition.mut_arg(NAME.key, |name| name.action(ArgAction::Append));
        let matches = keep_all_names.try_get_matches_from(&self.args).ok()?;

        let mut names = matches.get_raw(NAME.key)?;
        let locked = names.next_back()?;
        let ignored = names.find(|name| *name != locked)?;
        Some(IgnoredName {
            locked: locked.to_string_lossy().into_owned(),
            ignored: ignored.to_string_lossy().into_owned(),
        })
    }

    /// Splits the arguments into tasklock's own arguments and the trailing `PROGRAM [ARG]...`. The
    /// second part is empty if there is no program to run.
    fn split_at_command(&self) -> (&[OsString], &[OsString]) {
        // clap takes everything from the program name onward as the command, so it is a suffix of
        // `args`.
        let command = self.values(COMMAND);
        self.args.split_at(self.args.len() - command.len())
    }

    /// The values that were typed for the argument `id`. Default values don't count.
    fn values(&self, id: &str) -> Vec<&OsStr> {
        match self.matches.try_get_raw(id) {
            Ok(Some(values)) if self.matches.value_source(id) == Some(ValueSource::CommandLine) => {
                values.collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Converts `--name` to a positional argument, so that `status --name backup` works like
/// `status backup`. Returns `NAME` for `--name=NAME`, `None` for a bare `--name`, and any other
/// argument unchanged.
fn name_as_operand(arg: &OsString) -> Option<OsString> {
    match arg.to_str() {
        Some("--name") => None,
        Some(text) => Some(text.strip_prefix("--name=").unwrap_or(text).into()),
        None => Some(arg.clone()),
    }
}

/// Renders the help or the version. clap signals the request for either as an error.
fn render_help_or_version(request: &clap::Error, syntax: &Syntax, args: &[OsString]) -> String {
    let text = match request.kind() {
        ErrorKind::DisplayHelp if args.iter().any(|arg| arg == "--help") => help::long_help(syntax),
        ErrorKind::DisplayHelp => help::short_help(syntax),
        _ => request.to_string(),
    };
    text.trim_end().to_owned()
}
