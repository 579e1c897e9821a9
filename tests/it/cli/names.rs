//! `--name` as another way to give a subcommand its lock.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles};

/// `status` exits with 75 for a held lock, and a stopped run exits with 79.
#[rstest]
fn a_name_is_never_taken_for_an_option(#[values("-x", "--force", "--help", "--")] name: &str) {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock(&format!("--name={name}")));

    let status = host.tasklock(&format!("status --json --name={name}")).run();
    assert_eq!(status.expect_code(75).json()["name"], name);

    let stop = host.tasklock(&format!("stop --name={name}")).run();
    stop.expect_code(0);
    job.wait().expect_code(79);
}

/// `stop` takes one lock, as an operand or with `--name`. A second name must neither replace the
/// first nor turn into the option `--force`.
#[rstest]
fn stop_refuses_a_second_name(#[values("h --name=--force", "--name g --name h")] names: &str) {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name h"));

    let stop = host.tasklock(&format!("stop {names}")).run();

    stop.expect_error(64, "unknown argument");
    job.succeed();
}

/// A subcommand treats `--name NAME` like the operand NAME. The last operand of `pause` is the
/// duration.
#[test]
fn names_and_operands_can_be_mixed_and_keep_their_order() {
    let host = Host::new(LockFiles);
    host.tasklock("pause --name c 1h").run().expect_code(0);
    host.tasklock("pause --name a b 1h").run().expect_code(0);

    let status = host.tasklock("status --name c a --name=b").run();

    let paused = status
        .stdout
        .lines()
        .filter_map(|line| line.split_once(": paused"));
    let names = Vec::from_iter(paused.map(|(name, _)| name));
    assert_eq!(names, ["c", "a", "b"], "{status}");
}

#[rstest]
#[case("pause a --name b 2h")]
#[case("pause a b --reason upgrade 2h")]
#[case("pause a --reason upgrade b 2h")]
fn options_can_stand_between_the_names_and_the_time_of_a_pause(#[case] args: &str) {
    let host = Host::new(LockFiles);

    host.tasklock(args).run().expect_code(0);

    let status = host.tasklock("status a b").run();
    status
        .expect_in_stdout("a: paused")
        .expect_in_stdout("b: paused");
}

#[test]
fn an_unquoted_reason_after_the_time_pauses_nothing() {
    let host = Host::new(LockFiles);

    let pause = host.tasklock("pause a 2h --reason back in 5m").run();

    pause.expect_code(64);
    host.expect_free("a");
}
