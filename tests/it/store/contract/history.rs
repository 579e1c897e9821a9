//! What a store remembers of past runs and skips.

use std::time::Duration;

use tasklock::model::{Acquire, ReleaseReason, RunOutcome, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, NOT_STARTED, SUCCEEDED, TRY, exit};
use crate::support::wait_until;

promises_of_every_store! {
    a_run_is_remembered_with_its_holder_its_times_and_its_outcome
    every_outcome_is_remembered_in_order
    a_run_that_ended_without_a_release_has_vanished
    a_crash_is_shown_even_if_a_later_run_has_ended
    a_run_whose_lock_was_freed_by_force_has_lost_it
    runs_that_are_freed_together_are_remembered_by_slot
    the_last_100_runs_are_kept
    the_last_success_stays_known
    skips_are_counted_until_the_next_run
}

fn outcomes(at: &Location) -> Vec<RunOutcome> {
    Client::new(at, "")
        .history()
        .iter()
        .map(|run| run.outcome)
        .collect()
}

#[track_caller]
fn finish(at: &Location, end: ReleaseReason) {
    let mut run = Client::new(at, "a");
    run.acquire();
    run.finish(end);
}

fn a_run_is_remembered_with_its_holder_its_times_and_its_outcome(at: &Location) {
    let mut run = Client::new(at, "a");
    assert_eq!((run.history(), run.status().runs), (Vec::new(), Vec::new()));
    let grant = run.acquire();
    assert_eq!(run.history(), [], "it has not ended");
    run.finish(exit(3));
    let history = run.history();
    let status = run.status();
    assert_eq!(status.last_run(), history.last());
    let [past] = history.as_slice() else {
        panic!("{history:?}")
    };
    assert_eq!(
        (past.slot, past.fence, past.outcome),
        (0, grant.fence, RunOutcome::Exit(3))
    );
    assert_eq!(past.holder, run.claim.holder);
    assert!(past.started <= status.now && past.started + 60_000 > status.now);
    assert!(past.duration_ms.is_some_and(|ms| ms < 60_000));
}

fn every_outcome_is_remembered_in_order(at: &Location) {
    let all = [
        RunOutcome::Exit(0),
        RunOutcome::Exit(255),
        RunOutcome::Signal(9),
        RunOutcome::Timeout,
        RunOutcome::Lost,
        RunOutcome::Released,
        RunOutcome::NotStarted,
    ];
    for outcome in all {
        finish(
            at,
            match outcome {
                RunOutcome::NotStarted => NOT_STARTED,
                outcome => ReleaseReason::ran(outcome, Duration::ZERO),
            },
        );
        finish(at, ReleaseReason::Cancelled); // which was no run
    }
    assert_eq!(outcomes(at), all);
}

fn a_run_that_ended_without_a_release_has_vanished(at: &Location) {
    let mut crashed = Client::new(at, "a");
    crashed.claim.ttl = Some(Duration::from_millis(40));
    crashed.acquire();
    let holder = crashed.claim.holder.clone();
    drop(crashed);
    wait_until!(Client::new(at, "b").status().is_free());
    assert_eq!(outcomes(at), [RunOutcome::Vanished]);
    let last_run = Client::new(at, "b").status().runs.pop();
    assert_eq!(last_run.map(|run| run.outcome), Some(RunOutcome::Vanished));
    let mut next = Client::new(at, "b");
    next.wait_for_grant();
    next.finish(SUCCEEDED);
    assert_eq!(outcomes(at), [RunOutcome::Vanished, RunOutcome::Exit(0)]);
    let history = next.history();
    assert_eq!(
        (&history[0].holder, history[0].duration_ms),
        (&holder, None)
    );
}

fn a_crash_is_shown_even_if_a_later_run_has_ended(at: &Location) {
    let [mut crashing, mut other] = ["a", "b"].map(|who| Client::new(at, who));
    crashing.claim.ttl = Some(Duration::from_millis(40));
    (crashing.claim.slots, other.claim.slots) = (2, 2);
    other.acquire();
    crashing.acquire();
    drop(crashing);
    other.finish(SUCCEEDED);
    wait_until!(outcomes(at) == [RunOutcome::Exit(0), RunOutcome::Vanished]);
}

fn a_run_whose_lock_was_freed_by_force_has_lost_it(at: &Location) {
    let mut run = Client::new(at, "a");
    run.acquire();
    Client::new(at, "b").force_unlock();
    run.release(FAILED);
    assert_eq!(run.force_unlock(), []);
    assert_eq!(outcomes(at), [RunOutcome::Lost]);
}

fn the_last_100_runs_are_kept(at: &Location) {
    for code in 0..=101 {
        finish(at, exit(code));
    }
    assert_eq!(
        outcomes(at),
        Vec::from_iter((2..=101).map(RunOutcome::Exit))
    );
}

fn the_last_success_stays_known(at: &Location) {
    finish(at, FAILED);
    assert_eq!(Client::new(at, "").status().last_success, None);
    finish(at, SUCCEEDED);
    let success = Client::new(at, "").status().last_success;
    finish(at, FAILED);
    let status = Client::new(at, "").status();
    assert_eq!(status.last_success, success);
    assert!(success.is_some_and(|at| at <= status.now && at + 60_000 > status.now));
}

fn skips_are_counted_until_the_next_run(at: &Location) {
    let mut run = Client::new(at, "a");
    run.acquire();
    Client::new(at, "b").expect_skipped();
    let mut waiter = Client::new(at, "c");
    waiter.queue();
    assert_eq!(run.status().skips, 1);
    waiter.release(ReleaseReason::Skipped);
    // One that was interrupted was not skipped.
    let mut interrupted = Client::new(at, "d");
    interrupted.queue();
    interrupted.release(ReleaseReason::Cancelled);
    assert_eq!(run.status().skips, 2);
    run.finish(FAILED);

    // A run that gives the lock back at once does not forget them.
    finish(at, ReleaseReason::Cancelled);
    assert_eq!(run.status().skips, 2);
    let mut next = Client::new(at, "e");
    next.claim.min_hold = Duration::from_secs(60);
    next.acquire();
    next.finish(FAILED);
    assert_eq!(
        next.history()
            .iter()
            .map(|run| run.skips)
            .collect::<Vec<_>>(),
        [0, 2]
    );
    assert_eq!(next.status().skips, 0);
    assert!(matches!(
        Client::new(at, "f").request(TRY),
        Acquire::Skipped(Skip::MinHold(_))
    ));
    assert_eq!(next.status().skips, 1);
}

fn runs_that_are_freed_together_are_remembered_by_slot(at: &Location) {
    let mut runs = ["a", "b", "c", "d", "e"].map(|who| Client::new(at, who));
    for run in &mut runs {
        run.claim.slots = 5;
        run.acquire();
    }
    runs[0].force_unlock();
    let slots: Vec<_> = runs[0].history().iter().map(|run| run.slot).collect();
    assert_eq!(slots, [0, 1, 2, 3, 4]);
}
