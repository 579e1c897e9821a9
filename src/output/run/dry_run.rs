//! The messages of `--dry-run`, which `--quiet` doesn't hide.

use std::fmt::Display;
use std::path::PathBuf;

use tracing::{info, warn};

use super::skip::EarlierSuccess;
use super::skip::explain;
use crate::model::{Claim, Displaced, EventCode, Verdict};
use crate::output::describe;
use crate::output::log::ALWAYS;
use crate::text::printable;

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

pub fn warn_about_truncation() {
    warn!(
        target: ALWAYS,
        event = EventCode::DryRunSetup.as_str(),
        "dry run: standard output is redirected with >, so this run and every skipped run leave that \
         file empty; redirect under the lock with -c 'COMMAND >FILE', or append with >>"
    );
}
