//! Parses configuration files. Each key is the name of a command-line option. Keys at the top of a
//! file apply to all locks, and keys in a `[lock.NAME]` section apply to one lock.
//!
//! One file serves all jobs of a host, so we tell two kinds of errors apart:
//!
//! - A *bad value*, as in `ttl = 6h` or `ttl = []`, belongs to one setting. It only stops the runs that
//!   use that setting; see [`RawSetting`].
//! - A *mistake*, such as an unknown key or a broken section header, casts doubt on the whole file, and
//!   stops every run. We still read what we can, so that the hook can be told about the mistake.
//!
//! Start with [`parse`].

mod bad_lines;
mod reader;
mod value;

use std::collections::BTreeMap;
use std::path::Path;

use self::reader::read;
use super::setting::RawSetting;
use crate::model::Failure;
use crate::output::json::json_line;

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
/// and the first mistake if there is one.
pub(super) fn parse(path: &Path, text: &str) -> (Sections, Option<Failure>) {
    let as_written = read(path, text, BTreeMap::new());

    // To TOML, a value without its quotes is a syntax error. If the file has no mistake once such lines
    // are set aside, they are only bad values.
    if as_written.has_syntax_error
        && let Some(sections) = read_without_bad_lines(path, text)
    {
        return (sections, None);
    }
    (as_written.sections, as_written.mistake)
}

/// Returns `None` if the file has any mistake besides its bad lines.
fn read_without_bad_lines(path: &Path, text: &str) -> Option<Sections> {
    let repaired = bad_lines::repair(text)?;
    let reading = read(path, &repaired.text, repaired.bad_lines);

    // The repair has replaced each bad line with a placeholder key. If we didn't come across a placeholder,
    // its line was part of a multi-line string, which the repair has therefore damaged.
    (reading.mistake.is_none() && reading.has_found_all_placeholders).then_some(reading.sections)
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
