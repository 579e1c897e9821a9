//! `--step-of`: the steps of a pipeline, between which no other run gets the lock.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::model::limits::HISTORY_MAX;
use tasklock::model::{Release, ReleaseReason};
use tasklock::store::Location;

use super::pausing::{pause_as_ann, tasklock, waiting};
use crate::support::store::{Client, SUCCEEDED, TIMEOUT, first_slot};
use crate::support::{DONE, Finished, Job, Scratch, wait_until};

promises_of_every_store! {
    the_next_step_comes_before_all_that_wait
    a_failed_step_frees_the_lock_and_can_be_repeated
    a_reservation_ends_and_is_no_crash
    a_step_does_not_start_after_another_run
    a_step_that_waits_comes_before_all_others
    a_pipeline_that_has_ended_can_be_started_again
    only_another_run_is_in_the_way_of_an_old_pipeline
    a_reservation_is_shown_everywhere
    unlock_and_a_newer_run_end_a_reservation
    two_steps_at_a_time_exclude_each_other
    a_pause_stops_the_next_step_and_a_reservation_outlives_it
    a_release_can_be_repeated
}

// In these tests, a waiter doesn't repeat its request. Redis would drop it a second after waking it.
promises! {
    [local]
    a_step_keeps_its_turn_when_another_step_stops_waiting
    a_step_that_waited_behind_another_run_keeps_its_turn
}

/// Runs a step of this pipeline, and returns its result.
fn step(at: &Location, pipeline: &str, words: &str) -> Finished {
    tasklock(at, &format!("--name job --step-of {pipeline} {words}")).run()
}

fn succeed(at: &Location, pipeline: &str, keep: &str) {
    step(at, pipeline, &format!("--keep {keep} -- echo ran"))
        .expect_code(0)
        .expect_silent();
}

fn the_next_step_comes_before_all_that_wait(at: &Location) {
    succeed(at, "4711", "1h");
    let others = ["", "--slots 3", "--step-of 4712 --keep 0"];
    let waiters = others.map(|it| waiting(at, &format!("--name job --wait 1h {it} -- true")));
    for options in others {
        let skipped = tasklock(at, &format!("--name job {options} -- echo ran")).run();
        skipped.expect_code(75).expect_exact_stdout("");
        skipped.expect_in_stderr(" is reserved for the next step of 4711 until ");
    }
    succeed(at, "4711", "1h");
    succeed(at, "4711", "0");
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
}

fn a_failed_step_frees_the_lock_and_can_be_repeated(at: &Location) {
    let begin = || {
        Job::start(tasklock(
            at,
            "--name job --step-of 4711 --keep 1h --ttl 6s --",
        ))
    };
    let expect_free = || {
        tasklock(at, "status job").run().expect_code(0);
    };
    succeed(at, "4711", "1h");
    begin().finish().expect_code(DONE);
    expect_free();
    let cancelled = begin();
    cancelled.running.signal(Signal::SIGTERM);
    cancelled.wait().expect_signal(Signal::SIGTERM);
    expect_free();
    step(at, "4711", "--keep 1h --max-runtime 0.1 -- sleep 1000").expect_code(124);
    expect_free();
    step(at, "4711", "--keep 1h -- /no/such/program").expect_code(127);
    expect_free();
    let killed = begin();
    killed.running.signal(Signal::SIGKILL);
    killed.wait();
    wait_until!(tasklock(at, "status job").run().code == Some(0));
    expect_free();
    succeed(at, "4711", "1h");
    begin().finish().expect_code(DONE);
    // A newer deployment has come, which this pipeline would replace by an older one.
    tasklock(at, "--name job -- true").run().expect_code(0);
    step(at, "4711", "-- true").expect_code(79);
}

fn a_reservation_ends_and_is_no_crash(at: &Location) {
    succeed(at, "4711", "2s");
    tasklock(at, "--name job --wait 1m -- true")
        .run()
        .expect_code(0);
    succeed(at, "4712", "1s");
    wait_until!(tasklock(at, "status job").run().code == Some(0));
    // No other run has come.
    succeed(at, "4712", "0");
    let history = tasklock(at, "history --json job").run();
    let history: Value = serde_json::from_str(&history.stdout).unwrap();
    let outcomes = history["runs"]
        .as_array()
        .unwrap()
        .iter()
        .map(|run| &run["outcome"]);
    assert_eq!(outcomes.collect::<Vec<_>>(), ["ran"; 4], "{history}");
}

fn a_step_does_not_start_after_another_run(at: &Location) {
    succeed(at, "4711", "1s");
    let other = tasklock(
        at,
        "--name job --wait 1m --step-of v5 --keep 0 --reason hotfix --",
    );
    let other = Job::start(other);
    let late = |options: &str| {
        let late = step(at, "4711", &format!("{options} -- echo ran"));
        late.expect_code(79)
            .expect_exact_stdout("")
            .expect_in_stderr(" since the last step ");
        late.expect_in_stderr("(/bin/sh, step of v5) has held ")
            .expect_in_stderr("reason: hotfix");
    };
    late("-q");
    late("--wait 1h");
    other.succeed();
    late("--wait 1h");
    late("");
    let report = step(at, "4711", "--report /dev/stdout -- echo ran").stdout;
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(
        (&report["outcome"], &report["cause"]),
        (&"skipped".into(), &"overtaken".into())
    );
    succeed(at, "4712", "0");
}

/// Jobs of a pipeline can run at a time, and none of them is the last one.
fn a_step_that_waits_comes_before_all_others(at: &Location) {
    let log = Scratch::new();
    let run = |who: &str, code: u8| {
        let script = format!("echo {who} >>{}; exit {code}", log.file("log").display());
        let options = "--name job --wait 1h --keep 0 --step-of";
        let mut run = tasklock(at, &format!("{options} {who}"))
            .sh(&script)
            .start();
        run.wait_for_stderr("waiting for");
        run
    };
    for (first, code) in [(0, 0), (DONE, 3)] {
        let step = Job::start(tasklock(at, "--name job --step-of old --keep 0 --"));
        let newer = run("new", 0);
        let other = run("old", code);
        if first == 0 {
            step.succeed()
        } else {
            step.finish()
        };
        other.wait().expect_code(code.into());
        newer.wait().expect_code(0);
        assert_eq!(log.read("log"), "old\nnew\n");
        std::fs::remove_file(log.file("log")).unwrap();
        tasklock(at, "forget job").run().expect_code(0);
    }
}

/// A step of pipeline 4711 that reserves the lock only if another step is waiting.
fn parallel_step(at: &Location, who: &str) -> Client {
    let mut run = Client::new(at, who);
    run.claim.holder.step_of = Some("4711".to_owned());
    run
}

#[track_caller]
fn expect_reservation_after(mut step: Client) {
    step.finish(SUCCEEDED);
    let slot = first_slot(step.store.admin(), "job");
    assert_eq!(slot.reserved_for.as_deref(), Some("4711"));
}

fn a_step_keeps_its_turn_when_another_step_stops_waiting(at: &Location) {
    let [mut running, mut waiting, mut cancelled] =
        ["a", "b", "c"].map(|who| parallel_step(at, who));
    running.acquire();
    // During a pause, the kernel doesn't hand the lock file to a waiter, which would hide the reservation.
    pause_as_ann(at, "job");

    waiting.queue();
    cancelled.queue();
    cancelled.release(ReleaseReason::Cancelled);

    expect_reservation_after(running);
}

fn a_step_that_waited_behind_another_run_keeps_its_turn(at: &Location) {
    let mut other = Client::new(at, "other");
    let [mut first, mut second] = ["a", "b"].map(|who| parallel_step(at, who));
    other.acquire();
    pause_as_ann(at, "job");
    first.queue();
    second.queue();

    other.finish(SUCCEEDED);
    let store = other.store.admin();
    store.resume(&other.claim.name, TIMEOUT).unwrap();
    first.wait_for_grant();

    expect_reservation_after(first);
}

/// GitLab rolls back by starting an old job again.
fn a_pipeline_that_has_ended_can_be_started_again(at: &Location) {
    for pipeline in ["old", "new"] {
        succeed(at, pipeline, "1h");
        succeed(at, pipeline, "0");
    }
    succeed(at, "old", "1h");
    tasklock(at, "--name job -- true").run().expect_code(75);
    succeed(at, "old", "0");
}

fn only_another_run_is_in_the_way_of_an_old_pipeline(at: &Location) {
    succeed(at, "4711", "1h");
    let hung = Job::start(tasklock(at, "--name job --step-of 4711 --"));
    tasklock(at, "unlock --force job").run().expect_code(0);
    hung.wait().expect_code(79);
    succeed(at, "4711", "1s");
    for number in 0..=HISTORY_MAX {
        let mut run = Client::new(at, &number.to_string());
        run.wait_for_grant();
        run.finish(SUCCEEDED);
    }
    step(at, "4711", "-- true")
        .expect_code(79)
        .expect_in_stderr("100 pid 42 (./job.sh) has held ");
}

fn a_reservation_is_shown_everywhere(at: &Location) {
    succeed(at, "4711 --reason v5", "1h");
    let text = "reserved for the next step of 4711 until ";
    for words in [
        "status job",
        "history job",
        "history",
        "status --max-age 1h job",
    ] {
        let shown = tasklock(at, words).run();
        assert!(
            shown.stdout.contains(text) && shown.stdout.contains("reason: v5"),
            "{shown}"
        );
    }
    let chart = tasklock(at, "history --format chart").run();
    assert!(
        chart.stdout.contains(" ok in ") && !chart.stdout.contains("running"),
        "{chart}"
    );
    let list = tasklock(at, "list").run();
    assert!(
        list.stdout.contains("reserved") && list.stdout.contains("of 4711 until"),
        "{list}"
    );
    let status = tasklock(at, "status --json job").run();
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["holders"][0]["reserved_for"], "4711");
    assert_eq!(status["last_run"]["holder"]["step_of"], "4711");
    for (words, end) in [
        ("status job", "\n"),
        ("history job", "  -"),
        ("history", "  "),
    ] {
        let shown = tasklock(at, words).run();
        shown.expect_in_stdout(&format!(", step of 4711{end}"));
    }
}

fn unlock_and_a_newer_run_end_a_reservation(at: &Location) {
    for words in ["unlock job", "unlock --force job"] {
        succeed(at, "4711", "1h");
        tasklock(at, words)
            .run()
            .expect_code(0)
            .expect_in_stdout("job: free");
        succeed(at, "4711", "1h");
        let waiter = waiting(at, "--name job --wait 1h -- true");
        tasklock(at, words).run().expect_code(0);
        waiter.wait().expect_code(0);
        succeed(at, "4712", "0");
        tasklock(at, "forget job").run();
    }
    succeed(at, "4711", "1h");
    tasklock(at, "--name job --wait 1h --replace running -- true")
        .run()
        .expect_code(0);
    step(at, "4711", "-- true").expect_code(79);
}

fn two_steps_at_a_time_exclude_each_other(at: &Location) {
    let first = Job::start(tasklock(at, "--name job --step-of 4711 --keep 1h --"));
    step(at, "4711", "-- true")
        .expect_code(75)
        .expect_in_stderr("is held by ");
    let second = waiting(at, "--name job --step-of 4711 --keep 0 --wait 1h -- true");
    first.succeed();
    second.wait().expect_code(0);
}

fn a_pause_stops_the_next_step_and_a_reservation_outlives_it(at: &Location) {
    succeed(at, "4711", "1h");
    tasklock(at, "pause job 1h").run().expect_code(0);
    step(at, "4711", "-- true")
        .expect_code(75)
        .expect_in_stderr("is paused by ");
    tasklock(at, "resume job").run().expect_code(0);
    tasklock(at, "--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("is reserved for ");
    succeed(at, "4711", "0");
}

fn a_release_can_be_repeated(at: &Location) {
    let mut run = Client::new(at, "a");
    run.claim.holder.step_of = Some("4711".to_owned());
    run.claim.keep = Duration::from_secs(600);
    run.acquire();
    for _ in 0..2 {
        assert_eq!(run.release(SUCCEEDED), Release::Released);
        let reserved = Client::new(at, "b").expect_skipped();
        assert_eq!(reserved.reserved_for.as_deref(), Some("4711"));
    }
}
