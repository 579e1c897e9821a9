//! Reads the settings out of a TOML document, and notes the first mistake. Start with [`read`].
//!
//! This uses toml's low-level API instead of serde, because each setting has to remember its line number.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt::Display;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue};

use super::bad_lines::{self, BadLine, LineNumbers, SECTION_SYNTAX};
use super::{Sections, value};
use crate::cli::options::{self, FileScope, RunOption, ValueKind};
use crate::config::setting::{Origin, RawSetting, Source};
use crate::config::url;
use crate::model::{Failure, LockName};
use crate::output::spelling;
use crate::text::printable;

type Key<'a> = Spanned<DeString<'a>>;
type Value<'a> = Spanned<DeValue<'a>>;

/// The result of [`read`].
pub(super) struct Reading {
    pub sections: Sections,
    pub mistake: Option<Failure>,
    pub has_syntax_error: bool,
    pub has_found_all_placeholders: bool,
}

/// Reads `text`, which belongs to the file at `path`. If [`bad_lines::repair`] has replaced any lines of that
/// text with placeholders, `placeholders` says what was wrong with each of those lines, by its number.
pub(super) fn read(path: &Path, text: &str, placeholders: BTreeMap<usize, BadLine>) -> Reading {
    let (document, syntax_errors) = DeTable::parse_recoverable(text);
    let lines = LineNumbers::of(text);

    let mut reader = Reader {
        path,
        invalid_lines: syntax_errors
            .iter()
            .map(|error| lines.of_error(error))
            .collect(),
        lines,
        placeholders,
        mistake: None,
    };
    if let Some(first) = syntax_errors.first() {
        reader.note_syntax_error(text, first);
    }
    let sections = reader.read_document(document.get_ref());

    Reading {
        sections,
        mistake: reader.mistake,
        has_syntax_error: !syntax_errors.is_empty(),
        has_found_all_placeholders: reader.placeholders.is_empty(),
    }
}

struct Reader<'a> {
    path: &'a Path,
    lines: LineNumbers,
    /// The lines that aren't valid TOML. What the parser recovers from the first of them on is a guess.
    invalid_lines: BTreeSet<usize>,
    /// The placeholders that we haven't come across yet.
    placeholders: BTreeMap<usize, BadLine>,
    /// The first mistake that we have found.
    mistake: Option<Failure>,
}

/// Where in the file a key stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Top,
    LockSection,
}

/// The walk through the document.
impl Reader<'_> {
    fn read_document(&mut self, document: &DeTable<'_>) -> Sections {
        let mut sections = Sections::default();

        for (key, value) in document.iter() {
            match value.get_ref() {
                DeValue::Table(locks) if key.get_ref() == "lock" => {
                    self.read_lock_sections(locks, &mut sections);
                }
                _ => {
                    if let Some(setting) = self.read_setting(key, value, Place::Top) {
                        add_setting(&mut sections.for_all, setting);
                    }
                }
            }
        }
        sections
    }

    fn read_lock_sections(&mut self, locks: &DeTable<'_>, sections: &mut Sections) {
        for (name, section) in locks.iter() {
            let DeValue::Table(section) = section.get_ref() else {
                self.note_mistake(name, "the name of the lock is missing: [lock.NAME]");
                continue;
            };
            if let Err(problem) = check_lock_name(name.get_ref()) {
                self.note_mistake(name, problem);
                continue;
            }

            let lock = name.get_ref().to_string();
            let settings = sections.by_lock.entry(lock).or_default();
            for (key, value) in section.iter() {
                if let Some(setting) = self.read_setting(key, value, Place::LockSection) {
                    add_setting(settings, setting);
                }
            }
        }
    }

    /// Reads one `key = value`. Returns `None` if a mistake makes the setting unusable.
    fn read_setting(
        &mut self,
        key: &Key<'_>,
        value: &Value<'_>,
        place: Place,
    ) -> Option<RawSetting> {
        let line = self.line_of(key);
        let (option, mut argument) = match self.placeholders.remove(&line) {
            Some(BadLine { option, reason }) => (option, Err(reason)),
            None => self.read_option_and_value(key, value)?,
        };

        if place == Place::Top && option.file_scope == FileScope::OneLock {
            let problem = "can only be set for a single lock: move it to [lock.NAME]";

            // A run can usually do without an option for monitoring, so for these it is only a bad value.
            if !options::FOR_MONITORING.contains(&option) {
                self.note_mistake(key, format!("{} {problem}", option.key));
                return None;
            }
            argument = Err(problem.to_owned());
        }

        let source = Source::File {
            path: self.path.to_owned(),
            line,
        };
        let setting = RawSetting {
            value: argument,
            origin: Origin { option, source },
        };

        // A table is more than a bad value. `[lock.daily.report]` sets the option `report` of the lock
        // `daily`, but was probably meant for the lock `daily.report`, which must not run without
        // its settings.
        if value.get_ref().is_table()
            && let Err(mistake) = setting.readable()
        {
            self.mistake.get_or_insert(mistake);
        }
        Some(setting)
    }

    fn read_option_and_value(
        &mut self,
        key: &Key<'_>,
        value: &Value<'_>,
    ) -> Option<(&'static RunOption, Result<OsString, String>)> {
        let (option, is_misspelled) = match find_option(key.get_ref(), value.get_ref()) {
            Ok(option) => (option, false),
            Err(problem) => {
                self.note_mistake(key, problem);

                // The mistake has to reach the hook, even if the hook's own key is the misspelled one.
                let intended = similar_key(key.get_ref()).filter(is_about_notifications)?;
                (intended, true)
            }
        };

        if option.kind == ValueKind::ShellCommand && !self.is_safe_hook(key, value, is_misspelled) {
            return None;
        }
        Some((
            option,
            value::to_argument(self.path, option.kind, value.get_ref()),
        ))
    }

    /// Whether to use a hook although the file may have a mistake. We never run a command that is only a
    /// guess, because it could be cut short, or belong to another lock. A URL only needs its own lines to be
    /// valid, because at worst it leads to the wrong channel.
    fn is_safe_hook(&self, key: &Key<'_>, value: &Value<'_>, is_misspelled: bool) -> bool {
        let last_line = self.lines.at(value.span().end.saturating_sub(1));
        let is_valid_from = |first_line: usize| {
            let next_error = self.invalid_lines.range(first_line..).next();
            next_error.is_none_or(|&line| line > last_line)
        };

        if is_web_url(value.get_ref()) {
            is_valid_from(self.line_of(key))
        } else {
            !is_misspelled && is_valid_from(1)
        }
    }

    fn line_of(&self, key: &Key<'_>) -> usize {
        self.lines.at(key.span().start)
    }
}

/// The record of mistakes, of which only the first is kept.
impl Reader<'_> {
    fn note_mistake(&mut self, key: &Key<'_>, problem: impl Display) {
        self.note_mistake_in_line(self.line_of(key), problem);
    }

    fn note_syntax_error(&mut self, text: &str, error: &toml::de::Error) {
        let number = self.lines.of_error(error);
        let line = text.lines().nth(number - 1).unwrap_or_default();
        let problem = bad_lines::describe_duplicate(text, error)
            .unwrap_or_else(|| bad_lines::describe_error(line, error));
        self.note_mistake_in_line(number, problem);
    }

    fn note_mistake_in_line(&mut self, number: usize, problem: impl Display) {
        let path = printable::path(self.path);
        self.mistake
            .get_or_insert_with(|| Failure::config(format!("{path}:{number}: {problem}")));
    }
}

/// Adds `setting` to the `settings` of a section. TOML refuses a repeated key, but a placeholder hides the
/// repetition. The bad value wins then, so that it is reported.
fn add_setting(settings: &mut Vec<RawSetting>, setting: RawSetting) {
    match settings
        .iter_mut()
        .find(|other| other.option() == setting.option())
    {
        Some(other) if setting.value.is_err() => *other = setting,
        Some(_) => {}
        None => settings.push(setting),
    }
}

fn check_lock_name(name: &str) -> Result<(), String> {
    name.parse::<LockName>()
        .map_err(|error| error.to_string())?;
    if name.contains("://") && url::is_store_url_with_password(name) {
        return Err("a lock name must not be a store URL with a password".to_owned());
    }
    Ok(())
}

/// Looks up the option for the key `name`. If the key is unknown, the error suggests a similar one.
fn find_option(name: &str, value: &DeValue<'_>) -> Result<&'static RunOption, String> {
    if let Some(option) = options::find(name)
        && option.file_scope != FileScope::Nowhere
    {
        return Ok(option);
    }
    if value.is_table() {
        return Err(format!("unknown section: {SECTION_SYNTAX}"));
    }

    let mut problem = format!("unknown key {}", printable::user_value(name));
    if let Some(similar) = similar_key(name) {
        problem += &format!(": did you mean {}?", similar.key);
    }
    Err(problem)
}

/// The option that the unknown key `name` was probably meant to set.
fn similar_key(name: &str) -> Option<&'static RunOption> {
    let known = options::keys().map(|option| option.key);
    options::find(spelling::closest(&name.to_lowercase(), known)?)
}

/// `choice` maps `notify-all` to `notify`, because the two are one setting.
fn is_about_notifications(option: &&'static RunOption) -> bool {
    [&options::NOTIFY, &options::NOTIFY_INTERVAL].contains(&option.choice())
}

fn is_web_url(value: &DeValue<'_>) -> bool {
    let text = value.as_str().unwrap_or_default();
    text.starts_with("https://") || text.starts_with("http://")
}
