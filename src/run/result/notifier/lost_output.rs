//! Tells the hook if the job's output couldn't be written to its log, as on a full disk.
//!
//! A job whose output is recorded writes to a pipe, so it never sees that error and may well succeed.

use crate::cli::RunArgs;
use crate::config::Settings;
use crate::model::HookEvent;
use crate::notify::{Fingerprint, Notification, Recipient};
use crate::run::result::{FinishedRun, report};
use crate::sys::host;
use crate::text::printable::escape;

/// The message is separate from the one about the run's outcome, so that a failure stays `failed`.
pub(super) fn notify(run: &FinishedRun<'_>, args: &RunArgs, settings: &Settings) {
    let Some(error) = &run.write_error else {
        return;
    };
    let name = &run.plan.claim.name;
    let Some(recipient) = Recipient::find(settings.layers(), Some(name.as_str())) else {
        return;
    };

    let text = format!(
        "\"{}\" on {} ran, but its output could not be written: {error}; check where the output is redirected to",
        escape(name.as_str()),
        escape(&host::name()),
    );
    let report = report::of_run(run, args, settings);
    let mut notification = Notification::new(HookEvent::Misconfigured, &text, report);

    // A full disk is one problem, however many of the host's jobs meet it.
    notification
        .fingerprints
        .push(Fingerprint::of_error("lost output"));
    recipient
        .with_store(settings, name.clone())
        .send(&notification);
}
