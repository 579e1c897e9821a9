//! `tasklock pause` and `resume`.

use std::time::Duration;

use jiff::tz::TimeZone;
use jiff::{ToSpan, ZonedDateTime};
use nix::sys::signal::Signal;
use serde_json::Value;
use tasklock::model::PauseRequest;
use tasklock::store::Location;

use crate::support::store::{Client, SUCCEEDED, TIMEOUT, name, status};
use crate::support::{Cmd, Finished, Job, Running, wait_until};

promises! {
    [local redis redis_cluster]
    a_paused_lock_starts_no_run_and_says_why
    a_running_job_goes_on_but_is_not_started_again
    a_waiting_run_starts_after_the_pause
    a_waiting_run_starts_when_the_pause_is_ended
    a_pattern_pauses_all_known_locks
    a_pause_covers_all_slots
    a_pause_that_replaces_another_one_says_so
    a_pause_does_not_end_that_of_another_person
    a_third_pause_does_not_displace_a_longer_one
    a_pause_that_expires_while_it_is_being_set_resumes_nothing
    a_night_that_was_lost_to_a_pause_can_be_explained
    a_pause_before_a_reboot_refuses_names_that_are_probably_wrong
    the_end_of_a_pause_is_shown_as_it_was_given
    a_pause_with_wait_returns_when_no_run_holds_the_locks
    only_resume_ends_a_pause
    a_pause_is_shown_everywhere
    a_minimum_hold_and_a_pause_do_not_end_each_other
}

/// `tasklock WORDS` on this store.
pub(super) fn tasklock(at: &Location, words: &str) -> Cmd {
    let run = Cmd::tasklock().args(words.split(' ').filter(|it| !it.is_empty()));
    at_store(run, at)
}

/// Sets the environment variables that make `run` use the store `at`.
pub(super) fn at_store(run: Cmd, at: &Location) -> Cmd {
    let run = run.env("TASKLOCK_URL", at.to_string());
    match at {
        Location::Local(_) => run,
        Location::Redis { key_prefix, .. } => run.env("TASKLOCK_KEY_PREFIX", key_prefix),
    }
}

#[track_caller]
fn succeed(at: &Location, words: &str) -> Finished {
    let finished = tasklock(at, words).run();
    finished.expect_code(0);
    finished
}

pub(super) fn waiting(at: &Location, words: &str) -> Running {
    let mut waiter = tasklock(at, words).start();
    waiter.wait_for_stderr("waiting for");
    waiter
}

fn a_paused_lock_starts_no_run_and_says_why(at: &Location) {
    let pause = tasklock(at, "pause job 2h")
        .args(["--reason", "kernel upgrade"])
        .run();
    pause.expect_code(0);
    assert!(pause.stdout.starts_with("job: paused by "), "{pause}");
    let skipped = tasklock(at, "--name job --report /dev/stdout -- echo ran").run();
    skipped
        .expect_code(75)
        .expect_in_stderr("\"job\" is paused by ");
    skipped
        .expect_in_stderr(" until ")
        .expect_in_stderr(", reason: kernel upgrade");
    let report: Value = serde_json::from_str(&skipped.stdout).unwrap();
    assert_eq!(report["cause"], "paused");
    tasklock(at, "--name job -q -- echo ran")
        .run()
        .expect_code(75)
        .expect_silent();
    let late = tasklock(at, "--name job --wait 1s -- echo ran").run();
    late.expect_code(75)
        .expect_exact_stdout("")
        .expect_in_stderr("paused by ");
    succeed(at, "resume job");
    succeed(at, "--name job -- true");
}

fn a_running_job_goes_on_but_is_not_started_again(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --ttl 6s --"));
    let waiter = waiting(at, "--name job --wait 1h -- true");
    let pause = succeed(at, "pause job 1h");
    assert!(pause.stdout.contains("; held by "), "{pause}");
    succeed(at, "unlock job");
    job.wait().expect_code(79);
    tasklock(at, "--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused");
    assert!(
        succeed(at, "history --json job")
            .stdout
            .matches("started_at")
            .count()
            == 1
    );
    succeed(at, "resume job");
    waiter.wait().expect_code(0);
}

fn a_waiting_run_starts_after_the_pause(at: &Location) {
    succeed(at, "pause job 3s");
    let waiter = waiting(at, "--name job --wait 1m -- true");
    let finished = waiter.wait();
    finished.expect_code(0).expect_in_stderr("paused by ");
    let status = succeed(at, "status --json job");
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["pause"], Value::Null);
}

fn a_waiting_run_starts_when_the_pause_is_ended(at: &Location) {
    succeed(at, "pause job 1h");
    let waiters = [(); 2].map(|()| waiting(at, "--name job --wait 1m -- true"));
    succeed(at, "resume job");
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }
}

fn a_pattern_pauses_all_known_locks(at: &Location) {
    for name in ["backup-a", "backup-b", "import"] {
        succeed(at, &format!("--name {name} -- true"));
    }
    let paused = succeed(at, "pause backup-* new 1h");
    assert_eq!(paused.stdout.lines().count(), 3, "{paused}");
    assert!(
        paused
            .stdout
            .contains("(no lock with this name was recorded)"),
        "{paused}"
    );
    for (name, code) in [
        ("backup-a", 75),
        ("backup-b", 75),
        ("new", 75),
        ("import", 0),
    ] {
        tasklock(at, &format!("--name {name} -- true"))
            .run()
            .expect_code(code);
    }
    succeed(at, "resume *");
    for name in ["backup-a", "backup-b", "new"] {
        succeed(at, &format!("--name {name} -- true"));
    }
    for words in ["pause none-* 1h", "resume none-*"] {
        succeed(at, words).expect_exact_stdout("none-*: no lock found\n");
    }
}

/// A pause by this person. Returns what it prints.
#[track_caller]
fn pause_by(who: &str, at: &Location, words: &str) -> String {
    let pause = tasklock(at, words).env("SUDO_USER", who).run();
    pause.expect_code(0);
    pause.stdout
}

fn a_pause_that_replaces_another_one_says_so(at: &Location) {
    let first = tasklock(at, "pause job 3h")
        .args(["--reason", "kernel upgrade"])
        .run();
    assert!(
        !first.expect_code(0).stdout.contains("was paused"),
        "{first}"
    );
    let shorter = succeed(at, "pause job 1h").stdout;
    assert!(shorter.contains(" (1h); was paused by "), "{shorter}");
    let has_left = |time| shorter.ends_with(&format!(" ({time}), reason: kernel upgrade\n"));
    assert!(has_left("3h") || has_left("2h59m"), "{shorter}");
    let resumed = succeed(at, "resume job").stdout;
    assert!(
        resumed.starts_with("job: free; was paused by "),
        "{resumed}"
    );
}

fn a_pause_does_not_end_that_of_another_person(at: &Location) {
    succeed(at, "--name job -- true");
    pause_by("ann", at, "pause job 2h --reason upgrade");
    for words in ["pause job 1s", "pause * 1s"] {
        let shorter = pause_by("bob", at, words);
        assert!(shorter.starts_with("job: paused by ann@"), "{shorter}");
        assert!(
            shorter.ends_with("; that pause outlasts yours and remains in effect\n"),
            "{shorter}"
        );
    }
    let longer = pause_by("bob", at, "pause job 3h");
    assert!(longer.starts_with("job: paused by bob@"), "{longer}");
    assert!(longer.contains("; was paused by ann@"), "{longer}");
    // Now that of Ann ends later again.
    let shorter = pause_by("bob", at, "pause job 1h");
    assert!(shorter.starts_with("job: paused by ann@"), "{shorter}");
    let shorter = pause_by("ann", at, "pause job 2s");
    assert!(shorter.starts_with("job: paused by bob@"), "{shorter}");
    pause_by("ann", at, "pause job 4h");
    let ended = pause_by("ann", at, "resume job");
    assert!(
        ended.starts_with("job: free; was paused by ann@"),
        "{ended}"
    );
    assert!(ended.contains("; was paused by bob@"), "{ended}");
    succeed(at, "--name job -- true");
}

fn a_third_pause_does_not_displace_a_longer_one(at: &Location) {
    pause_by("ann", at, "pause job 3h");
    pause_by("bob", at, "pause job 2h");
    pause_by("cleo", at, "pause job 1h");

    let shortened = pause_by("ann", at, "pause job 1m");
    assert!(shortened.starts_with("job: paused by bob@"), "{shortened}");
}

fn a_night_that_was_lost_to_a_pause_can_be_explained(at: &Location) {
    let check = |text: &str| {
        let probe = tasklock(at, "status -q --max-age 1h job").run();
        assert!(
            probe.expect_code(1).stdout.contains(text),
            "{text}: {probe}"
        );
    };
    pause_by("ann", at, "pause job 1h --reason upgrade");
    tasklock(at, "-q --name job --holder web1 -- true")
        .run()
        .expect_code(75)
        .expect_silent();
    check(", paused by ann@");
    pause_by("ann", at, "resume job");
    check(", skipped (paused by ann@");
}

fn a_pause_before_a_reboot_refuses_names_that_are_probably_wrong(at: &Location) {
    // On a new server, there is no lock to pause.
    succeed(at, "pause --wait 1m * 1h");
    succeed(at, "--name backup -- true");
    for words in ["bakcup", "bakcup*", "backup bakcup", "backup none-*"] {
        let wrong = tasklock(at, &format!("pause --wait 1m {words} 1h")).run();
        wrong.expect_code(64).expect_exact_stdout("");
        wrong.expect_in_stderr("nothing was paused, because there is no lock named ");
    }
    succeed(at, "--name backup -- true");
    succeed(at, "pause bakcup 1h");
    succeed(at, "pause --wait 1m import 1h");
}

fn the_end_of_a_pause_is_shown_as_it_was_given(at: &Location) {
    let end = (ZonedDateTime::now() + 2.hours()).with_time_zone(TimeZone::UTC);
    let end = end.strftime("%H:%M").to_string();
    let pause = tasklock(at, &format!("pause job {end}"))
        .env("TZ", "UTC0")
        .run();
    assert!(pause.stdout.contains(&format!("{end}:00 (")), "{pause}");
    let status = tasklock(at, "status --json job").run();
    assert!(status.stdout.contains(&format!("T{end}:00.0")), "{status}");
}

fn a_pause_covers_all_slots(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --slots 3 --"));
    succeed(at, "pause job 1h");
    tasklock(at, "--name job --slots 3 -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused");
    job.succeed();
    tasklock(at, "--name job --slots 3 -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused");
    tasklock(at, "status job").run().expect_code(75);
}

fn a_pause_with_wait_returns_when_no_run_holds_the_locks(at: &Location) {
    let jobs = ["a", "b"].map(|name| Job::start(tasklock(at, &format!("--name {name} --"))));
    let late = tasklock(at, "pause --wait 10ms * 1h").run();
    late.expect_code(75)
        .expect_in_stderr("\"a\" is still held by ");
    late.expect_in_stderr("\"b\" is still held by ");
    let mut pause = tasklock(at, "pause --wait 1m * 1h").start();
    wait_until!(pause.stdout().lines().count() == 2);
    let [a, b] = jobs;
    a.succeed();
    assert!(pause.is_running());
    pause.signal(Signal::SIGINT);
    pause
        .wait()
        .expect_signal(Signal::SIGINT)
        .expect_in_stderr("\"tasklock resume '*'\" ends it");
    let pause = tasklock(at, "pause --wait 1m * 1h").start();
    b.succeed();
    pause.wait().expect_code(0);
}

fn only_resume_ends_a_pause(at: &Location) {
    let job = Job::start(tasklock(at, "--name job --ttl 6s --"));
    succeed(at, "pause job 1h");
    succeed(at, "unlock --force --yes job");
    job.wait().expect_code(79);
    succeed(at, "unlock --force --yes job");
    succeed(at, "forget job");
    tasklock(at, "--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused by ");
    succeed(at, "forget job");
    tasklock(at, "--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused by ");
    // A later pause takes the place of the one before.
    succeed(at, "pause job 1ms");
    succeed(at, "--name job --wait 1m -- true");
}

fn a_pause_is_shown_everywhere(at: &Location) {
    let pause = tasklock(at, "pause job 1h").args(["--reason", "kernel upgrade"]);
    pause.run().expect_code(0);
    for (words, code, text) in [
        ("status job", 75, "job: paused by "),
        ("status --json job", 75, "\"reason\":\"kernel upgrade\""),
        ("list", 0, "kernel upgrade"),
        ("list --json", 0, "\"reason\":\"kernel upgrade\""),
        (
            "list --format prometheus",
            0,
            "tasklock_paused_until_timestamp_seconds{name=\"job\"} 1",
        ),
        ("history", 0, "paused until "),
        ("history job", 0, "paused by "),
        ("history --json", 0, "\"reason\":\"kernel upgrade\""),
        ("history --format chart", 0, "paused"),
        ("doctor", 1, "\"job\" is paused by "),
    ] {
        let shown = tasklock(at, words).run();
        shown.expect_code(code);
        assert!(shown.stdout.contains(text), "{words}: {shown}");
    }
    succeed(at, "resume job");
    assert!(!succeed(at, "list").stdout.contains("job"));
}

fn a_minimum_hold_and_a_pause_do_not_end_each_other(at: &Location) {
    let mut run = Client::new(at, "a");
    run.claim.min_hold = std::time::Duration::from_secs(3600);
    run.acquire();
    run.finish(SUCCEEDED);
    for words in ["pause job 1h", "resume job"] {
        succeed(at, words);
        let skipped = tasklock(at, "--name job -- true").run();
        skipped
            .expect_code(75)
            .expect_in_stderr("--min-hold of the last run");
    }
}

/// Pauses a lock for an hour on behalf of someone else.
pub(super) fn pause_as_ann(at: &Location, lock: &str) {
    let pause = PauseRequest {
        length: Duration::from_hours(1),
        who: "ann@adm".to_owned(),
        reason: None,
    };
    let mut store = at.open(drop);
    store.admin().pause(&name(lock), &pause, TIMEOUT).unwrap();
}

fn a_pause_that_expires_while_it_is_being_set_resumes_nothing(at: &Location) {
    // Pausing this many locks takes longer than a millisecond.
    let locks: Vec<_> = (0..50).map(|number| format!("job-{number}")).collect();
    for lock in &locks {
        pause_as_ann(at, lock);
    }

    succeed(at, "pause job-* 1ms");

    let mut store = at.open(drop);
    for lock in &locks {
        let status = status(store.admin(), lock);
        let paused_by = status.paused().map(|pause| pause.who.as_str());
        assert_eq!(paused_by, Some("ann@adm"), "{lock}");
    }
}
