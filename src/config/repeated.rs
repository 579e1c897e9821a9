//! Warns about a repeated `--url`, `--name`, `--cron` or `--schedule`. The user probably expects all
//! values to count, but only the last value is used.

use std::io::{self, IsTerminal};

use tracing::{Level, enabled, warn};

use crate::cli::{CommandLine, IgnoredName, options};
use crate::model::EventCode;
use crate::output::log;
use crate::store::Location;
use crate::text::printable;

/// Logs a warning for each of these options that was repeated. `location` is the store that is
/// actually used.
pub fn warn_about_repeated_options(command_line: &CommandLine, location: &Location) {
    if command_line.has_several_urls() {
        warn!(
            event = EventCode::UrlIgnored.as_str(),
            "--url was given more than once: only {location} is used"
        );
    }

    // Warn about the other options only if somebody is going to read the output. Otherwise cron would email
    // the warning after every run of a crontab entry that has always worked.
    let is_user_watching = io::stderr().is_terminal()
        || log::is_ci()
        || enabled!(Level::INFO)
        || command_line.is_dry_run();
    if !is_user_watching {
        return;
    }

    for option in [&options::CRON, &options::SCHEDULE] {
        if command_line.has_different_values(option) {
            warn!(
                event = EventCode::SettingIgnored.as_str(),
                "--{} was given more than once, so only its last value is used; list all times in one \
                 value, as in '0 6,18 * * *'",
                option.key
            );
        }
    }

    if let Some(IgnoredName { locked, ignored }) = command_line.ignored_name() {
        let locked = printable::user_value(&locked);
        let ignored = printable::user_value(&ignored);
        warn!(
            event = EventCode::NameIgnored.as_str(),
            "--name was given more than once, so only \"{locked}\" is locked, not \"{ignored}\"; to \
             hold both locks, nest two runs: tasklock --name A -- tasklock --name B -- COMMAND"
        );
    }
}
