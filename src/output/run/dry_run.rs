//! The messages of `--dry-run`, which `--quiet` doesn't hide.

use std::fmt::Display;
use std::path::Path;

use tracing::info;

use super::closing::EarlierSuccess;
use super::skip::explain;
use crate::model::{Claim, Displaced, Verdict, printable};
use crate::output::describe;
use crate::output::log::ALWAYS;

/// `done_by` is the earlier run that already did the job, if known.
pub fn log_verdict(verdict: &Verdict, claim: &Claim, done_by: Option<&EarlierSuccess>) {
    let name = &claim.name;
    let (action, reason, text) = match verdict {
        Verdict::Run => ("run", None, format!("\"{name}\": the lock is available")),
        Verdict::RunWithoutLock(error) => (
            "run",
            None,
            format!("\"{name}\" without the lock (--on-unavailable run): {error}"),
        ),
        Verdict::Wait { reason, displaced } => {
            let why = explain(reason, claim, done_by);
            let text = format!("for \"{name}\": {why}{}", describe_displaced(displaced));
            ("wait", Some(reason), text)
        }
        Verdict::Skip(reason) => {
            let why = explain(reason, claim, done_by);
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
    info!(target: ALWAYS, event = "dry_run", verdict = action, cause, "dry run: would {action} {text}");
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

pub fn log_setup(store: &impl Display, program: &Path, has_hook: bool) {
    let program = printable::path(program);
    let hook = if has_hook {
        "; the notification hook was not tested"
    } else {
        ""
    };
    info!(target: ALWAYS, event = "dry_run_setup", "dry run: store {store}, command {program}{hook}");
}
