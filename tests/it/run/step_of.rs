//! `--step-of`: how `release`, `pause` and `status` treat a lock that is reserved for a pipeline.

use rstest::rstest;
use serde_json::Value;

use crate::support::{Host, Job, LockFiles, Redis, Store};

/// A successful `--step-of ID` run leaves the lock reserved for that pipeline's next step. `release`
/// needs the ID to cancel the reservation (otherwise 79), and can't record a result for it (64).
#[rstest]
fn release_frees_only_the_reservation_of_its_pipeline(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let release = |id: &str| host.tasklock(&format!("release job --step-of {id}")).run();

    // Releasing a free lock is no error.
    release("1").expect_code(0);

    host.tasklock("--name job --step-of 1 true")
        .run()
        .expect_code(0);
    let waiter = host
        .tasklock("--name job --wait 10m")
        .sh("exit 3")
        .start_waiting();

    let other = release("2");
    other.expect_code(0);
    other.expect_exact_stdout("job: not reserved for 2\n");
    let status = host.tasklock("status job --json").run().json();
    assert_eq!(status["holders"][0]["reserved_for"], "1");

    let without_id = host.tasklock("release job").run();
    without_id.expect_code(79);
    without_id.expect_in_stderr("run: tasklock release job --step-of 1");
    let with_result = host.tasklock("release job --step-of 1 --exit-code 0");
    with_result.run().expect_code(64);

    let own = release("1");
    own.expect_code(0);
    own.expect_exact_stdout("job: no longer reserved for 1\n");
    waiter.wait().expect_code(3);

    // An abandoned pipeline doesn't count as a success.
    let status = host.tasklock("status job --json").run().json();
    assert_eq!(status["last_success_at"], Value::Null);
}

/// `release --step-of ID` only cancels the reservation that a successful step leaves for the next
/// step. If that pipeline has neither a reservation nor a running step, there is nothing to do.
#[rstest]
fn release_does_not_interrupt_a_running_step(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let step = Job::start(host.tasklock("--name job --step-of 1"));

    let own = host.tasklock("release job --step-of 1").run();
    own.expect_code(75).expect_in_stderr("is still running");
    let other = host.tasklock("release job --step-of 2").run();
    other.expect_code(0);

    step.succeed();
    let status = host.tasklock("status job --json").run().json();
    assert_eq!(status["holders"][0]["reserved_for"], "1");
}

/// A successful step reserves the lock for its pipeline's next step, until `release` cancels that. If
/// another run has had the lock since, the next step runs nothing and exits with 79.
#[rstest]
fn a_released_pipeline_cannot_deploy_over_a_newer_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --step-of 1 true")
        .run()
        .expect_code(0);
    // The command of another run inherits that run's name and token, which must not get in the way.
    let cleanup = host.tasklock("--name cleanup -- tasklock release job --step-of 1");
    cleanup.run().expect_code(0);

    // A newer pipeline runs its only step, which makes pipeline 1 outdated.
    host.tasklock("--name job --step-of 2 --keep 0 true")
        .run()
        .expect_code(0);

    host.tasklock("--name job --step-of 1 true")
        .run()
        .expect_code(79);
}

/// `--keep 0` marks the last step of a pipeline. A rollback runs a step of pipeline 1 again.
/// A step of an unfinished pipeline would exit with 79 after another pipeline has had the lock.
#[rstest]
fn a_finished_pipeline_can_be_rolled_back_to_repeatedly(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --step-of 1 --keep 0 true")
        .run()
        .expect_code(0);

    for newer in 2..5 {
        host.tasklock(&format!("--name job --step-of {newer} --keep 0 true"))
            .run()
            .expect_code(0);
        host.tasklock("--name job --step-of 1 true")
            .run()
            .expect_code(0);
        let release = host.tasklock("release job --step-of 1");
        release.run().expect_code(0);
    }
}

/// `pause --wait` blocks new runs at once, and then waits until the lock is free. After a successful
/// `--step-of` run, the lock isn't free, but reserved for the pipeline's next step.
#[rstest]
#[ignore = "slow"]
fn a_pause_waits_for_a_reservation(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let step = Job::start(host.tasklock("--name job --step-of 1"));
    let mut pause = host.tasklock("pause job 1h --wait 10m").start();
    pause.wait_until(|| pause.stdout().contains("paused by"));

    step.succeed();
    let impatient = host.tasklock("pause job 1h --wait 600ms").run();
    impatient.expect_code(75);
    impatient.expect_in_stderr("is still reserved for the next step of 1 ");
    assert!(pause.is_running());

    let release = host.tasklock("release job --step-of 1");
    release.run().expect_code(0);
    pause.wait().expect_code(0);
}

/// A successful `--step-of` run leaves the lock reserved for the pipeline's next step. In the JSON,
/// `participants` says what became of each host's latest request for the lock.
#[rstest]
#[ignore = "slow"]
fn status_names_the_reservation_that_caused_a_skip(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --step-of 4711 --holder ci@runner true")
        .run()
        .expect_code(0);

    for options in ["", "--wait 200ms"] {
        let skipped = host
            .tasklock(&format!("--name job --holder root@web3 {options} true"))
            .run();
        skipped.expect_code(75);
        skipped.expect_in_stderr("reserved for the next step of 4711");

        let shown = host.tasklock("status job").run();
        shown.expect_in_stdout("(reserved for 4711): root@web3");
        assert!(!shown.stdout.contains("held by"), "{shown}");
    }

    // After a wait, the cause would be "wait_over".
    host.tasklock("--name job --holder root@web3 true")
        .run()
        .expect_code(75);
    let status = host.tasklock("status job --json").run().json();
    let mut participants = status["participants"].as_array().unwrap().iter();
    let skipped = participants.find(|run| run["who"] == "root@web3").unwrap();
    assert_eq!(skipped["cause"], "held");
    assert_eq!(skipped["reserved_for"], "4711");
}
