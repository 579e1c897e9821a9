//! Builds what a hook is told, and hides the secrets in it.
//!
//! A message says what has happened and why, then the next step, and last whatever concerns the message
//! itself. A chat gets each part on a line of its own:
//!
//! ```text
//! "export" is late (due 03:26): still running on web2 after 6m
//! For details, run: tasklock status --late
//! checked on web2; this alert's repeats are held back for 12h
//! ```

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::checklist::Checklist;
use super::fingerprint::{Fingerprint, Scope};
use super::wording::{self, Facts};
use crate::model::{Course, HookEvent, Incident, Retry, StoreTime};
use crate::output::json::{self, Report};
use crate::output::tokens::Tokens;
use crate::store::Location;
use crate::text::digest;
use crate::text::secrets::KnownSecrets;
use crate::text::secrets::redact;
use crate::text::{Excerpt, last_line};

/// One message for the hook. This is plain data, so that it can be passed to the messenger process.
#[derive(Clone, Serialize, Deserialize)]
pub struct Notification {
    pub name: String,
    pub event: HookEvent,
    pub(super) body: Body,
    /// A command that tells the reader more.
    pub(super) next_step: Option<String>,
    /// The remarks for the end of the message, such as for how long repeats are held back.
    pub(super) notes: Vec<String>,
    /// Whether a waiter will retry the failed job, as the hook's `TASKLOCK_RETRY` says it.
    pub retry: Option<String>,
    /// What `--notify-interval` goes by. A message without fingerprints is never held back.
    pub fingerprints: Vec<Fingerprint>,
    /// The length of the current or just ended series of failures, or `None` if the store wasn't
    /// reached.
    pub failures: Option<u32>,
    /// The recorded output of a failed command, which is already masked. It stays out of `text` and
    /// `json`, because hooks forward those to places where the output may not belong.
    pub output: Excerpt,
    /// Whether `tasklock logs` has the `output` too.
    pub is_output_saved: bool,
    /// The recorded last line, which tells failures apart if there is no `output`. No hook gets it.
    pub last_line: Option<String>,
    /// The secrets in the report, which include the `tokens`, are hidden by [`Notification::json`].
    report: Report,
    tokens: Tokens,
}

/// What has happened. The text is masked already.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Body {
    Line(String),
    Checks(Checklist),
}

/// The JSON on a hook's standard input.
#[derive(Serialize)]
struct HookInput<'a> {
    #[serde(flatten)]
    report: &'a Report,
    event: HookEvent,
    retry: Option<&'a str>,
    /// The text is masked already, and a raw value isn't masked again.
    text: Box<RawValue>,
}

impl Notification {
    /// Describes a problem that was found without requesting a lock.
    pub fn new(event: HookEvent, text: &str, report: Report) -> Notification {
        Notification::hiding(Tokens::default(), event, text, report)
    }

    /// Describes the failed checks of `status --alert`.
    pub fn of_checks(event: HookEvent, checklist: Checklist, report: Report) -> Notification {
        Notification {
            body: Body::Checks(checklist),
            notes: vec![wording::checked_on()],
            ..Notification::new(event, "", report)
        }
    }

    /// Describes a run's `incidents`. Returns `None` if there are none.
    pub fn of_run(
        incidents: &[Incident],
        facts: &Facts<'_>,
        report: Report,
        store: &Location,
    ) -> Option<Notification> {
        let event = incidents.iter().map(Incident::event).min()?;
        let text = wording::for_run(incidents, facts);
        let retry = facts.summary.and_then(|summary| summary.retry(facts.plan));
        let retry = retry.map(retry_name);

        let claim = &facts.plan.claim;
        let fingerprints = incidents
            .iter()
            .filter_map(|incident| Fingerprint::of_incident(incident, claim, retry, store));
        Some(Notification {
            next_step: wording::next_step(incidents, &claim.name),
            retry: retry.map(str::to_owned),
            fingerprints: fingerprints.collect(),
            ..Notification::hiding(Tokens::of(&claim.token), event, &text, report)
        })
    }

    /// Lets the last line of the output tell this failure from others with the same exit code. Digits
    /// don't count, because they are mostly times and IDs. `last_success` is on the store's clock.
    pub fn add_symptom(&mut self, last_success: Option<StoreTime>) {
        let output = match &self.last_line {
            Some(line) if self.output.text.is_empty() => line,
            _ => &self.output.text,
        };
        let output = output.replace(|character: char| character.is_ascii_digit(), "");
        let Some(line) = last_line(output.as_bytes(), &KnownSecrets::default()) else {
            return;
        };

        // The first problem is the one that has decided the run's outcome.
        if let Some(failure) = self.fingerprints.first_mut()
            && failure.scope == Scope::Store
        {
            failure.course = Course::Relapse {
                symptom: digest(line.as_bytes()),
                last_success,
            };
        }
    }

    pub fn with_next_step(self, command: String) -> Notification {
        Notification {
            next_step: Some(command),
            ..self
        }
    }

    /// The message as one line, for a hook that is a command. Such a line is often an email's subject, so
    /// it only has the next step if it is a check's summary.
    pub fn text(&self) -> String {
        // A command may pass the text on to a chat too.
        const MAX_BYTES: usize = 1_750;

        let notes = String::from_iter(self.notes.iter().map(|note| format!("; {note}")));
        match &self.body {
            Body::Line(line) => format!("{line}{notes}"),
            Body::Checks(checklist) => {
                let next_step = self
                    .next_step
                    .as_ref()
                    .map(|command| format!("; for details, run: {command}"));
                let end = next_step.unwrap_or_default() + &notes;
                checklist.render("; ", MAX_BYTES.saturating_sub(end.len())) + &end
            }
        }
    }

    /// The line for the hook's standard input.
    pub(super) fn json(&self) -> serde_json::Result<String> {
        let input = HookInput {
            report: &self.report,
            event: self.event,
            retry: self.retry.as_deref(),
            text: to_raw_value(&self.text())?,
        };
        Ok(json::to_line_with(&input, |text| without_secrets(text, &self.tokens))? + "\n")
    }

    fn hiding(tokens: Tokens, event: HookEvent, text: &str, report: Report) -> Notification {
        Notification {
            name: without_secrets(&report.name, &tokens),
            event,
            body: Body::Line(without_secrets(text, &tokens)),
            next_step: None,
            notes: Vec::new(),
            retry: None,
            fingerprints: Vec::new(),
            failures: None,
            output: Excerpt::default(),
            is_output_saved: false,
            last_line: None,
            report,
            tokens,
        }
    }
}

fn retry_name(retry: Retry) -> &'static str {
    match retry {
        Retry::ByWaiter => "yes",
        Retry::NobodyWaits | Retry::OutOfAttempts(_) => "no",
    }
}

/// Hides lock tokens and the passwords in URLs.
fn without_secrets(text: &str, tokens: &Tokens) -> String {
    redact::hide_credentials(&tokens.hide(text))
}
