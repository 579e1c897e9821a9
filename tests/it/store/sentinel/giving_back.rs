//! `--replicas`: the return of an unconfirmed grant undoes that grant, and nothing else.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use serde_json::Value;
use tasklock::model::{Acquire, ReleaseReason, Skip, StoreErrorKind};

use super::master_and_replica;
use crate::store::{SHORT_TIMEOUT, STATE_KEY};
use crate::support::proxy::Proxy;
use crate::support::store::{Client, FAILED, QUEUE, SUCCEEDED, TIMEOUT, wait_for_wake};
use crate::support::{Host, Job, Redis, wait_until};

/// Among a run's requests, only a return has this text.
pub(super) const RETURN: &str = "\"number\":";

const HOUR: Duration = Duration::from_hours(1);

/// Has the server, which has no replica, grant the lock to `run`, which gives it back.
#[track_caller]
fn fail_for_lack_of_replicas(run: &mut Client) {
    run.claim.replicas = 1;
    let result = run.store.acquire(&run.claim, QUEUE, SHORT_TIMEOUT);
    assert_eq!(result.unwrap_err().kind, StoreErrorKind::NotReplicated);
}

/// Afterwards the run no longer requires a replica, so it can go on as if one had acknowledged the return.
#[track_caller]
fn repeat_return(run: &mut Client) {
    run.claim.replicas = 0;
    run.store.confirm_return(&run.claim, TIMEOUT).unwrap();
}

#[track_caller]
fn give_back(run: &mut Client) {
    fail_for_lack_of_replicas(run);
    repeat_return(run);
}

/// The `cause` of the participant `run`.
#[track_caller]
fn cause_in_status(host: &Host) -> Value {
    let status = host.tasklock("status job --json").run().json();
    let mut participants = status["participants"].as_array().unwrap().iter();
    let run = participants.find(|participant| participant["who"] == "run");
    run.unwrap()["cause"].clone()
}

#[test]
#[ignore = "slow"]
fn a_return_leaves_no_minimum_hold_no_attempt_and_no_history() {
    let host = Host::new(Redis);
    let mut run = host.client("run").min_hold(HOUR).once_per(HOUR);

    // Two attempts are all that a period has.
    for _ in 0..2 {
        give_back(&mut run);
    }

    assert!(run.status().is_free());
    assert_eq!(run.history(), []);
    run.acquire();
}

#[test]
#[ignore = "slow"]
fn a_run_that_has_given_the_lock_back_does_not_count_as_started() {
    let host = Host::new(Redis);

    give_back(&mut host.client("run"));

    assert_eq!(cause_in_status(&host), "waiting");
}

#[test]
#[ignore = "slow"]
fn a_run_that_is_killed_in_the_queue_after_a_return_counts_as_interrupted() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    give_back(&mut run);
    let mut holder = host.client("holder").holding();

    run.waiting().crash();
    holder.finish(SUCCEEDED);

    wait_until!(cause_in_status(&host) == "interrupted");
}

/// Restoring the records stands for a failover to a replica that has missed the grant and its return.
#[rstest]
#[ignore = "slow"]
fn a_repeated_return_tells_a_new_master_that_the_run_waits_for_replicas(
    #[values(false, true)] was_queued: bool,
) {
    let host = Host::new(Redis);
    let mut holder = host.client("run").holding();
    let mut run = host.client("run");
    run.wait_for_clock_tick();
    if was_queued {
        run.queue();
    }
    holder.finish(SUCCEEDED);
    host.redis().command(&["COPY", STATE_KEY, "replica"]);
    fail_for_lack_of_replicas(&mut run);
    host.redis().command(&["RENAME", "replica", STATE_KEY]);

    repeat_return(&mut run);

    assert_eq!(cause_in_status(&host), "waiting");
}

#[rstest]
#[case::the_run_has_given_up(true, Value::from("interrupted"))]
#[case::the_host_has_a_newer_run(false, Value::Null)]
#[ignore = "slow"]
fn a_repeated_return_does_not_hide_a_later_request(
    #[case] has_given_up: bool,
    #[case] cause: Value,
) {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    fail_for_lack_of_replicas(&mut run);
    if has_given_up {
        run.release(ReleaseReason::Cancelled);
    } else {
        host.client("run").run_job(SUCCEEDED);
    }

    repeat_return(&mut run);

    assert_eq!(cause_in_status(&host), cause);
}

#[test]
#[ignore = "slow"]
fn a_return_wakes_the_next_waiter() {
    let host = Host::new(Redis);
    let mut run = host.client("run").holding();
    let mut waiter = host.client("waiter").waiting();

    // The repeated request gets the same grant.
    give_back(&mut run);

    wait_for_wake(&*waiter.store);
    waiter.wait_for_grant();
}

#[test]
#[ignore = "slow"]
fn a_run_that_has_given_the_lock_back_is_queued_ahead_of_later_runs() {
    let host = Host::new(Redis);
    let mut run = host.client("run");
    give_back(&mut run);
    let _holder = host.client("holder").holding();
    let _later = host.client("later").waiting();

    assert_eq!(run.queue().position, Some(1));
}

#[rstest]
#[ignore = "slow"]
fn the_next_holder_reports_the_crash_that_a_returned_grant_had_found(
    #[values(false, true)] is_same_run: bool,
) {
    let host = Host::new(Redis);
    host.client("crashed").holding().kill();
    let mut run = host.client("run");
    for _ in 0..2 {
        give_back(&mut run);
    }

    let mut next = if is_same_run {
        run
    } else {
        host.client("next")
    };

    let crash = next.run_job(SUCCEEDED).after_crash.unwrap();
    assert_eq!(crash.holder.who, "crashed");
    assert_eq!(next.history().len(), 2);
    assert_eq!(host.client("later").acquire().after_crash, None);
}

#[rstest]
#[case::first_step(false)]
#[case::later_step(true)]
#[ignore = "slow"]
fn only_a_pipeline_that_has_begun_can_be_overtaken_after_a_return(#[case] has_begun: bool) {
    let host = Host::new(Redis);
    let step = || host.client("step").step_of("pipeline").keep(HOUR);
    if has_begun {
        step().run_job(FAILED);
    }
    let mut step = step();
    give_back(&mut step);

    host.client("other").run_job(SUCCEEDED);

    match step.request(QUEUE) {
        Acquire::Skipped(Skip::Overtaken(_)) => assert!(has_begun),
        Acquire::Granted(_) => assert!(!has_begun),
        other => panic!("{other:?}"),
    }
}

/// Otherwise WAIT would be about an earlier write, which a silent replica may have acknowledged.
#[test]
#[ignore = "slow"]
fn each_repeat_of_a_return_is_a_write() {
    let host = Host::new(Redis);
    let writes = || host.redis().info("persistence")["rdb_changes_since_last_save"].clone();
    let mut run = host.client("run");
    fail_for_lack_of_replicas(&mut run);

    // The records of a held lock have no expiry, whose update would count as a write.
    let _holder = host.client("holder").holding();

    for _ in 0..2 {
        let before = writes();
        let result = run.store.confirm_return(&run.claim, SHORT_TIMEOUT);

        assert_eq!(result.unwrap_err().kind, StoreErrorKind::NotReplicated);
        assert_ne!(writes(), before);
    }
}

#[test]
#[ignore = "slow"]
fn a_delayed_return_does_not_free_the_lock_under_a_running_job() {
    let (master, replica) = master_and_replica();
    let proxy = Proxy::start(master.address());
    let host = Host::with_url(&master.url());
    let run = host.tasklock("-q --name job --replicas 1 --wait 1h");
    replica.freeze();

    // The run repeats its return on another connection, and then gets a second grant.
    proxy.hold_request(RETURN);
    let job = thread::scope(|scope| {
        scope.spawn(|| {
            proxy.wait_for_hold();
            replica.thaw();
        });
        Job::start(run.url(&proxy.url()))
    });

    // A return calls this command, whereas a renewal doesn't.
    let monitor = master.monitor();
    proxy.let_go();
    wait_until!(monitor.in_scripts().iter().any(|name| name == "HINCRBY"));

    host.tasklock("--name job true").run().expect_code(75);
    job.succeed().expect_silent();
}
