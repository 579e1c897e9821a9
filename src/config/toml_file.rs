//! Parses configuration files. Each key is the name of a command-line option. Keys at the top of a
//! file apply to all locks, and keys in a `[lock.NAME]` section apply to one lock.
//!
//! This module uses toml's low-level API instead of serde, because each setting has to remember its
//! line number.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::bad_lines::{self, BadLine, LineNumbers, SECTION_SYNTAX};
use super::setting::{Origin, RawSetting, Source};
use super::url;
use crate::cli::legacy;
use crate::cli::options::{self, FileScope, RunOption, ValueKind};
use crate::model::{Failure, LockName};
use crate::output::json::json_line;
use crate::output::spelling;
use crate::text::printable;

type Key<'a> = Spanned<DeString<'a>>;

/// The settings in one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Sections {
    /// The top-level settings, which apply to all locks.
    pub for_all: Vec<RawSetting>,
    /// The settings in each `[lock.NAME]` section.
    pub by_lock: BTreeMap<String, Vec<RawSetting>>,
}

impl Sections {
    /// The settings of each section, with the name of its lock. The top-level settings come first.
    pub(super) fn iter_mut(
        &mut self,
    ) -> impl Iterator<Item = (Option<&str>, &mut Vec<RawSetting>)> {
        let by_lock = self.by_lock.iter_mut();
        let by_lock = by_lock.map(|(lock, settings)| (Some(lock.as_str()), settings));
        [(None, &mut self.for_all)].into_iter().chain(by_lock)
    }
}

/// Parses `text`, which is the content of the file at `path`. Returns the settings that are intact,
/// and the first mistake if there is one. A bad value isn't a mistake of the file; see [`RawSetting`].
pub(super) fn parse(path: &Path, text: &str) -> (Sections, Option<Failure>) {
    let mut parser = Parser::new(path, text);
    let sections = parser.parse();

    if !parser.invalid_lines.is_empty()
        && let Some(sections) = parse_repaired(path, text)
    {
        return (sections, None);
    }
    (sections, parser.mistake)
}

/// Returns `None` if the file has any mistake other than bad values.
fn parse_repaired(path: &Path, text: &str) -> Option<Sections> {
    let repaired = bad_lines::repair(text)?;
    let mut parser = Parser::new(path, &repaired.text);
    parser.bad_lines = repaired.bad_lines;
    let sections = parser.parse();

    // A placeholder that is left over wasn't a key, but has changed a string of several lines.
    (parser.mistake.is_none() && parser.bad_lines.is_empty()).then_some(sections)
}

/// The line that starts the section of a lock, such as `[lock.backup]` or `[lock."a b"]`.
pub fn section_header(lock: &str) -> String {
    let is_bare_key = lock
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    if is_bare_key {
        format!("[lock.{lock}]")
    } else {
        // A JSON string literal is also a valid quoted key in TOML.
        format!("[lock.{}]", json_line(&lock.into()))
    }
}

/// Resolves a `path` that appears in the configuration file `file`. Relative paths are resolved
/// against that file's directory, and `fd:N` stands for `/dev/fd/N`.
fn resolve_path(file: &Path, path: &str) -> PathBuf {
    let path = legacy::expand_descriptor(path.into());
    match file.parent() {
        Some(directory) => directory.join(path),
        None => path,
    }
}

struct Parser<'a> {
    path: &'a Path,
    text: &'a str,
    lines: LineNumbers,
    /// The lines that aren't valid TOML. What the parser recovers from the first of them on is a guess.
    invalid_lines: BTreeSet<usize>,
    /// What the placeholders in a repaired `text` stand for, until they have been read.
    bad_lines: BTreeMap<usize, BadLine>,
    mistake: Option<Failure>,
}

impl<'a> Parser<'a> {
    fn new(path: &'a Path, text: &'a str) -> Parser<'a> {
        Parser {
            path,
            text,
            lines: LineNumbers::of(text),
            invalid_lines: BTreeSet::new(),
            bad_lines: BTreeMap::new(),
            mistake: None,
        }
    }

    fn parse(&mut self) -> Sections {
        let (document, errors) = DeTable::parse_recoverable(self.text);
        self.invalid_lines = errors
            .iter()
            .map(|error| self.lines.of_error(error))
            .collect();
        self.mistake = errors.first().map(|error| self.syntax_error(error));
        self.sections(document.get_ref())
    }

    /// Returns the value of `result`, or remembers its error if it is the file's first mistake.
    fn note<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(mistake) => {
                self.mistake.get_or_insert(mistake);
                None
            }
        }
    }

    /// Splits the document into top-level settings and `[lock.NAME]` sections.
    fn sections(&mut self, document: &DeTable<'_>) -> Sections {
        let mut sections = Sections::default();

        for (key, value) in document.iter() {
            match value.get_ref() {
                DeValue::Table(locks) if key.get_ref() == "lock" => {
                    self.add_lock_sections(locks, &mut sections);
                }
                _ => self.add_setting(key, value, FileScope::Anywhere, &mut sections.for_all),
            }
        }
        sections
    }

    fn add_lock_sections(&mut self, locks: &DeTable<'_>, sections: &mut Sections) {
        for (name, section) in locks.iter() {
            let Some(section) = self.note(self.lock_section(name, section.get_ref())) else {
                continue;
            };

            let settings = sections
                .by_lock
                .entry(name.get_ref().to_string())
                .or_default();
            for (key, value) in section.iter() {
                self.add_setting(key, value, FileScope::OneLock, settings);
            }
        }
    }

    /// Adds a key to the `settings` of a section in which it needs the scope `needed`.
    fn add_setting(
        &mut self,
        key: &Key<'_>,
        value: &Spanned<DeValue<'_>>,
        needed: FileScope,
        settings: &mut Vec<RawSetting>,
    ) {
        let line = self.lines.at(key.span().start);
        let (option, mut raw) = match self.bad_lines.remove(&line) {
            Some(BadLine { option, reason }) => (option, Err(reason)),
            None => match self.read_key(key, value) {
                Some(option) => (option, self.raw_value(option, value.get_ref())),
                None => return,
            },
        };

        if needed == FileScope::Anywhere && option.file_scope == FileScope::OneLock {
            let problem = "can only be set for a single lock: move it to [lock.NAME]";
            if !options::FOR_MONITORING.contains(&option) {
                self.mistake
                    .get_or_insert(self.error(key, format!("{} {problem}", option.key)));
                return;
            }
            raw = Err(problem.to_owned());
        }

        let source = Source::File {
            path: self.path.to_owned(),
            line,
        };
        let setting = RawSetting {
            value: raw,
            origin: Origin { option, source },
        };

        // A table such as `[lock.daily.report]` was probably meant for another lock, `daily.report`,
        // which must not run without its settings.
        if value.get_ref().is_table() {
            self.note(setting.readable());
        }

        // A placeholder can repeat a key. The bad line counts then, so that it is reported.
        match settings.iter_mut().find(|other| other.option() == option) {
            Some(other) if setting.value.is_err() => *other = setting,
            Some(_) => {}
            None => settings.push(setting),
        }
    }

    /// Checks that `section` is a table and that `name` is a valid lock name.
    fn lock_section<'t, 'i>(
        &self,
        name: &Key<'_>,
        section: &'t DeValue<'i>,
    ) -> Result<&'t DeTable<'i>, Failure> {
        let DeValue::Table(section) = section else {
            return Err(self.error(name, "the name of the lock is missing: [lock.NAME]"));
        };
        if let Err(error) = name.get_ref().parse::<LockName>() {
            return Err(self.error(name, error));
        }
        if name.get_ref().contains("://") && url::is_store_url_with_password(name.get_ref()) {
            return Err(self.error(name, "a lock name must not be a store URL with a password"));
        }
        Ok(section)
    }

    /// Finds the option of a key. Returns `None` if the key has a mistake, or if a syntax error casts
    /// doubt on it.
    fn read_key(
        &mut self,
        key: &Key<'_>,
        value: &Spanned<DeValue<'_>>,
    ) -> Option<&'static RunOption> {
        // A misspelled key keeps every job from running, and that still has to be reported, and only once.
        let exact = self.note(self.option(key, value.get_ref()));
        let option = exact.or_else(|| similar_key(key.get_ref()).filter(is_about_notifications))?;

        // Never run a command that is only a guess. It could be cut short, or belong to another lock. At
        // worst, a URL from a valid line leads to the wrong channel.
        let first_line = self.lines.at(key.span().start);
        let last_line = self.lines.at(value.span().end.saturating_sub(1));
        let has_error_from = |start: usize| {
            let next_error = self.invalid_lines.range(start..).next();
            next_error.is_some_and(|&line| line <= last_line)
        };
        let is_guess = if is_web_url(value.get_ref()) {
            has_error_from(first_line)
        } else {
            exact.is_none() || has_error_from(1)
        };
        if is_guess && option.kind == ValueKind::ShellCommand {
            return None;
        }
        Some(option)
    }

    /// Looks up the option for `key`. If the key is unknown, the error suggests a similar one.
    fn option(&self, key: &Key<'_>, value: &DeValue<'_>) -> Result<&'static RunOption, Failure> {
        let name = key.get_ref().as_ref();
        if let Some(option) = options::find(name)
            && option.file_scope != FileScope::Nowhere
        {
            return Ok(option);
        }
        if let DeValue::Table(_) = value {
            return Err(self.error(key, format!("unknown section: {SECTION_SYNTAX}")));
        }

        let mut problem = format!("unknown key {}", printable::user_value(name));
        if let Some(similar) = similar_key(name) {
            problem += &format!(": did you mean {}?", similar.key);
        }
        Err(self.error(key, problem))
    }

    /// Converts a TOML value to its form on the command line, or says why that isn't possible.
    fn raw_value(&self, option: &RunOption, value: &DeValue<'_>) -> Result<OsString, String> {
        let Some(text) = to_text(value, option.kind) else {
            let expected = match option.kind {
                ValueKind::ShellCommand => "a URL or a shell command in quotes, or false",
                _ => "a quoted string, a number, true or false",
            };
            return Err(format!("must be {expected}"));
        };

        Ok(match option.kind {
            ValueKind::Path => resolve_path(self.path, &text).into_os_string(),
            _ => text.into(),
        })
    }

    fn syntax_error(&self, error: &toml::de::Error) -> Failure {
        let number = self.lines.of_error(error);
        let line = self.text.lines().nth(number - 1).unwrap_or_default();
        let problem = bad_lines::describe_duplicate(self.text, error)
            .unwrap_or_else(|| bad_lines::describe_error(line, error));
        self.error_in_line(number, problem)
    }

    fn error(&self, key: &Key<'_>, problem: impl Display) -> Failure {
        self.error_in_line(self.lines.at(key.span().start), problem)
    }

    fn error_in_line(&self, number: usize, problem: impl Display) -> Failure {
        let path = printable::path(self.path);
        Failure::config(format!("{path}:{number}: {problem}"))
    }
}

/// The option that the unknown key `name` was probably meant to set.
fn similar_key(name: &str) -> Option<&'static RunOption> {
    let known = options::keys().map(|option| option.key);
    options::find(spelling::closest(&name.to_lowercase(), known)?)
}

fn is_about_notifications(option: &&'static RunOption) -> bool {
    [&options::NOTIFY, &options::NOTIFY_INTERVAL].contains(&option.choice())
}

fn is_web_url(value: &DeValue<'_>) -> bool {
    let text = value.as_str().unwrap_or_default();
    text.starts_with("https://") || text.starts_with("http://")
}

/// Formats a value the way it would appear on the command line. Returns `None` for a type of value
/// that the option can't take.
fn to_text(value: &DeValue<'_>, kind: ValueKind) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        // Someone who writes `notify = false` wants no hook, rather than the program false(1).
        DeValue::Boolean(false) if kind == ValueKind::ShellCommand => Some(String::new()),
        _ if kind == ValueKind::ShellCommand => None,
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Float(number) => Some(number.as_str().trim_start_matches('+').to_owned()),
        DeValue::Integer(number) => match i64::from_str_radix(number.as_str(), number.radix()) {
            Ok(decimal) => Some(decimal.to_string()),
            // The number is too large. Pass it on, and let the option's parser report the error.
            Err(_) => Some(number.to_string()),
        },
        DeValue::Array(items) if kind == ValueKind::List => {
            let items: Option<Vec<_>> = items
                .iter()
                .map(|item| to_text(item.get_ref(), ValueKind::Plain))
                .collect();
            Some(items?.join(","))
        }
        _ => None,
    }
}
