//! What becomes of a pipeline's reservation, however its steps end. `docs/design.md` has the rules.

use std::time::Duration;

use tasklock::model::{Acquire, Detail, EndReservation, ReleaseReason, Replace, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY, first_slot, name};
use crate::support::wait_until;

promises_of_every_store! {
    a_refused_step_replaces_no_waiter
    a_waiting_step_that_is_done_does_not_reserve_the_lock_for_a_pipeline_that_is_over
    an_unused_grant_gives_the_reservation_back
    the_next_step_waits_for_a_run_that_was_nested_in_the_previous_step
    waiters_keep_their_order_behind_a_reservation
    only_the_last_step_is_a_success
    a_period_is_done_once_the_pipeline_of_its_step_has_finished
    a_step_that_is_done_extends_or_ends_the_reservation
    a_waiting_step_goes_first_however_the_step_before_it_ends
    only_its_own_pipeline_can_end_a_reservation
    a_cancelled_pipeline_cannot_continue_after_another_run
    a_finished_pipeline_can_be_rolled_back_to_again_and_again
    a_skip_names_the_pipeline_that_the_lock_is_reserved_for
}

const HOUR: Duration = Duration::from_hours(1);
/// The `--keep` of a pipeline's last step.
const LAST: Duration = Duration::ZERO;

fn step(at: &Location, pipeline: &str, keep: Duration) -> Client {
    let mut run = Client::new(at, pipeline);
    run.claim.holder.step_of = Some(pipeline.to_owned());
    run.claim.keep = keep;
    run
}

#[track_caller]
fn finish(mut run: Client, how: ReleaseReason) {
    run.acquire();
    run.finish(how);
}

fn end_reservation(at: &Location, pipeline: &str) -> EndReservation {
    let mut store = at.open(drop);
    store
        .admin()
        .end_reservation(&name("job"), pipeline, TIMEOUT)
        .unwrap()
}

fn last_success(at: &Location) -> Option<u64> {
    Client::new(at, "observer").status().last_success
}

fn a_refused_step_replaces_no_waiter(at: &Location) {
    finish(step(at, "old", HOUR), FAILED);
    let mut holder = step(at, "current", HOUR);
    let mut newest = step(at, "newest", HOUR);
    holder.acquire();
    newest.queue();
    let last_start = holder.status().now;
    wait_until!(holder.status().now > last_start);

    let mut retried = step(at, "old", HOUR);
    retried.claim.replace = Some(Replace::Waiting);
    assert!(matches!(
        retried.first_attempt(Duration::ZERO),
        Acquire::Skipped(Skip::Overtaken(_))
    ));

    newest.queue();
}

fn waiters_keep_their_order_behind_a_reservation(at: &Location) {
    finish(step(at, "1", HOUR), SUCCEEDED);
    let mut waiters = Vec::from(["2", "killed", "3", "4"].map(|pipeline| step(at, pipeline, LAST)));
    for waiter in &mut waiters {
        waiter.queue();
    }
    waiters.remove(1);
    finish(step(at, "1", LAST), SUCCEEDED);

    while !waiters.is_empty() {
        for later in waiters[1..].iter_mut().rev() {
            later.queue();
        }
        let mut next = waiters.remove(0);
        next.wait_for_grant();
        next.finish(SUCCEEDED);
    }
}

fn only_the_last_step_is_a_success(at: &Location) {
    let nightly = |pipeline, keep| {
        let mut run = step(at, pipeline, keep);
        run.claim.once_since = Some(HOUR);
        run
    };

    finish(nightly("1", HOUR), SUCCEEDED);
    finish(nightly("1", LAST), FAILED);
    assert_eq!(last_success(at), None);

    finish(nightly("1", LAST), SUCCEEDED);
    assert!(last_success(at).is_some());
    assert_eq!(
        nightly("2", HOUR).request(TRY),
        Acquire::Skipped(Skip::DoneInPeriod)
    );
}

fn a_period_is_done_once_the_pipeline_of_its_step_has_finished(at: &Location) {
    let hourly = |pipeline| {
        let mut run = step(at, pipeline, HOUR);
        run.claim.once_per = Some(HOUR);
        run
    };

    // Successful steps don't use up the period's two attempts.
    for _ in 0..3 {
        finish(hourly("1"), SUCCEEDED);
    }
    finish(step(at, "1", LAST), SUCCEEDED);

    assert_eq!(
        hourly("2").request(TRY),
        Acquire::Skipped(Skip::DoneInPeriod)
    );
}

fn a_step_that_is_done_extends_or_ends_the_reservation(at: &Location) {
    let migration = |pipeline, keep| {
        let mut run = step(at, pipeline, keep);
        run.claim.once_key = Some("v1".to_owned());
        run
    };
    let skip = |mut run: Client| {
        assert_eq!(run.request(TRY), Acquire::Skipped(Skip::DoneForKey));
        first_slot(run.store.admin(), "job")
    };
    finish(migration("1", HOUR), SUCCEEDED);

    let slot = skip(migration("2", LAST));
    assert_eq!(slot.reserved_for.as_deref(), Some("1"));
    assert!(skip(migration("1", 3 * HOUR)).lease_left() > Some(2 * HOUR));

    let slot = skip(migration("1", LAST));
    assert!(!slot.is_taken(slot.now), "{slot:?}");
    let slot = skip(migration("1", HOUR));
    assert!(
        !slot.is_taken(slot.now),
        "a skipped step has reserved a free lock"
    );
    assert_eq!(last_success(at), None);
}

fn a_waiting_step_goes_first_however_the_step_before_it_ends(at: &Location) {
    let endings: [fn(Client); 3] = [
        |mut run| {
            run.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();
            // Closing the lock file would be enough, if other tests didn't fork in the meantime.
            if let Some(file) = run.store.lock_file() {
                file.unlock().unwrap();
            }
        },
        |mut run| drop(run.force_unlock()),
        |mut run| run.finish(ReleaseReason::Cancelled),
    ];

    for (number, end) in endings.into_iter().enumerate() {
        let pipeline = number.to_string();
        let mut blocker = Client::new(at, "blocker");
        let mut first = step(at, &pipeline, LAST);
        let mut other = Client::new(at, "other");
        let mut early = step(at, &pipeline, LAST);
        let mut late = step(at, &pipeline, LAST);

        // One step arrives before the pipeline gets the lock, and one step afterwards.
        blocker.acquire();
        for waiter in [&mut first, &mut other, &mut early] {
            waiter.queue();
        }
        blocker.finish(SUCCEEDED);
        first.wait_for_grant();
        late.queue();

        end(first);
        for mut next in [early, late] {
            other.queue();
            next.wait_for_grant();
            next.finish(SUCCEEDED);
        }
        other.wait_for_grant();
        other.finish(SUCCEEDED);
    }
}

fn only_its_own_pipeline_can_end_a_reservation(at: &Location) {
    assert_eq!(end_reservation(at, "1"), EndReservation::NotReserved);

    let mut running = step(at, "1", HOUR);
    running.acquire();
    assert!(
        matches!(end_reservation(at, "1"), EndReservation::StepRunning(slot) if running.holds(&slot))
    );
    assert_eq!(end_reservation(at, "2"), EndReservation::NotReserved);
    running.finish(SUCCEEDED);

    let mut waiter = Client::new(at, "waiter");
    assert_eq!(end_reservation(at, "2"), EndReservation::NotReserved);
    waiter.queue();

    assert_eq!(end_reservation(at, "1"), EndReservation::Ended);
    assert_eq!(end_reservation(at, "1"), EndReservation::NotReserved);
    waiter.wait_for_grant();
    assert_eq!(last_success(at), None);
}

fn a_cancelled_pipeline_cannot_continue_after_another_run(at: &Location) {
    // Until another run comes, the pipeline can be resumed.
    for _ in 0..2 {
        finish(step(at, "1", HOUR), SUCCEEDED);
        end_reservation(at, "1");
    }
    finish(step(at, "2", LAST), SUCCEEDED);

    let reply = step(at, "1", HOUR).request(TRY);
    assert!(
        matches!(reply, Acquire::Skipped(Skip::Overtaken(_))),
        "{reply:?}"
    );
}

fn a_finished_pipeline_can_be_rolled_back_to_again_and_again(at: &Location) {
    finish(step(at, "good", LAST), SUCCEEDED);

    for (newer, rollback) in [("2", SUCCEEDED), ("3", FAILED), ("4", SUCCEEDED)] {
        finish(step(at, newer, LAST), SUCCEEDED);
        finish(step(at, "good", HOUR), rollback);
        end_reservation(at, "good");
    }
}

fn a_skip_names_the_pipeline_that_the_lock_is_reserved_for(at: &Location) {
    finish(step(at, "4711", HOUR), SUCCEEDED);
    let mut skipped = Client::new(at, "cron");
    skipped.expect_skipped();

    let admin = skipped.store.admin();
    let status = admin
        .status(&name("job"), Detail::Participants, TIMEOUT)
        .unwrap();
    let cron = status
        .participants
        .iter()
        .find(|run| run.who == "cron")
        .unwrap();
    assert_eq!(cron.reserved_for.as_deref(), Some("4711"));
}

fn a_waiting_step_that_is_done_does_not_reserve_the_lock_for_a_pipeline_that_is_over(
    at: &Location,
) {
    for (pipeline, keep, how) in [("finished", LAST, SUCCEEDED), ("failed", HOUR, FAILED)] {
        let mut running = step(at, pipeline, keep);
        let mut twin = step(at, pipeline, HOUR);
        twin.claim.once_key = Some("v1".to_owned());
        if pipeline == "finished" {
            running.claim.once_key = twin.claim.once_key.clone();
        }
        running.acquire();

        // The key is done by the time that the second pipeline runs, so its twin joins the queue
        // without the key.
        let key = twin.claim.once_key.take();
        twin.queue();
        twin.claim.once_key = key;
        running.finish(how);

        assert_eq!(twin.wait(), Acquire::Skipped(Skip::DoneForKey));
        assert!(twin.status().is_free(), "{pipeline}");
    }
}

fn an_unused_grant_gives_the_reservation_back(at: &Location) {
    finish(step(at, "1", HOUR), SUCCEEDED);
    let mut second = step(at, "1", LAST);
    let reserved_until = second.status().slots[0].ends;

    second.acquire();
    second.release(tasklock::model::ReleaseReason::Cancelled);

    let reservation = step(at, "2", LAST).expect_skipped();
    assert_eq!(reservation.reserved_for.as_deref(), Some("1"));
    assert_eq!(reservation.ends, reserved_until);
    step(at, "1", LAST).acquire();
}

fn the_next_step_waits_for_a_run_that_was_nested_in_the_previous_step(at: &Location) {
    let mut first = step(at, "1", HOUR);
    first.acquire();
    let mut nested = Client::new(at, "nested");
    nested.claim.slots = 2;
    nested.claim.min_hold = HOUR;
    nested.claim.ancestors = vec![first.claim.holder.id.clone()];
    nested.acquire();
    first.finish(SUCCEEDED);

    let mut second = step(at, "1", LAST);
    second.queue();

    nested.finish(SUCCEEDED);
    second.wait_for_grant();
}
