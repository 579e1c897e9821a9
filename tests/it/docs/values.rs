//! The manual lists the outcomes, causes and limits that the program has.

use std::collections::BTreeSet;

use strum::{EnumCount, IntoEnumIterator};
use tasklock::model::{
    EventCode, Failure, Holder, Loss, LossCause, Outcome, Refusal, RunOutcome, Skip, StoreError,
    StoreErrorKind,
};
use tasklock::sys::Signal;

use super::{markdown, text};
use crate::support::{Host, LockFiles};

#[test]
fn every_outcome_and_cause_in_reports_is_explained() {
    let page = text("docs/outcomes-and-events.md");

    for (anchor, names) in [
        ("outcomes", outcome_names()),
        ("why-a-run-was-skipped", skip_causes()),
        ("why-a-run-lost-its-lock", loss_causes()),
    ] {
        let table = markdown::section(&page, anchor).unwrap();
        for name in names {
            assert!(table.contains(&format!("| `{name}` |")), "{anchor}: {name}");
        }
    }
}

fn outcome_names() -> Vec<String> {
    // The array's length makes the compiler point out a missing variant.
    let outcomes: [Outcome; Outcome::COUNT] = [
        Outcome::Ran(RunOutcome::Exit(0)),
        Outcome::Skipped(Skip::DoneInPeriod(None)),
        Outcome::Unavailable(StoreError::new(StoreErrorKind::Unavailable, "")),
        Outcome::Interrupted(Signal::TERM),
        Outcome::Failed(Failure::usage("")),
    ];

    RunOutcome::iter()
        .map(Outcome::Ran)
        .chain(outcomes)
        .filter_map(|outcome| outcome.json_name())
        .map(str::to_owned)
        .collect()
}

fn loss_causes() -> Vec<String> {
    let causes: [LossCause; LossCause::COUNT] = [
        LossCause::Gone(Loss::Expired),
        LossCause::StopRequested(Holder::default()),
        LossCause::NotRefreshed,
        LossCause::Asleep,
    ];

    Loss::iter()
        .map(LossCause::Gone)
        .chain(causes)
        .map(|cause| cause.json_name().to_owned())
        .collect()
}

fn skip_causes() -> Vec<String> {
    // A report is written after the wait, and never has a cause from a later version.
    Refusal::iter()
        .filter(|cause| !matches!(cause, Refusal::Waiting | Refusal::Other(_)))
        .map(|cause| cause.to_string())
        .collect()
}

#[test]
fn the_reference_has_the_limits_that_errors_name() {
    let page = text("docs/reference.md");
    let limits = markdown::section(&page, "limits").unwrap();
    let host = Host::new(LockFiles);
    let large = host.work.write("config.toml", "#".repeat((1 << 20) + 1));

    // Each value is just above its limit.
    for (option, value, limit) in [
        ("--name", "x".repeat(201), "200 characters"),
        ("--once-key", "x".repeat(201), "200 characters"),
        ("--slots", "1001".to_owned(), "1000"),
        ("--replicas", "1001".to_owned(), "1000"),
        ("--wait", "36601d".to_owned(), "100 years"),
        ("--config", large.display().to_string(), "1 MiB"),
    ] {
        let run = host
            .tasklock(if option == "--name" { "" } else { "--name x" })
            .args([option, &value, "echo", "ran"])
            .run();

        run.expect_in_stderr(limit).expect_exact_stdout("");
        assert!(limits.contains(&format!("| {limit} |")), "{limit}");
    }
}

/// The `event` codes of all messages, in alphabetical order.
pub(crate) fn events() -> BTreeSet<String> {
    EventCode::iter()
        .map(|code| code.as_str().to_owned())
        .collect()
}
