//! The messages that can't wait for the end of the run.
//!
//! A job that crashes every time never reaches its end, and neither does a standby that has taken
//! over. So the crash of the previous run is reported as soon as the lock is granted. Likewise, a
//! waiter reports an outage while it lasts. A [`Messenger`] runs these hooks beside the run.

use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::notification::Notification;
use super::{log_result, read_status};
use crate::cli::options::HookSetting;
use crate::config::Settings;
use crate::model::{
    Assessment, Fence, Grant, HookEvent, Incident, Notice, Plan, RunOutcome, Status,
    failures_in_a_row,
};
use crate::output::run::alert::{self, Facts};
use crate::output::tokens::Tokens;
use crate::process::hook::HookError;
use crate::process::messenger::Messenger;
use crate::run::report::Report;
use crate::sys::{Signal, Tick};

/// What the messenger needs to know, besides what it has inherited.
#[derive(Serialize, Deserialize)]
struct Message {
    event: HookEvent,
    text: String,
    waited: Duration,
    fence: Option<u64>,
}

pub(super) struct EarlyReports<'a> {
    hook: HookSetting<'a>,
    plan: &'a Plan,
    started_at: Tick,
    /// `None` if the messenger couldn't be started, or is no longer needed.
    messenger: Option<Messenger<Message>>,
    /// The incidents that were passed on, oldest first.
    incidents: Vec<Incident>,
    /// When the last reported outage began.
    outage_since: Option<Tick>,
}

impl<'a> EarlyReports<'a> {
    /// Forks the messenger.
    pub(super) fn new(
        hook: HookSetting<'a>,
        plan: &'a Plan,
        started_at: Timestamp,
        settings: &Settings,
    ) -> EarlyReports<'a> {
        let deliver = |message| deliver(message, hook, plan, started_at, settings);
        EarlyReports {
            hook,
            plan,
            started_at: Tick::now(),
            messenger: Messenger::spawn(deliver),
            incidents: Vec::new(),
            outage_since: None,
        }
    }

    /// Reports each long outage once.
    pub(super) fn observe(&mut self, notice: &Notice) {
        if let Notice::WaitingForStore { error, outage } = notice
            && outage.is_long
            && self.outage_since != Some(outage.since)
            && self.hook.subscription.includes(HookEvent::Outage)
        {
            self.outage_since = Some(outage.since);
            self.report(Incident::WaitingForStore(error.clone()), None);
        }
    }

    /// Reports the crash that came with the `grant`, if there was one.
    pub(super) fn end_wait(&mut self, grant: Option<&Grant>) {
        if let Some(crash) = grant.and_then(Grant::unreported_crash) {
            self.report(crash, grant.map(|grant| grant.fence));
        }

        // An idle messenger would only use up a process that the job may need.
        if self.incidents.is_empty() {
            self.messenger = None;
        }
    }

    fn report(&mut self, incident: Incident, fence: Option<Fence>) {
        let facts = Facts {
            plan: self.plan,
            summary: None,
            crash_age: None,
        };
        let message = Message {
            event: incident.event(),
            text: alert::for_run(std::slice::from_ref(&incident), &facts),
            waited: Tick::now().since(self.started_at),
            fence: fence.map(|fence| fence.0),
        };

        if let Some(messenger) = &mut self.messenger {
            messenger.send(&message);
        }
        self.incidents.push(incident);
    }

    /// Waits for the hooks that are still running, and logs how each has fared. Returns the crash if
    /// it has to be reported again. An outage isn't repeated, because it is either over or has ended
    /// the run.
    ///
    /// `interrupted_by` is the signal that has ended the job, if any.
    pub(super) fn finish(self, interrupted_by: Option<Signal>) -> Option<Incident> {
        let results = match self.messenger {
            Some(messenger) => messenger.finish(interrupted_by),
            None => Vec::new(),
        };

        let mut results = results.into_iter();
        let mut unreported_crash = None;
        for incident in self.incidents {
            let result = results.next();
            let is_unwanted = matches!(&result, Some(Err(failure)) if failure.is_deliberate);
            let is_delivered = result.is_some_and(log_result);
            if !is_delivered && !is_unwanted && incident.event() == HookEvent::Crashed {
                unreported_crash = Some(incident);
            }
        }
        unreported_crash
    }
}

/// Completes `message` and runs the hook. This runs in the messenger, so it may take its time.
fn deliver(
    message: Message,
    hook: HookSetting<'_>,
    plan: &Plan,
    started_at: Timestamp,
    settings: &Settings,
) -> Result<(), HookError> {
    let claim = &plan.claim;
    let (outcome, failures) = if message.event == HookEvent::Crashed {
        let status = read_status(claim, settings);
        let failures = status.as_ref().map(failures_up_to_last_crash);
        (RunOutcome::Vanished.json_name(), failures)
    } else {
        (None, None)
    };

    let name = claim.name.as_str();
    let report = Report::under_way(name, started_at, message.waited, message.fence, settings);
    let notification = Notification {
        name,
        event: message.event,
        text: message.text,
        retry: None,
        failures,
        report: report.with_outcome(outcome),
        tokens: Tokens::of(&claim.token),
    };
    notification.send(hook.command, &settings.exports)
}

/// The number of failures in a row at the time of the crash. A quick job may have finished since.
fn failures_up_to_last_crash(status: &Status) -> u32 {
    let newest_first = status.runs.iter().rev();
    let from_crash = newest_first.skip_while(|run| run.assessment() != Assessment::Crash);
    failures_in_a_row(from_crash).max(1)
}
