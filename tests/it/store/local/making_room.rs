//! What tasklock gives up to make room on a full disk, and what it keeps.

use std::fs::{self, File};
use std::io::Write;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{FullDisk, url};
use crate::support::rights::needs;
use crate::support::{Host, Job};

/// A small disk with room left, and a host that keeps its locks there.
fn small_disk() -> (FullDisk, Host) {
    let disk = FullDisk::new(&["once"]);
    fs::remove_file(disk.0.file("rest")).unwrap();
    let host = Host::with_url(&url(&disk.0));
    (disk, host)
}

fn fill(disk: &FullDisk) {
    let file = File::options()
        .create(true)
        .append(true)
        .open(disk.0.file("rest"));
    file.unwrap().write_all(&vec![0; 65 * 1024]).unwrap_err();
}

#[test]
fn an_overtaken_pipeline_stays_overtaken() {
    needs!(Root, Namespaces);
    let (disk, host) = small_disk();
    let run = |args| host.tasklock(args).run();
    run("--name prod --step-of old false").expect_code(1);
    run("--name prod --step-of new --keep 0 true").expect_code(0);
    run("--name idle --step-of finished --keep 0 true").expect_code(0);

    fill(&disk);
    let other = run("--name other true");

    other.expect_code(0).expect_in_stderr("history of \"idle\"");
    run("--name prod --step-of old true").expect_code(79);
}

#[test]
fn a_crash_is_still_reported() {
    needs!(Root, Namespaces);
    let (disk, host) = small_disk();
    let job = Job::start(host.tasklock("--name job"));
    job.running.signal(Signal::SIGKILL);
    host.wait_until_free("job");

    fill(&disk);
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
fn saved_output_goes_before_any_history() {
    needs!(Root, Namespaces);
    let (disk, host) = small_disk();
    host.tasklock("--name noisy --record-output")
        .sh("echo oops; false")
        .run()
        .expect_code(1);
    let output = disk.0.file("noisy.tasklock-failed");
    assert!(output.exists());

    // Five runs need a second page, but not a third.
    for _ in 0..5 {
        host.tasklock("--name job true").run().expect_code(0);
        fill(&disk);
    }

    assert!(!output.exists());
    let history = host.tasklock("history --json job").run().json();
    assert_eq!(history["runs"].as_array().unwrap().len(), 5);
}

/// The length of the reason decides where in a page the state file ends.
#[rstest]
fn an_existing_lock_keeps_working_and_counting_its_failures(
    #[values(50, 75, 100, 200)] length: usize,
) {
    needs!(Root, Namespaces);
    let (disk, host) = small_disk();
    let reason = "x".repeat(length);

    for number in 0..60 {
        if number >= 12 {
            fill(&disk);
        }
        let args = format!("--name job --holder pod-{number} --reason {reason} false");
        host.tasklock(&args).run().expect_code(1).expect_silent();
    }

    let stats = host.tasklock("stats --json job").run().json();
    assert_eq!(stats["failures_in_a_row"], 60);
}
