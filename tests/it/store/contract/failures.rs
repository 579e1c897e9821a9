//! What a store knows about a job's trouble: failures in a row, crashes, and how long runs waited.

use std::time::Duration;

use tasklock::model::limits::HISTORY_MAX;
use tasklock::model::{Acquire, Attempt, ReleaseReason, RunOutcome, Skip};
use tasklock::store::Location;

use crate::support::store::{Client, FAILED, SUCCEEDED, TIMEOUT, TRY};

promises_of_every_store! {
    failures_are_counted_beyond_the_history_until_a_run_succeeds
    a_crash_counts_as_a_failure_and_one_run_learns_of_it
    a_crash_that_a_skipped_run_has_reported_is_marked
    the_history_says_how_long_each_run_waited
}

/// Runs the job, and returns how many failures in a row the store tells the run about.
fn run_job(at: &Location, how: ReleaseReason) -> Option<u32> {
    let mut run = Client::new(at, "a");
    run.wait_for_grant();
    run.finish(how);
    run.store.series_length()
}

/// Frees the slot of `run` in the way that the kernel or the guard does after SIGKILL.
fn crash(mut run: Client) {
    run.store.admin().expire(&run.claim, 0, TIMEOUT).unwrap();
    if let Some(file) = run.store.lock_file() {
        file.unlock().unwrap();
    }
}

fn failures_are_counted_beyond_the_history_until_a_run_succeeds(at: &Location) {
    let mut observer = Client::new(at, "observer");
    let failures = HISTORY_MAX as u32 + 20;

    for count in 1..=failures {
        assert_eq!(run_job(at, FAILED), Some(count));
    }
    assert_eq!(observer.status().failures_in_a_row, failures);

    assert_eq!(run_job(at, SUCCEEDED), Some(failures));
    assert_eq!(observer.status().failures_in_a_row, 0);
    assert_eq!(run_job(at, SUCCEEDED), Some(0));
    assert_eq!(run_job(at, FAILED), Some(1));
}

fn a_crash_counts_as_a_failure_and_one_run_learns_of_it(at: &Location) {
    run_job(at, FAILED);
    let mut runs = ["crashing", "first", "second"].map(|who| Client::new(at, who));
    for run in &mut runs {
        run.claim.slots = 2;
    }
    let [mut crashing, mut first, mut second] = runs;
    crashing.acquire();
    crash(crashing);
    assert_eq!(first.status().failures_in_a_row, 2);

    // Each request is sent twice, as it is after a lost reply.
    for _ in 0..2 {
        assert_eq!(first.acquire().after_crash.unwrap().holder.who, "crashing");
        assert_eq!(second.acquire().after_crash, None);
    }

    first.finish(FAILED);
    assert_eq!(first.store.series_length(), Some(3));
}

fn a_crash_that_a_skipped_run_has_reported_is_marked(at: &Location) {
    let [mut crashing, mut skipped] = ["a", "b"].map(|who| {
        let mut run = Client::new(at, who);
        run.claim.once_per = Some(Duration::from_hours(1));
        run.claim.once_attempts = 1;
        run
    });
    crashing.acquire();
    crash(crashing);
    assert_eq!(
        skipped.request(TRY),
        Acquire::Skipped(Skip::CrashedInPeriod(1))
    );

    assert!(
        Client::new(at, "c")
            .acquire()
            .after_crash
            .unwrap()
            .is_reported
    );
}

fn the_history_says_how_long_each_run_waited(at: &Location) {
    let start_after = |minutes| {
        let mut run = Client::new(at, "a");
        let waited = Duration::from_mins(minutes);
        let reply = run.request(Attempt { waited, ..TRY });
        assert!(matches!(reply, Acquire::Granted(_)), "{reply:?}");
        run
    };
    crash(start_after(3));
    let mut run = start_after(5);
    run.finish(SUCCEEDED);

    let history = run.history();
    let minutes: Vec<_> = history
        .iter()
        .map(|run| run.waited_ms.unwrap() / 60_000)
        .collect();
    assert_eq!(minutes, [3, 5]);
    assert_eq!(history[0].outcome, RunOutcome::Vanished);
}
