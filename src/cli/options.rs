//! Describes the options for running a command under a lock, including whether each option can be
//! set in a configuration file or an environment variable.
//!
//! The descriptions are derived from the definitions in `args`, so that configuration files,
//! environment variables and the documentation can't drift apart from the command line.

use std::sync::LazyLock;

use clap::{Arg, ValueHint};

use super::Syntax;

/// The options that an environment variable such as `TASKLOCK_TTL` can set, in addition to all the
/// store options. Don't add options that are specific to one job, because a nested tasklock would
/// inherit them.
const WITH_VARIABLE: [&str; 8] = [
    "ttl",
    "holder",
    "quiet",
    "log_format",
    "notify",
    "print_failure",
    "output_on_failure",
    "record_last_line",
];

/// The options that aren't allowed in configuration files. Most of them only make sense for a
/// single invocation.
const NOT_IN_FILES: [&str; 7] = [
    "name", "config", "nonblock", "verbose", "step_of", "keep", "sequence",
];

/// The options that a configuration file may set only in a `[lock.NAME]` section.
const ONLY_FOR_ONE_LOCK: [&str; 7] = [
    "slots",
    "once_since",
    "once_per",
    "once_key",
    "success_codes",
    "reason",
    "report",
];

/// Pairs of mutually exclusive options. Each pair is overridden as a unit: for example, `--url` on
/// the command line overrides both `url` and `url-file` in a configuration file.
const ALTERNATIVES: [(&str, &str); 3] = [
    ("url", "url_file"),
    ("wait", "nonblock"),
    ("once_per", "once_since"),
];

/// The options that only make sense if tasklock has a process to supervise.
pub const NEED_A_PROCESS: [&str; 5] = [
    "max_runtime",
    "signal",
    "kill_after",
    "success_codes",
    "on_lost",
];

static OPTIONS: LazyLock<Vec<RunOption>> = LazyLock::new(describe_all);

/// Metadata about one option of `tasklock --name NAME COMMAND`.
#[derive(Debug)]
pub struct RunOption {
    /// The name in the source code, such as `kill_after`.
    pub id: String,
    /// The name on the command line and in configuration files, such as `kill-after`.
    pub key: String,
    /// The first paragraph of the option's help.
    pub summary: String,
    pub default: Option<String>,
    pub value_kind: ValueKind,
    pub file_scope: FileScope,
    has_variable: bool,
    is_for_store: bool,
    /// Whether the option exists only for compatibility, and is left out of all documentation.
    is_legacy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    Path,
    /// A command for the shell.
    Command,
    /// Several values, separated by commas.
    List,
    Other,
}

/// Where in a configuration file an option may appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileScope {
    Nowhere,
    /// Only in a `[lock.NAME]` section.
    OneLock,
    Anywhere,
}

/// The option with this id, such as `kill_after`.
pub fn find(id: &str) -> Option<&'static RunOption> {
    OPTIONS.iter().find(|option| option.id == id)
}

/// Looks up an option by its configuration key, such as `kill-after`. Undocumented legacy options
/// are included.
pub fn find_key(key: &str) -> Option<&'static RunOption> {
    in_files().find(|option| option.key == key)
}

/// The documented options that a configuration file can set.
pub fn keys() -> impl Iterator<Item = &'static RunOption> {
    in_files().filter(|option| !option.is_legacy)
}

/// The options that an environment variable can set.
pub fn with_variable() -> impl Iterator<Item = &'static RunOption> {
    OPTIONS.iter().filter(|option| option.has_variable)
}

/// The options that select the store and say how to connect to it.
pub fn for_store() -> impl Iterator<Item = &'static RunOption> {
    OPTIONS.iter().filter(|option| option.is_for_store)
}

/// Returns the id under which the option `id` is merged. Mutually exclusive options (see
/// [`ALTERNATIVES`]) share an id, so that they override each other: both `url` and `url_file` map
/// to `url`. Any other id is returned unchanged.
pub fn choice(id: &str) -> &str {
    let pair = ALTERNATIVES
        .iter()
        .find(|(_, alternative)| *alternative == id);
    pair.map_or(id, |(main, _)| main)
}

fn in_files() -> impl Iterator<Item = &'static RunOption> {
    OPTIONS
        .iter()
        .filter(|option| option.file_scope != FileScope::Nowhere)
}

/// Builds the metadata for every option from the clap definition.
fn describe_all() -> Vec<RunOption> {
    let run = Syntax::run();
    run.definition()
        .get_arguments()
        .filter_map(describe)
        .collect()
}

/// Extracts an option's metadata from its clap definition. Returns `None` for a positional
/// argument.
fn describe(arg: &Arg) -> Option<RunOption> {
    let id = arg.get_id().as_str();
    let default = arg.get_default_values().first();
    let is_for_store = arg.get_help_heading() == Some("Store");

    Some(RunOption {
        id: id.to_owned(),
        key: arg.get_long()?.to_owned(),
        summary: arg.get_help().map(ToString::to_string).unwrap_or_default(),
        default: default.map(|value| value.to_string_lossy().into_owned()),
        value_kind: value_kind(arg),
        file_scope: file_scope(id),
        has_variable: is_for_store || WITH_VARIABLE.contains(&id),
        is_for_store,
        is_legacy: arg.is_hide_set(),
    })
}

fn value_kind(arg: &Arg) -> ValueKind {
    if arg.get_value_hint() == ValueHint::AnyPath {
        ValueKind::Path
    } else if arg.get_value_hint() == ValueHint::CommandString {
        ValueKind::Command
    } else if arg.get_value_delimiter().is_some() {
        ValueKind::List
    } else {
        ValueKind::Other
    }
}

fn file_scope(id: &str) -> FileScope {
    if NOT_IN_FILES.contains(&id) {
        FileScope::Nowhere
    } else if ONLY_FOR_ONE_LOCK.contains(&id) {
        FileScope::OneLock
    } else {
        FileScope::Anywhere
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_name_only_options_that_exist() {
        let alternatives = ALTERNATIVES.into_iter().flat_map(<[&str; 2]>::from);
        let listed = [
            &WITH_VARIABLE[..],
            &NOT_IN_FILES,
            &ONLY_FOR_ONE_LOCK,
            &NEED_A_PROCESS,
        ]
        .concat();

        for id in alternatives.chain(listed) {
            assert!(find(id).is_some(), "{id}");
        }
    }
}
