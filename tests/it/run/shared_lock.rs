//! Different jobs, or the steps of a pipeline, that use the same lock name.

use std::time::Duration;

use jiff::Timestamp;
use rstest::rstest;
use tasklock::model::limits::HISTORY_MAX;

use crate::support::rights::needs;
use crate::support::store::exit;
use crate::support::{Finished, Host, Job, LockFiles, Redis, Store};

/// A quiet run of the lock `job`, whose hook appends its events to the file `sent`. In `args`, NIGHTLY
/// stands for a `--once-since` whose period began an hour ago.
fn run(host: &Host, args: &str) -> Finished {
    let since = (Timestamp::now() - Duration::from_hours(1)).strftime("%H:%M");
    let args = args.replace("NIGHTLY", &format!("--once-since {since}"));

    host.tasklock(&format!("-q --name job {args}"))
        .env("TZ", "UTC")
        .env("TASKLOCK_NOTIFY", "echo $TASKLOCK_EVENT >>sent")
        .run()
}

#[rstest]
#[case::deployment("--sequence shop:1")]
#[case::reader("--slots 100")]
#[case::pipeline("--step-of 1 --keep 0")]
fn a_skip_for_the_success_of_another_program_is_not_quiet(
    #[case] options: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run(&host, &format!("{options} true")).expect_code(0);

    for (option, code) in [("", 75), ("--ok-if-done", 0), ("--dry-run", 75)] {
        run(&host, &format!("NIGHTLY {option} echo ran"))
            .expect_code(code)
            .expect_exact_stdout("")
            .expect_in_stderr("another program (true)")
            .expect_in_stderr("its own --name");
    }
    assert_eq!(host.work.read("sent"), "");
}

#[rstest]
fn the_success_of_an_earlier_night_does_not_hide_another_program(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().shift(-24 * 3600);
    run(&host, "NIGHTLY echo ran").expect_code(0);

    host.clock().shift(0);
    run(&host, "true").expect_code(0);

    run(&host, "NIGHTLY echo ran").expect_error(75, "another program (true)");
}

#[rstest]
#[case::by_hand(&["/bin/echo"], "NIGHTLY")]
#[case::by_hand_before_a_deployment(&["echo", "true"], "NIGHTLY")]
#[case::other_host_before_a_deployment(&["NIGHTLY pwd", "true"], "NIGHTLY")]
#[case::both_are_steps(&["--step-of 1 --keep 0 true"], "NIGHTLY --step-of 2")]
#[case::retried_first_step(&["--step-of 1 --once-key v1 true"], "--step-of 1 --once-key v1")]
#[case::retried_last_step(
    &["--step-of 1 true", "--step-of 1 --keep 0 --once-key v1 true"],
    "--step-of 1 --keep 0 --once-key v1"
)]
fn a_skip_for_the_same_job_is_quiet(
    #[case] earlier_runs: &[&str],
    #[case] options: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    for args in earlier_runs {
        run(&host, args).expect_code(0);
    }

    let skipped = run(&host, &format!("{options} --ok-if-done echo ran"));

    skipped
        .expect_code(0)
        .expect_exact_stdout("")
        .expect_silent();
    assert_eq!(host.work.read("sent"), "");
}

#[rstest]
fn a_skip_is_quiet_if_the_success_has_left_the_history(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run(&host, "true").expect_code(0);
    for _ in 0..HISTORY_MAX {
        host.client("other").run_job(exit(1));
    }

    run(&host, "NIGHTLY echo ran")
        .expect_code(75)
        .expect_silent();
}

/// In the second pipeline, even the first step is skipped.
#[rstest]
fn a_last_step_reports_that_an_earlier_step_has_used_its_key(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);

    for pipeline in 1..=2 {
        let step = format!("--step-of {pipeline} --once-key v1 --ok-if-done");
        run(&host, &format!("{step} true"))
            .expect_code(0)
            .expect_silent();

        run(&host, &format!("{step} --keep 0 echo ran"))
            .expect_error(75, "the same --once-key as an earlier step");
        assert_eq!(host.work.read("sent"), "misconfigured\n".repeat(pipeline));
    }

    run(&host, "--step-of 2 --keep 0 echo ran").expect_exact_stdout("ran\n");
}

/// The program of a [`Job`] is /bin/sh.
#[rstest]
#[case("sh -c true", "yes")]
#[case("true", "no")]
fn a_waiter_retries_a_job_if_its_program_has_the_same_file_name(
    #[case] command: &str,
    #[case] retry: &str,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let options = "--name job --once-per 1d --wait 1h";
    let job = Job::start(
        host.tasklock(options)
            .args(["--notify", "echo $TASKLOCK_RETRY >sent"]),
    );
    let waiter = host.tasklock(&format!("{options} -- {command}")).start();
    host.wait_for_waiters("job", 1);

    job.exit_with(1).expect_code(1);

    assert_eq!(host.work.wait_for_line("sent"), retry);
    waiter.wait().expect_code(0);
}
