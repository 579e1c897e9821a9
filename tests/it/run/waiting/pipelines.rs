//! Deployments that take turns: `--sequence`, and what subcommands do with a reservation.

use serde_json::{Value, json};

use super::{Store, local, on_every_store, start_waiting};
use crate::support::site::Site;
use crate::support::{Cmd, Finished, Job, Scratch, TASKLOCK, wait_until};

on_every_store! {
    an_outdated_run_says_who_ran_the_higher_number
    an_outdated_run_neither_waits_nor_replaces
    a_waiter_gives_up_when_it_becomes_outdated
    acquire_records_and_checks_the_number
    status_shows_the_highest_number_of_each_source
    release_frees_only_the_reservation_of_its_pipeline
    release_does_not_interrupt_a_running_step
    a_released_pipeline_cannot_deploy_over_a_newer_run
    a_finished_pipeline_can_be_rolled_back_to_repeatedly
    a_pause_waits_for_a_reservation
    a_run_that_a_reservation_has_skipped_is_shown_as_such
}

fn run_with(store: &Store, options: &str) -> Cmd {
    store.tasklock().args(options.split_whitespace())
}

#[track_caller]
fn deploy(store: &Store, options: &str) -> Finished {
    run_with(store, options).sh("echo ran").run()
}

fn subcommand(store: &Store, line: &str) -> Cmd {
    Cmd::tasklock().args(line.split(' ')).url(&store.url)
}

#[track_caller]
fn status(store: &Store) -> Value {
    let finished = subcommand(store, "status job --json").run();
    serde_json::from_str(&finished.stdout).unwrap()
}

fn an_outdated_run_says_who_ran_the_higher_number(store: &Store) {
    let newer = run_with(store, "--sequence shop:101 --holder ci@new");
    newer.sh("exit 3").run().expect_code(3);

    let outdated = deploy(store, "--sequence shop:100 -q -E 0 --report /dev/stdout");
    outdated.expect_code(79).expect_in_stderr("ci@new pid ");
    outdated.expect_in_stderr("--sequence shop:101");
    let report: Value = serde_json::from_str(&outdated.stdout).unwrap();
    assert_eq!(report["outcome"], "skipped");
    assert_eq!(report["cause"], "outdated");
    let shown = subcommand(store, "status job").run();
    shown.expect_in_stdout("skipped (outdated by ci@new): root@web3");

    for allowed in [
        "--sequence shop:101",
        "--sequence blog:1",
        "--sequence 1",
        "",
    ] {
        deploy(store, allowed).expect_exact_stdout("ran\n");
    }
    deploy(store, "--sequence shop:100").expect_code(79);
}

fn an_outdated_run_neither_waits_nor_replaces(store: &Store) {
    let newer = Job::start(run_with(store, "--sequence shop:101"));

    let options = "--sequence shop:100 --wait forever --replace running";
    let outdated = deploy(store, options);

    outdated.expect_code(79).expect_exact_stdout("");
    assert_eq!(
        status(store)["holders"][0]["stop_requested_by"],
        Value::Null
    );
    newer.succeed();
}

fn a_waiter_gives_up_when_it_becomes_outdated(store: &Store) {
    let holder = store.hold();
    let [newer, older] = ["shop:101", "shop:100"]
        .map(|number| start_waiting(store.patient().args(["--sequence", number]), "echo ran"));

    holder.succeed();

    newer.wait().expect_code(0);
    older.wait().expect_code(79).expect_exact_stdout("");
}

fn acquire_records_and_checks_the_number(store: &Store) {
    let acquire = |number: u32| {
        let script = format!("{TASKLOCK} acquire job --while $$ --wait 1m --sequence {number}");
        let shell = Cmd::new("/bin/sh").env("TASKLOCK_URL", &store.url);
        shell.args(["-c", &format!("{script}; exit $?")]).run()
    };

    let newer = acquire(101); // Dropping the run would kill its holder.
    newer.expect_code(0);

    acquire(100).expect_code(79).expect_in_stderr("outdated");
    deploy(store, "--sequence 100").expect_code(79);
}

fn status_shows_the_highest_number_of_each_source(store: &Store) {
    assert_eq!(status(store)["sequences"], json!([]));
    for number in ["shop:100", "shop:99999999999999", "0"] {
        deploy(store, &format!("--sequence {number}")).expect_code(0);
    }

    let text = subcommand(store, "status job").run();
    text.expect_in_stdout("\n  highest sequence: 0, started ");
    text.expect_in_stdout("\n  highest sequence: shop:99999999999999, started ");

    let sequences = &status(store)["sequences"];
    assert_eq!(sequences.as_array().unwrap().len(), 2);
    assert_eq!(sequences[0]["source"], Value::Null);
    assert_eq!(sequences[1]["source"], "shop");
    assert_eq!(sequences[1]["number"], 99_999_999_999_999_u64);
    assert_eq!(sequences[1]["holder"]["who"], "root@web3");
    assert!(sequences[1]["started_at"].is_string());
}

#[test]
fn a_malformed_sequence_hints_at_an_unset_variable() {
    let site = Site::new();
    for value in ["", ":", "shop:", ":7", "$N", "-1", "100000000000000"] {
        let run = site.job().arg(format!("--sequence={value}"));
        site.refuses(run, 64, "variable unset?");
    }
}

#[test]
fn a_sequence_cannot_be_checked_without_the_store() {
    let site = Site::new();
    let options = ["--sequence", "7", "--on-unavailable", "run"];
    let problem = "cannot be combined with --sequence";
    site.refuses(site.job().args(options), 64, problem);
}

/// Otherwise a rollback job or a nested run would inherit a number that isn't meant for it.
#[test]
fn a_sequence_comes_only_from_the_command_line() {
    let store = local();
    deploy(&store, "--sequence 101").expect_code(0);

    let with_variable = store.tasklock().env("TASKLOCK_SEQUENCE", "100");
    with_variable.sh("true").run().expect_code(0);

    let nested = format!("{TASKLOCK} --name job -- true");
    let outer = run_with(&store, "--name outer --sequence 100");
    outer.sh(&nested).run().expect_code(0);

    let files = Scratch::new();
    let config = files.write("config.toml", "[lock.job]\nsequence = \"100\"\n");
    let with_file = store.tasklock().arg("--config").arg(config);
    with_file.sh("true").run().expect_code(78);
}

fn release_frees_only_the_reservation_of_its_pipeline(store: &Store) {
    let release = |id: &str| subcommand(store, &format!("release job --step-of {id}")).run();
    release("1").expect_code(0);
    deploy(store, "--step-of 1").expect_code(0);
    let waiter = start_waiting(store.patient(), "exit 3");

    let other = release("2");
    other.expect_code(0);
    other.expect_exact_stdout("job: not reserved for 2\n");
    assert_eq!(status(store)["holders"][0]["reserved_for"], "1");

    let without_id = subcommand(store, "release job").run();
    without_id.expect_code(79);
    without_id.expect_in_stderr("run: tasklock release job --step-of 1");
    let with_result = subcommand(store, "release job --step-of 1 --exit-code 0");
    with_result.run().expect_code(64);

    let own = release("1");
    own.expect_code(0);
    own.expect_exact_stdout("job: no longer reserved for 1\n");
    waiter.wait().expect_code(3);
    assert_eq!(status(store)["last_success_at"], Value::Null);
}

fn release_does_not_interrupt_a_running_step(store: &Store) {
    let step = Job::start(run_with(store, "--step-of 1"));

    let own = subcommand(store, "release job --step-of 1").run();
    own.expect_code(75).expect_in_stderr("is still running");
    let other = subcommand(store, "release job --step-of 2").run();
    other.expect_code(0);

    step.succeed();
    assert_eq!(status(store)["holders"][0]["reserved_for"], "1");
}

fn a_released_pipeline_cannot_deploy_over_a_newer_run(store: &Store) {
    deploy(store, "--step-of 1").expect_code(0);
    // The command of another run inherits that run's name and token, which must not get in the way.
    let release = format!("{TASKLOCK} release job --step-of 1");
    let cleanup = run_with(store, "--name cleanup").sh(&release);
    cleanup.run().expect_code(0);

    deploy(store, "--step-of 2 --keep 0").expect_code(0);

    deploy(store, "--step-of 1").expect_code(79);
}

fn a_finished_pipeline_can_be_rolled_back_to_repeatedly(store: &Store) {
    deploy(store, "--step-of 1 --keep 0").expect_code(0);

    for newer in 2..5 {
        deploy(store, &format!("--step-of {newer} --keep 0")).expect_code(0);
        deploy(store, "--step-of 1").expect_code(0);
        let release = subcommand(store, "release job --step-of 1");
        release.run().expect_code(0);
    }
}

fn a_pause_waits_for_a_reservation(store: &Store) {
    let step = Job::start(run_with(store, "--step-of 1"));
    let mut pause = subcommand(store, "pause job 1h --wait 10m").start();
    wait_until!(pause.stdout().contains("paused by"));

    step.succeed();
    let impatient = subcommand(store, "pause job 1h --wait 600ms").run();
    impatient.expect_code(75);
    impatient.expect_in_stderr("is still reserved for the next step of 1 ");
    assert!(pause.is_running());

    let release = subcommand(store, "release job --step-of 1");
    release.run().expect_code(0);
    pause.wait().expect_code(0);
}

fn a_run_that_a_reservation_has_skipped_is_shown_as_such(store: &Store) {
    deploy(store, "--step-of 4711 --holder ci@runner").expect_code(0);

    for options in ["", "--wait 200ms"] {
        let skipped = deploy(store, options);
        skipped.expect_code(75);
        skipped.expect_in_stderr("reserved for the next step of 4711");

        let shown = subcommand(store, "status job").run();
        shown.expect_in_stdout("(reserved for 4711): root@web3");
        assert!(!shown.stdout.contains("held by"), "{shown}");
    }

    deploy(store, "").expect_code(75);
    let status = status(store);
    let mut participants = status["participants"].as_array().unwrap().iter();
    let skipped = participants.find(|run| run["who"] == "root@web3").unwrap();
    assert_eq!(skipped["cause"], "held");
    assert_eq!(skipped["reserved_for"], "4711");
}
