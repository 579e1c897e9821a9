//! Tells the hook if two crontab entries of this host share a lock name, or if an entry starts more often than
//! its `--cron` says.
//!
//! The late check can't notice these skipped runs, because the other run's success counts for the due time.

use crate::cli::RunArgs;
use crate::config::Settings;
use crate::model::{Clash, HookEvent, Starter};
use crate::notify::{Fingerprint, Notification, Recipient};
use crate::output::describe;
use crate::run::result::{FinishedRun, report};
use crate::sys::host;
use crate::text::printable::escape;

/// Sends nothing unless cron has started the run, because a person may try a job with other arguments.
pub(super) fn notify(run: &FinishedRun<'_>, args: &RunArgs, settings: &Settings) {
    if run.plan.cron.map(|cron| cron.starter) != Some(Starter::Cron) {
        return;
    }

    let claim = &run.plan.claim;
    let (problem, fingerprint) = match run.clash() {
        Some(Clash::CopiedEntry(other)) => (
            describe::copied_entry(&other, &claim.holder),
            Fingerprint::copied_entry(),
        ),
        Some(Clash::ExtraStart(delay)) => {
            (describe::extra_start(delay), Fingerprint::extra_start())
        }
        Some(Clash::Repeat) | None => return,
    };
    let Some(recipient) = Recipient::find(settings.layers(), Some(claim.name.as_str())) else {
        return;
    };

    let text = format!(
        "\"{}\" on {} {problem}",
        escape(claim.name.as_str()),
        escape(&host::name())
    );
    let report = report::of_run(run, args, settings);
    let mut notification = Notification::new(HookEvent::Misconfigured, &text, report);
    notification.fingerprints.push(fingerprint);
    recipient
        .with_store(settings, claim.name.clone())
        .send(&notification);
}
