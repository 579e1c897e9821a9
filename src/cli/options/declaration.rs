//! What can be declared about an option, and the macro that declares a group of options.
//!
//! An enum that is the value of an option derives `clap::ValueEnum` where it is defined. Give its
//! variants plain comments, because doc comments make clap leave out the list of values that the shell
//! completions read from the help.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use clap::builder::{TypedValueParser, ValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, ValueHint};

use crate::cli::problem::{self, Problem};

/// Declares a struct with one field for each option.
///
/// ```text
/// /// The summary for -h
/// ///
/// /// What it takes to use the option, for --help.
/// ///
/// /// The fine print, which only the man page and the reference add. It may have Markdown
/// /// tables, and links that work from docs/reference.md.
/// #[option(KILL_AFTER = "kill-after", parser = values::nonzero_duration,
///     short = 'k', value_name = "DUR", files = Anywhere)]
/// pub kill_after: Option<Duration>,
/// ```
///
/// This creates the static `KILL_AFTER`, by which the rest of the code refers to the option. The
/// parser turns one raw value into the field's type. Each further entry calls the method of that
/// name on [`RunOption`].
///
/// The struct gets the list `OPTIONS` and the constructor `read`, and can be flattened into a struct
/// that derives clap's `Args`.
macro_rules! options {
    (
        $(#[doc = $group_doc:literal])*
        $(#[heading = $heading:literal])?
        pub struct $group:ident {$(
            $(#[doc = $help:literal])*
            #[option(
                $option:ident = $key:literal,
                parser = $parser:expr
                $(, $property:ident $(= $value:expr)?)*
            )]
            $visibility:vis $field:ident: $type:ty,
        )*}
    ) => {
        $(
            pub static $option: $crate::cli::options::RunOption =
                $crate::cli::options::RunOption::new($key)
                    .help(&[$($help),*])
                    $(.$property($($value)?))*;
        )*

        $(#[doc = $group_doc])*
        #[derive(Clone, Debug)]
        pub struct $group {
            $($(#[doc = $help])* $visibility $field: $type,)*
        }

        impl $group {
            pub const OPTIONS: &[&$crate::cli::options::RunOption] = &[$(&$option),*];

            /// Parses the group's options. An option without a value gets its default.
            pub fn read(
                values: &impl $crate::cli::options::RawValues,
            ) -> Result<Self, $crate::cli::options::InvalidOption> {
                Ok(Self { $($field: $option.read(values, $parser)?,)* })
            }
        }

        impl clap::Args for $group {
            fn augment_args(command: clap::Command) -> clap::Command {
                command $(.next_help_heading($heading))? $(.arg($option.to_arg($parser)))*
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                Self::augment_args(command)
            }
        }

        impl clap::FromArgMatches for $group {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                // This can't fail, because clap has checked the values with the same parsers.
                Self::read(matches)
                    .map_err(|_| clap::Error::new(clap::error::ErrorKind::ValueValidation))
            }

            fn update_from_arg_matches(
                &mut self,
                matches: &clap::ArgMatches,
            ) -> Result<(), clap::Error> {
                *self = Self::from_arg_matches(matches)?;
                Ok(())
            }
        }
    };
}
pub(in crate::cli) use options;

/// Everything about one option of `tasklock --name NAME COMMAND`, except for its parser.
#[derive(Debug)]
pub struct RunOption {
    /// The name on the command line and in configuration files, such as `kill-after`.
    pub key: &'static str,
    pub default: Option<&'static str>,
    pub kind: ValueKind,
    pub file_scope: FileScope,
    pub writers: Writers,
    pub has_variable: bool,
    /// Whether `-h` shows the option.
    pub is_common: bool,
    /// Whether the option's value is a file with more settings.
    pub names_settings_file: bool,
    /// The lines of the option's doc comment.
    help: &'static [&'static str],
    short: Option<char>,
    short_alias: Option<char>,
    value_name: Option<&'static str>,
    alternative_to: Option<&'static RunOption>,
    conflicts_with: Option<&'static RunOption>,
    requires: Option<&'static RunOption>,
}

/// What an option's value stands for. This decides how the value is read from files and environment
/// variables, and how much of it may be shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// A number, a duration or a keyword.
    Plain,
    /// Several plain values, separated by commas.
    List,
    /// How often the option is repeated.
    Count,
    Path,
    /// Text for people to read, which may contain links.
    Text,
    /// A name that hosts compare with each other, so it is stored exactly as it was given.
    Identifier,
    /// The URL of a store. Its password is a secret.
    StoreUrl,
    /// A shell command. All of it is a secret, because it may contain the URL of a webhook.
    ShellCommand,
    /// The secret that proves who holds a lock.
    Token,
}

/// Where in a configuration file an option may appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileScope {
    Nowhere,
    /// Only in a `[lock.NAME]` section.
    OneLock,
    Anywhere,
}

/// Who may be able to change a configuration file, if that file is to set the option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writers {
    Anyone,
    NotEveryone,
    OnlyUserAndRoot,
}

/// The properties that a declaration can list. Without any, an option is a flag that only the
/// command line can set.
impl RunOption {
    pub(in crate::cli) const fn new(key: &'static str) -> RunOption {
        RunOption {
            key,
            default: None,
            kind: ValueKind::Plain,
            file_scope: FileScope::Nowhere,
            writers: Writers::Anyone,
            has_variable: false,
            is_common: false,
            names_settings_file: false,
            help: &[],
            short: None,
            short_alias: None,
            value_name: None,
            alternative_to: None,
            conflicts_with: None,
            requires: None,
        }
    }

    pub(in crate::cli) const fn help(mut self, lines: &'static [&'static str]) -> Self {
        self.help = lines;
        self
    }

    pub(in crate::cli) const fn short(mut self, letter: char) -> Self {
        self.short = Some(letter);
        self
    }

    pub(in crate::cli) const fn short_alias(mut self, letter: char) -> Self {
        self.short_alias = Some(letter);
        self
    }

    /// The option takes a value, which the help calls `name`.
    pub(in crate::cli) const fn value_name(mut self, name: &'static str) -> Self {
        self.value_name = Some(name);
        self
    }

    pub(in crate::cli) const fn default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }

    pub(in crate::cli) const fn kind(mut self, kind: ValueKind) -> Self {
        self.kind = kind;
        self
    }

    /// Configuration files can set the option. Use `OneLock` if the option makes no sense as a
    /// default for all locks.
    pub(in crate::cli) const fn files(mut self, scope: FileScope) -> Self {
        self.file_scope = scope;
        self
    }

    /// The key is ignored in a file that more users than these can change.
    pub(in crate::cli) const fn writers(mut self, writers: Writers) -> Self {
        self.writers = writers;
        self
    }

    /// An environment variable can set the option. Don't use this for an option that is specific to
    /// one job, because a nested tasklock would inherit the variable.
    pub(in crate::cli) const fn environment(mut self) -> Self {
        self.has_variable = true;
        self
    }

    /// `-h`, which has to fit on one screen, shows the option.
    pub(in crate::cli) const fn common(mut self) -> Self {
        self.is_common = true;
        self
    }

    /// A mistake in the option's file is a configuration error, even if the option is on the command
    /// line.
    pub(in crate::cli) const fn settings_file(mut self) -> Self {
        self.names_settings_file = true;
        self
    }

    /// The two options are ways to set the same thing, so either of them overrides both in a source
    /// with lower precedence. On the command line, the last one counts, unless they also conflict.
    pub(in crate::cli) const fn alternative_to(mut self, other: &'static RunOption) -> Self {
        self.alternative_to = Some(other);
        self
    }

    /// The two options can't be used together, whichever sources set them.
    pub(in crate::cli) const fn conflicts_with(mut self, other: &'static RunOption) -> Self {
        self.conflicts_with = Some(other);
        self
    }

    /// A command line that has this option needs `other` too.
    pub(in crate::cli) const fn requires(mut self, other: &'static RunOption) -> Self {
        self.requires = Some(other);
        self
    }
}

impl RunOption {
    /// The name of the option's environment variable, such as `TASKLOCK_URL_FILE`.
    pub fn variable(&self) -> String {
        let name = self.key.to_ascii_uppercase().replace('-', "_");
        format!("TASKLOCK_{name}")
    }

    /// The first paragraph of the option's help.
    pub fn summary(&self) -> String {
        self.paragraphs().next().unwrap_or_default()
    }

    /// The option that stands for both this option and its alternative when the sources are merged.
    /// For example, the choice of both `url` and `url-file` is `url`.
    pub fn choice(&'static self) -> &'static RunOption {
        self.alternative_to.unwrap_or(self)
    }

    /// The option that can't be used together with this option, if there is one.
    pub fn conflict(&self) -> Option<&'static RunOption> {
        self.conflicts_with
    }

    fn paragraphs(&self) -> impl Iterator<Item = String> {
        // Each line of a doc comment starts with a space, which separates the joined lines.
        let paragraphs = self.help.split(|line| line.is_empty());
        paragraphs.map(|lines| {
            let is_table = lines.iter().all(|line| line.starts_with(" |"));
            if is_table {
                Vec::from_iter(lines.iter().map(|row| row.trim_start())).join("\n")
            } else {
                lines.concat().trim_start().to_owned()
            }
        })
    }

    /// Describes the option to clap, which parses the command line and renders the help.
    pub(in crate::cli) fn to_arg(&self, parser: impl TypedValueParser) -> Arg {
        let mut arg = Arg::new(self.key)
            .long(self.key)
            .short(self.short)
            .short_aliases(self.short_alias)
            .conflicts_with_all(self.conflicts_with.map(|other| other.key));
        if self.alternative_to != self.conflicts_with {
            arg = arg.overrides_with_all(self.alternative_to.map(|other| other.key));
        }
        if let Some(other) = self.requires {
            arg = arg.requires(other.key);
        }
        let explanation = Vec::from_iter(self.paragraphs()).join("\n\n");
        arg = arg.help(self.summary()).long_help(explanation);

        if self.value_name.is_some() {
            arg = arg
                .value_name(self.value_name)
                .value_parser(ValueParser::new(parser))
                .default_value(self.default)
                // Zero turns an option off, which is what readers expect of a default anyway.
                .hide_default_value(self.default == Some("0"));
        }
        match self.kind {
            ValueKind::Count => arg.action(ArgAction::Count),
            _ if self.value_name.is_none() => arg.action(ArgAction::SetTrue),
            ValueKind::List => arg.action(ArgAction::Append).value_delimiter(','),
            ValueKind::Path => arg.action(ArgAction::Set).value_hint(ValueHint::AnyPath),
            _ => arg.action(ArgAction::Set),
        }
    }

    /// Parses the option's value in `values`, or else its default.
    pub(in crate::cli) fn read<P: TypedValueParser, F: Field<P::Value>>(
        &'static self,
        values: &impl RawValues,
        parser: P,
    ) -> Result<F, InvalidOption> {
        let invalid = |problem| InvalidOption {
            option: self,
            problem,
        };

        if let Some(reason) = values.why_unreadable(self) {
            return Err(invalid(Problem::Reason(reason.to_owned())));
        }

        let mut parsed = Vec::new();
        if let Some(raw) = values.raw(self).or_else(|| self.value_if_unset()) {
            // A parser wants a command for its error messages, but we write our own.
            let command = clap::Command::default();
            for item in self.split(&raw) {
                let value = parser.parse_ref(&command, None, item);
                parsed.push(value.map_err(|error| invalid(self.explain(&error, item)))?);
            }
        }
        F::from_values(parsed).ok_or_else(|| invalid(problem::needs_value()))
    }

    fn value_if_unset(&self) -> Option<OsString> {
        match self.kind {
            ValueKind::Count => Some("0".into()),
            ValueKind::Plain if self.value_name.is_none() => Some("false".into()),
            _ => self.default.map(OsString::from),
        }
    }

    fn split<'a>(&self, raw: &'a OsStr) -> impl Iterator<Item = &'a OsStr> {
        let is_list = self.kind == ValueKind::List;
        let items = raw.as_bytes().split(move |byte| is_list && *byte == b',');
        items.map(OsStr::from_bytes)
    }

    fn explain(&self, error: &clap::Error, value: &OsStr) -> Problem {
        let problem = problem::value_problem(error, value);
        let is_flag = self.kind == ValueKind::Plain && self.value_name.is_none();
        if is_flag || self.kind == ValueKind::Token {
            problem.without_value()
        } else {
            problem
        }
    }
}

impl PartialEq for RunOption {
    fn eq(&self, other: &RunOption) -> bool {
        self.key == other.key
    }
}

/// The values of options, as the user wrote them.
pub trait RawValues {
    /// The value of `option`, or `None` if it isn't set. A flag on the command line has the value
    /// `true`, and the items of a list are separated by commas.
    fn raw(&self, option: &'static RunOption) -> Option<OsString>;

    /// The reason, if `option` is set but its value can't be read as text.
    fn why_unreadable(&self, _option: &'static RunOption) -> Option<&str> {
        None
    }
}

impl RawValues for ArgMatches {
    fn raw(&self, option: &'static RunOption) -> Option<OsString> {
        let mut values = self.try_get_raw(option.key).ok()??;
        if self.value_source(option.key) != Some(ValueSource::CommandLine) {
            return None;
        }

        match option.kind {
            ValueKind::List => Some(Vec::from_iter(values).join(OsStr::new(","))),
            _ => values.next().map(OsStr::to_owned),
        }
    }
}

/// A value that an option's parser has rejected.
#[derive(Debug)]
pub struct InvalidOption {
    pub option: &'static RunOption,
    pub problem: Problem,
}

/// The type of a field that holds an option whose values have the type `T`.
pub(in crate::cli) trait Field<T>: Sized {
    /// Returns `None` if the field needs a value and there is none.
    fn from_values(values: Vec<T>) -> Option<Self>;
}

impl<T> Field<T> for T {
    fn from_values(mut values: Vec<T>) -> Option<T> {
        values.pop()
    }
}

impl<T> Field<T> for Option<T> {
    fn from_values(mut values: Vec<T>) -> Option<Option<T>> {
        Some(values.pop())
    }
}

impl<T> Field<T> for Vec<T> {
    fn from_values(values: Vec<T>) -> Option<Vec<T>> {
        Some(values)
    }
}
