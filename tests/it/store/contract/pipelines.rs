//! `--step-of` and `--keep`: no other run gets the lock between the steps of a pipeline.

use nix::sys::signal::Signal;
use rstest::rstest;
use tasklock::model::limits::HISTORY_MAX;

use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// Runs `true` under the lock `job` with these options, and expects no message.
#[track_caller]
fn run_job_successfully(host: &Host, options: &str) {
    host.tasklock(&format!("--name job {options} -- true"))
        .run()
        .expect_code(0)
        .expect_silent();
}

/// A successful step reserves the lock for its pipeline (`--step-of`) for the time given by `--keep`.
/// The last step has `--keep 0`, which frees the lock.
#[rstest]
fn only_the_next_step_gets_a_reserved_lock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1h");
    let other_runs = ["", "--slots 3", "--step-of 4712 --keep 0"];
    let waiters = other_runs.map(|options| {
        host.tasklock(&format!("--name job --wait 1h {options} -- true"))
            .start_waiting()
    });

    for options in other_runs {
        host.tasklock(&format!("--name job {options} -- echo ran"))
            .run()
            .expect_code(75)
            .expect_exact_stdout("")
            .expect_in_stderr(" is reserved for the next step of 4711 until ");
    }

    run_job_successfully(&host, "--step-of 4711 --keep 1h");
    run_job_successfully(&host, "--step-of 4711 --keep 0");
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
}

/// Only a successful step reserves the lock for `--keep`. However a step fails, it frees the lock.
#[rstest]
#[ignore = "slow"]
fn a_failed_step_frees_the_lock_and_can_be_retried_until_another_run_starts(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let step = || host.tasklock("--name job --step-of 4711 --keep 1h --ttl 6s");
    run_job_successfully(&host, "--step-of 4711 --keep 1h");

    step().arg("false").run().expect_code(1);
    host.expect_free("job");

    let cancelled = Job::start(step());
    cancelled.running.signal(Signal::SIGTERM);
    cancelled.wait().expect_signal(Signal::SIGTERM);
    host.expect_free("job");

    step()
        .args(["--max-runtime", "0.1", "sleep", "1000"])
        .run()
        .expect_code(124);
    host.expect_free("job");

    step().arg("/no/such/program").run().expect_code(127);
    host.expect_free("job");

    let killed = Job::start(step());
    killed.running.signal(Signal::SIGKILL);
    killed.wait();
    host.wait_until_free("job");
    host.expect_free("job");

    run_job_successfully(&host, "--step-of 4711 --keep 1h");

    // After another run, a retry is refused, because it would overwrite a newer deployment.
    step().arg("false").run().expect_code(1);
    host.tasklock("--name job -- true").run().expect_code(0);
    step().arg("true").run().expect_code(79);
}

/// A successful step reserves the lock for `--keep`. In the history, an expired reservation must not
/// look like a run that vanished, so all four runs have the outcome "ran".
#[rstest]
#[ignore = "slow"]
fn a_reservation_expires_without_counting_as_a_crash(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    run_job_successfully(&host, "--step-of 4711 --keep 2s");
    host.tasklock("--name job --wait 1m -- true")
        .run()
        .expect_code(0);

    // A late step may still run if no other run has taken the lock in the meantime.
    run_job_successfully(&host, "--step-of 4712 --keep 1s");
    host.wait_until_free("job");
    run_job_successfully(&host, "--step-of 4712 --keep 0");

    let history = host.tasklock("history --json job").run().json();
    let runs = history["runs"].as_array().unwrap();
    let outcomes: Vec<_> = runs.iter().map(|run| &run["outcome"]).collect();
    assert_eq!(outcomes, ["ran"; 4], "{history}");
}

/// A pipeline is overtaken if another run gets the lock between two of its steps. Its remaining steps
/// then exit with 79 without running, because they would overwrite a newer deployment.
#[rstest]
#[ignore = "slow"]
fn a_step_is_refused_once_another_run_has_overtaken_its_pipeline(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let expect_step_refused = |options: &str| {
        host.tasklock(&format!("--name job --step-of 4711 {options} -- echo ran"))
            .run()
            .expect_code(79)
            .expect_exact_stdout("")
            .expect_in_stderr("(/bin/sh, step of v5) has held ")
            .expect_in_stderr(" since the last step ")
            .expect_in_stderr("reason: hotfix");
    };

    // The hotfix gets the lock when the reservation expires.
    run_job_successfully(&host, "--step-of 4711 --keep 1s");
    let hotfix =
        Job::start(host.tasklock("--name job --wait 1m --step-of v5 --keep 0 --reason hotfix"));
    expect_step_refused("-q");
    expect_step_refused("--wait 1h");

    hotfix.succeed();
    expect_step_refused("--wait 1h");
    expect_step_refused("");

    let report = host
        .tasklock("--name job --step-of 4711 --report /dev/stdout -- echo ran")
        .run()
        .json();
    assert_eq!(report["outcome"], "skipped");
    assert_eq!(report["cause"], "overtaken");

    // A new pipeline isn't affected.
    run_job_successfully(&host, "--step-of 4712 --keep 0");
}

/// If another run gets the lock between two steps of a pipeline, the later step is refused with 79.
/// Here, so many runs follow that the history no longer includes the first step.
#[rstest]
#[ignore = "slow"]
fn an_overtaken_step_is_refused_even_after_its_pipeline_has_left_the_history(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1s");

    for number in 0..=HISTORY_MAX {
        let mut run = host.client(&format!("host-{number}"));
        run.wait_for_grant();
        run.finish(SUCCEEDED);
    }

    host.tasklock("--name job --step-of 4711 -- true")
        .run()
        .expect_code(79)
        .expect_in_stderr("host-100 pid 42 (./job.sh) has held ");
}

/// The hung step loses the lock and exits with 79. Its retry may run, because no run from outside the
/// pipeline has had the lock in between.
#[rstest]
fn a_pipeline_can_continue_after_a_forced_unlock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1h");
    let hung = Job::start(host.tasklock("--name job --step-of 4711"));

    host.tasklock("unlock --force job").run().expect_code(0);
    hung.wait().expect_code(79);

    run_job_successfully(&host, "--step-of 4711 --keep 1h");
}

#[rstest]
#[case::after_a_success(0)]
#[case::after_a_failure(3)]
fn a_waiting_step_of_the_running_pipeline_goes_before_earlier_waiters(
    #[case] code: i32,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let running = Job::start(host.tasklock("--name job --step-of old --keep 0"));
    let other_pipeline = host
        .tasklock("--name job --step-of new --keep 0 --wait 1h")
        .sh("echo new >>log")
        .start_waiting();
    let same_pipeline = host
        .tasklock("--name job --step-of old --keep 0 --wait 1h")
        .sh(&format!("echo old >>log; exit {code}"))
        .start_waiting();

    running.exit_with(code).expect_code(code);

    same_pipeline.wait().expect_code(code);
    other_pipeline.wait().expect_code(0);
    assert_eq!(host.work.read("log"), "old\nnew\n");
}

/// GitLab rolls back by starting an old job again. A pipeline has finished once its step with
/// `--keep 0` has succeeded. When it starts again, `--keep 1h` reserves the lock for its next step as
/// usual.
#[rstest]
fn a_finished_pipeline_can_run_again_after_a_newer_pipeline(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of old --keep 1h");
    run_job_successfully(&host, "--step-of old --keep 0");
    run_job_successfully(&host, "--step-of new --keep 1h");
    run_job_successfully(&host, "--step-of new --keep 0");

    run_job_successfully(&host, "--step-of old --keep 1h");
    host.tasklock("--name job -- true").run().expect_code(75);
    run_job_successfully(&host, "--step-of old --keep 0");
}

/// A successful step with `--keep 1h` leaves the lock reserved for the next step of its pipeline.
#[rstest]
fn status_history_and_list_show_a_reservation(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1h --reason v5");

    for args in [
        "status job",
        "history job",
        "history",
        "status --max-age 1h job",
    ] {
        host.tasklock(args)
            .run()
            .expect_in_stdout("reserved for the next step of 4711 until ")
            .expect_in_stdout("reason: v5");
    }
    host.tasklock("list")
        .run()
        .expect_in_stdout("reserved")
        .expect_in_stdout("of 4711 until");
    host.tasklock("history --format chart")
        .run()
        .expect_in_stdout(" ok in ")
        .expect_not_printed("running");

    let status = host.tasklock("status --json job").run().json();
    assert_eq!(status["holders"][0]["reserved_for"], "4711");
    assert_eq!(status["last_run"]["holder"]["step_of"], "4711");

    // The finished step is shown with its pipeline too.
    for (args, text) in [
        ("status job", ", step of 4711\n"),
        ("history job", ", step of 4711  -"),
        ("history", ", step of 4711  "),
    ] {
        host.tasklock(args).run().expect_in_stdout(text);
    }
}

/// A successful step with `--keep 1h` leaves the lock reserved for its pipeline, although no process
/// holds the lock.
#[rstest]
fn unlock_cancels_a_reservation_and_the_rest_of_its_pipeline(
    #[values("unlock job", "unlock --force job")] unlock: &str,
    #[values(false, true)] is_rerun: bool,
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    if is_rerun {
        run_job_successfully(&host, "--step-of 4711 --keep 0");
    }

    run_job_successfully(&host, "--step-of 4711 --keep 1h");
    host.tasklock(unlock)
        .run()
        .expect_code(0)
        .expect_in_stdout("job: free");
    host.tasklock("--name job --step-of 4711 -- echo deployed")
        .run()
        .expect_error(79, "someone has stopped \"job\"")
        .expect_in_stderr("a new ID");
    host.tasklock("status job")
        .run()
        .expect_in_stdout("its pipeline was stopped");

    run_job_successfully(&host, "--step-of 4713 --keep 1h");
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();
    host.tasklock(unlock).run().expect_code(0);
    waiter.wait().expect_code(0);

    run_job_successfully(&host, "--step-of 4712 --keep 0");
}

/// The first step reserves the lock for pipeline 4711. Once another run has had the lock, the
/// pipeline's next step is refused with 79.
#[rstest]
fn replace_running_cancels_a_reservation_and_the_rest_of_its_pipeline(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1h");

    host.tasklock("--name job --wait 1h --replace running -- true")
        .run()
        .expect_code(0);

    host.tasklock("--name job --step-of 4711 -- true")
        .run()
        .expect_code(79);
}

#[rstest]
fn parallel_steps_of_one_pipeline_exclude_each_other(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    let first = Job::start(host.tasklock("--name job --step-of 4711 --keep 1h"));

    host.tasklock("--name job --step-of 4711 -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is held by ");
    let second = host
        .tasklock("--name job --step-of 4711 --keep 0 --wait 1h -- true")
        .start_waiting();

    first.succeed();
    second.wait().expect_code(0);
}

/// The first step reserves the lock for pipeline 4711, whose last step (`--keep 0`) can use that
/// reservation after the pause.
#[rstest]
fn a_pause_blocks_the_next_step_but_keeps_the_reservation(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_successfully(&host, "--step-of 4711 --keep 1h");

    host.tasklock("pause job 1h").run().expect_code(0);
    host.tasklock("--name job --step-of 4711 -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is paused by ");

    host.tasklock("resume job").run().expect_code(0);
    host.tasklock("--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is reserved for ");
    run_job_successfully(&host, "--step-of 4711 --keep 0");
}
