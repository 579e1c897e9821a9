//! The recipe for a timer or a CronJob that isn't daily. Each run stands for a host, or for a scheduler's retry.

use rstest::rstest;

use crate::recipes::manual::block;
use crate::recipes::shell::{bash, log_lines, stub};
use crate::recipes::surroundings::Surroundings;
use crate::support::rights::needs;
use crate::support::{Host, LockFiles, Redis, Store, wait_until};

/// The job is due every 15 minutes in Berlin, and its runs wait for up to ten minutes.
fn recipe(store: Store) -> String {
    let recipe = block("docs/other-schedulers.md", "Once for each due time");
    match store {
        LockFiles => recipe.replace("--require-redis", ""),
        _ => recipe,
    }
}

/// A host on which the job logs its run, and exits with `$CODE`.
fn host_with_job(store: Store) -> Host {
    let host = Host::with_clock(store);
    stub(&host, "poll.sh", "echo ran >>log; exit $CODE");
    host
}

/// Starts the recipe at a `time` in UTC, with a job that exits with `job_code`. Returns the exit code, and
/// whether the job ran.
fn start_at(host: &Host, recipe: &str, time: &str, job_code: u8) -> (i32, bool) {
    host.clock().set(&format!("2019-{time}Z"));
    let runs_before = log_lines(host);

    let run = bash(host, recipe).env("CODE", job_code.to_string()).run();
    (run.code.unwrap(), log_lines(host) > runs_before)
}

const RAN: (i32, bool) = (0, true);
const FAILED: (i32, bool) = (3, true);
const SKIPPED: (i32, bool) = (0, false);

#[rstest]
fn the_schedulers_retries_run_until_the_job_succeeds(#[values(LockFiles, Redis)] store: Store) {
    needs!(SettableClock);
    let host = host_with_job(store);
    let start = |time, job_code| start_at(&host, &recipe(store), time, job_code);

    assert_eq!(start("01-07T09:00:00", 3), FAILED);
    assert_eq!(start("01-07T09:00:10", 3), FAILED);
    assert_eq!(start("01-07T09:00:30", 3), FAILED);
    assert_eq!(start("01-07T09:01:10", 0), RAN);
    assert_eq!(start("01-07T09:02:30", 3), SKIPPED);
    assert_eq!(start("01-07T09:15:00", 3), FAILED);
}

#[rstest]
fn a_waiting_host_retries_a_failed_job_and_the_next_one_skips_it(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = Host::with_clock(store);
    host.clock().set("2019-01-07T09:00Z");
    let mut exit_code = host.work.gate("gate");
    stub(
        &host,
        "poll.sh",
        "echo ran >>log; read code <gate; exit $code",
    );

    let first = bash(&host, &recipe(store)).start();
    wait_until!(log_lines(&host) == 1);
    let second = bash(&host, &recipe(store)).start_waiting();
    let third = bash(&host, &recipe(store)).start_waiting();
    exit_code.send("3");
    first.wait().expect_code(3);
    exit_code.send("0");

    second.wait().expect_code(0);
    third.wait().expect_code(0).expect_in_stderr("is done");
    assert_eq!(log_lines(&host), 2);
}

#[rstest]
fn a_late_host_neither_repeats_the_job_nor_costs_the_next_run(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = host_with_job(store);
    let start = |time| start_at(&host, &recipe(store), time, 0);

    assert_eq!(start("01-07T09:00"), RAN);
    assert_eq!(start("01-07T09:11"), SKIPPED);

    // For 09:15, the late host is the only one.
    assert_eq!(start("01-07T09:26"), RAN);
    assert_eq!(start("01-07T09:30"), RAN);
}

/// The job is due on Mondays at 00:00 in Berlin, which is Sunday at 23:00 in UTC.
#[rstest]
fn a_host_that_catches_up_runs_only_a_job_that_was_missed(
    #[values(LockFiles, Redis)] store: Store,
) {
    needs!(SettableClock);
    let host = host_with_job(store);
    let weekly = recipe(store).replace("*/15 * * * *", "0 0 * * 1");
    let start = |time| start_at(&host, &weekly, time, 0);

    assert_eq!(start("01-06T23:00"), RAN);
    assert_eq!(start("01-12T08:00"), SKIPPED);

    // In the next week, all hosts are down until Friday.
    assert_eq!(start("01-18T08:00"), RAN);
    assert_eq!(start("01-18T08:05"), SKIPPED);
    assert_eq!(start("01-20T23:00"), RAN);
}

#[rstest]
fn the_job_runs_once_whatever_is_around_it(
    #[values(Surroundings::InAnotherRun, Surroundings::SkipsSucceed)] surroundings: Surroundings,
) {
    needs!(SettableClock);
    let host = host_with_job(Redis);
    host.clock().set("2019-01-07T09:00Z");

    for (job_code, code) in [("3", 3), ("0", 0), ("3", 0)] {
        let run = surroundings.bash(&host, &recipe(Redis));
        run.env("CODE", job_code).run().expect_code(code);
    }
    assert_eq!(log_lines(&host), 2);
}

#[rstest]
fn an_empty_variable_in_place_of_the_schedule_runs_nothing(
    #[values("$EMPTY", "\"$EMPTY\"")] schedule: &str,
) {
    let host = Host::new(Redis);
    stub(&host, "poll.sh", "echo ran");
    let recipe = recipe(Redis).replace("'*/15 * * * * Europe/Berlin'", schedule);

    bash(&host, &recipe).run().expect_error(64, "--schedule");
}
