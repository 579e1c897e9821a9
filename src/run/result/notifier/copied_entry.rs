//! Tells the hook if two crontab entries of this host share a lock name.
//!
//! The late check can't notice the job that is skipped, because the other job's success counts for both.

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
    let Some(Clash::CopiedEntry(other)) = run.clash() else {
        return;
    };
    if run.plan.cron.map(|cron| cron.starter) != Some(Starter::Cron) {
        return;
    }
    let claim = &run.plan.claim;
    let Some(recipient) = Recipient::find(settings.layers(), Some(claim.name.as_str())) else {
        return;
    };

    let text = format!(
        "\"{}\" on {} {}",
        escape(claim.name.as_str()),
        escape(&host::name()),
        describe::copied_entry(&other, &claim.holder)
    );
    let report = report::of_run(run, args, settings);
    let mut notification = Notification::new(HookEvent::Misconfigured, &text, report);
    notification.fingerprints.push(Fingerprint::copied_entry());
    recipient
        .with_store(settings, claim.name.clone())
        .send(&notification);
}
