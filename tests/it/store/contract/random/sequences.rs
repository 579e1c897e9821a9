//! Short sequences that are easy to get wrong in one store, and that random steps reach only rarely.

use std::time::Duration;

use tasklock::model::{Acquire, Refusal, Replace, RunOutcome, Skip};

use super::steps::Choice::{self, Late, Nested, StepOf, Token, Wait};
use super::steps::Step::{self, Crash, End, Pass, Pause, Run, SetBack, Stop};
use super::steps::WHO;
use super::world::World;
use super::{compare_stores, in_own_process};

const SUCCESS: Option<RunOutcome> = Some(RunOutcome::Exit(0));
const FAILURE: Option<RunOutcome> = Some(RunOutcome::Exit(3));
const LONG_TIME: Duration = Duration::from_secs(100);

/// Takes the steps on both stores, which have to agree, and then calls `check`.
fn after(steps: impl Into<Vec<Step>>, check: impl FnOnce(&mut World<'_>)) {
    in_own_process(|clock, server| check(&mut compare_stores(clock, server, steps.into())));
}

/// The participants that hold the lock, or whose step has reserved it.
fn holders(world: &mut World<'_>) -> Vec<String> {
    let status = world.status();
    status.held().map(|slot| slot.holder.who.clone()).collect()
}

fn expect_no_holder(world: &mut World<'_>) {
    assert_eq!(holders(world), [""; 0]);
}

fn participant(world: &mut World<'_>, who: usize) -> tasklock::model::Participant {
    let mut participants = world.status().participants.into_iter();
    participants.find(|found| found.who == WHO[who]).unwrap()
}

/// Starts a step of a pipeline that waits for the lock, and has no `--keep`.
fn start_step(who: usize) -> Step {
    Run(who, vec![StepOf("p", Duration::ZERO), Wait], None)
}

#[test]
fn nothing_is_reserved_for_a_step_that_crashed_while_it_waited() {
    let steps = [start_step(0), start_step(1), Crash(1), End(0, FAILURE)];
    after(steps, expect_no_holder);
}

#[test]
fn setting_the_clock_back_does_not_keep_a_crashed_step_waiting() {
    let steps = [
        start_step(0),
        start_step(1),
        SetBack(LONG_TIME),
        Crash(1),
        End(0, FAILURE),
    ];
    after(steps, expect_no_holder);
}

#[test]
fn waiting_steps_stay_in_order_if_the_clock_is_set_back() {
    let steps = [
        start_step(0),
        start_step(1),
        SetBack(Duration::from_secs(1)),
        start_step(2),
        End(0, SUCCESS),
    ];
    after(steps, |world| assert_eq!(holders(world), [WHO[1]]));
}

#[test]
fn a_step_keeps_its_turn_however_long_it_waits() {
    let steps = [
        start_step(0),
        Run(1, vec![Wait], None),
        start_step(2),
        Pass(LONG_TIME),
        End(0, SUCCESS),
    ];
    after(steps, |world| assert_eq!(holders(world), [WHO[2]]));
}

#[test]
fn a_nested_run_is_recorded_as_skipped_although_it_cancels_its_request() {
    let steps = [Run(0, vec![], None), Run(1, vec![Nested(0)], None)];
    after(steps, |world| {
        assert_eq!(participant(world, 1).cause, Some(Refusal::Held));
    });
}

#[test]
fn nothing_is_reserved_for_a_nested_step_that_has_given_up() {
    let nested_step = vec![StepOf("p", Duration::ZERO), Wait, Nested(0)];
    let steps = [
        start_step(0),
        Run(1, nested_step, None),
        Pause("ann@adm", LONG_TIME),
        End(0, FAILURE),
    ];
    after(steps, expect_no_holder);
}

#[test]
fn a_wait_that_runs_out_while_the_lock_is_free_blames_no_holder() {
    // The second run cancels the reservation, but gives up before its next request.
    let steps = [
        Run(0, vec![StepOf("p", LONG_TIME)], SUCCESS),
        Run(1, vec![Choice::Replace(Replace::Running), Wait], SUCCESS),
    ];
    after(steps, |world| {
        let skipped = participant(world, 1);
        assert_eq!(
            (skipped.cause, skipped.by),
            (Some(Refusal::WaiterAhead), None)
        );
    });
}

#[test]
fn setting_the_clock_back_neither_prolongs_nor_cancels_a_reservation() {
    let keep = Duration::from_secs(30);
    in_own_process(|clock, server| {
        // A record from more than two minutes in the future usually counts as wrong.
        for set_back in [Duration::from_secs(1), Duration::from_secs(200)] {
            let steps = vec![
                Run(0, vec![StepOf("p", keep)], SUCCESS),
                SetBack(set_back),
                Run(1, vec![], None),
                Pass(keep),
            ];
            let mut world = compare_stores(clock, server, steps);

            assert!(matches!(world.reply(1), Acquire::Skipped(Skip::Held(_))));
            expect_no_holder(&mut world);
        }
    });
}

#[test]
fn a_nested_acquire_is_recorded_with_the_time_of_its_start() {
    let nested_acquire = vec![Nested(0), Token, Late(LONG_TIME), Wait];
    after(
        [Run(0, vec![], None), Run(1, nested_acquire, None)],
        |world| {
            let started_at = participant(world, 1).at;
            assert_eq!(world.status().ago(started_at), LONG_TIME);
        },
    );
}

#[test]
fn the_run_after_a_crash_learns_that_the_crashed_run_was_asked_to_stop() {
    let steps = [
        Run(0, vec![], None),
        Stop(Some("ann@adm")),
        Crash(0),
        Run(1, vec![], None),
    ];
    after(steps, |world| {
        let Acquire::Granted(grant) = world.reply(1) else {
            panic!("{:?}", world.reply(1));
        };
        let crashed = grant.after_crash.as_ref().unwrap();
        assert_eq!(crashed.stop_requested_by.as_deref(), Some("ann@adm"));
    });
}

#[test]
fn a_waiting_step_moves_to_the_front_when_a_pause_expires() {
    let steps = [
        Pause("ann@adm", Duration::from_secs(1)),
        start_step(1),
        Run(0, vec![Wait], None),
        start_step(2),
        Pass(LONG_TIME),
        End(1, SUCCESS),
    ];
    after(steps, |world| assert_eq!(holders(world), [WHO[2]]));
}
