//! Decides when a run notifies its hook.
//!
//! Most messages are sent after the lock has been released, but some can't wait that long. A job that
//! crashes every time never reaches its end, and neither does a standby that has taken over, so the
//! crash of the previous run is reported as soon as the lock is granted. Likewise, a waiter reports
//! an outage while it lasts, and a failure is reported if the job's leftover processes refuse to exit.
//! A setting that the run ignores is reported at the start.
//! A [`Messenger`] delivers these *early* messages beside the run.
//! If a run finds crashes in several slots, its message names only one of them.
//!
//! | File | What it does |
//! |---|---|
//! | `model/outcome/incident.rs` | decides what a run has to report |
//! | this file | decides when a run sends a message |
//! | `duplicates.rs` | keeps nested runs from reporting the same incident |
//! | `ignored.rs` | reports the settings that the run does without |
//! | `clash.rs` | reports two crontab entries with one lock name, and an entry with a stale `--cron` |
//! | `lost_output.rs` | reports output that couldn't be written |
//! | `history.rs` | reads what a message needs from the store, such as the failures in a row |

mod clash;
mod duplicates;
mod history;
mod ignored;
mod lost_output;

use std::collections::BTreeMap;
use std::slice;

use jiff::Timestamp;

use super::recorder::LatestOutput;
use super::{FinishedRun, report};
use crate::cli::RunArgs;
use crate::config::Settings;
use crate::exit::Exit;
use crate::model::{Grant, HookEvent, Incident, Notice, Plan, RunOutcome, Subscription, Summary};
use crate::notify::nested::{self, NestedRuns};
use crate::notify::{Dispatch, Facts, LONGEST_WAIT, Notification, Recipient, log_result};
use crate::output::json::Report;
use crate::output::run::describe_process;
use crate::process::messenger::{Messenger, Receipt};
use crate::sys::spawn::Variable;
use crate::sys::{Pid, Signal, Tick};
use crate::text::duration::millis;

/// A message that is sent beside the run.
struct EarlyMessage {
    subject: Subject,
    /// `None` if the messenger didn't get the message.
    receipt: Option<Receipt>,
}

enum Subject {
    IgnoredSetting(Box<Notification>),
    Incident(Incident),
}

/// Sends the notifications of a run that has a hook.
pub(crate) struct Notifier<'a> {
    subscription: Subscription,
    recipient: Recipient<'a>,
    plan: &'a Plan,
    args: &'a RunArgs,
    settings: &'a Settings,
    started_at: Timestamp,
    waiting_since: Tick,
    /// `None` if the messenger couldn't be started.
    messenger: Option<Messenger<Notification, Dispatch>>,
    early_messages: Vec<EarlyMessage>,
    /// When the last reported outage began.
    outage_since: Option<Tick>,
    nested: Option<NestedRuns>,
    output: LatestOutput,
}

impl<'a> Notifier<'a> {
    /// Reports the ignored settings. Returns `None` if the run has no hook, or was itself started by a hook.
    ///
    /// This forks, so call it before opening the signal inbox or starting any other helper process.
    pub(crate) fn new(
        plan: &'a Plan,
        started_at: Timestamp,
        args: &'a RunArgs,
        settings: &'a Settings,
    ) -> Option<Notifier<'a>> {
        ignored::warn(&settings.ignored);

        let name = &plan.claim.name;
        let recipient = Recipient::find(settings.layers(), Some(name.as_str()))?
            .with_store(settings, name.clone());

        // The messenger reads the store itself, so that the requests can't delay the job.
        let mut messenger = Messenger::spawn(LONGEST_WAIT, |mut notification: Notification| {
            history::complete_early_message(&mut notification, &plan.claim, settings);
            recipient.dispatch(&notification)
        });

        let mut early_messages = Vec::new();
        for setting in &settings.ignored {
            let report = Report::new(name.as_str(), started_at, settings.location.to_string());
            let notification = ignored::notification(setting, report);
            let receipt = messenger
                .as_mut()
                .and_then(|messenger| messenger.send(&notification));
            let subject = Subject::IgnoredSetting(Box::new(notification));
            early_messages.push(EarlyMessage { subject, receipt });
        }

        Some(Notifier {
            subscription: args.options.output.subscription(),
            recipient,
            plan,
            args,
            settings,
            started_at,
            waiting_since: Tick::now(),
            messenger,
            early_messages,
            outage_since: None,
            nested: NestedRuns::listen(),
            output: LatestOutput::default(),
        })
    }

    /// Sets where an early message gets the job's output.
    pub(crate) fn quote_output_from(&mut self, output: LatestOutput) {
        self.output = output;
    }

    pub fn messenger_pid(&self) -> Option<Pid> {
        self.messenger.as_ref().map(Messenger::pid)
    }

    /// Reports what can't wait for the end of the run. Call this for each notice.
    pub(crate) fn observe(&mut self, notice: &Notice) {
        match notice {
            Notice::WaitingForStore { error, outage }
                if outage.is_long
                    && self.outage_since != Some(outage.since)
                    && self.subscription.includes(HookEvent::Outage) =>
            {
                self.outage_since = Some(outage.since);
                self.report_before_command(Incident::WaitingForStore(error.clone()), None);
            }
            Notice::Leftover { pid, summary } => self.report_stuck_job(summary, *pid),
            _ => {}
        }
    }

    /// Reports the crash that came with the `grant`, if there was one. Returns a variable for the
    /// command's environment.
    pub(crate) fn before_command(&mut self, grant: Option<&Grant>) -> Option<Variable> {
        if let Some(crash) = grant.and_then(Grant::unreported_crash) {
            self.report_before_command(crash, grant);
        }
        self.nested.as_ref().map(NestedRuns::variable)
    }

    fn report_before_command(&mut self, incident: Incident, grant: Option<&Grant>) {
        let name = self.plan.claim.name.as_str();
        let mut report = Report {
            fence: grant.map(|grant| grant.fence.0),
            waited_ms: millis(Tick::now().since(self.waiting_since)),
            ..Report::new(name, self.started_at, self.settings.location.to_string())
        };
        if incident.event() == HookEvent::Crashed {
            report.outcome = RunOutcome::Vanished.json_name().map(str::to_owned);
        }

        self.send_early(incident, &Facts::of(self.plan, None), report);
    }

    /// Reports a failed job whose `leftover` process keeps the lock, possibly for good.
    fn report_stuck_job(&mut self, summary: &Summary, leftover: Option<Pid>) {
        let Some(incident) = summary
            .incidents(None)
            .into_iter()
            .find(Incident::is_about_command)
        else {
            return;
        };
        if !self.is_for_hook(&incident, summary) {
            return;
        }

        let run = FinishedRun::new(self.plan, self.started_at, summary.clone());
        let facts = Facts {
            leftover: Some(describe_process(leftover)),
            ..Facts::of(self.plan, Some(summary))
        };
        self.send_early(
            incident,
            &facts,
            report::of_run(&run, self.args, self.settings),
        );
    }

    fn send_early(&mut self, incident: Incident, facts: &Facts<'_>, report: Report) {
        let notification = Notification::of_run(
            slice::from_ref(&incident),
            facts,
            report,
            &self.settings.location,
        );

        let mut receipt = None;
        if let (Some(messenger), Some(mut notification)) = (&mut self.messenger, notification) {
            // Only the holder of slot 0 saves its output before the run is over.
            let grant = facts.summary.and_then(|summary| summary.grant.as_ref());
            notification.is_output_saved = grant.is_some_and(|grant| grant.slot == 0);
            notification.output = self.output.get();
            receipt = messenger.send(&notification);
        }

        let subject = Subject::Incident(incident);
        self.early_messages.push(EarlyMessage { subject, receipt });
    }

    /// Whether this run's hook has to hear of `incident`.
    fn is_for_hook(&self, incident: &Incident, summary: &Summary) -> bool {
        self.subscription.includes(incident.event())
            && !duplicates::is_left_to_enclosing_run(incident, summary)
    }

    /// Waits for the hooks that are still running, and logs how each has fared. Then corrects the
    /// run's final `incidents`, which lose a failure that has been reported, and gain a crash that has
    /// to be reported again. An outage isn't repeated, because it is either over or has ended the run.
    ///
    /// `interrupted_by` is the signal that has ended the job, if any.
    fn finish_early(&mut self, incidents: &mut Vec<Incident>, interrupted_by: Option<Signal>) {
        let mut results = match self.messenger.take() {
            Some(messenger) => messenger.finish(interrupted_by),
            None => BTreeMap::new(),
        };

        for EarlyMessage { subject, receipt } in self.early_messages.drain(..) {
            let result = receipt.and_then(|receipt| results.remove(&receipt));
            match (subject, result) {
                (Subject::IgnoredSetting(_), Some(result)) => {
                    log_result(result);
                }
                (Subject::IgnoredSetting(notification), None) => {
                    self.recipient.send(&*notification);
                }
                (Subject::Incident(incident), result) => {
                    let is_unwanted =
                        matches!(&result, Some(Err(failure)) if failure.is_deliberate);
                    let is_settled = result.is_some_and(log_result) || is_unwanted;

                    if is_settled && incident.is_about_command() {
                        incidents.retain(|incident| !incident.is_about_command());
                    } else if !is_settled && incident.event() == HookEvent::Crashed {
                        incidents.push(incident);
                    }
                }
            }
        }
    }
}

/// Sends the messages about a finished run. `exit` is the status that tasklock is about to exit with.
pub(super) fn after_run(
    notifier: Option<Notifier<'_>>,
    run: &FinishedRun<'_>,
    exit: Exit,
    args: &RunArgs,
    settings: &Settings,
) {
    report_incidents(notifier, run, exit, args, settings);
    clash::notify(run, args, settings);
    lost_output::notify(run, args, settings);
}

/// Reports the incidents of a finished run, except those that a nested or enclosing run reports.
fn report_incidents(
    notifier: Option<Notifier<'_>>,
    run: &FinishedRun<'_>,
    exit: Exit,
    args: &RunArgs,
    settings: &Settings,
) {
    let mut incidents = run.summary.incidents(run.series_length);
    let Some(mut notifier) = notifier else {
        // Leave any problem for an enclosing run to report. If there was none, tell the enclosing
        // run not to treat our exit status as a failure.
        let is_problem = |incident: &Incident| Subscription::Problems.includes(incident.event());
        if !incidents.iter().any(is_problem) {
            nested::tell_enclosing_run(exit, duplicates::terminated_by(&incidents), &[]);
        }
        return;
    };

    // Wait for the earlier messages, so that a recovery can't arrive before its crash.
    notifier.finish_early(&mut incidents, run.summary.interrupted_by);

    let claim = &run.plan.claim;
    let history = history::read_history_if_needed(run, &incidents, notifier.subscription, settings);
    if let Some(history) = &history {
        incidents.retain(|incident| !incident.is_forced_stop(&claim.holder.id, history));
    }

    let mut unreported = incidents.clone();
    if let Some(nested) = notifier.nested.take() {
        duplicates::remove_handled(&nested.into_notes(), &mut unreported, run);
    }
    let terminated_by = duplicates::terminated_by(&unreported);

    for list in [&mut incidents, &mut unreported] {
        list.retain(|incident| notifier.is_for_hook(incident, &run.summary));
    }

    let facts = Facts {
        crash_age: history.as_ref().and_then(history::last_crash_age),
        ..Facts::of(run.plan, Some(&run.summary))
    };
    let report = report::of_run(run, args, settings);
    if let Some(mut notification) =
        Notification::of_run(&unreported, &facts, report, &settings.location)
    {
        notification.failures = history::count_failures(run, history.as_ref());
        notification.output = run.output.clone();
        notification.is_output_saved = run.is_output_saved;
        notification.last_line.clone_from(&run.last_line);
        notification.add_symptom(history.and_then(|history| history.lock.last_success));
        if !notifier.recipient.send(&notification) {
            // Nobody has been notified, so give an enclosing run's hook the chance to do it.
            return;
        }
    }
    nested::tell_enclosing_run(exit, terminated_by, &incidents);
}
