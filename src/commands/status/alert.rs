//! `status --alert`: sends the failed checks to the hook.
//!
//! A check covers several locks, so it ignores the hooks in `[lock.NAME]` sections. It takes no lock,
//! so neither a pause nor an outage can silence it.

use jiff::Timestamp;

use super::Check;
use super::diagnosis::Diagnosis;
use super::lookup::store_error;
use crate::cli::StatusArgs;
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{Failure, HookEvent, Incident, LockName, StoreError};
use crate::notify::{self, Checklist, Fingerprint, Message, Notification, Recipient, nested};
use crate::output::json::Report;
use crate::output::nagios::Level;
use crate::output::shell;
use crate::store::Location;

/// This fails without a usable hook even if all is well, so that the user finds out before the
/// first alert is lost.
pub(super) fn send(
    args: &StatusArgs,
    checks: &[Check<'_>],
    settings: &Settings,
) -> Result<(), Failure> {
    if notify::is_in_hook() {
        return Ok(());
    }
    settings.check_common_hook()?;
    let recipient = Recipient::find(settings.layers(), None).ok_or_else(|| {
        Failure::config("--alert needs a hook: set TASKLOCK_NOTIFY, or notify at the top of a configuration file")
    })?;
    let recipient = recipient.with_store(settings, LockName::for_alerts());
    settings
        .hook(None)
        .as_ref()
        .map(notify::validate)
        .transpose()?;

    // During an outage, another request would only delay the alert.
    let store_error = store_error(checks.iter().map(|check| check.lookup));
    if args.late && !store_error.is_some_and(StoreError::is_outage) {
        recipient.report_data_loss();
    }

    let Some(mut alert) = Alert::new(args, checks, &settings.location) else {
        return Ok(());
    };

    // The message about a data loss has already said that jobs are unwatched.
    let is_unwatched = |failed: &FailedCheck<'_>| {
        matches!(failed.check.diagnosis, Diagnosis::NothingWatched { .. })
    };
    if alert.failed.iter().any(is_unwatched) && recipient.knows_of_data_loss() {
        alert.failed.retain(|failed| !is_unwatched(failed));
    }

    if alert.failed.is_empty() || recipient.send(&alert) {
        let code = alert
            .store_error
            .map_or(Code::Warning, |error| error.kind.into());
        nested::tell_enclosing_run(code.into(), None, &[]);
    }
    Ok(())
}

/// One message about all the checks that have failed.
pub struct Alert<'a> {
    /// Worst first.
    failed: Vec<FailedCheck<'a>>,
    is_late_check: bool,
    has_names: bool,
    store_error: Option<&'a StoreError>,
    store: &'a Location,
}

struct FailedCheck<'a> {
    check: &'a Check<'a>,
    /// Only `--late` holds back repeats, because people run the other checks as often as they want to
    /// be reminded.
    fingerprint: Option<Fingerprint>,
}

impl<'a> Alert<'a> {
    /// Returns `None` if all is well.
    pub fn new(
        args: &StatusArgs,
        checks: &'a [Check<'a>],
        store: &'a Location,
    ) -> Option<Alert<'a>> {
        let mut failed = Vec::new();
        for check in checks.iter().filter(|check| check.level() > Level::Ok) {
            let fingerprint = check.fingerprint(store).filter(|_| args.late);
            failed.push(FailedCheck { check, fingerprint });
        }
        failed.sort_by_key(|failed| failed.check.urgency());

        (!failed.is_empty()).then(|| Alert {
            failed,
            is_late_check: args.late,
            has_names: args.names.iter().any(|name| !name.is_pattern()),
            store_error: store_error(checks.iter().map(|check| check.lookup)),
            store,
        })
    }

    /// The command that says more about the failed `checks`.
    fn next_step(&self, checks: &[&Check<'_>]) -> String {
        match checks {
            _ if self
                .store_error
                .is_some_and(|error| !error.is_about_one_lock) =>
            {
                "tasklock doctor".to_owned()
            }
            // Without a name, the check leaves out a lock that has no schedule.
            [only] if self.is_late_check && self.has_names && !only.name.is_pattern() => {
                shell::command_for_chat("status --late", only.name.shown())
            }
            _ if self.is_late_check => "tasklock status --late".to_owned(),
            [only] if !only.name.is_pattern() => {
                shell::command_for_chat("status", only.name.shown())
            }
            _ => "tasklock list".to_owned(),
        }
    }
}

impl Message for Alert<'_> {
    fn fingerprints(&self) -> Vec<&Fingerprint> {
        Vec::from_iter(self.failed.iter().flat_map(|failed| &failed.fingerprint))
    }

    fn compose(&self, is_news: impl Fn(&Fingerprint) -> bool) -> Notification {
        let news = self
            .failed
            .iter()
            .filter(|failed| failed.fingerprint.as_ref().is_none_or(&is_news));
        let checks = Vec::from_iter(news.map(|failed| failed.check));

        let is_overdue = checks.iter().any(|check| check.level() == Level::Warning);
        let event = match self.store_error {
            Some(error) if !is_overdue => Incident::StoreFailed(error.clone()).event(),
            _ => HookEvent::Overdue,
        };

        let worst = checks.first().map_or("", |check| check.name.shown());
        let report = Report::new(worst, Timestamp::now(), self.store.to_string());
        let entries = Vec::from_iter(checks.iter().map(|check| check.alert()));
        Notification::of_checks(event, Checklist::new(entries), report)
            .with_next_step(self.next_step(&checks))
    }

    fn checked_store(&self) -> Option<&Location> {
        Some(self.store)
    }
}
