//! Builds what a hook is told, and hides the secrets in it.

use serde::{Deserialize, Serialize};

use super::problem::Problem;
use crate::model::{Excerpt, HookEvent, Incident, Retry, redact};
use crate::output::json;
use crate::output::run::alert::{self, Facts};
use crate::output::tokens::Tokens;
use crate::run::result::report::Report;
use crate::store::Location;

/// One message for the hook. This is plain data, so that it can be passed to the messenger process.
#[derive(Serialize, Deserialize)]
pub(super) struct Notification {
    pub name: String,
    pub event: HookEvent,
    /// One line that says what has happened.
    pub text: String,
    /// The value of `TASKLOCK_RETRY`.
    pub retry: Option<String>,
    /// The JSON for the hook's standard input, except for `text`, which may still grow.
    fields: String,
    /// What `--notify-interval` goes by.
    pub problems: Vec<Problem>,
    /// The length of the current or just ended series of failures, or `None` if the store wasn't
    /// reached.
    pub failures: Option<u32>,
    /// The recorded output of a failed command, which is already masked. It stays out of `text` and
    /// `json`, because hooks forward those to places where the output may not belong.
    pub output: Excerpt,
}

#[derive(Serialize)]
struct Input<'a> {
    #[serde(flatten)]
    report: &'a Report<'a>,
    event: HookEvent,
    retry: Option<&'static str>,
}

impl Notification {
    /// Describes a run's `incidents`. Returns `None` if there are none.
    pub(super) fn of_run(
        incidents: &[Incident],
        facts: &Facts<'_>,
        report: &Report<'_>,
        store: &Location,
    ) -> Option<Notification> {
        let retry = facts.summary.and_then(|summary| summary.retry(facts.plan));
        let input = Input {
            report,
            event: incidents.iter().map(Incident::event).min()?,
            retry: retry.map(retry_name),
        };

        let claim = &facts.plan.claim;
        let problems = incidents
            .iter()
            .filter_map(|incident| Problem::of_incident(incident, claim, input.retry, store));
        Some(Notification {
            problems: problems.collect(),
            ..Notification::new(
                &input,
                &alert::for_run(incidents, facts),
                &Tokens::of(&claim.token),
            )
        })
    }

    /// Describes a problem that was found without requesting a lock.
    pub(super) fn without_run(event: HookEvent, text: &str, report: &Report<'_>) -> Notification {
        let input = Input {
            report,
            event,
            retry: None,
        };
        Notification::new(&input, text, &Tokens::default())
    }

    /// The line for the hook's standard input, whose last field is `text`.
    pub(super) fn json(&self) -> String {
        let fields = self.fields.strip_suffix('}').unwrap_or_default();
        let text = json::to_line_with(&self.text, str::to_owned).unwrap_or_default();
        format!("{fields},\"text\":{text}}}\n")
    }

    fn new(input: &Input<'_>, text: &str, tokens: &Tokens) -> Notification {
        // Serialization can't fail, because every map in a report has string keys.
        let fields =
            json::to_line_with(input, |text| without_secrets(text, tokens)).unwrap_or_default();

        Notification {
            name: without_secrets(input.report.name(), tokens),
            event: input.event,
            text: without_secrets(text, tokens),
            retry: input.retry.map(str::to_owned),
            fields,
            problems: Vec::new(),
            failures: None,
            output: Excerpt::default(),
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
