//! Confirms a failure by replaying it, and then makes its scenario as short as possible.

use super::history::Pace;
use super::play::{Failure, replay};
use super::step::{Scenario, Step, Verb};

/// A failure that depends on a race may not occur in every replay.
const CONFIRMATION_ATTEMPTS: usize = 5;

/// Replays a failure with generous time limits, so that a busy machine raises no false alarm. A
/// conclusive failure needs no replay, and must count even if it is too rare to recur.
pub(super) fn confirm(program: &str, failure: &Failure) -> Option<Failure> {
    if failure.violation.is_conclusive {
        return Some(failure.clone());
    }

    (0..CONFIRMATION_ATTEMPTS)
        .find_map(|_| reproduce(program, failure, &failure.scenario, Pace::Slow))
}

/// Removes steps, options and hurry for as long as the symptom remains.
pub(super) fn shrink(program: &str, confirmed: Failure) -> Failure {
    let mut smallest = confirmed;
    loop {
        let size_before = size(&smallest.scenario);

        // Runs go first, because each takes its other steps with it.
        for simplify in [without_run, without_other_step, with_simpler_step] {
            // Going backwards leaves the numbers of the untried steps unchanged.
            for index in (0..smallest.scenario.steps.len()).rev() {
                while index < smallest.scenario.steps.len()
                    && let candidates = simplify(&smallest.scenario.steps, index)
                    && let Some(smaller) = first_that_fails(program, &smallest, candidates)
                {
                    smallest = smaller;
                }
            }
        }

        if size(&smallest.scenario) == size_before {
            return smallest;
        }
    }
}

fn first_that_fails(
    program: &str,
    failure: &Failure,
    candidates: Vec<Vec<Step>>,
) -> Option<Failure> {
    let store = failure.scenario.store;
    candidates.into_iter().find_map(|steps| {
        let found = reproduce(program, failure, &Scenario { store, steps }, Pace::Quick)?;
        if outweighs(&found, failure) {
            return Some(found);
        }

        // The driver adds closing steps, so a shorter scenario may lead to the same steps being played.
        (size(&found.scenario) < size(&failure.scenario)).then_some(found)
    })
}

fn reproduce(program: &str, failure: &Failure, scenario: &Scenario, pace: Pace) -> Option<Failure> {
    // A conclusive failure ends its scenario, so start with the last failure.
    let mut failures = replay(program, scenario, pace).into_iter();
    failures.rfind(|found| {
        outweighs(found, failure) || found.violation.symptom == failure.violation.symptom
    })
}

/// An overlap or a panic that turns up in the replay of a lesser failure takes that failure's place.
fn outweighs(found: &Failure, replayed: &Failure) -> bool {
    found.violation.is_conclusive && !replayed.violation.is_conclusive
}

fn size(scenario: &Scenario) -> (usize, usize) {
    let details = |step: &Step| {
        let is_plain = step.verb == Verb::Succeed;
        step.options.flags().count() + usize::from(step.is_hurried) + usize::from(!is_plain)
    };
    (
        scenario.steps.len(),
        scenario.steps.iter().map(details).sum(),
    )
}

/// The scenario without a run. A replay leaves out the later steps that depend on that run.
fn without_run(steps: &[Step], index: usize) -> Vec<Vec<Step>> {
    if steps[index].verb != Verb::Run {
        return Vec::new();
    }
    vec![[&steps[..index], &steps[index + 1..]].concat()]
}

fn without_other_step(steps: &[Step], index: usize) -> Vec<Vec<Step>> {
    // The driver lets all jobs succeed in the end, so leaving out a final success changes nothing.
    let is_final_success = steps[index..].iter().all(|step| step.verb == Verb::Succeed);
    if steps[index].verb == Verb::Run || is_final_success {
        return Vec::new();
    }
    vec![[&steps[..index], &steps[index + 1..]].concat()]
}

/// The scenarios in which one step isn't hurried, lacks one of its options, or is a plain success.
fn with_simpler_step(steps: &[Step], index: usize) -> Vec<Vec<Step>> {
    let step = &steps[index];
    let mut simpler_steps = Vec::new();

    if step.is_hurried {
        simpler_steps.push(Step {
            is_hurried: false,
            ..step.clone()
        });
    }
    if matches!(
        step.verb,
        Verb::Fail | Verb::Release | Verb::Terminate | Verb::Kill | Verb::Crash
    ) {
        simpler_steps.push(Step {
            verb: Verb::Succeed,
            ..step.clone()
        });
    }
    for flag in step.options.flags() {
        let options = step.options.without(flag);
        if options.are_compatible() {
            simpler_steps.push(Step {
                options,
                ..step.clone()
            });
        }
    }

    let in_place = |simpler| [&steps[..index], &[simpler], &steps[index + 1..]].concat();
    simpler_steps.into_iter().map(in_place).collect()
}
