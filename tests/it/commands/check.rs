//! `tasklock check`, and what else the command of a run can do with its own lock.

use rstest::rstest;

use crate::support::process::{freeze, thaw};
use crate::support::{Host, Job, LockFiles, NO_SERVER, Redis, Store, wait_until};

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

/// The store timeout is longer than the test, so `check` mustn't wait for anyone to restore a record.
#[rstest]
#[case::another_name("tasklock check import")]
#[case::two_levels("tasklock --name inner -- tasklock check import")]
#[case::name_from_the_environment("TASKLOCK_NAME=import tasklock check")]
#[case::same_name_in_another_directory("tasklock check --url local:$PWD nightly")]
#[case::release("tasklock release import")]
#[case::refresh("tasklock refresh import")]
#[case::run_without_its_lock(
    "tasklock --name import --url redis://127.0.0.1:1 --store-timeout 100ms --on-unavailable run \
     -- tasklock check other --url $TASKLOCK_URL --store-timeout 10m"
)]
fn a_lock_that_no_enclosing_run_holds_is_reported_at_once(
    #[case] call: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script = format!("export TASKLOCK_STORE_TIMEOUT=10m TASKLOCK_TTL=2h; {call}; echo $?");

    let run = host.tasklock("--name nightly").sh(&script);

    run.run().expect_exact_stdout("79\n");
}

#[rstest]
fn a_daemon_learns_at_once_that_it_does_not_hold_another_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let mut gate = host.work.gate("gate");
    let daemon = "echo >up; read _ <gate; tasklock check import --store-timeout 10m; echo $? >code";
    let script = format!("setsid sh -c '{daemon}' & until [ -e up ]; do sleep 0.01; done");

    let run = host.tasklock("--name nightly").sh(&script).run();
    run.expect_code(0);
    gate.open();

    assert_eq!(host.work.wait_for_line("code").trim(), "79");
}

/// The holder is frozen until `check` has tried to wake it, so `check` is the first to see the loss.
#[rstest]
#[case::innermost_run("tasklock check")]
#[case::outer_run("tasklock --name inner -- tasklock check job")]
#[case::another_url("tasklock --name inner -- tasklock check job --url $OTHER_URL")]
#[case::run_of_an_earlier_version(
    "env -u _TASKLOCK_CHAIN_LOCKS tasklock --name inner -- tasklock check job"
)]
#[case::passed_token(
    "env -u TASKLOCK_CHAIN tasklock --name inner -- tasklock check job --token $TASKLOCK_TOKEN"
)]
fn after_a_flush_check_waits_for_a_run_that_may_hold_the_lock(#[case] call: &str) {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    let call = call.replace("tasklock check", "./check.sh");
    let check = "echo up; read _ <gate; tasklock check --store-timeout 10m \"$@\"";
    host.work
        .program("check.sh", format!("#!/bin/sh\n{check}\n"));
    let mut run = host
        .tasklock("--name job --ttl 1h")
        .sh(&call)
        .env("OTHER_URL", host.url.replace("127.0.0.1", "localhost"))
        .start();
    run.wait_for_stdout("up\n");

    freeze(run.pid());
    host.lose_data();
    host.redis().command(&["CONFIG", "RESETSTAT"]);
    gate.open();
    let commands = || host.redis().info("commandstats").into_keys();
    wait_until!(commands().any(|command| command.starts_with("cmdstat_pubsub")));
    thaw(run.pid());

    run.wait().expect_code(0);
}

#[rstest]
fn a_script_inside_another_run_can_refresh_and_release_its_own_lock(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let script =
        "tasklock acquire import --while $$ && tasklock refresh import && tasklock release import
        exit";

    let run = host.tasklock("--name nightly").sh(script).run();

    run.expect_code(0).expect_silent();
}

#[test]
fn the_token_of_a_run_can_hold_a_second_lock_in_redis() {
    let host = Host::new(Redis);
    let script = "tasklock acquire import --ttl 1h --token $TASKLOCK_TOKEN &&
        tasklock check import && tasklock refresh import && tasklock release import";

    host.tasklock("--name nightly")
        .sh(script)
        .run()
        .expect_code(0);

    host.expect_free("import");
}

#[rstest]
#[ignore = "slow"]
fn check_waits_for_a_deleted_record_however_the_directory_is_spelled(
    #[values("$LOCKS/", "$PWD/link")] directory: &str,
) {
    let host = Host::new(LockFiles);
    let script = format!(
        "ln -s $LOCKS link && rm link/job.tasklock && tasklock check --url local:{directory}"
    );

    let run = host
        .tasklock("--name job")
        .sh(&script)
        .env("LOCKS", host.locks.path());

    run.run().expect_code(0);
}
