//! Short sequences that are easy to get wrong in one store, and that random steps reach only rarely.

use std::time::Duration;

use tasklock::model::{Acquire, Refusal, Replace, RunOutcome, Skip};

use super::steps::Choice::{self, Late, Nested, StepOf, Token, Wait};
use super::steps::Step::{self, Crash, End, Pass, Pause, Run, SetBack, Stop};
use super::steps::WHO;
use super::world::World;
use super::{compare_stores, in_own_process};

// The participants, as indexes into `WHO`.
const WEB1: usize = 0;
const WEB2: usize = 1;
const WEB3: usize = 2;

const SUCCESS: Option<RunOutcome> = Some(RunOutcome::Exit(0));
const FAILURE: Option<RunOutcome> = Some(RunOutcome::Exit(3));
const LONG_TIME: Duration = Duration::from_secs(100);

/// Takes the steps on both stores, which have to agree, and then calls `check`.
fn play_on_both_stores(steps: impl Into<Vec<Step>>, check: impl FnOnce(&mut World<'_>)) {
    in_own_process(|clock, server| check(&mut compare_stores(clock, server, steps.into())));
}

/// The participants that hold the lock, or whose step has reserved it.
fn holders(world: &mut World<'_>) -> Vec<String> {
    let status = world.status();
    status.held().map(|slot| slot.holder.who.clone()).collect()
}

fn expect_no_holder_or_reservation(world: &mut World<'_>) {
    assert_eq!(holders(world), [""; 0]);
}

fn participant(world: &mut World<'_>, who: usize) -> tasklock::model::Participant {
    let mut participants = world.status().participants.into_iter();
    participants.find(|found| found.who == WHO[who]).unwrap()
}

/// Starts a run that holds or awaits the lock until a later step.
fn start(who: usize, options: Vec<Choice>) -> Step {
    Run(who, options, None)
}

/// Starts a run that succeeds if it gets the lock right away, and otherwise gives up.
fn succeed_or_give_up(who: usize, options: Vec<Choice>) -> Step {
    Run(who, options, SUCCESS)
}

/// Starts a step of a pipeline that waits for the lock, and has no `--keep`.
fn start_pipeline_step_with_wait(who: usize) -> Step {
    start(who, vec![StepOf("p", Duration::ZERO), Wait])
}

/// WEB1 holds the lock, and WEB2 waits as a step of the same pipeline. When WEB1 finishes, the lock
/// would be reserved for WEB2 if WEB2 were still alive.
#[test]
fn nothing_is_reserved_for_a_step_that_crashed_while_it_waited() {
    let steps = [
        start_pipeline_step_with_wait(WEB1),
        start_pipeline_step_with_wait(WEB2),
        Crash(WEB2),
        End(WEB1, FAILURE),
    ];
    play_on_both_stores(steps, expect_no_holder_or_reservation);
}

/// WEB1 holds the lock, and WEB2 waits as a step of the same pipeline. After WEB2's crash, the lock
/// mustn't be reserved for it, even though its queue entry now dates from the future.
#[test]
fn setting_the_clock_back_does_not_keep_a_crashed_step_waiting() {
    let steps = [
        start_pipeline_step_with_wait(WEB1),
        start_pipeline_step_with_wait(WEB2),
        SetBack(LONG_TIME),
        Crash(WEB2),
        End(WEB1, FAILURE),
    ];
    play_on_both_stores(steps, expect_no_holder_or_reservation);
}

/// WEB1 holds the lock. WEB2 joins the queue before WEB3 and goes next, although WEB3 has the earlier
/// timestamp.
#[test]
#[ignore = "slow"]
fn waiting_steps_stay_in_order_if_the_clock_is_set_back() {
    let steps = [
        start_pipeline_step_with_wait(WEB1),
        start_pipeline_step_with_wait(WEB2),
        SetBack(Duration::from_secs(1)),
        start_pipeline_step_with_wait(WEB3),
        End(WEB1, SUCCESS),
    ];
    play_on_both_stores(steps, |world| assert_eq!(holders(world), [WHO[WEB2]]));
}

/// WEB3 is a step of the same pipeline as the holder, WEB1, so it goes before the earlier waiter WEB2.
#[test]
fn a_step_keeps_its_turn_however_long_it_waits() {
    let steps = [
        start_pipeline_step_with_wait(WEB1),
        start(WEB2, vec![Wait]),
        start_pipeline_step_with_wait(WEB3),
        Pass(LONG_TIME),
        End(WEB1, SUCCESS),
    ];
    play_on_both_stores(steps, |world| assert_eq!(holders(world), [WHO[WEB3]]));
}

/// WEB2 is started by the command of the holder, WEB1, so it detects a deadlock and cancels its
/// request. The store's record of WEB2 must still say that the lock was held, not that WEB2 was
/// interrupted.
#[test]
fn a_nested_run_is_recorded_as_skipped_although_it_cancels_its_request() {
    let steps = [start(WEB1, vec![]), start(WEB2, vec![Nested(WEB1)])];
    play_on_both_stores(steps, |world| {
        assert_eq!(participant(world, WEB2).cause, Some(Refusal::Held));
    });
}

/// When a step finishes, the lock is reserved for any waiting step of its pipeline (here, "p"). WEB2 is
/// started by the holder's own command, so it gives up at once to avoid a deadlock, and no longer
/// counts.
#[test]
fn nothing_is_reserved_for_a_nested_step_that_has_given_up() {
    let nested_step = vec![StepOf("p", Duration::ZERO), Wait, Nested(WEB1)];
    let steps = [
        start_pipeline_step_with_wait(WEB1),
        start(WEB2, nested_step),
        Pause("ann@adm", LONG_TIME),
        End(WEB1, FAILURE),
    ];
    play_on_both_stores(steps, expect_no_holder_or_reservation);
}

/// WEB1's pipeline step leaves the lock reserved. By the time WEB2 gives up, nobody has the lock, so
/// the record of WEB2's skip has the cause `WaiterAhead` instead of `Held`, and names nobody.
#[test]
fn a_wait_that_runs_out_while_the_lock_is_free_blames_no_holder() {
    // The second run cancels the reservation, but gives up before its next request.
    let steps = [
        succeed_or_give_up(WEB1, vec![StepOf("p", LONG_TIME)]),
        succeed_or_give_up(WEB2, vec![Choice::Replace(Replace::Running), Wait]),
    ];
    play_on_both_stores(steps, |world| {
        let skipped = participant(world, WEB2);
        assert_eq!(
            (skipped.cause, skipped.by),
            (Some(Refusal::WaiterAhead), None)
        );
    });
}

/// WEB1's pipeline step reserves the lock for `keep`. After the clock change, the reservation still
/// keeps WEB2 out, and still expires once `keep` has passed.
#[test]
#[ignore = "slow"]
fn setting_the_clock_back_neither_prolongs_nor_cancels_a_reservation() {
    let keep = Duration::from_secs(30);
    in_own_process(|clock, server| {
        // A record from more than two minutes in the future usually counts as wrong.
        for set_back in [Duration::from_secs(1), Duration::from_secs(200)] {
            let steps = vec![
                succeed_or_give_up(WEB1, vec![StepOf("p", keep)]),
                SetBack(set_back),
                start(WEB2, vec![]),
                Pass(keep),
            ];
            let mut world = compare_stores(clock, server, steps);

            assert!(matches!(world.reply(WEB2), Acquire::Skipped(Skip::Held(_))));
            expect_no_holder_or_reservation(&mut world);
        }
    });
}

/// WEB2 is a `tasklock acquire` (`Token`) inside the holder's command, and sends its request
/// `LONG_TIME` after it started (`Late`). It cancels the request to avoid a deadlock, which mustn't
/// change the start time that the store has recorded for WEB2.
#[test]
fn a_nested_acquire_is_recorded_with_the_time_of_its_start() {
    let nested_acquire = vec![Nested(WEB1), Token, Late(LONG_TIME), Wait];
    play_on_both_stores(
        [start(WEB1, vec![]), start(WEB2, nested_acquire)],
        |world| {
            let started_at = participant(world, WEB2).at;
            assert_eq!(world.status().ago(started_at), LONG_TIME);
        },
    );
}

#[test]
fn the_run_after_a_crash_learns_that_the_crashed_run_was_asked_to_stop() {
    let steps = [
        start(WEB1, vec![]),
        Stop(Some("ann@adm")),
        Crash(WEB1),
        start(WEB2, vec![]),
    ];
    play_on_both_stores(steps, |world| {
        let Acquire::Granted(grant) = world.reply(WEB2) else {
            panic!("{:?}", world.reply(WEB2));
        };
        let crashed = grant.after_crash.as_ref().unwrap();
        assert_eq!(crashed.stop_requested_by.as_deref(), Some("ann@adm"));
    });
}

/// All three runs queue up during the pause. When it expires, WEB2 gets the lock. WEB3 is a step of the
/// same pipeline, so it now goes before the earlier waiter WEB1.
#[test]
#[ignore = "slow"]
fn a_waiting_step_moves_to_the_front_when_a_pause_expires() {
    let steps = [
        Pause("ann@adm", Duration::from_secs(1)),
        start_pipeline_step_with_wait(WEB2),
        start(WEB1, vec![Wait]),
        start_pipeline_step_with_wait(WEB3),
        Pass(LONG_TIME),
        End(WEB2, SUCCESS),
    ];
    play_on_both_stores(steps, |world| assert_eq!(holders(world), [WHO[WEB3]]));
}

/// WEB1 waits for the pause to end, and repeats its request after WEB2 has been skipped.
#[test]
fn each_request_of_a_waiter_stores_its_schedule() {
    let schedule = |seconds| Choice::Schedule(Duration::from_secs(seconds), LONG_TIME);
    let steps = [
        Pause("ann@adm", LONG_TIME),
        start(WEB1, vec![schedule(10), Wait]),
        start(WEB2, vec![schedule(30)]),
    ];
    play_on_both_stores(steps, |world| {
        assert_eq!(world.status().schedule.unwrap().period, Some(10_000));
    });
}
