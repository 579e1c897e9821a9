//! The history, statistics, saved output and notifications of a lock that two versions share.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::versions::Version::{Current, Earlier};
use super::versions::{Version, earlier_tasklock};
use crate::support::{Host, Job, LockFiles, Redis, Store};

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn both_versions_read_the_same_history_whichever_recorded_it(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    // Record a failed start, a timeout, a killed command, a crash, a success and a stopped job.
    version
        .command(&host, "--name job /no/such/program")
        .run()
        .expect_code(127);
    version
        .command(&host, "--name job --max-runtime 0.1 sleep 1000")
        .run()
        .expect_code(124);
    version.command(&host, "--name job").sh("kill -9 $$").run();
    let crashed = Job::start(version.command(&host, "--name job --ttl 4s"));
    crashed.running.signal(Signal::SIGKILL);
    crashed.wait();
    version
        .command(&host, "--name job --wait 1m true")
        .run()
        .expect_code(0);
    let stopped = Job::start(version.command(&host, "--name job --ttl 6s"));
    version.command(&host, "unlock job").run().expect_code(0);
    stopped.wait().expect_code(79);

    // The other version uses these records, and a holder's record, without a warning.
    version
        .other()
        .command(&host, "--name job true")
        .run()
        .expect_code(0);
    let _holder = Job::start(version.command(&host, "--name job --reason nightly"));
    version
        .other()
        .command(&host, "list")
        .run()
        .expect_code(0)
        .expect_silent();
    version
        .other()
        .command(&host, "status job")
        .run()
        .expect_code(75)
        .expect_silent();

    let outcomes_and_fences = |reader: Version| -> Vec<_> {
        let history = reader.command(&host, "history --json job").run();
        let history = history.expect_code(0).expect_silent().json();
        let runs = history["runs"].as_array().unwrap().iter();
        runs.map(|run| (run["outcome"].clone(), run["fence"].clone()))
            .collect()
    };
    let runs = outcomes_and_fences(Current);
    assert_eq!(runs.len(), 7, "{runs:?}");
    assert_eq!(outcomes_and_fences(Earlier), runs);
}

/// `status --min-hosts N` exits with 1 if fewer than N hosts have tried the lock within
/// `--max-age`.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn min_hosts_counts_the_hosts_of_both_versions(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    version
        .command(&host, "--name job --holder root@web1 true")
        .run()
        .expect_code(0);
    version
        .other()
        .command(&host, "--name job --holder root@web2 true")
        .run()
        .expect_code(0);

    host.tasklock("status --max-age 1h --min-hosts 2 job")
        .run()
        .expect_code(0);
    host.tasklock("status --max-age 1h --min-hosts 3 job")
        .run()
        .expect_code(1);
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn failures_in_a_row_include_the_runs_of_both_versions(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let failures_in_a_row = || host.client("observer").status().failures_in_a_row;

    for (version, failures) in [(Current, 1), (Earlier, 2), (Earlier, 3), (Current, 4)] {
        version
            .command(&host, "--name job false")
            .run()
            .expect_code(1);
        assert_eq!(failures_in_a_row(), failures);
    }

    earlier_tasklock(&host, "--name job true")
        .run()
        .expect_code(0);
    assert_eq!(failures_in_a_row(), 0);
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn either_version_shows_the_output_that_the_other_has_saved(
    #[values(LockFiles, Redis)] store: Store,
    #[values(Earlier, Current)] version: Version,
) {
    let host = Host::new(store);

    version
        .command(&host, "--name job --record-output")
        .sh("echo disk full >&2; exit 3")
        .run()
        .expect_code(3);

    version
        .other()
        .command(&host, "logs job")
        .run()
        .expect_code(0)
        .expect_in_stdout("disk full");
}

/// The current version stores a reservation
/// (which skips a run with 75), a sequence number (which refuses a lower one with 79), and saved
/// output.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn other_options_leave_the_records_of_an_earlier_version_intact(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let migrate = || earlier_tasklock(&host, "--name job --once-key v1 -- true").run();
    let first_run = || {
        let history = earlier_tasklock(&host, "history --json job").run();
        history.expect_silent().json()["runs"][0].clone()
    };
    migrate().expect_code(0);
    let recorded = first_run();
    assert_eq!(recorded["outcome"], "ran");

    for (args, code) in [
        ("--name job --sequence 5 --step-of 4711 -- true", 0),
        ("--name job -- true", 75),
        ("release job --step-of 4711", 0),
        ("--name job --sequence 4 -- true", 79),
        ("--name job --notify true -- false", 1),
        ("--name job --record-output -- cat /no/such/file", 1),
        ("stats job", 0),
    ] {
        host.tasklock(args).run().expect_code(code);
    }

    assert_eq!(first_run(), recorded);
    migrate().expect_code(75);

    // The earlier version must not mistake any new file or key for a lock.
    let list = earlier_tasklock(&host, "list --json").run();
    list.expect_code(0).expect_silent();
    assert_eq!(list.stdout.lines().count(), 1, "{list}");
}

/// A crashed run can't notify anyone, so the next run calls its own `--notify` hook, even if it
/// succeeds. `TASKLOCK_FAILURES` counts the failures in a row.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_hook_reports_the_crashes_and_failures_of_an_earlier_version(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let run_with_hook = |command| {
        let run = host.tasklock("--name job --wait 1m --notify");
        let run = run.args(["echo $TASKLOCK_FAILURES >> failures", command]);
        run.run()
    };

    let crashed = Job::start(earlier_tasklock(&host, "--name job --ttl 4s"));
    crashed.running.signal(Signal::SIGKILL);
    crashed.wait();
    run_with_hook("true").expect_code(0);
    assert_eq!(host.work.read("failures"), "1\n");

    earlier_tasklock(&host, "--name job -- false")
        .run()
        .expect_code(1);
    run_with_hook("false").expect_code(1);
    assert_eq!(host.work.read("failures"), "1\n2\n");
}

#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn the_statistics_and_the_history_cover_the_runs_of_both_versions(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(earlier_tasklock(&host, "--name job"));
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();
    earlier_tasklock(&host, "--name job -- true")
        .run()
        .expect_code(75);
    holder.succeed();
    waiter.wait().expect_code(0);
    let waited = host
        .tasklock("history --json job")
        .run()
        .expect_silent()
        .json()["runs"][1]["waited_ms"]
        .clone();
    assert!(waited.as_u64().is_some_and(|ms| ms > 0), "{waited}");

    earlier_tasklock(&host, "--name job -- false")
        .run()
        .expect_code(1);

    // Only the second of the three runs was the current version's.
    let history = host
        .tasklock("history --json job")
        .run()
        .expect_silent()
        .json();
    let waits = [0, 1, 2].map(|run| history["runs"][run]["waited_ms"].clone());
    assert_eq!(waits[1], waited);
    assert!(waits.iter().all(|wait| wait.is_u64()), "{history}");

    let stats = host
        .tasklock("stats --json job")
        .run()
        .expect_silent()
        .json();
    assert_eq!(stats["runs"], 3);
    assert_eq!(stats["failures"], 1);
    assert_eq!(stats["skips"], 1);
    assert!(stats["max_waited_ms"].as_u64() >= waited.as_u64());
}

/// web1 is skipped because the lock is reserved for pipeline 4711. `participants` lists the hosts
/// that have tried the lock, and the earlier version must keep web1's entry when it adds web2.
#[rstest]
#[ignore = "needs an earlier release: tests/release-checks"]
fn a_run_of_an_earlier_version_keeps_the_reason_why_another_host_was_skipped(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    for (args, code) in [
        ("--name job --step-of 4711 --keep 1h -- true", 0),
        ("--name job --holder root@web1 -- true", 75),
        ("release job --step-of 4711", 0),
    ] {
        host.tasklock(args).run().expect_code(code);
    }

    let other_host = earlier_tasklock(&host, "--name job --holder root@web2 -- true");
    other_host.run().expect_code(0);

    let status = host
        .tasklock("status --json job")
        .run()
        .expect_silent()
        .json();
    let participants = status["participants"].as_array().unwrap();
    let skipped = participants
        .iter()
        .find(|entry| entry["who"] == "root@web1");
    assert_eq!(skipped.unwrap()["reserved_for"], "4711", "{status}");
}
