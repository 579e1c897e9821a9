//! Warns about a repeated `--url` or `--name`. The user probably expects several locks, but only
//! the last value is used.

use std::io::{self, IsTerminal};

use tracing::{Level, enabled, warn};

use crate::cli::{CommandLine, IgnoredName};
use crate::model::EventCode;
use crate::store::Location;
use crate::text::printable;

/// Logs a warning if `--url` or `--name` was repeated. `location` is the store that is actually
/// used.
pub fn warn_about_repeated_options(command_line: &CommandLine, location: &Location) {
    if command_line.has_several_urls() {
        warn!(
            event = EventCode::UrlIgnored.as_str(),
            "--url was given more than once: only {location} is used"
        );
    }

    // Warn about `--name` only at a terminal, with `-v` or in a dry run. Otherwise cron would email the warning
    // after every run of a crontab entry that has always worked.
    let is_user_watching =
        io::stderr().is_terminal() || enabled!(Level::INFO) || command_line.is_dry_run();
    if is_user_watching && let Some(IgnoredName { locked, ignored }) = command_line.ignored_name() {
        let locked = printable::user_value(&locked);
        let ignored = printable::user_value(&ignored);
        warn!(
            event = EventCode::NameIgnored.as_str(),
            "--name was given more than once, so only \"{locked}\" is locked, not \"{ignored}\"; to \
             hold both locks, nest two runs: tasklock --name A -- tasklock --name B -- COMMAND"
        );
    }
}
