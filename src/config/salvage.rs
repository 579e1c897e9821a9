//! Recovers the `--report` path when a run's settings are invalid.
//!
//! A run with invalid settings still has to overwrite its report. Otherwise a monitoring script
//! would keep seeing the previous run's success.

use std::ffi::OsString;
use std::path::{self, Path, PathBuf};

use toml::de::DeTable;

use super::file::{self, SYSTEM_FILE};
use super::store::DEFAULT_TIMEOUT;
use super::{environment, input, toml_file};
use crate::cli;

/// The details needed to write the report for a run whose settings are invalid.
pub struct FailedRun {
    /// The name of the lock as it was typed. It may be empty or invalid.
    pub name: String,
    pub report: PathBuf,
}

/// Extracts the lock name and report path, ignoring any errors. Returns `None` unless the command
/// line or a configuration file asks for a report.
pub fn failed_run(args: &[OsString]) -> Option<FailedRun> {
    let args = cli::report_args::parse(args)?;
    let name = args.name.unwrap_or_default().to_string_lossy().into_owned();

    let report = match args.report {
        Some(path) => path,
        None => config_files(args.config).find_map(|file| report_in(&file, &name))?,
    };
    Some(FailedRun { name, report })
}

/// The configuration files of the run, highest precedence first.
fn config_files(from_command_line: Option<PathBuf>) -> impl Iterator<Item = PathBuf> {
    let from_variable = environment::read("config").map(|setting| setting.value.into());
    let user_file = match from_command_line.or(from_variable) {
        Some(path) => path::absolute(path).ok(),
        None => file::trusted_user_file(),
    };
    user_file.into_iter().chain([SYSTEM_FILE.into()])
}

/// Reads the `report` key from the file's `[lock.NAME]` section, even if the rest of the file is
/// invalid.
fn report_in(file: &Path, lock: &str) -> Option<PathBuf> {
    let Ok(Some(content)) = input::read(file, DEFAULT_TIMEOUT) else {
        return None;
    };

    // The mistake may be the file's encoding, for example a Latin-1 character in a comment.
    let text = content
        .text()
        .unwrap_or_else(|| String::from_utf8_lossy(&content.bytes).into_owned());
    let (document, _errors) = DeTable::parse_recoverable(&text);

    let locks = document.get_ref().get("lock")?.get_ref();
    let section = locks.get(lock)?.get_ref();
    let report = section.get("report")?.get_ref().as_str()?;
    Some(toml_file::resolve_path(file, report))
}
