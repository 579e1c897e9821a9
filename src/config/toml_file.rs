//! Parses configuration files. Each key is the name of a command-line option. Keys at the top of a
//! file apply to all locks, and keys in a `[lock.NAME]` section apply to one lock.
//!
//! This module uses toml's low-level API instead of serde, because each setting has to remember its
//! line number.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::mem;
use std::path::{Path, PathBuf};

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::monitoring::IgnoredSetting;
use super::setting::{RawSetting, Source};
use super::url;
use crate::cli::legacy;
use crate::cli::options::{self, FileScope, RunOption, ValueKind};
use crate::model::{Failure, LockName};
use crate::output::json::json_line;
use crate::output::spelling;
use crate::text::pasted;
use crate::text::printable;

const SECTION_SYNTAX: &str = "write [lock.NAME], or [lock.\"A.B\"] for the lock A.B";

type Key<'a> = Spanned<DeString<'a>>;

/// The settings in one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Sections {
    /// The top-level settings, which apply to all locks.
    pub for_all: Vec<RawSetting>,
    /// The settings in each `[lock.NAME]` section.
    pub by_lock: BTreeMap<String, Vec<RawSetting>>,
    pub ignored_lines: Vec<IgnoredSetting>,
    /// Those of the ignored lines that were meant to set a schedule, by the name of their lock.
    pub broken_schedules: BTreeMap<String, Mistake>,
    /// The values of the wrong type in each `[lock.NAME]` section. They don't affect other locks.
    pub wrong_types: BTreeMap<String, Vec<WrongType>>,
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

/// What is wrong with a line, whose number counts from 1.
#[derive(Clone, Debug)]
pub(super) struct Mistake {
    pub line: usize,
    pub failure: Failure,
}

/// A value of a type that its option can't take, such as `notify = true`.
#[derive(Clone, Debug)]
pub(super) struct WrongType {
    pub option: &'static RunOption,
    pub mistake: Mistake,
}

/// Parses `text`, which is the content of the file at `path`. Returns the settings that are intact,
/// and the first mistake if there is one.
///
/// A broken line that only serves monitoring, such as `late-after = 6h` without quotes, doesn't count as
/// a mistake if the file is valid without that line.
pub(super) fn parse(path: &Path, text: &str) -> (Sections, Option<Failure>) {
    let (sections, mistake) = parse_strictly(path, text);
    if mistake.is_some()
        && let Some(sections) = parse_without_broken_monitoring(path, text)
    {
        return (sections, None);
    }
    (sections, mistake.map(|mistake| mistake.failure))
}

/// Returns `None` if the file has any other mistake.
fn parse_without_broken_monitoring(path: &Path, text: &str) -> Option<Sections> {
    let mut lines = Vec::from_iter(text.split('\n'));
    let mut ignored_lines = Vec::new();
    let mut broken_schedules = BTreeMap::new();
    loop {
        let (sections, mistake) = parse_strictly(path, &lines.join("\n"));
        let Some(mistake) = mistake else {
            return Some(Sections {
                ignored_lines,
                broken_schedules,
                ..sections
            });
        };

        // The line mustn't take anything else with it. If a newline is missing, the line ends with another
        // setting, or with a section header, without which that section's keys would go to the wrong lock.
        let line = mem::take(lines.get_mut(mistake.line - 1)?);
        let (key, value) = line.split_once('=')?;
        if value.contains('=') || ends_with_section_header(value) {
            return None;
        }

        let option = options::FOR_MONITORING
            .into_iter()
            .find(|option| option.key == key.trim())?;
        if *option == options::SCHEDULE
            && let Some(lock) = lock_of_next_line(path, &lines[..mistake.line - 1])
        {
            broken_schedules.insert(lock, mistake.clone());
        }
        ignored_lines.push(IgnoredSetting {
            option,
            mistake: mistake.failure,
        });
    }
}

/// The lock to which a `schedule` after these `lines` would belong.
fn lock_of_next_line(path: &Path, lines: &[&str]) -> Option<String> {
    let (sections, _) = parse_strictly(path, &(lines.join("\n") + "\nschedule = ''"));
    let added = Source::File {
        path: path.to_owned(),
        line: lines.len() + 1,
    };

    let mut by_lock = sections.by_lock.into_iter();
    let (lock, _) = by_lock.find(|(_, settings)| {
        settings
            .iter()
            .any(|setting| setting.origin.source == added)
    })?;
    Some(lock)
}

fn ends_with_section_header(text: &str) -> bool {
    text.match_indices('[').any(|(start, _)| {
        let table = DeTable::parse(text[start..].trim_end());
        table.is_ok_and(|table| table.get_ref().contains_key("lock"))
    })
}

fn parse_strictly(path: &Path, text: &str) -> (Sections, Option<Mistake>) {
    let (document, errors) = DeTable::parse_recoverable(text);

    let mut parser = Parser::new(path, text);
    parser.note_syntax_errors(&errors);
    let sections = parser.sections(document.get_ref());
    (sections, parser.mistake)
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
    /// The offset of each newline. A generated file can have thousands of keys, so recounting the
    /// lines for each key would be too slow.
    newlines: Vec<usize>,
    /// The lines that aren't valid TOML. What the parser recovers from the first of them on is a guess.
    invalid_lines: Vec<usize>,
    mistake: Option<Mistake>,
}

impl<'a> Parser<'a> {
    fn new(path: &'a Path, text: &'a str) -> Parser<'a> {
        let newlines = text.match_indices('\n').map(|(offset, _)| offset).collect();
        Parser {
            path,
            text,
            newlines,
            invalid_lines: Vec::new(),
            mistake: None,
        }
    }

    fn note_syntax_errors(&mut self, errors: &[toml::de::Error]) {
        // The error about a string that is never closed lies beyond the last line.
        let last_byte = self.text.len().saturating_sub(1);
        let offsets = errors
            .iter()
            .map(|error| error.span().map_or(0, |span| span.start.min(last_byte)));
        self.invalid_lines = offsets.map(|offset| self.line_number(offset)).collect();
        self.mistake = errors.first().map(|error| self.syntax_error(error));
    }

    /// Returns the value of `result`, or remembers its error if it is the file's first mistake.
    fn note<T>(&mut self, result: Result<T, Mistake>) -> Option<T> {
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
                _ => {
                    if let Some(option) = self.read_key(key, value, FileScope::Anywhere) {
                        let setting = self.setting(option, key, value.get_ref());
                        sections.for_all.extend(self.note(setting));
                    }
                }
            }
        }
        sections
    }

    fn add_lock_sections(&mut self, locks: &DeTable<'_>, sections: &mut Sections) {
        for (name, section) in locks.iter() {
            let Some(section) = self.note(self.lock_section(name, section.get_ref())) else {
                continue;
            };

            let lock = name.get_ref().to_string();
            let settings = sections.by_lock.entry(lock.clone()).or_default();
            for (key, value) in section.iter() {
                let Some(option) = self.read_key(key, value, FileScope::OneLock) else {
                    continue;
                };

                match self.setting(option, key, value.get_ref()) {
                    Ok(setting) => settings.push(setting),
                    // A table such as `[lock.daily.report]` was probably meant for another lock,
                    // `daily.report`, which must not run without its settings.
                    Err(mistake) if value.get_ref().is_table() => {
                        self.mistake.get_or_insert(mistake);
                    }
                    Err(mistake) => {
                        let wrong_types = sections.wrong_types.entry(lock.clone()).or_default();
                        wrong_types.push(WrongType { option, mistake });
                    }
                }
            }
        }
    }

    /// Checks that `section` is a table and that `name` is a valid lock name.
    fn lock_section<'t, 'i>(
        &self,
        name: &Key<'_>,
        section: &'t DeValue<'i>,
    ) -> Result<&'t DeTable<'i>, Mistake> {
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

    /// Finds the option of a key, in a place where it needs the scope `needed`. Returns `None` if the
    /// key has a mistake, or if a syntax error casts doubt on it.
    fn read_key(
        &mut self,
        key: &Key<'_>,
        value: &Spanned<DeValue<'_>>,
        needed: FileScope,
    ) -> Option<&'static RunOption> {
        // A misspelled key keeps every job from running, and that still has to be reported, and only once.
        let exact = self.note(self.option(key, value.get_ref()));
        let option = exact.or_else(|| similar_key(key.get_ref()).filter(is_about_notifications))?;
        if needed == FileScope::Anywhere && option.file_scope == FileScope::OneLock {
            let problem = format!(
                "{} can only be set for a single lock: move it to [lock.NAME]",
                option.key
            );
            return self.note(Err(self.error(key, problem)));
        }

        // Never run a command that is only a guess. It could be cut short, or belong to another lock. At
        // worst, a URL from a valid line leads to the wrong channel.
        let first_line = self.line_number(key.span().start);
        let last_line = self.line_number(value.span().end.saturating_sub(1));
        let has_error_from = |start| {
            let mut lines = self.invalid_lines.iter();
            lines.any(|line| (start..=last_line).contains(line))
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
    fn option(&self, key: &Key<'_>, value: &DeValue<'_>) -> Result<&'static RunOption, Mistake> {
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

    /// Converts a TOML value to a raw setting that records its file and line.
    fn setting(
        &self,
        option: &'static RunOption,
        key: &Key<'_>,
        value: &DeValue<'_>,
    ) -> Result<RawSetting, Mistake> {
        let Some(text) = to_text(value, option.kind) else {
            let expected = match option.kind {
                ValueKind::ShellCommand => "a URL or a shell command in quotes, or false",
                _ => "a quoted string, a number, true or false",
            };
            return Err(self.error(key, format!("{}: must be {expected}", option.key)));
        };

        let value = match option.kind {
            ValueKind::Path => resolve_path(self.path, &text).into_os_string(),
            _ => text.into(),
        };
        let source = Source::File {
            path: self.path.to_owned(),
            line: self.line_number(key.span().start),
        };
        Ok(RawSetting::new(option, value, source))
    }

    /// Describes a syntax error without quoting the line, which may contain a password.
    fn syntax_error(&self, error: &toml::de::Error) -> Mistake {
        let offset = error.span().map_or(self.text.len(), |span| span.start);
        let number = self.line_number(offset);
        let line = self.text.lines().nth(number - 1).unwrap_or_default();

        // A pasted line may contain a typographic character, such as a curly quote. Blame that
        // character only if the line parses once such characters are replaced with plain ASCII.
        if let Some(character) = pasted::describe(line)
            && DeTable::parse(&pasted::plain(line)).is_ok()
        {
            return self.error_in_line(number, format!("this line has {character}"));
        }

        let mut problem = printable::escape(error.message());
        if line.trim().starts_with('[') {
            problem += &format!(": {SECTION_SYNTAX}");
        }
        self.error_in_line(number, problem)
    }

    fn error(&self, key: &Key<'_>, problem: impl Display) -> Mistake {
        self.error_in_line(self.line_number(key.span().start), problem)
    }

    fn error_in_line(&self, number: usize, problem: impl Display) -> Mistake {
        let path = printable::path(self.path);
        Mistake {
            line: number,
            failure: Failure::config(format!("{path}:{number}: {problem}")),
        }
    }

    /// The line that contains the byte at `offset`, counting from 1.
    fn line_number(&self, offset: usize) -> usize {
        self.newlines.partition_point(|newline| *newline < offset) + 1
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
