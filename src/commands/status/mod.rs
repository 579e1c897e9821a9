//! `tasklock status`: shows who holds a lock, who is waiting for it, and how the last run finished.
//!
//! With `--late`, `--max-age` or `--min-hosts`, it acts as a check for a monitoring system instead. Then
//! `lookup.rs` reads each lock, `diagnosis.rs` decides what is wrong with it, `check.rs` puts that into
//! words, and `alert.rs` sends them to the hook. `sections.rs` adds the jobs that only the configuration
//! knows of.

pub mod alert;
mod check;
mod diagnosis;
mod lookup;
pub mod sections;

use anyhow::Result;
use tracing::warn;

pub use self::check::Check;
pub use self::lookup::Lookup;
use self::lookup::{find_output_of_late_jobs, look_up, store_error};
use crate::cli::StatusArgs;
use crate::commands::NO_LOCK_FOUND;
use crate::commands::client::{ALL_LOCKS, Client};
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{EventCode, Failure, LockName, Status};
use crate::notify::Webhook;
use crate::output::describe;
use crate::output::json::LockView;
use crate::output::nagios::{self, Level};
use crate::output::shell::Suggestion;
use crate::output::stdout::{print, print_json, print_lines};
use crate::output::style::{ColorMode, Screen};

pub fn run(args: &StatusArgs, settings: &Settings) -> Result<Code> {
    let is_check = args.late || args.max_age.is_some() || args.min_hosts.is_some();
    if args.alert {
        validate_alert(args, is_check)?;
    }

    let mut client = Client::open(settings);
    let mut lookups = if args.names.is_empty() {
        look_up(&[ALL_LOCKS.parse()?], args, settings, &mut client)
    } else {
        look_up(&args.names, args, settings, &mut client)
    };
    if args.late {
        find_output_of_late_jobs(&mut lookups, &mut client);
    }

    let printed = if is_check {
        let checks = Check::all(args, &lookups);
        let printed = print_checks(args, &checks, &mut client);

        // The alert has to go out even if printing has failed, as it does on a full disk.
        if args.alert {
            alert::send(args, &checks, settings)?;
        }
        printed
    } else {
        print_details(args, &lookups, &mut client)
    };
    let code = printed?;

    match store_error(lookups.iter().map(|(_, lookup)| lookup)) {
        Some(error) => Err(error.clone().into()),
        None => Ok(code),
    }
}

fn validate_alert(args: &StatusArgs, is_check: bool) -> Result<(), Failure> {
    let refuse = |message| Err(Failure::usage(message).about("alert"));
    if !is_check {
        return refuse("--alert needs --late, --max-age or --min-hosts");
    }

    // In `--alert URL`, the secret URL would be taken for a lock name, and printed.
    let is_url = |name: &LockName| matches!(Webhook::parse(name.as_str().as_ref()), Ok(Some(_)));
    if args.names.iter().any(is_url) {
        return refuse(
            "--alert takes no URL: set TASKLOCK_NOTIFY, or notify in a configuration file",
        );
    }
    Ok(())
}

/// Prints the results in the format of a Nagios plugin. Lookup errors are printed too, because monitoring
/// systems show only standard output.
fn print_checks(args: &StatusArgs, checks: &[Check<'_>], client: &mut Client) -> Result<Code> {
    let mut code = Code::Ok;
    let mut lines = Vec::new();
    for check in checks {
        let level = check.level();
        if level > Level::Ok {
            code = Code::Warning;
        } else if args.quiet || (args.alert && level == Level::Pending) {
            continue;
        }

        if !args.json {
            let hint = match check.lookup {
                Lookup::Lock { lock, .. } => client.unknown_name_hint(check.name, lock),
                Lookup::NoMatch { .. } => client.other_users_hint(),
                _ => String::new(),
            };
            lines.push(check.line(&hint));
        } else if let Some(lock) = check.lookup.status() {
            print_json(&LockView::with_participants(check.name, lock))?;
        }
    }

    if !args.json {
        print_lines(nagios::render(lines, Screen::of_stdout(ColorMode::Auto)))?;
    }
    Ok(code)
}

/// Describes each lock. The exit code says whether all of them are free.
fn print_details(
    args: &StatusArgs,
    lookups: &[(LockName, Lookup)],
    client: &mut Client,
) -> Result<Code> {
    let mut code = Code::Ok;
    for (name, lookup) in lookups {
        let (lock, due) = match lookup {
            Lookup::Lock { lock, due } => (lock, due),
            Lookup::NoMatch { .. } if !args.quiet && !args.json => {
                warn!(
                    event = EventCode::NotFound.as_str(),
                    "{name}: {NO_LOCK_FOUND}{}",
                    client.other_users_hint()
                );
                continue;
            }
            _ => continue,
        };
        if !lock.is_free() {
            code = Code::Skipped;
        }

        // A held lock is nothing unusual, so `--quiet` doesn't show it for that reason.
        let is_late = due.is_some_and(|due| due.is_late);
        if args.quiet && !lock.is_failing() && !is_late {
            continue;
        }

        if args.json {
            print_json(&LockView::with_participants(name, lock))?;
        } else {
            let hint = client.unknown_name_hint(name, lock);
            print(&(describe::details(name, lock) + &hint))?;
            if has_output_of_failure(name, lock, client) {
                let logs = Suggestion::for_lock("logs", name.shown());
                print(&format!("  to see the output, run: {logs}"))?;
            }
        }
    }
    Ok(code)
}

/// Whether the last run has failed, and `tasklock logs` would show output from that run.
fn has_output_of_failure(name: &LockName, lock: &Status, client: &mut Client) -> bool {
    let Some(run) = lock.last_run().filter(|run| run.assessment().is_failure()) else {
        return false;
    };
    let Ok(saved) = client.send(|store, timeout| store.saved_output(name, timeout)) else {
        return false;
    };
    let mut records = saved.failed.iter().chain(&saved.live);
    records.any(|record| record.fence == run.fence && !record.text.is_empty())
}
