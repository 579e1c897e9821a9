//! A job has two attempts, and a run that `tasklock stop` ends uses up neither of them.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
fn the_standbys_of_a_stopped_run_have_exactly_two_attempts(
    #[values("--once-per 1d", "--once-since 00:00")] once: &str,
    #[values("stop job", "stop --force job")] stop: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let run = || host.tasklock(&format!("--name job --wait 1h {once}"));
    let hung = Job::start(run());
    let standbys = [1, 2, 3].map(|count| {
        let standby = run().arg("false").start();
        host.wait_for_waiters("job", count);
        standby
    });

    host.tasklock(stop).run().expect_code(0);

    hung.wait().expect_code(79);
    let mut codes = standbys.map(|standby| standby.wait().code.unwrap());
    codes.sort_unstable();
    assert_eq!(codes, [1, 1, 75]);
}

#[rstest]
fn stopping_a_manual_run_does_not_bring_back_a_failed_attempt(
    #[values("stop job", "stop --force job")] stop: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let attempt = || host.tasklock("--name job --once-per 1d false").run();
    attempt().expect_code(1);
    attempt().expect_code(1);
    let manual = Job::start(host.tasklock("--name job"));

    host.tasklock(stop).run().expect_code(0);

    manual.wait().expect_code(79);
    attempt().expect_error(75, "failed 2 times");
}
