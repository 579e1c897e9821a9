//! Every short sequence of a few requests, so that a short counterexample can't hide behind an unlucky
//! seed.

use std::time::Duration;

use tasklock::model::{Replace, RunOutcome};

use super::steps::Choice::{
    self, EarlyInPeriod, MinHold, Nested, OnceKey, OncePer, OnceSince, Rerun, Sequence, Slots,
    StepOf, Wait,
};
use super::steps::Step;
use super::{compare_stores, in_own_process, try_all};

const MINUTE: Duration = Duration::from_mins(1);
const SUCCESS: Option<RunOutcome> = Some(RunOutcome::Exit(0));

/// Tries every sequence of three runs with these options. Afterwards the runs succeed, in the order in
/// which they started.
fn check_every_sequence_of_three(options: &[Vec<Choice>]) {
    in_own_process(|clock, server| {
        try_all(3, options, |runs| {
            let runs = runs.iter().enumerate();
            let starts = runs
                .clone()
                .map(|(who, run)| Step::Run(who, run.clone(), None));
            let ends = runs.map(|(who, _)| Step::End(who, SUCCESS));
            compare_stores(clock, server, starts.chain(ends).collect());
            true
        });
    });
}

/// Each row holds the options of one run. For every sequence of up to three such runs, Redis and lock
/// files must give the same replies, and follow the rules in `docs/design.md`. For example, a lower
/// `--sequence` never starts after a higher one, and `--replace` affects only older runs.
#[test]
#[ignore = "slow"]
fn all_short_sequences_of_deployments_follow_the_rules() {
    check_every_sequence_of_three(&[
        vec![Wait, StepOf("p", MINUTE), OnceKey("x")],
        vec![Wait, StepOf("p", Duration::ZERO), OnceKey("x")],
        vec![Wait, StepOf("q", MINUTE), Choice::Replace(Replace::Waiting)],
        vec![
            Wait,
            Choice::Replace(Replace::Running),
            Sequence("", 1),
            OnceKey("y"),
        ],
        vec![Wait, Sequence("", 2), OnceKey("x")],
    ]);
}

/// Each row holds the options of one run. Readers (with `Slots`) share the lock, writers need all of
/// it, and `Nested(0)` is started by the first run's command. For every sequence of up to three such
/// runs, Redis and lock files must give the same replies, and follow the rules in `docs/design.md`,
/// such as serving waiters in order.
#[test]
#[ignore = "slow"]
fn all_short_sequences_of_readers_and_writers_follow_the_rules() {
    check_every_sequence_of_three(&[
        vec![Wait],
        vec![MinHold(MINUTE)],
        vec![Wait, Slots(2)],
        vec![Wait, Slots(2), Nested(0)],
        vec![Wait, Slots(2), Choice::Replace(Replace::Running)],
    ]);
}

/// Each row holds the options of one run. A rerun is skipped only by a success during its wait, and never by a
/// minimum hold.
#[test]
#[ignore = "slow"]
fn all_short_sequences_with_reruns_follow_the_rules() {
    check_every_sequence_of_three(&[
        vec![Wait, MinHold(MINUTE)],
        vec![Wait, OnceKey("x")],
        vec![Wait, Rerun, OnceKey("x")],
        vec![Wait, Rerun, OnceSince(MINUTE)],
        vec![Wait, Rerun, Slots(2), Choice::Replace(Replace::Running)],
    ]);
}

/// An early success is dated in the future, which the other rules for periods and wrong clocks then have to judge.
#[test]
#[ignore = "slow"]
fn all_short_sequences_with_early_successes_follow_the_rules() {
    let seconds = Duration::from_secs;
    let succeed = |choices: &[Choice]| Step::Run(0, choices.to_vec(), SUCCESS);
    let steps = [
        succeed(&[EarlyInPeriod(seconds(59))]),
        succeed(&[EarlyInPeriod(seconds(10)), Rerun]),
        succeed(&[OnceSince(seconds(1))]),
        succeed(&[OncePer(MINUTE)]),
        Step::Pass(seconds(40)),
        Step::SetBack(seconds(70)),
    ];

    in_own_process(|clock, server| {
        try_all(3, &steps, |steps| {
            compare_stores(clock, server, steps.to_vec());
            true
        });
    });
}
