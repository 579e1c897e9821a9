//! Builds the description of a run that others see when they inspect the lock.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::{env, io, process};

use jiff::Timestamp;

use crate::cli::{RunArgs, WaitArgs};
use crate::model::{CronMark, CronTiming, Holder, Schedule, due_time_of, random_id};
use crate::sys::{host, process_table, user};
use crate::text::digest;
use crate::text::printable::shorten_for_record;
use crate::text::secrets::redact;

/// Describes a new run of `program`. The program's arguments are deliberately left out, because
/// they may contain a password.
pub fn holder(args: &WaitArgs, program: &OsStr) -> io::Result<Holder> {
    let who = match &args.holder {
        Some(who) => shorten_for_record(who),
        None => user_at_host(),
    };

    Ok(Holder {
        id: random_id()?,
        who,
        pid: process::id(),
        command: public_name(&program.to_string_lossy()),
        reason: args.reason.as_deref().map(shorten_for_record),
        ..Holder::default()
    })
}

/// The mark of a run with `--cron`, or `None` if the system doesn't say which host this is.
pub fn cron_mark(
    args: &RunArgs,
    timing: CronTiming,
    schedule: Option<&Schedule>,
) -> Option<CronMark> {
    let host = process_table::id()?;

    // The shell for `-c` doesn't count, because cron's shell is rarely that of a person's login.
    let argv = match args.shell_text() {
        Some(text) => vec![text.to_owned()],
        None => args.argv(),
    };
    let mut command = host.clone().into_bytes();
    for arg in argv {
        command.push(0);
        command.extend(arg.as_bytes());
    }

    let now = Timestamp::now();
    let due_at = schedule.and_then(|schedule| due_time_of(now, schedule));
    let takes = match (schedule, due_at) {
        (Some(schedule), Some(due_at)) if timing.takes_due_time(now, due_at) => {
            schedule.name_of(due_at)
        }
        _ => None,
    };
    Some(CronMark {
        takes,
        due: due_at.and_then(|time| time.as_millisecond().try_into().ok()),
        started: now.as_millisecond().try_into().ok(),
        host: digest(host.as_bytes()),
        command: digest(&command),
        ..CronMark::default()
    })
}

/// Removes secrets from a program name. A secret can end up there by mistake, for example if the
/// command starts with `PGPASSWORD=…` or the whole command line is quoted.
fn public_name(program: &str) -> String {
    match redact::hide_assigned_value(program) {
        Some(assignment) => assignment,
        None => shorten_for_record(&redact::hide_secrets(program)),
    }
}

/// Who is running tasklock, as in `root@web3`.
pub fn user_at_host() -> String {
    format!("{}@{}", user_name(), host::name())
}

/// The name of the user who invoked sudo(8), or else the effective user's name. Falls back to the
/// numeric user ID.
fn user_name() -> String {
    let name = non_empty_variable("SUDO_USER")
        .filter(|name| name != "root")
        .or_else(|| user::current().map(|user| user.name.clone()))
        .or_else(|| non_empty_variable("LOGNAME"))
        .or_else(|| non_empty_variable("USER"));

    match name {
        Some(name) => shorten_for_record(&name),
        None => user::id().to_string(),
    }
}

fn non_empty_variable(name: &str) -> Option<String> {
    let value = env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}
