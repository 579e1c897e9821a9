//! `--step-of` beside the previous release.

use rstest::rstest;

use super::versions::Version::{Current, Earlier};
use super::versions::{Version, earlier_tasklock};
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// `--step-of ID --keep 1h` reserves the lock for that pipeline's next step, and the last step
/// frees it with `--keep 0`.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_continues_the_pipeline_of_the_other(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);
    let step = "--name job --step-of 4711 --keep 1h true";
    version.command(&host, step).run().expect_code(0);
    let next_pipeline = version
        .other()
        .command(&host, "--name job --step-of 4712 --keep 0 --wait 1h true")
        .start_waiting();

    // The versions take turns. Between two steps, neither version lets an unrelated run in.
    for step_version in [version.other(), version] {
        for unrelated_version in [Earlier, Current] {
            unrelated_version
                .command(&host, "--name job true")
                .run()
                .expect_code(75)
                .expect_in_stderr("next step of 4711");
        }
        step_version.command(&host, step).run().expect_code(0);
    }

    version
        .other()
        .command(&host, "--name job --step-of 4711 --keep 0 true")
        .run()
        .expect_code(0);
    next_pipeline.wait().expect_code(0);
}

/// The server has no replica, so the step gives its grant back.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_can_begin_a_pipeline_whose_first_grant_was_given_back(
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(Redis);
    host.client("crashed").holding().kill();
    let step = "--name job --step-of 4711 --keep 0";
    let unconfirmed = Current.command(&host, step).args(["--replicas", "1"]);
    unconfirmed.arg("true").run().expect_code(69);

    for args in ["status job", "--name job true", &format!("{step} true")] {
        version.command(&host, args).run().expect_code(0);
    }
}

/// A pipeline (`--step-of ID`) is overtaken if another run gets the lock between its steps. Its
/// next step exits with 79, because it could undo the newer work.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn both_versions_refuse_the_next_step_of_an_overtaken_pipeline(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);
    version
        .command(&host, "--name job --step-of 4711 --keep 1h true")
        .run()
        .expect_code(0);

    // The other version cancels the reservation, and runs a newer pipeline.
    version
        .other()
        .command(&host, "unlock job")
        .run()
        .expect_code(0);
    version
        .other()
        .command(&host, "--name job --step-of 4712 --keep 0 true")
        .run()
        .expect_code(0);

    for version in [version, version.other()] {
        version
            .command(&host, "--name job --step-of 4711 echo ran")
            .run()
            .expect_code(79)
            .expect_exact_stdout("");
    }
}

/// `--step-of` names a run's pipeline. The step of `old` arrives second, but passes the step of
/// `new` so that the two pipelines don't interleave.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_waiting_step_of_the_holders_pipeline_goes_first_across_versions(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);
    let holder = Job::start(version.command(&host, "--name job --step-of old --keep 0"));
    let waiters = ["new", "old"].map(|pipeline| {
        version
            .other()
            .command(&host, "--name job --wait 1h --keep 0")
            .args(["--step-of", pipeline])
            .sh(&format!("echo {pipeline} >> log"))
            .start_waiting()
    });

    holder.succeed();

    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
    assert_eq!(host.work.read("log"), "old\nnew\n");
}

/// `--step-of ID --keep 1h` reserves the lock for that pipeline's next step, and the last step
/// frees it with `--keep 0`.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_waits_for_the_last_step_in_redis() {
    let host = Host::new(Redis);

    host.tasklock("--name job --step-of 4711 --keep 1h true")
        .run()
        .expect_code(0);
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(75)
        .expect_in_stderr("reserved for the next step of 4711");
    let waiter = earlier_tasklock(&host, "--name job --wait 1h true").start_waiting();

    host.tasklock("--name job --step-of 4711 --keep 0 true")
        .run()
        .expect_code(0);
    waiter.wait().expect_code(0);
    let history = host.tasklock("history job").run();
    assert_eq!(history.stdout.matches("  ok ").count(), 3, "{history}");
}

/// `--keep 2s` reserves the lock for the pipeline's next step. Once another run has had the lock,
/// that step is refused with 79.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_overtakes_a_pipeline_whose_reservation_expires_in_redis() {
    let host = Host::new(Redis);
    let step = "--name job --step-of 4711 --keep 2s true";
    host.tasklock(step).run().expect_code(0);

    earlier_tasklock(&host, "--name job --wait 1m true")
        .run()
        .expect_code(0);

    // The expired reservation doesn't turn the step into a crash.
    let history = host.tasklock("history job").run();
    assert_eq!(history.stdout.matches("  ok ").count(), 2, "{history}");
    host.tasklock(step).run().expect_code(79);
}

/// `--step-of ID --keep 1h` reserves the lock for that pipeline's next step, and the last step
/// frees it with `--keep 0`.
#[test]
#[ignore = "needs an earlier release: tests/release-checks"]
fn an_earlier_version_cannot_take_a_reserved_lock_file_until_the_last_step() {
    let host = Host::new(LockFiles);
    host.tasklock("--name job --step-of 4711 --keep 1h true")
        .run()
        .expect_code(0);

    earlier_tasklock(&host, "--name job --wait 1s true")
        .run()
        .expect_code(75);
    host.tasklock("--name job true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is reserved for ");

    host.tasklock("--name job --step-of 4711 --keep 0 true")
        .run()
        .expect_code(0);
    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);
}

/// `--step-of ID --keep 1h` reserves the lock for the pipeline's next step, and
/// `release --step-of ID` cancels that.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn releasing_a_reservation_lets_an_earlier_version_run(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let step = "--name job --step-of 4711 --keep 1h -- true";
    earlier_tasklock(&host, step).run().expect_code(0);
    earlier_tasklock(&host, "--name job -- true")
        .run()
        .expect_code(75);

    let release = host.tasklock("release job --step-of 4711").run();
    release.expect_code(0);

    earlier_tasklock(&host, "--name job -- true")
        .run()
        .expect_code(0);
}

/// A step is refused as overtaken if another run has had the lock since the pipeline's previous
/// step. A pipeline that has once finished (`--keep 0`) is exempt, so that it can be rerun as a
/// rollback.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_finished_pipeline_can_roll_back_after_a_run_of_an_earlier_version(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let step_with_keep = |keep| {
        let args = format!("--name job --step-of 4711 --keep {keep} -- true");
        host.tasklock(&args).run()
    };
    step_with_keep("0").expect_code(0);

    // This rollback stays unfinished. Only the record of the first finish keeps the pipeline from
    // being refused as overtaken.
    step_with_keep("1h").expect_code(0);
    let release = host.tasklock("release job --step-of 4711").run();
    release.expect_code(0);
    earlier_tasklock(&host, "--name job -- true")
        .run()
        .expect_code(0);

    step_with_keep("0").expect_code(0);
}
