//! `--sequence`: an older deployment never runs after a newer deployment.

use rstest::rstest;
use serde_json::{Value, json};

use super::expect_no_lock_files;
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// A run is outdated (79) once a higher `--sequence` number has had the lock, even if that run
/// failed.
#[rstest]
fn an_outdated_run_says_who_ran_the_higher_number(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let newer = host.tasklock("--name job --sequence shop:101 --holder ci@new");
    newer.sh("exit 3").run().expect_code(3);

    // Neither -q nor -E hides that a run is outdated.
    let outdated = host.tasklock("--name job --sequence shop:100 --holder root@web3 -q -E 0");
    let outdated = outdated
        .args(["--report", "/dev/stdout"])
        .sh("echo ran")
        .run();

    outdated.expect_code(79).expect_in_stderr("ci@new pid ");
    outdated.expect_in_stderr("--sequence shop:101");
    let report = outdated.json();
    assert_eq!(report["outcome"], "skipped");
    assert_eq!(report["cause"], "outdated");
    let shown = host.tasklock("status job").run();
    shown.expect_in_stdout("skipped (outdated by ci@new): root@web3");
}

/// `--sequence SOURCE:N` refuses to run (79) once a higher N has had the lock, even if that run
/// failed.
#[rstest]
fn only_a_lower_number_from_the_same_source_is_outdated(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:101 false")
        .run()
        .expect_code(1);

    for allowed in [
        "--sequence shop:101",
        "--sequence blog:1",
        "--sequence 1",
        "",
    ] {
        host.tasklock(&format!("--name job {allowed} echo ran"))
            .run()
            .expect_exact_stdout("ran\n");
    }
    host.tasklock("--name job --sequence shop:100 echo ran")
        .run()
        .expect_code(79);
}

/// A run is outdated (79) once a higher `--sequence` number has had the lock. Otherwise
/// `--replace running` would ask the holder to stop.
#[rstest]
fn an_outdated_run_neither_waits_nor_replaces(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let newer = Job::start(host.tasklock("--name job --sequence shop:101"));

    let outdated = host
        .tasklock("--name job --sequence shop:100 --wait forever --replace running echo ran")
        .run();

    outdated.expect_code(79).expect_exact_stdout("");
    let status = host.tasklock("status job --json").run().json();
    assert_eq!(
        status["holders"][0].get("stop_requested_by"),
        Some(&Value::Null)
    );
    newer.succeed();
}

/// Build 101 is first in the queue. Once it has the lock, build 100 is outdated and exits with 79.
#[rstest]
fn a_waiter_gives_up_when_it_becomes_outdated(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job"));
    let [newer, older] = ["shop:101", "shop:100"].map(|number| {
        host.tasklock(&format!(
            "--name job --wait 10m --sequence {number} echo ran"
        ))
        .start_waiting()
    });

    holder.succeed();

    newer.wait().expect_code(0);
    older.wait().expect_code(79).expect_exact_stdout("");
}

/// `acquire --while $$` holds the lock until the shell exits. Like a run, it exits with 79 if a
/// higher `--sequence` number has had the lock.
#[rstest]
fn acquire_records_and_checks_the_number(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    // The final `exit` keeps the shell from replacing itself with tasklock.
    let acquire = |number: u32| {
        let script =
            format!("tasklock acquire job --while $$ --wait 1m --sequence {number}; exit $?");
        host.shell(&script).run()
    };

    let newer = acquire(101); // Dropping the result would kill the background holder.
    newer.expect_code(0);

    acquire(100).expect_code(79).expect_in_stderr("outdated");
    host.tasklock("--name job --sequence 100 echo ran")
        .run()
        .expect_code(79);
}

/// The value of `--sequence` is `[SOURCE:]N`, where N has at most 14 digits.
#[rstest]
fn status_shows_the_highest_number_of_each_source(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let status = host.tasklock("status job --json").run().json();
    assert_eq!(status["sequences"], json!([]));
    for number in ["shop:100", "shop:99999999999999", "0"] {
        host.tasklock(&format!(
            "--name job --holder root@web3 --sequence {number} echo ran"
        ))
        .run()
        .expect_code(0);
    }

    let text = host.tasklock("status job").run();
    text.expect_in_stdout("\n  highest sequence: 0, started ");
    text.expect_in_stdout("\n  highest sequence: shop:99999999999999, started ");

    let sequences = &host.tasklock("status job --json").run().json()["sequences"];
    assert_eq!(sequences.as_array().unwrap().len(), 2);
    assert_eq!(sequences[0]["source"], Value::Null);
    assert_eq!(sequences[1]["source"], "shop");
    assert_eq!(sequences[1]["number"], 99_999_999_999_999_u64);
    assert_eq!(sequences[1]["holder"]["who"], "root@web3");
    assert!(sequences[1]["started_at"].is_string());
}

/// The value is `[SOURCE:]N` with at most 14 digits, and usually comes from a CI service's variables.
#[test]
fn a_malformed_sequence_hints_at_an_unset_variable() {
    let host = Host::new(LockFiles);

    for value in ["", ":", "shop:", ":7", "$N", "-1", "100000000000000"] {
        let run = host
            .tasklock(&format!("--name job --sequence={value} echo ran"))
            .run();

        run.expect_error(64, "variable unset?");
        expect_no_lock_files(&host);
    }
}

/// Without the store, a run can't tell whether a higher build number has already been deployed.
#[test]
fn a_sequence_cannot_be_combined_with_running_without_the_store() {
    let host = Host::new(LockFiles);

    let run = host
        .tasklock("--name job --sequence 7 --on-unavailable run echo ran")
        .run();

    run.expect_error(64, "cannot be combined with --sequence");
    expect_no_lock_files(&host);
}

/// Otherwise a rollback job or a nested run would inherit a number that isn't meant for it.
/// After 101, a run of `job` that picked up the number 100 would exit with 79 as outdated.
#[test]
fn a_sequence_comes_only_from_the_command_line() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --sequence 101 echo ran")
        .run()
        .expect_code(0);

    let from_environment = host
        .tasklock("--name job true")
        .env("TASKLOCK_SEQUENCE", "100");
    from_environment.run().expect_code(0);

    let nested = host.tasklock("--name outer --sequence 100 -- tasklock --name job true");
    nested.run().expect_code(0);

    host.work
        .write("config.toml", "[lock.job]\nsequence = \"100\"\n");
    let from_file = host.tasklock("--name job --config config.toml true");
    from_file.run().expect_error(78, "sequence");
}
