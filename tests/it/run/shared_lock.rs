//! Different jobs, or the steps of a pipeline, that use the same lock name.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, Redis, Store};

/// The program of a [`Job`] is /bin/sh.
#[rstest]
#[case("sh -c true", "yes")]
#[case("true", "no")]
fn a_waiter_retries_a_job_if_its_program_has_the_same_file_name(
    #[case] command: &str,
    #[case] retry: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let options = "--name job --once-per 1d --wait 1h";
    let job = Job::start(
        host.tasklock(options)
            .args(["--notify", "echo $TASKLOCK_RETRY >sent"]),
    );
    let waiter = host.tasklock(&format!("{options} -- {command}")).start();
    host.wait_for_waiters("job", 1);

    job.exit_with(1).expect_code(1);

    assert_eq!(host.work.wait_for_line("sent"), retry);
    waiter.wait().expect_code(0);
}
