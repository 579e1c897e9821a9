//! Tests the scenarios themselves, with a tasklock that misreads one of its arguments.

use std::thread;

use rstest::rstest;

use super::Program;
use super::history::Pace;
use super::kind::Kind;
use super::play::replay;
use super::shrink::{confirm, shrink};
use super::step::Scenario;
use crate::support::TASKLOCK;
use crate::support::rights::needs;

/// A replacement that keeps the argument, and prints what a panic would print.
const PRINT_PANIC: &str = "$arg; echo panicked >&2";

/// A tasklock that gets `replacement` for each argument that matches the shell pattern.
fn tasklock_that_misreads(pattern: &str, replacement: &str) -> Program {
    Program::with_content(format!(
        r#"#!/bin/sh
        for arg; do
            shift
            case $arg in {pattern}) arg={replacement} ;; esac
            set -- "$@" "$arg"
        done
        exec '{TASKLOCK}' "$@""#
    ))
}

/// Shows that each of the nine checks in `rules/mod.rs` can fail. A row gives the rule's number, an
/// argument, what a faulty tasklock reads instead, and steps that must then break that rule. For
/// example, reading `--slots=2` as `--slots=3` lets three jobs run, which breaks rule 1 (mutual
/// exclusion).
#[test]
#[ignore = "slow"]
fn each_rule_notices_a_fault() {
    needs!(Subreaper);
    #[rustfmt::skip]
    let cases = [
        (1, "--slots=2", "--slots=3", "run a --slots=2; run b --slots=2 &; run c --slots=2"),
        (1, "--min-hold=*", "--min-hold=0", "run a --min-hold; run b --rerun; succeed a &; run c --wait"),
        (1, "--min-hold=*", "--min-hold=0", "run a --min-hold; run b --wait; run c --wait --rerun; succeed a"),
        (2, "--slots=2", "--slots=1", "run a --slots=2; run b --slots=2 --wait"),
        (3, "--sequence=1", "--step-of=P", "run a --sequence=1; run b --wait; run c --wait --sequence=1"),
        (4, "--sequence=1", "--sequence=3", "run a --sequence=2; succeed a; run b --sequence=1"),
        (4, "--sequence=1", "--sequence=3", "run a --sequence=2; flush; succeed a; run b --sequence=1"),
        (5, "--replace=*", "--replace=running", "run a; run b --wait --replace=waiting"),
        (6, "--slots=2", "--slots=3", "run a --slots=2; run b --slots=2"),
        (7, "--notify=*", "--notify=true", "run a --notify; fail a"),
        (8, "--sequence=*", "--no-such-option", "run a --sequence=1"),
        (9, "--dry-run", "--version", "run a after-dry-run"),
    ];

    // Each case mostly waits for the rule to hold after all.
    thread::scope(|scope| {
        for (rule, pattern, replacement, steps) in cases {
            scope.spawn(move || {
                let program = tasklock_that_misreads(pattern, replacement);
                let scenario = Scenario::parse(&format!("on redis; {steps}"));

                let failure = replay(&program.path, &scenario, Pace::Slow).pop();

                let violation = failure.expect(steps).violation;
                assert_eq!(violation.rule, rule, "{violation}");
            });
        }
    });
}

/// A scenario's failure normally counts only if `confirm` can reproduce it, but one overlap or panic is
/// proof enough. Here a faulty tasklock causes the failure, and `confirm` gets the correct program,
/// with which the failure can't recur.
#[rstest]
#[case::an_overlap(
    "local:*",
    r#"$arg; case "$*" in *--slots=1*) arg=local:$HOME ;; esac"#,
    "jobs overlap"
)]
#[case::a_panic_in_a_run("--slots=1", PRINT_PANIC, "tasklock panics")]
#[case::a_panic_in_a_dry_run("--dry-run", PRINT_PANIC, "tasklock panics")]
#[case::a_panic_in_status("status", PRINT_PANIC, "tasklock panics")]
#[case::a_panic_in_a_subcommand("pause", PRINT_PANIC, "tasklock panics")]
fn a_conclusive_failure_counts_even_if_no_replay_repeats_it(
    #[case] pattern: &str,
    #[case] replacement: &str,
    #[case] symptom: &str,
) {
    needs!(Subreaper);
    let faulty = tasklock_that_misreads(pattern, replacement);
    let scenario = Scenario::parse("on lock-files; run a after-dry-run; run b --slots=1; pause");
    let failure = replay(&faulty.path, &scenario, Pace::Slow).pop();

    let confirmed = confirm(TASKLOCK, &failure.expect("no rule was broken"));

    assert_eq!(
        confirmed.map(|failure| failure.violation.symptom),
        Some(symptom)
    );
}

/// The faulty tasklock reads `--slots=1` as `--slots=2`, so run `c` takes a second slot that it
/// shouldn't have. The shrinker must remove every step and option that this failure doesn't need. The
/// failure's kind names the store, the symptom and the remaining options.
#[test]
#[ignore = "slow"]
fn a_failure_is_shrunk_to_steps_that_can_be_pasted() {
    needs!(Subreaper);
    let program = tasklock_that_misreads("--slots=1", "--slots=2");
    let scenario = Scenario::parse(
        "on lock-files
        run a --sequence=1
        fail a
        forget
        run b --slots=2 --notify
        run c --slots=1 --wait",
    );

    let failure = replay(&program.path, &scenario, Pace::Slow).pop();
    let shrunk = shrink(&program.path, failure.expect("no rule was broken"));

    let printed = shrunk.scenario.to_string();
    let expected = "on lock-files; run b --slots=2; run c --slots=1";
    assert_eq!(Scenario::parse(&printed), Scenario::parse(expected));
    assert_eq!(
        Kind::of(&shrunk).to_string(),
        "lock-files | a slot is out of range | --slots"
    );
}
