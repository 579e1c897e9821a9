//! `--name` as another way to give a subcommand its lock.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles};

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

#[rstest]
fn stop_refuses_a_second_name(#[values("h --name=--force", "--name g --name h")] names: &str) {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name h"));

    let stop = host.tasklock(&format!("stop {names}")).run();

    stop.expect_error(64, "unknown argument");
    job.succeed();
}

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
