//! The previous release must not erase the numbers of `--sequence`, because an outdated build could then deploy.

use rstest::rstest;

use super::versions::earlier_tasklock;
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_outdated_build_is_refused_after_many_runs_of_an_earlier_version(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    // This many runs replace the whole history, and make the earlier version compact a state file.
    for _ in 0..110 {
        earlier_tasklock(&host, "--name job -- true")
            .run()
            .expect_code(0);
    }

    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
    host.tasklock("--name job --sequence shop:6 true")
        .run()
        .expect_code(0);
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79. So
/// build 4 runs only if `forget` has deleted the 5.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn forget_in_an_earlier_version_deletes_the_numbers(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    earlier_tasklock(&host, "forget job").run().expect_code(0);

    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(0);
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_refuses_a_build_that_the_other_has_outdated(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    earlier_tasklock(&host, "--name job --sequence shop:4 true")
        .run()
        .expect_code(79);
    earlier_tasklock(&host, "--name job --sequence shop:7 true")
        .run()
        .expect_code(0);
    host.tasklock("--name job --sequence shop:6 true")
        .run()
        .expect_code(79);
}

/// This is the largest build number that `--sequence` accepts. An earlier version must not round it
/// when it rewrites the lock's records.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_keeps_a_large_number_exactly(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let sequences = || host.client("observer").status().sequences;
    let build = Job::start(host.tasklock("--name job --sequence shop:99999999999999"));
    let recorded = sequences();
    assert_eq!(recorded.len(), 1);

    // Both a skipped run and a successful run update the lock's records.
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(75);
    build.succeed();
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);

    assert_eq!(sequences(), recorded);
}
