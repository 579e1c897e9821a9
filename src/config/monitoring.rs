//! Keeps a mistake in the options for monitoring from stopping a job.
//!
//! As long as such an option doesn't affect locking, a run ignores a value that it can't use, and reports
//! it. A dry run, `config` and `doctor` exist to find mistakes, and still fail.

use std::fmt;

use super::merged::Merged;
use crate::cli::Command;
use crate::cli::options::{self, RunOption, RunOptions};
use crate::model::{Failure, Schedule};
use crate::text::secrets::{KnownSecrets, Mask};

/// An option for monitoring that a run does without.
#[derive(Clone, Debug)]
pub struct IgnoredSetting {
    pub option: &'static RunOption,
    pub mistake: Failure,
}

impl fmt::Display for IgnoredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consequence = if *self.option == options::SCHEDULE {
            "and any previous schedule stays in effect"
        } else if *self.option == options::NOTIFY_INTERVAL {
            "with an interval of 1h"
        } else {
            "without this setting"
        };

        let mistake = masked(&self.mistake);
        write!(f, "{mistake}; the job still runs, {consequence}")
    }
}

/// The message of `mistake` quotes the value, which may be a secret that was meant for another place.
pub(super) fn masked(mistake: &Failure) -> String {
    Mask::new(&mistake.message, &KnownSecrets::default()).apply(&mistake.message)
}

/// The options that `command` can do without. If a run has `--once-since due`, its schedule decides
/// whether the job starts, so a mistake in that is an error.
pub(super) fn dispensable(command: &Command, merged: &Merged) -> Vec<&'static RunOption> {
    let mut dispensable = options::FOR_MONITORING.to_vec();
    if matches!(command, Command::Run(_))
        && let Ok(parsed) = parse_only(&[&options::ONCE_SINCE], merged)
        && parsed.schedule.is_once_since_due()
    {
        dispensable.retain(|option| **option != options::SCHEDULE);
    }
    dispensable
}

/// Removes those `dispensable` settings that can't be used, so that their defaults apply.
pub(super) fn remove_unusable(
    merged: &mut Merged,
    dispensable: &[&'static RunOption],
) -> Vec<IgnoredSetting> {
    let mut ignored = Vec::new();
    for &option in dispensable {
        if merged.get(option).is_some()
            && let Err(mistake) = check(option, merged)
        {
            ignored.push(IgnoredSetting { option, mistake });
        }
    }

    for setting in &ignored {
        merged.remove(setting.option);
    }
    if merged.get(&options::SCHEDULE).is_none() {
        merged.remove(&options::LATE_AFTER);
    }
    ignored
}

/// The schedule that a run with these settings would store, whatever is wrong with its other settings.
pub(super) fn schedule(mut merged: Merged) -> Result<Option<Schedule>, Failure> {
    check(&options::SCHEDULE, &merged)?;

    remove_unusable(&mut merged, &options::FOR_MONITORING);
    let parsed = parse_only(&[&options::SCHEDULE, &options::LATE_AFTER], &merged)?;
    parsed.schedule.schedule()
}

/// Refuses a `--late-after` on the command line without a schedule. A file may set `late-after` for
/// those jobs that have a schedule in their crontab entries.
pub(super) fn check_late_after(merged: &Merged) -> Result<(), Failure> {
    let late_after = merged.origin(&options::LATE_AFTER);
    if merged.get(&options::SCHEDULE).is_none()
        && late_after.is_some_and(|origin| origin.is_command_line())
    {
        let failure = Failure::usage("--late-after needs --schedule or --cron");
        return Err(failure.about(options::LATE_AFTER.key));
    }
    Ok(())
}

fn check(option: &'static RunOption, merged: &Merged) -> Result<(), Failure> {
    let parsed = parse_only(&[option], merged)?;

    // This fails if the schedule needs a time zone that this host doesn't have.
    parsed.schedule.schedule()?;

    if *option == options::LATE_AFTER {
        check_late_after(merged)?;
    }
    Ok(())
}

fn parse_only(options: &[&RunOption], merged: &Merged) -> Result<RunOptions, Failure> {
    merged.only(options).parse(RunOptions::read)
}
