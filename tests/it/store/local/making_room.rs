//! What tasklock gives up to make room on a full disk, and what it keeps.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{SmallDisk, history_length};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles};

#[test]
fn making_room_spares_the_record_of_an_overtaken_pipeline() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    let run = |args| host.tasklock(args).run();
    run("--name prod --step-of old false").expect_code(1);
    run("--name prod --step-of new --keep 0 true").expect_code(0);
    run("--name idle --step-of finished --keep 0 true").expect_code(0);

    disk.fill();
    let other = run("--name other true");

    other.expect_code(0).expect_in_stderr("history of \"idle\"");
    run("--name prod --step-of old true").expect_code(79);
}

#[test]
fn making_room_spares_the_record_of_an_unreported_crash() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    let job = Job::start(host.tasklock("--name job"));
    job.running.signal(Signal::SIGKILL);
    host.wait_until_free("job");

    disk.fill();
    let other = host
        .tasklock("--name other --store-timeout 100ms true")
        .run();

    other.expect_code(69);
    let next = host.tasklock("--name job --notify");
    next.args(["echo $TASKLOCK_EVENT >event", "true"])
        .run()
        .expect_code(0);
    assert_eq!(host.work.wait_for_line("event"), "crashed");
}

#[test]
fn saved_output_is_deleted_before_any_history() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    host.tasklock("--name noisy --record-output")
        .sh("echo oops; false")
        .run()
        .expect_code(1);
    let output = host.locks.file("noisy.tasklock-failed");
    assert!(output.exists());

    // Five runs need a second page, but not a third.
    for _ in 0..5 {
        host.tasklock("--name job true").run().expect_code(0);
        disk.fill();
    }

    assert!(!output.exists());
    assert_eq!(history_length(&host, "job"), 5);
}

/// The length of the reason decides where in a page the state file ends.
#[rstest]
fn an_existing_lock_keeps_working_and_counting_its_failures(
    #[values(50, 75, 100, 200)] length: usize,
) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    let reason = "x".repeat(length);

    // The disk is kept full from the thirteenth run on, while new holder names make the state grow.
    for number in 0..60 {
        if number >= 12 {
            disk.fill();
        }
        let args = format!("--name job --holder pod-{number} --reason {reason} false");
        host.tasklock(&args).run().expect_code(1).expect_silent();
    }

    let stats = host.tasklock("stats --json job").run().json();
    assert_eq!(stats["failures_in_a_row"], 60);
}
