//! Explains why a run was skipped.

use std::io::{self, IsTerminal};
use std::time::Duration;

use tracing::field::display;
use tracing::warn;

use crate::model::{
    Claim, Clash, EventCode, Failure, PastRun, Plan, Schedule, Skip, Slot, StoreArgument, Summary,
};
use crate::output::log::{ALWAYS, Json};
use crate::output::time::clock_time;
use crate::output::{describe, shell};
use crate::text::duration::{millis, show_duration};
use crate::text::printable;

/// An earlier run that has already done the job, which is why the current run was skipped.
pub struct EarlierSuccess {
    pub run: PastRun,
    /// How long ago that run finished.
    pub age: Duration,
}

/// What may be wrong with a crontab entry whose run was skipped.
pub enum Slip {
    Clash(Clash),
    /// A minimum hold has kept out a run that wasn't due.
    OffSchedule,
}

/// Logs why the run was skipped. `--quiet` hides the message, unless the skip needs attention or a
/// problem was reported earlier. `done_by` is the earlier run that already did the job, if known.
pub fn log(skip: &Skip, summary: &Summary, plan: &Plan, done_by: Option<&EarlierSuccess>) {
    let text = explain(skip, plan, done_by);
    let is_important = summary.has_open_problem || needs_attention(skip, &plan.claim, done_by);
    log_text(skip, &text, is_important);
}

/// Tells a person why the run was skipped despite `quiet`, and how to run the job anyway.
pub fn log_with_advice(skip: &Skip, plan: &Plan, done_by: Option<&EarlierSuccess>) {
    let command = |subcommand| suggest(subcommand, plan);
    let advice = match skip {
        Skip::Paused { .. } => format!("; to run it anyway, first run {}", command("resume")),
        Skip::Held(_) | Skip::WaiterAhead(_) | Skip::WaitOver { .. } => {
            "; to wait for the lock, add --wait forever".to_owned()
        }
        _ => String::new(),
    };
    log_text(skip, &(explain(skip, plan, done_by) + &advice), true);
}

/// Logs a skip of a run with `--cron` that points to a `slip`, even with `--quiet`.
pub fn log_slip(slip: &Slip, skip: &Skip, plan: &Plan) {
    let claim = &plan.claim;
    let name = &claim.name;
    let schedule = claim.schedule.as_ref().map(Schedule::text);
    let schedule = printable::escape(&schedule.unwrap_or_default());

    let mut text = match slip {
        Slip::Clash(Clash::CopiedEntry(other)) => {
            format!(
                "\"{name}\" {}",
                describe::copied_entry(other, &claim.holder)
            )
        }
        Slip::Clash(Clash::Repeat | Clash::ExtraStart(_)) => format!(
            "\"{name}\" has just run on this host, so this is a rerun, its crontab entry runs more \
             often than its --cron says, or cron is catching up"
        ),
        Slip::OffSchedule => format!(
            "\"{name}\" has just run, and is not due now according to --cron '{schedule}'; if cron \
             started this run, give --cron the same fields as the crontab entry"
        ),
    };

    // A copy needs its own name. A rerun would only help until the next due time.
    let is_copy = matches!(slip, Slip::Clash(Clash::CopiedEntry(_)));
    if !is_copy && let Skip::MinHold { left, .. } = skip {
        text += &format!("; it {}", stays_locked(*left, plan));
    }
    log_text(skip, &text, true);
}

fn stays_locked(time_left: Duration, plan: &Plan) -> String {
    format!(
        "stays locked for another {} (minimum hold of the last run){}",
        show_duration(time_left),
        offer_rerun(plan)
    )
}

fn offer_rerun(plan: &Plan) -> &'static str {
    if plan.could_add_rerun() {
        "; to run it anyway, add --rerun"
    } else {
        ""
    }
}

/// What to do about a job that has used up its attempts. With `--once-since`, a new run tries again by
/// itself, and `--rerun` would repeat the work if another host has succeeded in the meantime.
pub(super) fn advice_after_failures(claim: &Claim) -> &'static str {
    match claim.once_since {
        Some(_) => "fix the job and run it by hand",
        None => "fix the job and run it by hand with --rerun",
    }
}

/// The `subcommand` for the run's lock, in the run's store.
fn suggest(subcommand: &str, plan: &Plan) -> shell::Suggestion {
    let mut command = shell::Suggestion::for_lock(subcommand, plan.claim.name.as_str());
    for argument in &plan.store_arguments {
        command = match argument {
            StoreArgument::WithValue {
                flag,
                value,
                placeholder,
            } => command.option(flag, value, placeholder),
            StoreArgument::TlsInsecure => command.flags("--tls-insecure"),
        };
    }
    command
}

fn log_text(skip: &Skip, text: &str, is_important: bool) {
    let cause = skip.cause().to_string();

    let slot = skip.held();
    let holder = slot.and_then(Slot::run).map(|run| display(Json(run)));
    let age_ms = slot.and_then(Slot::age).map(millis);
    let time_left = match slot {
        Some(slot) => slot.lease_left(),
        None => skip.pause_left(),
    };
    let left_ms = time_left.map(millis);

    // `tracing` needs the target at compile time, so the two cases can't share one `warn!` call.
    if is_important {
        warn!(
            target: ALWAYS,
            event = EventCode::Skipped.as_str(),
            cause,
            holder,
            age_ms,
            left_ms,
            "skipped: {text}"
        );
    } else {
        warn!(
            event = EventCode::Skipped.as_str(),
            cause, holder, age_ms, left_ms, "skipped: {text}"
        );
    }
}

/// Whether the skip must be shown even with `--quiet`, because it points to a problem that no other
/// run will report. `FailedInPeriod` doesn't qualify, because the last failed run has already
/// reported the failures.
fn needs_attention(skip: &Skip, claim: &Claim, done_by: Option<&EarlierSuccess>) -> bool {
    match skip {
        Skip::Unavailable(_)
        | Skip::CrashedInPeriod(_)
        | Skip::Overtaken(_)
        | Skip::Outdated(_)
        | Skip::KeyOfEarlierStep(_) => true,
        Skip::DoneByPlainRun(_) => other_program(claim, done_by).is_some(),
        _ => is_missed_during_pause(skip, claim),
    }
}

/// The program of the earlier success, if that seems to have been another job.
fn other_program<'a>(claim: &Claim, done_by: Option<&'a EarlierSuccess>) -> Option<&'a str> {
    let holder = &done_by?.run.holder;
    (!holder.seems_same_job(&claim.holder)).then_some(&holder.command)
}

/// Whether a scheduled job was missed: its wait timed out while the lock was paused, and no other
/// run is doing the job.
fn is_missed_during_pause(skip: &Skip, claim: &Claim) -> bool {
    claim.is_once()
        && matches!(skip, Skip::WaitOver { .. })
        && skip.pause_left().is_some()
        && skip.held().and_then(Slot::run).is_none()
}

/// Returns the text that follows `skipped: ` in the message.
pub(super) fn explain(skip: &Skip, plan: &Plan, done_by: Option<&EarlierSuccess>) -> String {
    let advice = match skip {
        // In a log, finished work is the normal case, and needs no advice.
        _ if !io::stderr().is_terminal() => "",
        Skip::FailedInPeriod(_) if plan.claim.once_since.is_some() => {
            "; to try again, repeat the command"
        }
        Skip::FailedInPeriod(_) => offer_rerun(plan),
        _ if skip.means_done() => offer_rerun(plan),
        _ => "",
    };
    describe_skip(skip, plan, done_by) + advice
}

fn describe_skip(skip: &Skip, plan: &Plan, done_by: Option<&EarlierSuccess>) -> String {
    let claim = &plan.claim;
    let name = &claim.name;
    let command = |subcommand| suggest(subcommand, plan);

    match skip {
        Skip::Held(slot) if claim.slots > 1 => format!(
            "all {} slots of \"{name}\" are taken; one is {}",
            claim.slots,
            describe::held(slot)
        ),
        Skip::Held(slot) => format!("\"{name}\" is {}", describe::held(slot)),
        Skip::Paused { pause, held, now } => {
            let state = describe::paused_and_held(pause, *now, held.as_ref());
            format!("\"{name}\" is {state}")
        }
        Skip::WaitOver { queued, waited } => {
            let waited = show_duration(*waited);
            let state = describe::queued(queued);
            let mut text = format!("\"{name}\" was not free within {waited}: {state}");
            if is_missed_during_pause(skip, claim) {
                text += &format!("; \"{}\" ends the pause", command("resume"));
            }
            text
        }
        Skip::WaiterAhead(waiter) => {
            format!("\"{name}\" is free, but {waiter} is next in the queue")
        }
        Skip::MinHold { left, .. } => format!("\"{name}\" {}", stays_locked(*left, plan)),
        Skip::DueTimeTaken(run) => {
            format!("\"{name}\" has already been started for this due time, by {run}")
        }
        Skip::DoneInPeriod(_) => format!("\"{name}\" is done: {}", describe_success(done_by)),
        Skip::DoneForKey => format!(
            "\"{name}\" is done: {}, with --once-key {}",
            describe_success(done_by),
            describe::once_key(claim.once_key.as_deref().unwrap_or_default())
        ),
        Skip::DoneByPlainRun(_) => {
            let mut text = format!("\"{name}\" is done: {}", describe_success(done_by));
            if let Some(program) = other_program(claim, done_by) {
                text += &format!(
                    ", but with another program ({}); if that is a different job, give this job its own \
                     --name, and take \"{name}\" with a nested tasklock",
                    printable::escape(program)
                );
            }
            text
        }
        Skip::KeyOfEarlierStep(step) => {
            format!(
                "\"{name}\" is not done: {}",
                Failure::key_of_earlier_step(step)
            )
        }
        Skip::FailedInPeriod(attempts) => format!("\"{name}\" failed {attempts} times"),
        Skip::CrashedInPeriod(attempts) => format!(
            "\"{name}\" failed {attempts} times, and the last run left no result (see {}): {}",
            command("history"),
            advice_after_failures(claim)
        ),
        Skip::Replaced(run) => {
            let reason = describe::because(run.reason.as_deref());
            format!("\"{name}\" was requested by a newer run (--replace): {run}{reason}")
        }
        Skip::Overtaken(run) => {
            // The slot's record names no run after a stop, or while it is reserved for another pipeline.
            let what = if run.is_run() {
                format!("{run} has held \"{name}\"")
            } else {
                format!("someone has stopped \"{name}\", or another run has held it,")
            };
            let reason = describe::because(run.reason.as_deref());
            format!(
                "{what} since the last step of this pipeline{reason}; start a new pipeline, with a new \
                 ID for --step-of"
            )
        }
        Skip::Outdated(later) => format!(
            "this run is outdated: {} has already held \"{name}\" with --sequence {}; to roll back on \
             purpose, leave out that option",
            later.holder,
            later.sequence()
        ),
        Skip::Unavailable(error) => error.message.clone(),
    }
}

/// Says who has already done the job, as in `root@web3 did it at 02:00:03 (3h ago)`.
fn describe_success(success: Option<&EarlierSuccess>) -> String {
    let Some(EarlierSuccess { run, age }) = success else {
        return "another run has succeeded".to_owned();
    };
    let who = printable::escape(&run.holder.who);
    format!(
        "{who} did it at {} ({} ago)",
        clock_time(*age),
        show_duration(*age)
    )
}
