//! The messages of `--dry-run`, which `--quiet` doesn't hide.

use std::fmt::Display;
use std::path::PathBuf;

use jiff::Timestamp;
use tracing::{info, warn};

use super::skip::EarlierSuccess;
use super::skip::explain;
use crate::model::{CronTiming, Displaced, EventCode, Plan, StoreTime, Verdict, Wait};
use crate::output::describe;
use crate::output::log::ALWAYS;
use crate::output::time::store_time;
use crate::text::duration::show_duration;
use crate::text::printable;

/// `done_by` is the earlier run that already did the job, if known.
pub fn log_verdict(verdict: &Verdict, plan: &Plan, done_by: Option<&EarlierSuccess>) {
    let name = &plan.claim.name;
    let (action, reason, text) = match verdict {
        Verdict::Run => ("run", None, format!("\"{name}\": the lock is available")),
        Verdict::RunWithoutLock(error) => (
            "run",
            None,
            format!("\"{name}\" without the lock (--on-unavailable run): {error}"),
        ),
        Verdict::Wait { reason, displaced } => {
            let why = explain(reason, plan, done_by);
            let text = format!("for \"{name}\": {why}{}", describe_displaced(displaced));
            ("wait", Some(reason), text)
        }
        Verdict::Skip(reason) => {
            let why = explain(reason, plan, done_by);
            ("skip", Some(reason), format!("\"{name}\": {why}"))
        }
    };

    // Most explanations begin with the lock's name, which the verdict has just given.
    let text = text.replacen(
        &format!("\"{name}\": \"{name}\" "),
        &format!("\"{name}\": it "),
        1,
    );
    let cause = reason.map(|reason| reason.cause().to_string());
    info!(
        target: ALWAYS,
        event = EventCode::DryRun.as_str(),
        verdict = action,
        cause,
        "dry run: would {action} {text}"
    );
}

fn describe_displaced(displaced: &Displaced) -> String {
    let mut actions = Vec::new();
    for slot in &displaced.slots {
        actions.push(match slot.run() {
            Some(_) => format!("stop {}", describe::slot_holder(slot)),
            None => "cancel the reservation".to_owned(),
        });
    }
    if displaced.has_waiters {
        actions.push("make the older waiters give up".to_owned());
    }

    if actions.is_empty() {
        return String::new();
    }
    format!("; --replace would {}", actions.join(" and "))
}

/// What a real run would execute.
#[derive(Debug)]
pub struct Setup {
    pub program: PathBuf,
    pub has_shell_text: bool,
    pub has_hook: bool,
}

/// Names the store and the program, and says what the dry run couldn't check.
pub fn log_setup(store: &impl Display, setup: &Setup) {
    let mut text = format!("store {store}, command {}", printable::path(&setup.program));
    if setup.has_shell_text {
        text += "; the text of -c was not checked";
    }
    if setup.has_hook {
        text += "; the notification hook was not tested";
    }
    info!(target: ALWAYS, event = EventCode::DryRunSetup.as_str(), "dry run: {text}");
}

/// Says what `--cron` has derived, and when the job is due.
pub fn log_cron(timing: CronTiming, plan: &Plan, requires_redis: bool) {
    let window = show_duration(timing.window);
    let mut derived = vec!["-q".to_owned()];
    if requires_redis {
        derived.push("--require-redis".to_owned());
    }
    derived.push(match timing.hold {
        Some(hold) => format!("--min-hold {}", show_duration(hold)),
        None => "no minimum hold".to_owned(),
    });
    if timing.retries {
        derived.push(format!("{window} of retries if the store is unavailable"));
    }
    if timing.deadline().is_some() && (plan.wait != Wait::No || !plan.delay.is_zero()) {
        derived.push(format!("at most {window} of jitter and waiting"));
    }
    let derived = derived.join(", ");
    info!(target: ALWAYS, event = EventCode::DryRunSetup.as_str(), "dry run: --cron means {derived}");

    if let Some(schedule) = &plan.claim.schedule {
        let next = schedule.starts_after(Timestamp::now()).take(3);
        let next = Vec::from_iter(next.filter_map(StoreTime::from_calendar).map(store_time));
        info!(
            target: ALWAYS,
            event = EventCode::DryRunSetup.as_str(),
            "dry run: schedule {}, next due at {} (local time)",
            printable::escape(&schedule.text()),
            next.join(", ")
        );
    }
}

pub fn warn_about_truncation() {
    warn!(
        target: ALWAYS,
        event = EventCode::DryRunSetup.as_str(),
        "dry run: standard output is redirected with >, so this run and every skipped run leave that \
         file empty; redirect under the lock with -c 'COMMAND >FILE', or append with >>"
    );
}
