//! No earlier release may erase the numbers of `--sequence`, because an outdated build could then deploy.

use rstest::rstest;

use super::versions::{earlier_release, earlier_tasklock};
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
fn forget_in_a_version_before_0_8_deletes_the_numbers_only_in_redis(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    // Version 0.1 has no `forget`, and versions before 0.8 overlook the numbers' backup file.
    let has_forget = earlier_release() >= (0, 2);
    let forget = earlier_tasklock(&host, "forget job").run();
    forget.expect_code(if has_forget { 0 } else { 64 });

    let knows_backup = earlier_release() >= (0, 8);
    let is_forgotten = has_forget && (store == Redis || knows_backup);
    host.tasklock("--name job --sequence shop:4 true")
        .run()
        .expect_code(if is_forgotten { 0 } else { 79 });
}

/// `--sequence` records the highest build number, and refuses a lower one with exit code 79.
/// Releases before 0.8 lack the option (64).
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_refuses_a_build_that_the_other_has_outdated(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job --sequence shop:5 true")
        .run()
        .expect_code(0);

    if earlier_release() < (0, 8) {
        earlier_tasklock(&host, "--name job --sequence shop:4 true")
            .run()
            .expect_code(64);
        return;
    }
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
