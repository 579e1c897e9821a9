//! The arguments that the user typed, before any settings from files or the environment are added.
//!
//! A *run* is an invocation without a subcommand: `tasklock --name NAME PROGRAM [ARG]...`.

use std::ffi::{OsStr, OsString};

use super::options::{self, COMMAND, DRY_RUN, NAME, RawValues, RunOption, TOKEN, ValueKind};
use super::scan::{Operand, Scan};
use super::syntax::Parsed;
use super::time_of_day::Span;
use super::{Command, Syntax, UsageError, background, guess, help, leniency, name_option, usage};
use crate::model::Fence;
use crate::output::tokens::Tokens;
use crate::text::secrets::redact;

/// The optional `run` keyword: `tasklock run --name …` is equivalent to `tasklock --name …`.
const RUN: &str = "run";

const ONE_STORE: &str = "a lock is in one store, so keep only one";

/// The options whose last value must not simply win, because the user expects every value to count.
/// Each has the advice for that user.
static UNREPEATABLE: [(&RunOption, &str); 6] = [
    (
        &NAME,
        "to hold both locks, write tasklock --name A -- tasklock --name B -- COMMAND",
    ),
    (&options::URL, ONE_STORE),
    (&options::URL_FILE, ONE_STORE),
    (&options::KEY_PREFIX, ONE_STORE),
    (&options::ONCE_KEY, "join them into one key"),
    (
        &options::CRON,
        "list all times in one value, as in '0 6,18 * * *'",
    ),
];

/// A command line, which may be invalid.
#[derive(Debug)]
pub struct CommandLine {
    syntax: Syntax,
    /// The arguments, without the name of the subcommand.
    args: Vec<OsString>,
    scan: Scan,
    parsed: Result<Parsed, UsageError>,
    /// The output of `--help`, `-h` or `--version`, if one of them was given.
    help: Option<String>,
}

impl CommandLine {
    /// Works out which subcommand `args` invoke, and parses them. `args` must not include the
    /// program name. Errors are reported later, by [`CommandLine::parse`].
    pub fn new(args: &[OsString]) -> CommandLine {
        if let [first, rest @ ..] = args
            && first == "help"
        {
            return CommandLine::new(&[rest, &["--help".into()]].concat());
        }

        let run_syntax = Syntax::run();
        let scan = run_syntax.scan(args);
        let Some(position) = possible_subcommand(&scan) else {
            return CommandLine::with_syntax(run_syntax, args.to_vec());
        };

        // The options on both sides of a subcommand belong to it, as in `--url URL list --held`.
        let mut others = args.to_vec();
        let word = others.remove(position);
        if word == RUN {
            return CommandLine::with_syntax(run_syntax, others);
        }
        if let Some(syntax) = Syntax::subcommand(&word) {
            return CommandLine::with_syntax(syntax, others);
        }

        let mut run = CommandLine::with_syntax(run_syntax, args.to_vec());
        if !has_lock_file_for_name(&scan)
            && let Some(error) = mistyped_subcommand(args, position)
        {
            run.parsed = Err(error);
        }
        run
    }

    fn with_syntax(mut syntax: Syntax, mut args: Vec<OsString>) -> CommandLine {
        // In `pause backup --reason upgrade 2h`, clap would take the operand before the option for the time.
        if syntax.subcommand_name() == Some("pause") {
            gather_names_and_time(&syntax.scan(&args), &mut args);
        }

        let scan = syntax.scan(&args);
        let mut parsed = refuse_common_mistakes(&syntax, &scan).and_then(|()| {
            syntax.parse(&args).or_else(|error| {
                leniency::parse_ignoring_monitoring(&mut syntax, &scan, &args).ok_or(error)
            })
        });

        parsed = parsed.and_then(|parsed| refuse_unlocked_work(&parsed.typed).map(|()| parsed));
        parsed = parsed.map_err(|error| match error {
            UsageError::Missing { .. } if syntax.is_run() && has_lock_file_for_name(&scan) => {
                usage::lock_file_without_name()
            }
            UsageError::StrayToken if has_fence_after_token(&scan) => usage::token_with_fence(),
            error => error,
        });

        // The missing job may have been quoted together with a value, as in `tasklock "$ARGS"`.
        if syntax.is_run() && !scan.has_command() {
            parsed = parsed.map_err(UsageError::without_value);
        }

        CommandLine {
            parsed,
            help: render_help_or_version(&syntax, &scan, &args),
            syntax,
            args,
            scan,
        }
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
        match &self.parsed {
            Ok(parsed) => Ok(parsed.typed.clone()),
            Err(error) => Err(error.clone()),
        }
    }

    /// The raw value of each option that was given, even if the command line is invalid. Of several
    /// lock names, this includes the first.
    pub fn option_values(&self) -> Vec<(&'static RunOption, OsString)> {
        let scanned = |option: &RunOption| self.scan.values(option.key).last().map(OsString::from);
        let value = |option: &'static RunOption| match &self.parsed {
            Ok(_) if *option == NAME => self.lock_names().first().map(OsString::from),
            // clap may not have seen the real values of these options, which may also be missing.
            Ok(_) if options::FOR_MONITORING.contains(&option) => {
                let is_given = !self.scan.spans(option.key).is_empty();
                is_given.then(|| scanned(option).unwrap_or_default())
            }
            Ok(parsed) => parsed.raw.raw(option),
            Err(_) => scanned(option),
        };

        let options = options::all().chain([&NAME, &TOKEN]);
        let given = options.filter_map(|option| Some((option, value(option)?)));
        given.collect()
    }

    /// The operands and option values that tasklock may store or quote in a message. They include the
    /// name of the program to run, but not that program's arguments.
    pub fn public_values(&self) -> impl Iterator<Item = &OsStr> {
        let public = self.scan.options().iter().filter(|found| {
            let kind = options::find(found.id.as_str()).map(|option| option.kind);
            !matches!(kind, Some(ValueKind::StoreUrl | ValueKind::ShellCommand))
        });

        let operands = self.scan.operands().iter().map(|operand| &*operand.value);
        public.map(|option| &*option.value).chain(operands)
    }

    /// The lock names or patterns of a valid command line, except for the filter of `list`.
    pub fn lock_names(&self) -> Vec<&OsStr> {
        match &self.parsed {
            Ok(parsed) if !matches!(parsed.typed, Command::List(_)) => {
                name_option::values(&parsed.raw, NAME.key)
            }
            _ => Vec::new(),
        }
    }

    /// Whether this is a run or `status --alert`, even if the command line is invalid.
    pub fn uses_hook(&self) -> bool {
        self.syntax.is_run() || self.scan.has("alert")
    }

    /// The value of the first `--name`, even if a mistake before it makes it look like a part of the command.
    /// The name is empty if the option has no value, as in `--name $UNSET`.
    pub fn probable_lock_name(&self) -> Option<String> {
        let before_command = self.args.iter().take_while(|arg| *arg != "--");
        let mut from_option = before_command
            .skip_while(|arg| !usage::is_option(arg, "--name"))
            .map(|arg| arg.to_string_lossy());

        if let Some((_, name)) = from_option.next()?.split_once('=') {
            return Some(name.to_owned());
        }
        let name = from_option.next().filter(|name| !name.starts_with('-'));
        Some(name.unwrap_or_default().into_owned())
    }

    /// What a report or a hook may show of the lock `name` if the run can't start. The mistake may be a
    /// secret in the place of the name, or quotes that have made the whole job a part of the name.
    pub fn public_name(&self, name: &str) -> String {
        let name = match name.split_once(char::is_whitespace) {
            Some((first_word, _)) if !self.scan.has_command() => first_word,
            _ => name,
        };
        self.tokens().hide(&redact::hide_secrets(name))
    }

    /// Whether the user may have asked for a dry run, even if the command line is invalid.
    pub fn is_dry_run(&self) -> bool {
        // An unknown option may take a value, and a schedule may lack its quotes. In both cases, it is
        // unclear where the command begins.
        let has_fields = self.scan.has(options::SCHEDULE.key) || self.scan.has(options::CRON.key);
        let may_lack_quotes = self.parsed.is_err() && has_fields;
        if self.scan.has_unknown_option() || may_lack_quotes {
            let mut before_command = self.args.iter().take_while(|arg| *arg != "--");
            return before_command.any(|arg| arg == "--dry-run");
        }
        self.scan.has(DRY_RUN.key)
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
        for token in self.scan.values(TOKEN.key) {
            tokens.add(&token.to_string_lossy());
        }
        tokens
    }

    /// Whether `option` was repeated with different values.
    pub fn has_different_values(&self, option: &RunOption) -> bool {
        self.scan.has_different_values(option.key)
    }
}

/// The position of the first operand, unless `--name` or `--` shows that the operand is a program,
/// or an unknown option leaves that unclear.
fn possible_subcommand(scan: &Scan) -> Option<usize> {
    let first = scan.operands().first()?;
    let is_run = scan.has(NAME.key) || first.follows_double_dash || scan.has_unknown_option();
    (!is_run).then_some(first.position)
}

/// Moves the operands of `pause` in front of any options that stand between them.
fn gather_names_and_time(scan: &Scan, args: &mut [OsString]) {
    // Whatever follows the time is a mistake, such as an unquoted reason, and stays for clap to report.
    let operands = scan.operands();
    let Some(time_index) = operands.iter().position(is_time) else {
        return;
    };

    for (index, operand) in operands[..=time_index].iter().enumerate() {
        // After `--`, an operand may look like an option.
        if !operand.follows_double_dash {
            let new_position = operands[0].position + index;
            args[new_position..=operand.position].rotate_right(1);
        }
    }
}

fn is_time(operand: &Operand) -> bool {
    operand.value.to_string_lossy().parse::<Span>().is_ok()
}

/// Returns an error if the operand at `position` looks like a mistyped subcommand, or like a lock's name.
fn mistyped_subcommand(args: &[OsString], position: usize) -> Option<UsageError> {
    let word = args[position]
        .to_str()
        .filter(|word| guess::is_word(word))?;
    let hint = guess::subcommand_hint(word);

    if hint.is_some() {
        return Some(usage::unknown_subcommand(word, hint));
    }

    // The error about the missing `--name` has its own hints for these options.
    let has_option = |option| args.iter().any(|arg| usage::is_option(arg, option));
    if has_option("--name") || (has_option("-n") && position > 0) {
        return None;
    }

    // A word in front of `--` is a lock's name. Any other word is probably a program if it follows options.
    if args.get(position + 1).is_some_and(|next| next == "--") {
        return Some(usage::name_without_option(word));
    }
    (position == 0).then(|| usage::unknown_subcommand(word, None))
}

/// Whether a run lacks `--name`, and starts with a lock file as flock(1) does.
fn has_lock_file_for_name(scan: &Scan) -> bool {
    let is_lock_file = |operand: &Operand| operand.value.as_encoded_bytes().ends_with(b".lock");
    !scan.has(NAME.key) && scan.operands().first().is_some_and(is_lock_file)
}

/// Whether a fencing token directly follows the value of `--token`.
fn has_fence_after_token(scan: &Scan) -> bool {
    let tokens = scan.spans(TOKEN.key);
    scan.operands().iter().any(|operand| {
        let follows_token = tokens.iter().any(|span| span.end == operand.position);
        follows_token && Fence::looks_granted(&operand.value.to_string_lossy())
    })
}

/// Reports the mistakes that clap would overlook, or would explain in a misleading way.
fn refuse_common_mistakes(syntax: &Syntax, scan: &Scan) -> Result<(), UsageError> {
    // These checks need to know the operands, and clap is going to report an unknown option anyway.
    if scan.has_unknown_option() && !scan.may_have_option_of_job() {
        return Ok(());
    }

    for operand in scan.operands() {
        usage::refuse_typographic_dash(operand)?;
    }

    // clap would let the last `-c` win, and silently drop the other job.
    if scan.has(COMMAND.key) && scan.values(COMMAND.key).len() + scan.operands().len() > 1 {
        return Err(UsageError::TwoCommands);
    }
    if scan.may_have_option_of_job() {
        return Err(UsageError::OptionAfterText);
    }

    for (option, advice) in UNREPEATABLE {
        if scan.has_different_values(option.key) {
            let option = option.key;
            return Err(UsageError::Repeated { option, advice });
        }
    }
    if scan.has(options::URL.key) && scan.has(options::URL_FILE.key) {
        return Err(UsageError::TwoUrls);
    }

    if syntax.subcommand_name() == Some("pause") && lacks_pause_time(scan) {
        return Err(usage::missing_pause_time());
    }
    Ok(())
}

/// Refuses a valid command line under which work would go on without its lock.
fn refuse_unlocked_work(command: &Command) -> Result<(), UsageError> {
    match command {
        Command::Run(args) => background::refuse_background_work(args),
        Command::Acquire(args) if args.process.is_some() && args.conflict_exit_code == 0 => {
            Err(UsageError::HiddenSkip)
        }
        _ => Ok(()),
    }
}

/// Whether this is `pause NAME` without a time. clap would mistake the lone operand for the time.
fn lacks_pause_time(scan: &Scan) -> bool {
    match (scan.has(name_option::ID), scan.operands()) {
        (true, []) => true,
        (false, [operand]) => !is_time(operand),
        _ => false,
    }
}

/// Renders the help or the version if the user asked for it. That also works after an invalid value,
/// at which clap stops, as in `pause backup --help`.
fn render_help_or_version(syntax: &Syntax, scan: &Scan, args: &[OsString]) -> Option<String> {
    // In `-c df -h`, the help would take the place of the job, and tasklock would exit with 0.
    if scan.may_have_option_of_job() {
        return None;
    }

    let mut options = scan.options_before_unknown().iter();
    let text = options.find_map(|option| match option.id.as_str() {
        "help" if args.iter().any(|arg| arg == "--help") => Some(help::long_help(syntax)),
        "help" => Some(help::short_help(syntax)),
        "version" => Some(syntax.definition().render_version()),
        _ => None,
    })?;
    Some(text.trim_end().to_owned())
}
