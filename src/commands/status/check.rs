//! `tasklock status` as a check for a monitoring system.

use anyhow::Result;

use super::Lookup;
use crate::cli::StatusArgs;
use crate::commands::NO_LOCK_FOUND;
use crate::commands::client::Client;
use crate::exit::Code;
use crate::model::attendance::Attendance;
use crate::model::{Due, LockName, Status};
use crate::output::describe::{self, Advice};
use crate::output::json::LockView;
use crate::output::nagios::{self, Check, Finding, Level};
use crate::output::stdout::{print_json, print_lines};
use crate::output::style::{ColorMode, Screen};
use crate::output::tokens::Tokens;
use crate::text::duration::millis;

/// Finds out which late jobs are running and have saved output, so that the advice can point to it.
pub(super) fn find_output_of_late_jobs(lookups: &mut [(LockName, Lookup)], client: &mut Client) {
    for (name, lookup) in lookups {
        let Lookup::Lock(lock) = lookup else { continue };
        if !lock.is_held() || !Due::of(lock).is_some_and(|due| due.is_late) {
            continue;
        }

        let live = match client.send(|store, timeout| store.saved_output(name, timeout)) {
            Ok(saved) => saved.live,
            // Each further request would only delay the alert.
            Err(error) if error.is_outage() => return,
            Err(_) => None,
        };
        for slot in &mut lock.slots {
            slot.has_saved_output = live.as_ref().is_some_and(|live| live.fence == slot.fence);
        }
    }
}

/// Checks each lock and prints the results in the format of a Nagios plugin. Lookup errors are
/// printed too, because monitoring systems show only standard output.
pub(super) fn print(
    args: &StatusArgs,
    lookups: &[(LockName, Lookup)],
    client: &mut Client,
) -> Result<Code> {
    let mut code = Code::Ok;
    let mut checks = Vec::new();
    for (name, lookup) in lookups {
        let mut check = check(args, name, lookup);
        if check.level > Level::Ok {
            code = Code::Warning;
        } else if args.quiet || (args.alert && check.level == Level::Pending) {
            continue;
        }

        if let Some(lock) = lookup.status() {
            if args.json {
                print_json(&LockView::with_participants(name, lock))?;
            } else if let Lookup::Lock(_) = lookup {
                check.description += &describe::suggestion(client.similar_name(name, lock));
            }
        }
        checks.push(check);
    }

    if !args.json {
        print_lines(nagios::render(checks, Screen::of_stdout(ColorMode::Auto)))?;
    }
    Ok(code)
}

pub(super) fn check<'a>(args: &StatusArgs, name: &'a LockName, lookup: &Lookup) -> Check<'a> {
    match lookup {
        Lookup::Lock(lock) if args.late => check_schedule(name, lock, lookup),
        Lookup::Unrequested { lock, .. } => check_schedule(name, lock, lookup),
        Lookup::Unseen { schedule, place } => {
            let description = describe::unseen(schedule, place);
            Check::new(name, Level::Pending, Finding::Unchecked, description)
        }
        Lookup::InvalidSchedule { mistake, .. } => {
            Check::new(name, Level::Warning, Finding::Unchecked, mistake.clone())
        }
        Lookup::Lock(lock) => check_lock(args, name, lock),
        Lookup::NoMatch { is_store_in_memory } if args.late => {
            let reason = if *is_store_in_memory {
                "no job with --cron or --schedule has run yet, or the store has lost its data in a reboot; \
                 it is kept in memory, so set url to a directory on disk"
            } else {
                "no job with --cron or --schedule has run yet, or the store has lost its data"
            };
            Check::new(
                name,
                Level::Warning,
                Finding::NothingWatched,
                reason.to_owned(),
            )
        }
        Lookup::NoMatch { .. } => Check::new(
            name,
            Level::Warning,
            Finding::Late { due_at: None },
            NO_LOCK_FOUND.to_owned(),
        ),
        Lookup::Unreadable(error) => {
            let reason = Tokens::probably_in([name.as_str()]).hide(&error.message);

            // An alert from `--late` about the whole store holds back the jobs' own messages about
            // that problem, so it has to speak for the jobs.
            let finding = if !args.late || error.is_about_one_lock {
                Finding::Unreadable
            } else if error.is_unavailable() {
                Finding::StoreUnavailable
            } else {
                Finding::StoreUnusable
            };
            Check::new(name, Level::Unknown, finding, reason)
        }
    }
}

/// Checks the `lock` of one `lookup` for `--late`.
fn check_schedule<'a>(name: &'a LockName, lock: &Status, lookup: &Lookup) -> Check<'a> {
    let Some(due) = Due::of(lock) else {
        let reason = match lock.schedule {
            Some(_) => "this host cannot read its schedule or its time zone",
            None => "no run with --cron or --schedule is recorded",
        };
        return Check::new(name, Level::Warning, Finding::Unchecked, reason.to_owned());
    };

    let level = if due.is_late {
        Level::Warning
    } else {
        Level::Ok
    };
    let finding = Finding::Late {
        due_at: Some(due.at),
    };
    let mut check = Check::new(name, level, finding, describe::due(lock, due));
    if let Lookup::Unrequested {
        place, has_records, ..
    } = lookup
    {
        check.description = describe::unrequested(lock, due, place, *has_records);
        check.summary = if *has_records {
            "nothing has started it"
        } else {
            "it has never run"
        }
        .to_owned();
        check.advice = due.is_late.then_some(Advice::Unrequested);
    } else if due.is_late {
        let (reason, advice) = describe::why_late(lock, due);
        check.description += &format!(", {reason}");
        check.summary = describe::alert::why_late(lock, due);
        check.advice = advice;
        check.background = describe::late_job_background(lock);
    }

    if let Some(pause) = lock.paused() {
        check.description += &format!(", {}", describe::paused(pause, lock.now));
    }
    check
}

/// Checks one lock against `--max-age` and `--min-hosts`.
fn check_lock<'a>(args: &StatusArgs, name: &'a LockName, lock: &Status) -> Check<'a> {
    // A success is routinely accompanied by skips on the other hosts. The success was meant to last for
    // about `--max-age`, so only a skip in the second half of that time can belong to a run that is missing.
    let success_and_age = lock.last_success.zip(args.max_age);
    let missed_since = success_and_age.map_or(0, |(at, max_age)| at + millis(max_age) / 2);

    // Without `--max-age`, we are checking a daemon. A daemon never finishes, so it counts as healthy if it
    // currently holds the lock.
    let is_healthy;
    let mut check;
    if let Some(max_age) = args.max_age {
        is_healthy = lock.last_success.is_some_and(|at| lock.ago(at) <= max_age);
        check = Check::new(
            name,
            Level::Warning,
            Finding::Late { due_at: None },
            describe::health(lock),
        );
        check.summary = describe::alert::why_old(lock, missed_since);
    } else {
        is_healthy = lock.is_held();
        check = Check::new(
            name,
            Level::Warning,
            Finding::NotRunning,
            describe::state(lock),
        );
        check.summary = describe::alert::why_idle(lock);
    }

    if let Some(min_hosts) = args.min_hosts
        && let Some(shortfall) = Attendance::of(lock).shortfall(min_hosts as usize, args.max_age)
    {
        let shortfall = describe::shortfall(lock, &shortfall, args.max_age);
        check.description += &format!(", {shortfall}");
        if is_healthy {
            check.finding = Finding::TooFewHosts;
            check.summary = shortfall + &describe::alert::pause(lock);
        }
    } else if is_healthy {
        check.level = Level::Ok;
    } else {
        // The hosts that are missing or didn't get the lock often explain why the job hasn't run.
        for absence in describe::absences(lock, missed_since) {
            check.description += &format!(", {absence}");
        }
    }
    check
}
