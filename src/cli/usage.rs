//! Turns clap's errors into one line that says what is wrong and how to fix it.
//!
//! clap's own messages span several lines and quote values verbatim. Ours have to fit on one log
//! line, and must not reveal a password or a token.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue, ErrorKind};

use super::guess;
use super::options::{CRON, SLOTS, TOKEN};
use super::problem::{Problem, context, invalid_byte, join_list, problem};
use super::scan::Operand;
use crate::model::{Failure, InvalidToken};
use crate::output::shell::Suggestion;
use crate::text::pasted::{
    describe as describe_typographic_character, plain as replace_typography,
};
use crate::text::printable::user_value;

/// A mistake in the arguments.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UsageError {
    /// A problem with a particular option or operand.
    #[error("{name}{problem}")]
    InArgument {
        /// For example, `--ttl` or `NAME`.
        name: String,
        problem: Problem,
    },
    #[error("missing {arguments} ({hint})")]
    Missing { arguments: String, hint: String },
    #[error(
        "unknown subcommand \"{word}\" ({hint}); to run a command, write --name NAME -- COMMAND"
    )]
    UnknownSubcommand { word: String, hint: String },
    #[error("unknown option {option} ({hint})")]
    UnknownOption { option: String, hint: String },
    #[error("unknown argument {operand} ({hint})")]
    ExtraOperand { operand: String, hint: String },
    /// An extra operand that isn't shown, because it is probably a token.
    #[error("unknown argument: pass a token with --token")]
    StrayToken,
    #[error("-c cannot be used with another command: put the whole job in one pair of quotes")]
    TwoCommands,
    #[error(
        "a short option, --help or --version cannot follow -c TEXT: put the job's options inside the \
         quotes, and tasklock's before -c"
    )]
    OptionAfterText,
    /// An option whose values all seem to count, although only one could.
    #[error("--{option} was given more than once, with different values: {advice}")]
    Repeated {
        option: &'static str,
        advice: &'static str,
    },
    #[error(
        "--url cannot be used with --url-file, because a lock is in one store: remove one of them"
    )]
    TwoUrls,
    #[error(
        "an & in the text of -c leaves work in the background, without the lock: remove the & or \
         quote the URL that has it, wait for each command (\"COMMAND & pid=$!; ...; wait $pid\"), \
         stop a helper server at the end (SERVER & trap \"kill $!\" EXIT; ...), or write \
         \"setsid COMMAND &\" for a service"
    )]
    BackgroundCommand,
    #[error(
        "the shell is dash, where &> leaves work in the background, without the lock: write \
         >FILE 2>&1 or >>FILE 2>&1 instead"
    )]
    RedirectionInDash,
    #[error(
        "-E 0 cannot be used with --while, because a skipped script would go on without the lock: \
         remove it, and test for the exit code 75 instead"
    )]
    HiddenSkip,
    #[error("{operand}: an option must start with - or -- (this one has {character})")]
    TypographicDash { operand: String, character: String },
}

impl From<UsageError> for Failure {
    fn from(error: UsageError) -> Failure {
        Failure::usage(error.to_string())
    }
}

impl UsageError {
    /// Names the option at fault, but quotes no other argument, because any of them may be a secret.
    pub fn without_arguments(&self) -> String {
        match self {
            UsageError::InArgument { name, .. }
            | UsageError::TypographicDash { operand: name, .. } => {
                match option_at_start(&replace_typography(name)) {
                    Some(option) => format!("correct its {option}"),
                    None => "an argument is invalid".to_owned(),
                }
            }
            UsageError::UnknownOption { option, hint } => {
                format!(
                    "unknown option {} ({hint})",
                    option_at_start(option).unwrap_or_default()
                )
            }
            UsageError::UnknownSubcommand { .. } | UsageError::ExtraOperand { .. } => {
                "unknown argument".to_owned()
            }
            UsageError::Missing { .. }
            | UsageError::StrayToken
            | UsageError::TwoCommands
            | UsageError::OptionAfterText
            | UsageError::Repeated { .. }
            | UsageError::TwoUrls
            | UsageError::BackgroundCommand
            | UsageError::RedirectionInDash
            | UsageError::HiddenSkip => self.to_string(),
        }
    }

    /// The same error without the rejected value.
    pub(super) fn without_value(self) -> UsageError {
        match self {
            UsageError::InArgument { name, problem } => UsageError::InArgument {
                name,
                problem: problem.without_value(),
            },
            other => other,
        }
    }

    /// Explains the `error` that clap returned when it parsed `args` according to `definition`.
    pub(super) fn new(
        error: &clap::Error,
        definition: &clap::Command,
        args: &[OsString],
    ) -> UsageError {
        if error.kind() == ErrorKind::InvalidUtf8
            && let Some(error) = invalid_utf8(args)
        {
            return error;
        }

        let argument = context(error, ContextKind::InvalidArg);
        match error.kind() {
            ErrorKind::MissingRequiredArgument => missing(error, definition, args),
            ErrorKind::UnknownArgument if argument.starts_with('-') => {
                unknown_option(argument, definition)
            }
            ErrorKind::UnknownArgument => extra_operand(argument, definition),
            ErrorKind::ArgumentConflict => conflict(bare_name(&argument), error),
            _ => {
                let name = bare_name(&argument);
                let mut problem = problem(error);

                // Never show a rejected token: it may be a real secret with one stray character.
                if name.strip_prefix("--") == Some(TOKEN.key) {
                    problem = problem.without_value();
                }
                UsageError::InArgument { name, problem }
            }
        }
    }
}

/// Cuts off what can't be part of an option's name, such as a URL that lacks the space before it.
fn option_at_start(argument: &str) -> Option<&str> {
    let mut parts = argument.split(|c: char| !c.is_ascii_alphabetic() && c != '-' && c != '_');
    parts.next().filter(|option| option.starts_with('-'))
}

/// Rejects a mangled option such as `–max-age`, where a chat program or word processor has turned
/// `--` into a typographic dash. Operands after `--` are always taken literally.
pub(super) fn refuse_typographic_dash(operand: &Operand) -> Result<(), UsageError> {
    if operand.follows_double_dash {
        return Ok(());
    }

    let text = operand.value.to_string_lossy();
    // What follows the `=` may be a token.
    let text = text.split('=').next().unwrap_or_default();
    let with_ascii_dashes = replace_typography(text);
    let looks_like_option = !text.starts_with('-') && with_ascii_dashes.starts_with('-');
    match describe_typographic_character(text) {
        Some(character) if looks_like_option => Err(UsageError::TypographicDash {
            operand: user_value(text),
            character,
        }),
        _ => Ok(()),
    }
}

/// Whether `arg` is `option`, with or without `=VALUE`.
pub(super) fn is_option(arg: &OsStr, option: &str) -> bool {
    arg.to_string_lossy().split('=').next() == Some(option)
}

/// Finds the first argument that isn't UTF-8, because clap's error doesn't say which one it is.
fn invalid_utf8(args: &[OsString]) -> Option<UsageError> {
    let position = args.iter().position(|arg| arg.to_str().is_none())?;
    let arg = &args[position];

    // The option's name is either part of this argument, as in `--url=…`, or the previous argument.
    let mut candidates = args[..=position].iter().rev().take(2);
    let option = candidates.find(|arg| arg.as_encoded_bytes().starts_with(b"-"));
    let shown = user_value(&option.unwrap_or(arg).to_string_lossy());

    Some(UsageError::InArgument {
        name: bare_name(&shown),
        problem: invalid_byte(arg)?,
    })
}

/// Names an argument that `error` reports as conflicting with the one called `name`.
fn conflict(name: String, error: &clap::Error) -> UsageError {
    let other = bare_name(&context(error, ContextKind::PriorArg));
    let keys = [&name, &other].map(|flag| flag.trim_start_matches('-'));
    let phrase = format!("cannot be used with {other}: {}", conflict_remedy(keys));
    UsageError::InArgument {
        name,
        problem: Problem::Phrase(phrase),
    }
}

/// What to do about the two options with these `keys`, which can't be combined.
pub fn conflict_remedy(keys: [&str; 2]) -> &'static str {
    if keys.contains(&CRON.key) && keys.contains(&SLOTS.key) {
        "remove the slots to run the job on one host, or replace --cron with --schedule for parallel runs"
    } else {
        "remove one of them"
    }
}

/// Lists the required arguments that `error` reports as missing.
fn missing(error: &clap::Error, definition: &clap::Command, args: &[OsString]) -> UsageError {
    let required = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::Strings(required)) => required.as_slice(),
        _ => &[],
    };

    // clap writes `--ttl <DUR>` and `<COMMAND>...`, where we write `--ttl DUR` and `COMMAND`.
    let mut arguments: Vec<_> = required
        .iter()
        .map(|argument| argument.replace(['<', '>', '.'], ""))
        .collect();
    let is_name_missing = arguments.iter().any(|argument| argument.contains("--name"));
    let missing_ttl = arguments
        .iter_mut()
        .find(|argument| *argument == "--ttl DUR");

    let hint = match (definition.get_name(), missing_ttl) {
        _ if is_name_missing => missing_name_hint(args),
        ("completions", _) => "bash, zsh or fish".to_owned(),
        ("status", _) => "to see all locks, run tasklock list".to_owned(),
        ("acquire", Some(ttl)) => {
            // clap lists only `--ttl` as required, but `--while` is a valid alternative.
            *ttl = "--while PID or --ttl DUR".to_owned();
            "to hold the lock until your script exits, add --while $$".to_owned()
        }
        _ => see_help(definition),
    };
    UsageError::Missing {
        arguments: join_list(&arguments, "and"),
        hint,
    }
}

pub(super) fn missing_pause_time() -> UsageError {
    UsageError::Missing {
        arguments: "the duration of the pause".to_owned(),
        hint: "add a duration such as 2h, or an end such as 18:00".to_owned(),
    }
}

pub(super) fn unknown_subcommand(word: &str, hint: Option<String>) -> UsageError {
    let hint = hint.unwrap_or_else(|| "see tasklock --help".to_owned());
    UsageError::UnknownSubcommand {
        word: user_value(word),
        hint,
    }
}

/// The error for a lock's `name` that lacks its `--name`.
pub(super) fn name_without_option(name: &str) -> UsageError {
    let option = Suggestion::new("").option("--name", &user_value(name), "NAME");
    UsageError::Missing {
        arguments: "--name NAME".to_owned(),
        hint: format!("did you mean {option}?"),
    }
}

/// The error for a command line that names a lock file, as flock(1) expects. As a `--name`, that path
/// would lock another file.
pub(super) fn lock_file_without_name() -> UsageError {
    UsageError::Missing {
        arguments: "--name NAME".to_owned(),
        hint: "to share the file /DIR/NAME.lock with flock, replace its path with \
               --url local:/DIR --name NAME"
            .to_owned(),
    }
}

/// The error for `--token $T`, if `T` is the whole line that `acquire` printed.
pub(super) fn token_with_fence() -> UsageError {
    UsageError::InArgument {
        name: format!("--{}", TOKEN.key),
        problem: Problem::Reason(InvalidToken::FollowedByFence.to_string()),
    }
}

/// Returns a hint for the "missing --name" error, based on the user's likely mistake.
fn missing_name_hint(args: &[OsString]) -> String {
    if args.iter().any(|arg| is_option(arg, "--name")) {
        "options go before the command".to_owned()
    } else if args.iter().any(|arg| is_option(arg, "-n")) {
        "-n means --nonblock".to_owned()
    } else {
        "see tasklock --help".to_owned()
    }
}

/// The error for a second lock name, if the subcommand takes only one.
pub(super) fn extra_name(name: &OsStr, definition: &clap::Command) -> UsageError {
    extra_operand(user_value(&name.to_string_lossy()), definition)
}

/// If the subcommand takes `--token`, an extra operand isn't quoted, because it may be the token.
fn extra_operand(operand: String, definition: &clap::Command) -> UsageError {
    if definition
        .get_arguments()
        .any(|arg| arg.get_id() == TOKEN.key)
    {
        return UsageError::StrayToken;
    }

    let hint = match describe_typographic_character(&operand) {
        Some(character) => format!("it has {character}"),
        None => see_help(definition),
    };
    UsageError::ExtraOperand { operand, hint }
}

fn unknown_option(argument: String, definition: &clap::Command) -> UsageError {
    // What follows a space may be the job's arguments, as in `tasklock "$ARGS"`.
    match argument.split_once(' ') {
        Some((option, _)) if option != "-" => UsageError::UnknownOption {
            option: format!("{option} …"),
            hint: "it has a space: check the quotes".to_owned(),
        },
        _ => UsageError::UnknownOption {
            hint: unknown_option_hint(&argument, definition),
            option: argument,
        },
    }
}

/// Points out a typographic character in `argument`, or suggests a similar option. Falls back to
/// recommending `--help`.
fn unknown_option_hint(argument: &str, definition: &clap::Command) -> String {
    if let Some(character) = describe_typographic_character(argument) {
        return format!("it has {character}");
    }

    guess::option_hint(argument, definition).unwrap_or_else(|| see_help(definition))
}

fn see_help(definition: &clap::Command) -> String {
    let program = definition.get_bin_name().unwrap_or("tasklock");
    format!("see {program} --help")
}

/// Reduces clap's description of an argument, such as `--ttl <DUR>` or `[NAME]...`, to its name.
fn bare_name(argument: &str) -> String {
    let name = argument.split([' ', '=']).next().unwrap_or_default();
    name.trim_matches(['<', '>', '[', ']', '.']).to_owned()
}
