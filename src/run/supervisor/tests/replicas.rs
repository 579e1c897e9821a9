//! Tests for how long a run waits for missing replicas.

use super::*;
use crate::model::{CronTiming, ReplicaShortage, Starter};

fn shortage() -> ReplicaShortage {
    ReplicaShortage {
        ready: 0,
        wanted: 1,
        server: "redis://master".to_owned(),
    }
}

fn queued(shortage: Option<ReplicaShortage>) -> Acquire {
    Acquire::Queued(Queued {
        shortage,
        retry_in: seconds(2),
        ..Queued::default()
    })
}

fn forever() -> Plan {
    Plan {
        wait: Wait::Forever,
        ..plan()
    }
}

/// The start window is a little less than a quarter of the `gap` between two due times.
fn with_cron(gap: u64, plan: Plan) -> Plan {
    Plan {
        cron: Some(CronTiming::for_gap(seconds(gap), Starter::Cron)),
        ..plan
    }
}

/// Plays a run until it gives up, and returns the time of that, and the outcome. Replicas are
/// missing whenever `is_short` accepts the time. Otherwise, the run has to wait for a holder.
fn play(run: &mut Run, is_short: impl Fn(u64) -> bool) -> (u64, Outcome) {
    loop {
        run.now = fires_at(run.supervisor.next_timer().unwrap());
        let actions = run.event(Event::Timer);
        let actions = match actions[..] {
            [Action::Probe] => run.event(Event::Reply(Reply::Probed(at(run.now), Ok(())))),
            [Action::Acquire(Attempt { waits: false, .. })] => {
                run.acquired(Ok(Acquire::FewReplicas(shortage())))
            }
            [Action::Acquire(_)] => run.acquired(Ok(queued(is_short(run.now).then(shortage)))),
            _ => actions,
        };

        if matches!(actions[..], [Action::Cancel(_)]) {
            run.event(taken_back());
            return (run.now, run.summary.take().unwrap().outcome);
        }
    }
}

#[test]
fn a_lasting_shortage_is_an_outage() {
    let with_store_timeout = |timeout: u64, plan: Plan| Plan {
        store_timeout: seconds(timeout),
        ..plan
    };

    for (plan, gives_up_at) in [
        (forever(), 60_000),
        (waiting(600), 60_000),
        (waiting(11), 11_000),
        (waiting(1), 5000),
        (with_store_timeout(90, forever()), 90_000),
        (with_cron(60, waiting(600)), 13_000),
        (with_cron(60, with_store_timeout(20, waiting(1))), 13_000),
        (with_cron(3600, waiting(600)), 60_000),
        (plan(), 5000),
    ] {
        let outage = Outcome::Unavailable(shortage().to_error());
        assert_eq!(play(&mut Run::new(plan), |_| true), (gives_up_at, outage));
    }
}

#[test]
fn a_run_with_cron_retries_for_its_start_window_and_says_why() {
    let mut run = Run::new(with_cron(3600, plan()));

    let (gave_up_at, outcome) = play(&mut run, |_| true);

    assert!((598_000..=600_000).contains(&gave_up_at), "{gave_up_at}");
    assert_eq!(outcome, Outcome::Unavailable(shortage().to_error()));
    assert!(matches!(run.notices[0], Notice::WaitingForStore { .. }));
}

#[test]
fn the_minute_counts_from_the_start_of_the_current_shortage() {
    let is_short = |time| !(50_000..100_000).contains(&time);

    let (gave_up_at, _) = play(&mut Run::new(forever()), is_short);

    assert_eq!(gave_up_at, 160_000);
}

#[test]
fn a_shortage_that_begins_just_before_the_end_of_the_wait_gets_the_store_timeout() {
    let (gave_up_at, outcome) = play(&mut Run::new(waiting(101)), |time| time >= 100_000);

    assert_eq!(gave_up_at, 105_000);
    assert_eq!(outcome, Outcome::Unavailable(shortage().to_error()));
}

/// The waiter's last regular request is at 10 seconds.
#[test]
fn a_shortage_that_is_over_at_the_end_of_the_wait_is_no_outage() {
    let (gave_up_at, outcome) = play(&mut Run::new(waiting(11)), |time| time < 10_500);

    assert_eq!(gave_up_at, 11_000);
    assert!(matches!(outcome, Outcome::Skipped(Skip::WaitOver { .. })));
}
