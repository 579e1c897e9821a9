//! What tasklock gives up to make room on a full disk, and what it keeps.

use std::fs;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{SmallDisk, expect_run_skipped, expect_run_succeeds, history_length, set_age_in_days};
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles};

/// On a full disk, a run deletes the records of idle locks. Pipeline "old" is unfinished, and "new"
/// has held its lock since, so further steps of "old" must be refused with 79. The records of
/// "prod" are needed for that, whereas `--keep 0` has finished the only pipeline of "idle".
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

/// A run that finds no room leaves an empty state file behind, which the next run deletes.
#[rstest]
#[case::alone(false, 69)]
#[case::before_a_history(true, 0)]
#[ignore = "slow"]
fn an_empty_state_file_does_not_count_as_a_deleted_history(
    #[case] has_idle_lock: bool,
    #[case] code: i32,
) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    if has_idle_lock {
        host.tasklock("--name idle true").run().expect_code(0);
    }
    disk.fill();
    set_age_in_days(&host.locks.write("empty.tasklock", ""), 1);

    let run = host.tasklock("--name job --store-timeout 500ms true").run();

    run.expect_code(code).expect_not_printed("\"\"");
    assert_eq!(
        run.stderr.contains("deleted the history of \"idle\", "),
        has_idle_lock,
        "{run}"
    );
}

/// On a full disk, a run deletes the records of idle locks, but not a crash that the lock's next
/// run has yet to report. "other" therefore finds no room, and exits with 69.
#[test]
#[ignore = "slow"]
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

/// When the state file of "job" has to grow on a full disk, tasklock makes room by deleting another
/// lock's saved output.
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

/// On a full disk, tasklock shortens a lock's history to make room, which must not reset the count
/// of failures. The length of `--reason` varies where in a disk page the state file ends, and so
/// which write runs out of space.
#[rstest]
#[ignore = "slow"]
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

/// The disk starts out with the records of one lock, "once". They can't be deleted to make room,
/// because they include a `--once-key`.
#[test]
#[ignore = "slow"]
fn on_a_full_disk_known_locks_still_work_and_new_ones_are_refused() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    disk.fill();

    let new = host.tasklock("--name new --store-timeout 1s");
    let run = new.sh("echo ran").run();
    run.expect_code(69)
        .expect_exact_stdout("")
        .expect_in_stderr("new.tasklock: no space left on device");
    let doctor = host.tasklock("doctor").run();
    doctor
        .expect_code(1)
        .expect_in_stdout("no space is left in ");

    // The lock "once" has run before the disk was full, and its states fit into the page that it has.
    for _ in 0..20 {
        expect_run_succeeds(&host, "once");
    }
}

/// A run that finds the disk full deletes the state file of the oldest idle lock, and warns. The
/// disk starts out with a success of the lock "once" with `--once-key v1`.
#[test]
fn a_full_disk_costs_only_the_oldest_locks_their_records() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let _disk = SmallDisk::mount(&host);
    let job = Job::start(host.tasklock("--name held"));

    // Each state file takes a page, and another program leaves 8 of the disk's 16 pages.
    host.locks.write("filler", [0; 32 * 1024]);
    let mut deleted = Vec::new();
    for number in 0..12 {
        let run = host.tasklock(&format!("--name job-{number} -q"));
        let finished = run.arg("true").run();
        finished.expect_code(0);

        // A run that has warned also reports its job's result.
        let lines = finished
            .stderr
            .lines()
            .filter(|line| !line.contains(" succeeded after "));
        deleted.extend(lines.map(str::to_owned));
    }

    for (number, line) in deleted.iter().enumerate() {
        let name = format!(": deleted the history of \"job-{number}\", including the last ");
        assert!(line.contains(&name), "{deleted:?}");
    }
    assert!((5..10).contains(&deleted.len()), "{deleted:?}");

    // doctor's test lock deletes nothing.
    let files = || fs::read_dir(host.locks.path()).unwrap().count();
    let before = files();
    let doctor = host.tasklock("doctor").run();
    doctor
        .expect_code(1)
        .expect_in_stdout("no space is left in ");
    assert_eq!(files(), before);

    // The disk's oldest lock was spared because of its --once-key, and so was the held lock.
    let done = host.tasklock("--name once --once-key v1");
    done.sh("echo ran")
        .run()
        .expect_code(75)
        .expect_exact_stdout("");

    expect_run_skipped(&host, "held", "is held by");
    job.succeed();
    assert!(
        host.locks.file("job-0.lock").exists(),
        "flock(1) may wait for it"
    );
}

/// To make room, tasklock cuts histories down to ten runs before it deletes any lock's state file.
#[test]
fn on_a_full_disk_long_histories_are_shortened_first() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    for name in ["short", "long"] {
        expect_run_succeeds(&host, name);
    }

    // Repeating the state file gives the lock a history of 40 runs.
    let run = host.locks.read("long.tasklock");
    host.locks.write("long.tasklock", run.repeat(40));
    disk.fill();

    let new = host.tasklock("--name new true").run();
    new.expect_code(0).expect_in_stderr("no space is left in ");
    assert!(
        new.stderr.ends_with(": shortened older histories\n"),
        "{new}"
    );

    for (name, runs) in [("short", 1), ("long", 10), ("new", 1)] {
        assert_eq!(history_length(&host, name), runs, "{name}");
    }
}

/// On a full disk, a run deletes other locks' state files to make room. A write that fails because
/// of `ulimit -f` must not cause that, since more room wouldn't help.
#[test]
#[ignore = "slow"]
fn a_file_size_limit_costs_no_other_lock_its_history() {
    let host = Host::new(LockFiles);
    expect_run_succeeds(&host, "other");

    let limited = host
        .shell("ulimit -f 0; exec tasklock --name job true")
        .run();

    assert_ne!(limited.code, Some(0), "{limited}");
    assert!(host.locks.file("other.tasklock").exists());
}

/// The disk has 256 pages, of which the reserve is 64. `old-0` is the oldest of the `count` other
/// locks, which take a page each, and another program takes `foreign_pages`.
#[rstest]
#[case::enough_room("", 180, 0, 0)]
#[case::many_names("", 200, 0, 11)]
#[case::filled_by_another_program("", 100, 100, 0)]
#[case::all_needed("--once-key v1", 200, 0, 0)]
fn a_new_lock_leaves_room_for_other_programs(
    #[case] options: &str,
    #[case] count: u64,
    #[case] foreign_pages: usize,
    #[case] deleted: u64,
) {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let _disk = SmallDisk::mount_with_size(&host, "1m");
    host.locks.write("filler", vec![0; foreign_pages * 4096]);
    host.tasklock(&format!("--name old-0 {options} true"))
        .run()
        .expect_code(0);
    let state = host.locks.read("old-0.tasklock");
    let paths =
        Vec::from_iter((0..count).map(|number| host.locks.file(&format!("old-{number}.tasklock"))));
    for (number, path) in (0..).zip(&paths) {
        fs::write(path, &state).unwrap();
        set_age_in_days(path, count - number);
    }

    host.tasklock("-q --name new true")
        .run()
        .expect_code(0)
        .expect_silent();

    for (number, path) in (0..).zip(&paths) {
        assert_eq!(path.exists(), number >= deleted, "old-{number}");
    }
}

#[test]
fn the_reserve_comes_out_of_long_histories_before_a_lock_loses_its_last_success() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let _disk = SmallDisk::mount_with_size(&host, "1m");
    for name in ["short", "long"] {
        expect_run_succeeds(&host, name);
    }
    let run = host.locks.read("long.tasklock");
    host.locks
        .write("long.tasklock", run.repeat(800 * 1024 / run.len()));

    let new = host.tasklock("--name new true").run();

    new.expect_code(0)
        .expect_warning("little space is left in ");
    assert_eq!(history_length(&host, "short"), 1);
    assert_eq!(history_length(&host, "long"), 10);
}

#[test]
fn making_room_deletes_a_failed_lock_last() {
    needs!(Root, Namespaces);
    let host = Host::new(LockFiles);
    let disk = SmallDisk::mount(&host);
    host.tasklock("--name failed false").run().expect_code(1);
    expect_run_succeeds(&host, "healthy");
    disk.fill();

    // A schedule keeps each new lock from being deleted in its turn.
    for deleted in ["healthy", "failed"] {
        let new = host
            .tasklock(&format!("--name after-{deleted} --schedule 1d true"))
            .run();
        new.expect_code(0)
            .expect_in_stderr(&format!("history of \"{deleted}\""));
    }
}
