//! The outcome that `tasklock release` records.

use std::fs::File;
use std::thread::sleep;
use std::time::Duration;

use rstest::rstest;

use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store, TASKLOCK};

/// `release` normally records a success. `status --max-age` exits with 1 if there is no recent
/// success.
#[test]
#[ignore = "slow"]
fn releasing_an_expired_lease_records_no_success() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 2s --token some-token")
        .run()
        .expect_code(0);
    host.wait_until_free("job");

    // CI may retry the step, which must then fail again.
    for _ in 0..2 {
        host.tasklock("release job --token some-token")
            .run()
            .expect_code(79)
            .expect_in_stderr("the lease has expired");
    }

    host.tasklock("status --max-age 1h job")
        .run()
        .expect_code(1)
        .expect_in_stdout("no success is recorded, last run: lost the lock");
}

/// `release` reads the name and the token from the environment variables that `acquire` has
/// printed. `status --max-age` exits with 1 if there is no recent success.
#[rstest]
#[case::success(0, " ok ", 0)]
#[case::failure(3, " exit 3 ", 1)]
fn exit_code_sets_the_outcome_for_a_token(
    #[case] exit_code: i32,
    #[case] outcome: &str,
    #[case] max_age_code: i32,
) {
    let host = Host::new(Redis);
    let script = format!(
        "export $(tasklock acquire job --ttl 5m --format env)
        trap 'tasklock release --exit-code $?' EXIT
        exit {exit_code}"
    );

    host.shell(&script)
        .run()
        .expect_code(exit_code)
        .expect_silent();

    host.tasklock("history job").run().expect_in_stdout(outcome);
    host.tasklock("status -q --max-age 1h job")
        .run()
        .expect_code(max_age_code)
        .expect_silent();
}

#[rstest]
fn exit_code_sets_the_outcome_for_a_script(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    for (code, outcome) in [(0, "last run: ok"), (3, "last run: exit 3")] {
        let script = format!(
            "tasklock acquire job --while $$ || exit
            trap 'tasklock release job --exit-code $?' EXIT
            exit {code}"
        );
        host.shell(&script).run().expect_code(code).expect_silent();

        host.tasklock("status job")
            .run()
            .expect_code(0)
            .expect_in_stdout(outcome);
    }
}

/// `acquire --while $$` frees the lock when the script exits, but can't see the script's exit code.
#[rstest]
fn a_script_that_exits_without_release_has_no_result(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    let script = host.shell("tasklock acquire job --while $$; exit").run();
    host.wait_until_free("job");

    script.expect_code(0);
    host.tasklock("status job")
        .run()
        .expect_in_stdout("last run: no result");
}

/// `status --max-age` exits with 0 if there is a recent success. But holding a lock with `acquire`,
/// for example during maintenance, doesn't mean that its scheduled job is done.
#[rstest]
fn a_release_counts_as_a_success_for_max_age_but_not_for_once_since(
    #[values("", "--exit-code 0")] option: &str,
) {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token some-token")
        .run()
        .expect_code(0);

    host.tasklock(&format!("release job --token some-token {option}"))
        .run()
        .expect_code(0);

    host.tasklock("status job --max-age 1h")
        .run()
        .expect_code(0);
    host.tasklock("--name job --once-since 00:00 echo ran")
        .run()
        .expect_code(0)
        .expect_exact_stdout("ran\n");
}

/// A script that was asked to stop (`check` exits with 79) may have left its work unfinished.
/// `status --max-age` exits with 1 if there is no recent success.
#[rstest]
#[case::without_exit_code("", "stopped by ", 1)]
#[case::with_exit_code("--exit-code 0", "ok ", 0)]
fn after_a_stop_request_only_an_explicit_exit_code_records_a_success(
    #[case] option: &str,
    #[case] outcome: &str,
    #[case] max_age_code: i32,
) {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m --token some-token")
        .run()
        .expect_code(0);
    host.ask_to_stop("job");
    host.tasklock("check job --token some-token")
        .run()
        .expect_code(79);

    host.tasklock(&format!("release job --token some-token {option}"))
        .run()
        .expect_code(0);

    host.tasklock("status job --max-age 1h")
        .run()
        .expect_code(max_age_code);
    host.tasklock("history job").run().expect_in_stdout(outcome);
}

/// `release` passes the exit code to the helper process that holds the lock for `acquire --while`,
/// which records it once Redis is back.
#[test]
#[ignore = "slow"]
fn the_outcome_of_a_script_is_recorded_despite_an_outage_longer_than_the_store_timeout() {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    let script = "tasklock acquire job --while $$ || exit
        echo ready; read _ < gate
        tasklock release job --exit-code 0 --store-timeout 1s; echo $?";
    let mut script = host.shell(script).start();
    script.wait_for_stdout("ready");

    host.redis().freeze();
    gate.open();
    sleep(Duration::from_secs(3));
    host.redis().thaw();

    script
        .wait()
        .expect_code(0)
        .expect_exact_stdout("ready\n0\n");
    host.tasklock("status job")
        .run()
        .expect_code(0)
        .expect_in_stdout("last run: ok");
}

/// The shared lock lets `release` read the state file, but keeps the background holder from writing it.
#[test]
#[ignore = "slow"]
fn release_waits_while_its_holder_waits_for_the_lock_file() {
    let host = Host::new(LockFiles);
    let mut gate = host.work.gate("gate");
    let script = "tasklock acquire job --while $$ || exit
        echo ready; read _ < gate
        tasklock release job; exit $?";
    let mut script = host
        .shell(script)
        .env("TASKLOCK_STORE_TIMEOUT", "1m")
        .start();
    script.wait_for_stdout("ready");

    let state_file = File::open(host.locks.file("job.tasklock")).unwrap();
    state_file.lock_shared().unwrap();
    gate.open();
    // This outlasts the ten seconds that `release` allows on any store.
    sleep(Duration::from_secs(11));
    assert!(script.is_running());
    state_file.unlock().unwrap();

    script.wait().expect_code(0).expect_silent();
    host.tasklock("status job")
        .run()
        .expect_in_stdout("last run: ok");
}

/// The script acquires the lock as root, and then tries to release it as the user nobody.
#[test]
fn only_the_user_of_a_script_can_release_its_lock() {
    needs!(LinuxHost, Root);
    let host = Host::new(Redis);
    let script = format!(
        "tasklock acquire job --while $$ || exit 1
        setpriv --reuid=65534 --regid=65530 --clear-groups {TASKLOCK} release job"
    );

    host.shell(&script)
        .run()
        .expect_code(64)
        .expect_in_stderr("who holds \"job\" can release it");
}

#[rstest]
#[case::free("", "to hold it, first run: tasklock acquire job --while $$")]
#[case::run(
    "tasklock --name job -- env -u TASKLOCK_TOKEN -u TASKLOCK_CHAIN",
    "to stop the job that holds it, run: tasklock stop job"
)]
#[case::reserved(
    "tasklock --name job --step-of 7 --keep 5m true;",
    "to end the reservation, run: tasklock release job --step-of 7"
)]
fn a_script_without_the_lock_gets_one_next_step(#[case] before: &str, #[case] step: &str) {
    let host = Host::new(Redis);

    let script = host.shell(&format!("{before} tasklock release job")).run();

    script.expect_code(79).expect_in_stderr(&format!(
        "tasklock: this script does not hold \"job\"; {step}\n"
    ));
}

/// The token may have been lost with a cancelled CI job.
#[test]
fn a_caller_without_the_token_is_told_how_else_to_free_the_lock() {
    let host = Host::new(Redis);
    host.tasklock("acquire job --ttl 5m").run().expect_code(0);

    host.tasklock("release job").run().expect_error(
        79,
        "without its --token; to stop the job that holds it, run: tasklock stop job",
    );
}
