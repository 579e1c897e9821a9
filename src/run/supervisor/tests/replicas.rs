//! Tests for a run that has given back a grant for lack of replicas.

use super::*;
use crate::model::{CronTiming, Starter};

/// How long a request waits for missing replicas.
const WAIT_MS: u64 = 2500;

fn shortage() -> StoreError {
    StoreError::new(StoreErrorKind::NotReplicated, "0 of 1 replicas")
}

fn standby() -> Plan {
    Plan {
        wait: Wait::Forever,
        ..plan()
    }
}

fn hourly() -> Plan {
    Plan {
        cron: Some(CronTiming::for_gap(seconds(3600), Starter::Cron)),
        ..plan()
    }
}

impl Run {
    fn next_request(&mut self) -> Action {
        self.now = self
            .now
            .max(fires_at(self.supervisor.next_timer().unwrap()));
        let actions = self.event(Event::Timer);
        assert_eq!(actions.len(), 1, "{actions:?}");
        actions[0].clone()
    }

    /// Expects that the next request is a probe, and answers it.
    fn probe(&mut self, result: Result<(), StoreError>) -> Vec<Action> {
        assert_eq!(self.next_request(), Action::Probe);
        let sent_at = at(self.now);
        if result.is_err() {
            self.now += WAIT_MS;
        }
        self.event(Event::Reply(Reply::Probed(sent_at, result)))
    }

    /// Plays a shortage from an unconfirmed grant until the run gives up, and returns how long that took.
    fn outlast_shortage(&mut self) -> u64 {
        self.now += WAIT_MS;
        let since = self.now;
        let mut actions = self.acquired(Err(shortage()));
        while actions.is_empty() {
            actions = self.probe(Err(shortage()));
        }
        assert_eq!(actions[0], Action::Cancel(ReleaseReason::Cancelled));
        self.now - since
    }
}

#[test]
fn a_run_waits_for_replicas_as_in_an_outage_but_not_forever() {
    for (plan, limit) in [
        (plan(), 5000 - WAIT_MS),
        (waiting(20), 20_000 - WAIT_MS),
        (waiting(3600), 3_600_000 - WAIT_MS),
        (standby(), 60_000),
        (hourly(), 600_000 - WAIT_MS),
        // The start window shortens a wait from a configuration file.
        (
            Plan {
                wait: Wait::Forever,
                ..hourly()
            },
            600_000 - WAIT_MS,
        ),
    ] {
        let mut run = Run::asking(plan);

        let took = run.outlast_shortage();

        assert!((limit..=limit + WAIT_MS).contains(&took), "{took} {limit}");
        let outcome = Outcome::Unavailable(shortage());
        assert_eq!(run.event(taken_back()), [finish(outcome)]);
    }
}

#[test]
fn the_lock_is_requested_again_only_after_a_probe_has_succeeded() {
    for (plan, head_start) in [(standby(), 0), (hourly(), 2000)] {
        let mut run = Run::asking(plan);
        run.acquired(Err(shortage()));
        for error in [shortage(), unavailable()] {
            assert_eq!(run.probe(Err(error)), []);
        }

        let mut actions = run.probe(Ok(()));
        let confirmed_at = run.now;
        let request = actions.pop().unwrap_or_else(|| run.next_request());

        assert!(matches!(request, Action::Acquire(_)));
        assert_eq!(run.now - confirmed_at, head_start);
    }
}

#[test]
fn only_an_answered_request_for_the_lock_starts_the_minute_afresh() {
    for (is_answered, limit) in [(false, 10_000), (true, 60_000)] {
        let mut run = Run::asking(standby());
        run.acquired(Err(shortage()));
        run.now = 50_000 - WAIT_MS;
        run.probe(Ok(()));
        if is_answered {
            run.acquired(Ok(Acquire::Queued(Queued {
                retry_in: seconds(1),
                ..Queued::default()
            })));
            run.next_request();
        }

        let took = run.outlast_shortage();

        assert!((limit..=limit + WAIT_MS).contains(&took), "{took} {limit}");
    }
}

/// With `min-replicas-to-write`, for example, the server soon begins to refuse the return.
#[test]
fn the_minute_holds_even_if_the_shortage_turns_into_an_outage() {
    let mut run = Run::asking(standby());
    run.acquired(Err(shortage()));

    while run.probe(Err(unavailable())).is_empty() {
        assert!(run.now < 60_000);
    }

    assert!(run.now >= 60_000);
    let outcome = Outcome::Unavailable(unavailable());
    assert_eq!(run.event(taken_back()), [finish(outcome)]);
}
