//! Slots, schedules, tokens and `stop` on a lock that two versions share.

use rstest::rstest;

use super::versions::Version::{Current, Earlier};
use super::versions::{Version, earlier_tasklock};
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn both_versions_share_the_slots_of_a_semaphore(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    let first = Job::start(version.command(&host, "--name job --slots 2"));
    let second = Job::start(version.other().command(&host, "--name job --slots 2"));

    assert_eq!([first.slot, second.slot], [Some(0), Some(1)]);
    earlier_tasklock(&host, "--name job --slots 2 true")
        .run()
        .expect_code(75);
    host.tasklock("--name job --slots 2 true")
        .run()
        .expect_code(75);
    first.succeed();
    second.succeed();
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_job_that_one_version_has_done_is_skipped_by_the_other(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    for args in [
        "--name short --min-hold 1h true",
        "--name hourly --once-per 1h true",
        "--name daily --once-key today true",
    ] {
        version.command(&host, args).run().expect_code(0);
        version.other().command(&host, args).run().expect_code(75);
    }
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_job_that_has_failed_twice_in_its_period_is_skipped_by_the_other_version(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);
    let failing_job = "--name job --once-per 1h false";

    version.command(&host, failing_job).run().expect_code(1);
    version.command(&host, failing_job).run().expect_code(1);

    version
        .other()
        .command(&host, failing_job)
        .run()
        .expect_code(75);
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_can_stop_a_job_of_the_other(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    for stop in ["stop job", "stop --force job"] {
        let job = Job::start(version.command(&host, "--name job --ttl 6s"));

        version.other().command(&host, stop).run().expect_code(0);

        job.wait().expect_code(79);
    }
}

/// `acquire --ttl` holds the lock for whoever has the token. `check` exits with 79 once the token
/// no longer holds it.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_token_from_one_version_is_valid_in_the_other(#[values(Earlier, Current)] version: Version) {
    let host = Host::new(Redis);
    version
        .command(&host, "acquire --ttl 1h --token 12345678 job")
        .run()
        .expect_code(0);

    for (args, code) in [
        ("--name job true", 75),
        ("check --token 12345678 job", 0),
        ("refresh --ttl 2h --token 12345678 job", 0),
        ("release --token 12345678 job", 0),
        // Releasing a lock twice is no error.
        ("release --token 12345678 job", 0),
    ] {
        version.other().command(&host, args).run().expect_code(code);
    }

    version
        .command(&host, "check --token 12345678 job")
        .run()
        .expect_code(79);
    version
        .command(&host, "--name job true")
        .run()
        .expect_code(0);
}

#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_run_that_arrives_after_a_flush_leaves_the_lock_to_a_holder_of_the_earlier_release() {
    let host = Host::new(Redis);
    let holder = Job::start(earlier_tasklock(&host, "--name job"));
    wait_until!(host.redis().subscriber_count() == 1);
    host.expect_held("job");

    host.lose_data();

    host.tasklock("--name job true").run().expect_code(75);
    holder.succeed();
}
