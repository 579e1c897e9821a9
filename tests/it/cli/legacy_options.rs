//! Options that the manual doesn't describe, but that scripts may still contain.

use rstest::rstest;

use crate::support::{Host, Job, LockFiles, Redis, Store};

/// The manual doesn't describe these forms, but scripts for earlier releases may contain them.
#[rstest]
fn a_legacy_option_is_accepted_silently(
    #[values("--once-attempts 5 --once-per 1h", "--history 0", "--wait infinity")] options: &str,
) {
    let host = Host::new(LockFiles);

    host.tasklock(&format!("--name job {options} true"))
        .run()
        .expect_code(0)
        .expect_silent();
}

#[test]
fn a_report_can_go_to_a_file_descriptor() {
    let host = Host::new(LockFiles);

    let run = host
        .shell("tasklock --name job --report fd:3 true 3>&1")
        .run();

    run.expect_silent();
    assert!(
        run.stdout.starts_with(r#"{"name":"job","outcome":"ran""#),
        "{run}"
    );
}

/// The manual doesn't describe these settings, but files for earlier releases may contain them.
/// `report = 'fd:1'` writes the run's JSON report to standard output.
#[test]
fn legacy_keys_are_accepted_but_not_advertised_by_config() {
    let host = Host::new(LockFiles);
    let settings = "history = 5
        wait = 'infinity'
        lost-exit-code = 9
        [lock.job]
        once-attempts = 5
        report = 'fd:1'";
    host.work.write("config.toml", settings);

    host.tasklock("--name job --config config.toml true")
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout("\"outcome\":\"ran\"");
    host.tasklock("config")
        .run()
        .expect_code(0)
        .expect_not_printed("lost-exit-code");
}

/// `unlock` is another name for `stop`, and `--lost-exit-code` replaces the 79 of a stopped run.
#[test]
fn unlock_no_wait_stops_a_run_which_exits_with_its_lost_exit_code() {
    let host = Host::new(LockFiles);
    let job = Job::start(host.tasklock("--name job --lost-exit-code 9"));

    host.tasklock("unlock --no-wait job")
        .run()
        .expect_code(0)
        .expect_silent();

    job.wait()
        .expect_code(9)
        .expect_in_stderr("asked this run to stop");
}

#[test]
fn history_limit_applies_to_json() {
    let host = Host::new(LockFiles);
    for _ in 0..2 {
        host.tasklock("--name job true").run().expect_code(0);
    }

    let history = host.tasklock("history --limit 1 --json job").run().json();

    assert_eq!(history["runs"].as_array().unwrap().len(), 1, "{history}");
}

#[rstest]
fn a_failing_job_is_tried_as_often_as_once_attempts_says(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let failing_job = "--name job --once-per 1h --once-attempts 3 false";

    for _ in 0..3 {
        host.tasklock(failing_job).run().expect_code(1);
    }
    host.tasklock(failing_job).run().expect_code(75);
}
