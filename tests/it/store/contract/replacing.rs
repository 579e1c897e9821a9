//! `--replace`: the newest run wins.

use std::thread;
use std::time::Duration;

use rstest::rstest;
use tasklock::model::{Acquire, Refresh, ReleaseReason, Replace};

use crate::support::store::{Client, FAILED, NOT_STARTED, TIMEOUT, name};
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[test]
fn replace_needs_wait() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --replace waiting -- echo ran")
        .run();

    run.expect_code(64)
        .expect_exact_stdout("")
        .expect_in_stderr("--replace needs --wait");
}

#[rstest]
fn replace_waiting_makes_the_older_waiters_give_up(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job"));
    let start_waiter = |options: &str| {
        host.tasklock(&format!("--name job --wait 1h {options} -- echo ran"))
            .start_waiting()
    };
    // The waiter with --replace comes first, so that it has nobody to replace.
    let older = [
        "--replace waiting",
        "--report /dev/stdout",
        "--log-format json",
    ]
    .map(start_waiter);

    let newest = start_waiter("--replace waiting --reason v4");

    let [with_replace, with_report, with_json_log] = older.map(|run| run.wait());
    assert_eq!(with_report.json()["cause"], "replaced");
    with_json_log.expect_in_stderr("\"cause\":\"replaced\"");
    for run in [with_replace, with_report, with_json_log] {
        run.expect_code(75)
            .expect_in_stderr("newer run")
            .expect_in_stderr("reason: v4");
    }

    // Neither the holder nor a later waiter is affected.
    let later = start_waiter("");
    holder.succeed();
    for run in [newest, later] {
        run.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}

#[rstest]
#[ignore = "slow"]
fn replace_running_also_stops_the_holder_and_tells_it_why(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder =
        Job::start(host.tasklock("--name job --ttl 6s --report /dev/stdout --log-format json"));
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    let newest = host
        .tasklock("--name job --wait 1h --replace running --reason v4 -- echo ran")
        .start();

    let pid = newest.pid();
    let stopped = holder.wait();
    stopped
        .expect_code(79)
        .expect_in_stderr("replaced by a newer run: ")
        .expect_in_stderr(&format!(" pid {pid} (echo), reason: v4; stopping pid "));
    let report = stopped.json();
    let events = stopped.log_events();
    assert_eq!(events.len(), 1);
    for record in [&report, &events[0]] {
        assert_eq!(record["cause"], "stop_requested");
        assert_eq!(record["replaced_by"]["reason"], "v4");
    }

    waiter.wait().expect_code(75).expect_in_stderr("newer run");
    newest.wait().expect_code(0).expect_exact_stdout("ran\n");
}

/// `--replace running` stops only as many holders as it takes to free a slot. A stopped run exits with
/// 79.
#[rstest]
#[ignore = "slow"]
fn with_slots_only_the_oldest_holder_is_stopped_and_only_if_no_slot_is_free(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let replacing = || host.tasklock("--name job --slots 2 --wait 1h --replace running -- true");

    let mut first = Job::start(host.tasklock("--name job --slots 2 --ttl 6s"));
    replacing().run().expect_code(0);
    assert!(first.running.is_running());

    let mut second = Job::start(host.tasklock("--name job --slots 2 --ttl 6s"));
    replacing().run().expect_code(0);
    first.wait().expect_code(79);
    assert!(second.running.is_running());
    second.succeed();
}

/// With `--replace running`, each run stops the older holder (exit code 79), and makes older waiters
/// give up (75).
#[rstest]
#[ignore = "slow"]
fn of_ten_overlapping_deployments_only_the_newest_finishes(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let start_deployment = |script| {
        let run = host
            .tasklock("--name job --ttl 6s --wait 1h --replace running")
            .sh(script)
            .start();
        // Any output shows that the run has either started its command or joined the queue.
        run.wait_until(|| !run.stdout().is_empty() || !run.stderr().is_empty());
        run
    };

    let older = ["echo started; sleep 1000"; 9].map(start_deployment);
    let newest = start_deployment("echo started");

    newest.wait().expect_code(0);
    for run in older {
        let run = run.wait();
        let was_still_waiting = run.code == Some(75) && run.stdout.is_empty();
        let message = if was_still_waiting {
            "was requested by a newer run"
        } else {
            run.expect_code(79);
            "replaced by a newer run"
        };
        assert_eq!(run.stderr.matches(message).count(), 1, "{run}");
    }
}

#[rstest]
fn a_holder_always_learns_which_run_replaces_it_even_if_two_runs_race(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut holder = host.client("holder").holding();
    let slots = holder.status().slots;
    let request_stop_repeatedly = |mut newer: Client| {
        let admin = newer.store.admin();
        for _ in 0..50 {
            admin
                .request_stop(&name("job"), &slots, &newer.claim.holder, TIMEOUT)
                .unwrap();
        }
    };

    thread::scope(|scope| {
        let newer_runs = [host.client("a"), host.client("b")];
        let threads = newer_runs.map(|newer| scope.spawn(|| request_stop_repeatedly(newer)));

        // A half-written stop request would lack the details of the newer run.
        while threads.iter().any(|thread| !thread.is_finished()) {
            match holder.refresh() {
                Refresh::Held => {}
                Refresh::StopRequested(by) => assert!(by.is_run(), "{by:?}"),
                other => panic!("{other:?}"),
            }
        }
    });

    let reply = holder.refresh();
    assert!(
        matches!(reply, Refresh::StopRequested(ref by) if by.is_run()),
        "{reply:?}"
    );
}

/// `--replace running` holds back while a minimum hold would keep the newer run out, and then stops the
/// holder, which exits with 79.
#[rstest]
#[ignore = "slow"]
fn a_holder_is_stopped_once_its_minimum_hold_has_expired(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --min-hold 2s"));

    let newer = host
        .tasklock("--name job --wait 1h --replace running -- true")
        .run();

    newer.expect_code(0);
    holder.wait().expect_code(79);
}

/// A run with `--replace` replaces nobody while a minimum hold is in its way. Its next request
/// (`retry_in`) must therefore be due by the time the minimum hold expires.
#[rstest]
#[ignore = "slow"]
fn a_replacing_run_retries_as_soon_as_a_minimum_hold_expires(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let min_hold = Duration::from_millis(900);

    // On a busy machine, the minimum hold may expire before the first attempt. If so, start over.
    wait_until!({
        let mut holder = host.client("holder").min_hold(min_hold);
        holder.wait_for_grant();
        let mut newer = host.client("newer").replace(Replace::Waiting);

        let reply = newer.first_attempt(Duration::ZERO);

        newer.release(ReleaseReason::Cancelled);
        holder.finish(NOT_STARTED);
        matches!(reply, Acquire::Queued(queued) if queued.retry_in <= min_hold)
    });
}

#[rstest]
fn a_replaced_run_leaves_its_attempt_to_the_newer_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let hourly = || host.tasklock("--name job --once-per 1h --wait 1h --replace running");
    let mut holder = Job::start(hourly());

    // A period allows only two attempts, yet four runs start.
    for _ in 0..3 {
        let newer = Job::start(hourly());
        holder.wait().expect_code(79);
        holder = newer;
    }

    holder.succeed();
}

/// `--replace running` replaces the holder's whole pipeline. The later step gets the lock first, as
/// waiting steps of that pipeline do, but is then stopped and exits with 79.
#[rstest]
fn a_step_of_an_older_pipeline_is_replaced_even_if_it_arrives_after_the_newer_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut first_step = host.client("first").step_of("older").holding();
    let newer = host
        .tasklock("--name job --wait 30s --replace running -- true")
        .start_waiting();
    let later_step = host
        .tasklock("--name job --step-of older --wait 1h -- sleep 1000")
        .start_waiting();

    first_step.finish(FAILED);

    newer.wait().expect_code(0);
    later_step.wait().expect_code(79);
}

/// These builds would time out before the pause expires, but `resume` lifts it early. The newest build
/// then runs, and the builds that it replaces exit with 75.
#[rstest]
#[ignore = "slow"]
fn an_early_resume_starts_the_newest_run_that_is_still_waiting(
    #[values("waiting", "running")] mode: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let build_with_wait = |wait| {
        host.tasklock(&format!(
            "--name job --wait {wait} --replace {mode} -- true"
        ))
    };

    let holder = Job::start(host.tasklock("--name job"));
    host.tasklock("pause job 2h").run().expect_code(0);
    let oldest = build_with_wait("1h").start_waiting();
    let middle = build_with_wait("1h").start_waiting();
    let newest = build_with_wait("1h").start_waiting();
    holder.succeed();
    host.tasklock("resume job").run().expect_code(0);
    oldest.wait().expect_code(75);
    middle.wait().expect_code(75);
    newest.wait().expect_code(0);

    // If the newer build times out during the pause, the older build still runs.
    host.tasklock("pause job 2h").run().expect_code(0);
    let older = build_with_wait("1h").start_waiting();
    build_with_wait("1s").run().expect_code(75);
    host.tasklock("resume job").run().expect_code(0);
    older.wait().expect_code(0);
}

/// Both waiters would time out before the pause expires. In that case, `--replace` spares an older
/// waiter only if that waiter can wait for longer. The first step has reserved the lock for its
/// pipeline, and `pause --wait` treats a reserved lock as busy.
#[rstest]
#[ignore = "slow"]
fn during_a_pause_a_waiting_step_is_replaced_if_it_would_time_out_first(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --step-of 1 -- true")
        .run()
        .expect_code(0);
    host.tasklock("pause job 2h").run().expect_code(0);
    let step = host
        .tasklock("--name job --step-of 1 --wait 3601s -- true")
        .start_waiting();
    // After these two seconds, the step has less than 3600 seconds left to wait.
    host.tasklock("--name job --wait 2s -- true")
        .run()
        .expect_code(75);

    let newer = host
        .tasklock("--name job --wait 3600s --replace running -- true")
        .start_waiting();
    step.wait().expect_code(75);

    // The deployment is still half finished, so maintenance must not begin.
    host.tasklock("pause --wait 1s job 2h")
        .run()
        .expect_code(75);

    host.tasklock("resume job").run().expect_code(0);
    newer.wait().expect_code(0);
}
