//! `tasklock check`, and what else the command of a run can do with its own lock.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, Store};

/// `check` exits with 0 if its caller holds the lock. It finds the lock through the environment
/// that a run gives its command, even in a nested run.
#[rstest]
fn check_needs_no_arguments_in_the_command_of_a_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let script = "tasklock check && tasklock --name inner tasklock check";

    host.tasklock("--name job")
        .sh(script)
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("");
}

/// `stop --force` takes the lock away, and 79 is the exit code for a lost lock.
#[rstest]
fn check_fails_once_the_run_has_lost_its_lock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let script = "tasklock stop --force job > /dev/null; tasklock check; echo $?";

    // Without --on-lost continue, the command might be stopped before it gets to the check.
    let run = host
        .tasklock("--name job --on-lost continue")
        .sh(script)
        .run();

    run.expect_exact_stdout("79\n");
}

/// `--on-unavailable run` starts the command without a lock if Redis can't be reached. The run
/// passes on the exit code of `check`, 79.
#[test]
#[ignore = "slow"]
fn check_fails_in_a_run_that_started_without_the_lock() {
    let host = Host::with_url(NO_SERVER);

    let run = host
        .tasklock("--name job --store-timeout 100ms --on-unavailable run")
        .sh("tasklock check")
        .run();

    run.expect_code(79)
        .expect_in_stderr("this run does not hold \"job\"");
}

/// `release` fails with a usage error (64), and the final `check` confirms that the lock is still
/// held.
#[test]
fn a_command_cannot_release_the_lock_of_its_own_run() {
    let host = Host::new(Redis);

    let run = host
        .tasklock("--name job")
        .sh("tasklock release; echo $?; tasklock check")
        .run();

    run.expect_code(0).expect_exact_stdout("64\n");
    run.expect_in_stderr(
        "\"job\" is held by the tasklock that started this command, \
         and will be released when the command exits",
    );
}

/// The run times its renewals by its own TTL, so a shorter lease would expire under the job.
/// `refresh` succeeds, but leaves the hour in place.
#[test]
#[ignore = "slow"]
fn a_command_cannot_shorten_the_lease_of_its_own_run() {
    let host = Host::new(Redis);
    let script = "tasklock refresh --ttl 5s && tasklock refresh && tasklock status --json job";

    let status = host.tasklock("--name job --ttl 1h").sh(script).run().json();

    let minutes_left = status["holders"][0]["left_ms"].as_u64().unwrap() / 60_000;
    assert!(minutes_left >= 59, "{status}");
}

#[rstest]
fn check_with_a_wrong_token_inside_a_run_does_not_wait_for_its_timeout(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    let run = host.tasklock("--name job tasklock check --token 12345678 --store-timeout 10m");

    run.run().expect_code(79);
}

/// With a free slot, a `check` that didn't recognize the outer run would wait for its timeout.
#[rstest]
fn check_confirms_an_outer_lock_until_it_is_lost(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let _stranger = Job::start(host.tasklock("--name other"));
    let script = "tasklock check outer --store-timeout 10m; echo held $?
        tasklock check other; echo not ours $?
        tasklock stop --force outer >/dev/null; tasklock check outer; echo lost $?";

    let run = host.tasklock("--name outer --slots 2 --on-lost continue -- tasklock --name inner");

    run.sh(script)
        .run()
        .expect_exact_stdout("held 0\nnot ours 79\nlost 79\n");
}

#[rstest]
fn an_outer_slot_does_not_hide_the_loss_of_an_inner_slot(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let options = "--name job --slots 2 --on-lost continue";
    let script = "tasklock stop --force job --slot 1 >/dev/null; tasklock check; echo $?";

    let run = host.tasklock(&format!("{options} -- tasklock {options}"));

    run.sh(script).run().expect_exact_stdout("79\n");
}
