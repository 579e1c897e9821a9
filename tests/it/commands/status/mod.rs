//! `tasklock status`.

mod late;
mod late_messages;
mod monitoring;
mod scheduler_zone;
mod sections;

use rstest::rstest;

use super::run_job_exiting_with;
use crate::support::{Cmd, Host, Job, LockFiles, Redis, Store};

#[rstest]
fn an_unknown_lock_is_free(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    let status = host.tasklock("status job other").run();

    status.expect_code(0).expect_exact_stdout(
        "job: free\n  no run is recorded\nother: free\n  no run is recorded\n",
    );
}

/// `status` exits with 75 if any of its locks is held.
#[rstest]
fn status_shows_the_holder_the_queue_the_last_run_and_skips(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "job", 3);
    let job = Job::start(host.tasklock("--name job --reason nightly"));
    host.tasklock("--name job -q true").run().expect_code(75);
    let _waiters = ["pod-7", "pod-8"].map(|pod| {
        host.tasklock(&format!("--name job --wait forever --holder {pod} true"))
            .start_waiting()
    });

    let status = host.tasklock("status other job").run();

    status
        .expect_code(75)
        .expect_silent()
        .expect_in_stdout("\n  last run: exit 3 after ")
        .expect_in_stdout("\n  no success is recorded")
        .expect_in_stdout("\n  skipped (held by ");

    let lines: Vec<_> = status.stdout.lines().collect();
    let process = format!(" pid {} (/bin/sh) since ", job.running.pid());
    assert_eq!(lines[0], "other: free");
    assert!(lines[2].starts_with("job: held by "), "{status}");
    assert!(lines[2].contains(&process), "{status}");
    assert!(lines[2].ends_with("reason: nightly"), "{status}");

    if store == Redis {
        for (line, waiter) in [(lines[3], "pod-7"), (lines[4], "pod-8")] {
            assert!(line.starts_with("  waiting for "), "{status}");
            assert!(line.contains(waiter), "{line}");
        }
    }
}

#[test]
fn status_shows_when_the_lease_of_a_token_expires() {
    let host = Host::new(Redis);
    // The extra seconds leave a busy machine time to run `status`.
    let acquire = host.tasklock("acquire job --ttl 30m59s");
    acquire.run().expect_code(0);

    host.tasklock("status job")
        .run()
        .expect_in_stdout(", lease expires in 30m");
}

#[test]
fn times_are_local_for_every_form_of_tz() {
    let host = Host::new(LockFiles);
    let _job = Job::start(host.tasklock("--name job"));
    let lock = host.tasklock("status --json job").run().json();
    let started_at = lock["holders"][0]["started_at"].as_str().unwrap();

    for (zone, equivalent) in [
        ("Asia/Tokyo", "Asia/Tokyo"),
        (":Asia/Tokyo", "Asia/Tokyo"),
        ("/usr/share/zoneinfo/Asia/Tokyo", "Asia/Tokyo"),
        ("posix/Asia/Tokyo", "Asia/Tokyo"),
        ("JST-9", "Asia/Tokyo"),
        ("CET-1CEST", "CET-1CEST,M3.2.0,M11.1.0"),
    ] {
        // date(1) prints the expected hour in two forms, because status adds the day after midnight.
        let date = Cmd::new("date")
            .env("TZ", equivalent)
            .args(["-d", started_at]);
        let expected = date.arg("+since %H:%nsince %F %H:").run().stdout;

        let status = host.tasklock("status job").env("TZ", zone).run();

        assert!(
            expected.lines().any(|hour| status.stdout.contains(hour)),
            "{zone}: {expected} {status}"
        );
    }
}

/// A failed last run is printed, but changes the exit code only with `--max-age`. A held lock is
/// normal, and shows only in the exit code 75.
#[test]
fn a_quiet_status_prints_only_what_is_wrong() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "good", 0);
    run_job_exiting_with(&host, "bad", 3);

    for args in ["status -q good", "status -q --max-age 12h good"] {
        host.tasklock(args)
            .run()
            .expect_code(0)
            .expect_silent()
            .expect_exact_stdout("");
    }

    let status = host.tasklock("status -q good bad").run();
    status.expect_code(0).expect_silent();
    assert!(
        status.stdout.starts_with("bad: free\n  last run: exit 3 "),
        "{status}"
    );
    host.tasklock("status --quiet --max-age 12h good bad")
        .run()
        .expect_code(1)
        .expect_silent()
        .expect_exact_stdout("WARNING: bad: no success is recorded, last run: exit 3\n");

    let _job = Job::start(host.tasklock("--name good"));
    host.tasklock("status -q good")
        .run()
        .expect_code(75)
        .expect_silent()
        .expect_exact_stdout("");
}

/// `TASKLOCK_QUIET` is meant for runs. With `-q`, `status` would print nothing about this healthy
/// lock.
#[test]
fn quiet_in_the_environment_does_not_silence_status() {
    let host = Host::new(LockFiles);
    run_job_exiting_with(&host, "job", 0);

    let status = host.tasklock("status job").env("TASKLOCK_QUIET", "1").run();

    status.expect_code(0).expect_silent();
    assert!(status.stdout.starts_with("job: free"), "{status}");
}
