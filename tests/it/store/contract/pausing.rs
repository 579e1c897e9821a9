//! `tasklock pause` and `tasklock resume`.

use jiff::tz::TimeZone;
use jiff::{ToSpan, ZonedDateTime};
use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use super::HOUR;
use crate::support::store::SUCCEEDED;
use crate::support::{Host, Job, LockFiles, Redis, RedisCluster, Store};

/// Runs tasklock as if `user` had called it through sudo, expects success, and returns its output.
#[track_caller]
fn run_as_user(host: &Host, user: &str, args: &str) -> String {
    let finished = host.tasklock(args).env("SUDO_USER", user).run();
    finished.expect_code(0);
    finished.stdout
}

#[rstest]
#[ignore = "slow"]
fn a_paused_lock_skips_every_run_and_says_why(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let pause = host
        .tasklock("pause job 2h --reason")
        .arg("kernel upgrade")
        .run();
    pause.expect_code(0);
    assert!(pause.stdout.starts_with("job: paused by "), "{pause}");

    let skipped = host
        .tasklock("--name job --report /dev/stdout -- echo ran")
        .run();
    skipped
        .expect_code(75)
        .expect_in_stderr("\"job\" is paused by ")
        .expect_in_stderr(" until ")
        .expect_in_stderr(", reason: kernel upgrade");
    assert_eq!(skipped.json()["cause"], "paused");

    let quiet = host.tasklock("--name job -q -- echo ran").run();
    quiet.expect_code(75).expect_silent();

    let timed_out = host.tasklock("--name job --wait 1s -- echo ran").run();
    timed_out
        .expect_code(75)
        .expect_exact_stdout("")
        .expect_in_stderr("paused by ");

    host.tasklock("resume job").run().expect_code(0);
    host.tasklock("--name job -- true").run().expect_code(0);
}

/// The holder runs on until `unlock` stops it (exit code 79). The lock is then unused, but neither the
/// waiter nor a new run may start before `resume`.
#[rstest]
#[ignore = "slow"]
fn a_pause_leaves_the_holder_running_but_lets_no_run_follow_it(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --ttl 6s"));
    let waiter = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    host.tasklock("pause job 1h")
        .run()
        .expect_code(0)
        .expect_in_stdout("; held by ");
    host.tasklock("unlock job").run().expect_code(0);
    holder.wait().expect_code(79);

    host.tasklock("--name job -- true")
        .run()
        .expect_code(75)
        .expect_in_stderr("paused");
    let history = host.tasklock("history --json job").run();
    let started_runs = history.expect_code(0).stdout.matches("started_at").count();
    assert_eq!(started_runs, 1, "the waiter has started: {history}");

    host.tasklock("resume job").run().expect_code(0);
    waiter.wait().expect_code(0);
}

#[rstest]
#[ignore = "slow"]
fn a_waiter_starts_when_the_pause_expires(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    host.tasklock("pause job 3s").run().expect_code(0);

    let waiter = host
        .tasklock("--name job --wait 1m -- true")
        .start_waiting();

    waiter.wait().expect_code(0).expect_in_stderr("paused by ");
    let status = host.tasklock("status --json job").run();
    assert_eq!(status.expect_code(0).json()["pause"], Value::Null);
}

#[rstest]
fn waiters_start_when_the_lock_is_resumed(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    host.tasklock("pause job 1h").run().expect_code(0);
    let first = host
        .tasklock("--name job --wait 1m -- true")
        .start_waiting();
    let second = host
        .tasklock("--name job --wait 1m -- true")
        .start_waiting();

    host.tasklock("resume job").run().expect_code(0);

    first.wait().expect_code(0);
    second.wait().expect_code(0);
}

#[rstest]
fn a_pattern_pauses_and_resumes_the_known_locks_that_match(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let run = |lock: &str| host.tasklock(&format!("--name {lock} -- true")).run();
    for lock in ["backup-a", "backup-b", "import"] {
        run(lock).expect_code(0);
    }

    let pause = host.tasklock("pause backup-* new 1h").run();
    pause
        .expect_code(0)
        .expect_in_stdout("(no lock with this name was recorded)");
    assert_eq!(pause.stdout.lines().count(), 3, "{pause}");
    for lock in ["backup-a", "backup-b", "new"] {
        run(lock).expect_code(75);
    }
    run("import").expect_code(0);

    host.tasklock("resume *").run().expect_code(0);
    for lock in ["backup-a", "backup-b", "new"] {
        run(lock).expect_code(0);
    }

    for args in ["pause none-* 1h", "resume none-*"] {
        host.tasklock(args)
            .run()
            .expect_code(0)
            .expect_exact_stdout("none-*: no lock found\n");
    }
}

#[rstest]
fn pause_and_resume_describe_the_pause_that_they_replace(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let first = host
        .tasklock("pause job 3h --reason")
        .arg("kernel upgrade")
        .run();
    first.expect_code(0).expect_not_printed("was paused");

    let second = host.tasklock("pause job 1h").run();
    second
        .expect_code(0)
        .expect_in_stdout(" (1h); was paused by ");
    let had_remaining = |time| {
        second
            .stdout
            .ends_with(&format!(" ({time}), reason: kernel upgrade\n"))
    };
    assert!(had_remaining("3h") || had_remaining("2h59m"), "{second}");

    let resume = host.tasklock("resume job").run();
    resume.expect_code(0);
    assert!(
        resume.stdout.starts_with("job: free; was paused by "),
        "{resume}"
    );
}

#[rstest]
fn the_longer_of_two_users_pauses_is_in_effect(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("--name job -- true").run().expect_code(0);
    run_as_user(&host, "ann", "pause job 2h --reason upgrade");

    for args in ["pause job 1s", "pause * 1s"] {
        let shorter = run_as_user(&host, "bob", args);
        assert!(shorter.starts_with("job: paused by ann@"), "{shorter}");
        assert!(
            shorter.ends_with("; that pause outlasts yours and remains in effect\n"),
            "{shorter}"
        );
    }

    let longer = run_as_user(&host, "bob", "pause job 3h");
    assert!(longer.starts_with("job: paused by bob@"), "{longer}");
    assert!(longer.contains("; was paused by ann@"), "{longer}");

    // When one user shortens their pause, the other user's pause applies again.
    let shortened = run_as_user(&host, "bob", "pause job 1h");
    assert!(shortened.starts_with("job: paused by ann@"), "{shortened}");
    let shortened = run_as_user(&host, "ann", "pause job 2s");
    assert!(shortened.starts_with("job: paused by bob@"), "{shortened}");

    // Resuming lifts both pauses.
    run_as_user(&host, "ann", "pause job 4h");
    let resumed = run_as_user(&host, "ann", "resume job");
    assert!(
        resumed.starts_with("job: free; was paused by ann@"),
        "{resumed}"
    );
    assert!(resumed.contains("; was paused by bob@"), "{resumed}");
    host.tasklock("--name job -- true").run().expect_code(0);
}

/// Each user has their own pause, and the longest is in effect. Bob's pause must still be on record
/// when Ann shortens hers.
#[rstest]
fn a_third_pause_does_not_displace_a_longer_pause(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    run_as_user(&host, "ann", "pause job 3h");
    run_as_user(&host, "bob", "pause job 2h");
    run_as_user(&host, "cleo", "pause job 1h");

    let shortened = run_as_user(&host, "ann", "pause job 1m");

    assert!(shortened.starts_with("job: paused by bob@"), "{shortened}");
}

#[rstest]
fn a_pause_that_expires_while_it_is_being_set_leaves_other_pauses_in_place(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    // Pausing this many locks takes longer than a millisecond.
    let locks: Vec<_> = (0..50).map(|number| format!("job-{number}")).collect();
    for lock in &locks {
        host.client("ann@adm").lock(lock).pause(HOUR);
    }

    host.tasklock("pause job-* 1ms").run().expect_code(0);

    let mut observer = host.client("observer");
    for lock in &locks {
        observer = observer.lock(lock);
        assert_eq!(observer.status().paused().unwrap().who, "ann@adm", "{lock}");
    }
}

/// `status --max-age` exits with 1 because the job has no recent success, and its message says why.
#[rstest]
fn max_age_blames_a_missed_run_on_the_pause_even_after_resume(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let check = || host.tasklock("status -q --max-age 1h job").run();

    run_as_user(&host, "ann", "pause job 1h --reason upgrade");
    host.tasklock("-q --name job --holder web1 -- true")
        .run()
        .expect_code(75)
        .expect_silent();
    check().expect_code(1).expect_in_stdout(", paused by ann@");

    run_as_user(&host, "ann", "resume job");
    check()
        .expect_code(1)
        .expect_in_stdout(", skipped (paused by ann@");
}

/// `pause --wait` waits for running jobs to finish before maintenance. With a mistyped name, it would
/// succeed while the real job still runs, so it reports a usage error (64) instead.
#[rstest]
fn pause_with_wait_rejects_names_that_are_probably_mistyped(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    // On a new server, `*` matches nothing, which isn't a mistake.
    host.tasklock("pause --wait 1m * 1h").run().expect_code(0);
    host.tasklock("--name backup -- true").run().expect_code(0);

    for names in ["bakcup", "bakcup*", "backup bakcup", "backup none-*"] {
        host.tasklock(&format!("pause --wait 1m {names} 1h"))
            .run()
            .expect_code(64)
            .expect_exact_stdout("")
            .expect_in_stderr("nothing was paused, because there is no lock named ");
    }
    host.tasklock("--name backup -- true").run().expect_code(0);

    // An unknown name is accepted without --wait, or if it resembles no known lock.
    host.tasklock("pause bakcup 1h").run().expect_code(0);
    host.tasklock("pause --wait 1m import 1h")
        .run()
        .expect_code(0);
}

/// A directory with these files and a hidden one, on a host whose lock `backup` has had a run.
fn host_with_files(store: Store, files: &str) -> Host {
    let host = Host::new(store);
    host.tasklock("--name backup -- true").run().expect_code(0);
    for file in files.split_whitespace().chain([".profile"]) {
        host.work.write(file, "");
    }
    host
}

/// Otherwise, `pause --wait 30m * 2h && reboot` would pause the files' names, and reboot under running jobs.
#[rstest]
#[case::one_file("notes.txt", "*", "write '*'")]
#[case::a_known_lock_among_the_files("backup notes.txt", "*", "write '*'")]
#[case::a_further_name("notes.txt", "backup *", "write '*'")]
#[case::a_similar_lock("bakcup", "*", "did you mean backup?")]
fn pause_with_wait_rejects_an_unquoted_star(
    #[values(LockFiles, Redis)] store: Store,
    #[case] files: &str,
    #[case] names: &str,
    #[case] advice: &str,
) {
    let host = host_with_files(store, files);

    let pause = host
        .shell(&format!("tasklock pause --wait 1m {names} 1h"))
        .run();

    pause.expect_error(64, advice);
    host.tasklock("list").run().expect_not_printed("paused");
}

#[rstest]
#[case::one_of_several_files("deploy notes.txt", "--wait 1m deploy")]
#[case::beside_a_quoted_star("deploy", "--wait 1m '*' deploy")]
#[case::only_hidden_files("", "--wait 1m deploy")]
#[case::a_known_lock("backup", "--wait 1m backup")]
#[case::without_wait("deploy", "deploy")]
fn pause_accepts_other_names_that_are_also_files(#[case] files: &str, #[case] args: &str) {
    let host = host_with_files(LockFiles, files);
    let name = args.rsplit(' ').next().unwrap();

    let pause = host.shell(&format!("tasklock pause {args} 1h")).run();

    pause
        .expect_code(0)
        .expect_in_stdout(&format!("{name}: paused"));
}

#[rstest]
#[ignore = "slow"]
fn pause_with_wait_returns_once_all_holders_have_finished(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let holder_a = Job::start(host.tasklock("--name a"));
    let holder_b = Job::start(host.tasklock("--name b"));

    let timed_out = host.tasklock("pause --wait 10ms * 1h").run();
    timed_out
        .expect_code(75)
        .expect_in_stderr("\"a\" is still held by ")
        .expect_in_stderr("\"b\" is still held by ");

    // The command prints a line for each lock, and then waits. One free lock isn't enough.
    let mut interrupted = host.tasklock("pause --wait 1m * 1h").start();
    interrupted.wait_until(|| interrupted.stdout().lines().count() == 2);
    holder_a.succeed();
    assert!(interrupted.is_running());
    interrupted.signal(Signal::SIGINT);
    interrupted
        .wait()
        .expect_signal(Signal::SIGINT)
        .expect_in_stderr("\"tasklock resume '*'\" ends it");

    let pause = host.tasklock("pause --wait 1m * 1h").start();
    holder_b.succeed();
    pause.wait().expect_code(0);
}

#[rstest]
#[ignore = "slow"]
fn a_pause_until_a_time_of_day_is_shown_with_exactly_that_time(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let in_two_hours = (ZonedDateTime::now() + 2.hours()).with_time_zone(TimeZone::UTC);
    let time = in_two_hours.strftime("%H:%M").to_string();

    let pause = host
        .tasklock(&format!("pause job {time}"))
        .env("TZ", "UTC0")
        .run();

    pause.expect_in_stdout(&format!("{time}:00 ("));
    host.tasklock("status --json job")
        .run()
        .expect_in_stdout(&format!("T{time}:00."));
}

#[rstest]
fn a_pause_covers_all_slots(#[values(LockFiles, Redis, RedisCluster)] store: Store) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --slots 3"));
    let run = || host.tasklock("--name job --slots 3 -- true").run();

    host.tasklock("pause job 1h").run().expect_code(0);
    run().expect_code(75).expect_in_stderr("paused");

    holder.succeed();
    run().expect_code(75).expect_in_stderr("paused");
    // `status` exits with 75 too if no run could start.
    host.tasklock("status job").run().expect_code(75);
}

#[rstest]
#[ignore = "slow"]
fn a_pause_survives_a_forced_unlock_and_forget(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    let holder = Job::start(host.tasklock("--name job --ttl 6s"));
    host.tasklock("pause job 1h").run().expect_code(0);

    // Each command runs twice: first with a run to remove, and then without.
    host.tasklock("unlock --force --yes job")
        .run()
        .expect_code(0);
    holder.wait().expect_code(79);
    host.tasklock("unlock --force --yes job")
        .run()
        .expect_code(0);
    for _ in 0..2 {
        host.tasklock("forget job").run().expect_code(0);
        host.tasklock("--name job -- true")
            .run()
            .expect_code(75)
            .expect_in_stderr("paused by ");
    }

    // The same user can still shorten the pause.
    host.tasklock("pause job 1ms").run().expect_code(0);
    host.tasklock("--name job --wait 1m -- true")
        .run()
        .expect_code(0);
}

#[rstest]
fn status_list_history_and_doctor_show_a_pause(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    host.tasklock("pause job 1h --reason")
        .arg("kernel upgrade")
        .run()
        .expect_code(0);

    // The final 1 is the first digit of a Unix timestamp.
    let metric = "tasklock_paused_until_timestamp_seconds{name=\"job\"} 1";
    for (args, code, text) in [
        ("status job", 75, "job: paused by "),
        ("status --json job", 75, "\"reason\":\"kernel upgrade\""),
        ("list", 0, "kernel upgrade"),
        ("list --json", 0, "\"reason\":\"kernel upgrade\""),
        ("list --format prometheus", 0, metric),
        ("history", 0, "paused until "),
        ("history job", 0, "paused by "),
        ("history --json", 0, "\"reason\":\"kernel upgrade\""),
        ("history --format chart", 0, "paused"),
        ("doctor", 1, "\"job\" is paused by "),
    ] {
        host.tasklock(args)
            .run()
            .expect_code(code)
            .expect_in_stdout(text);
    }

    // The job has never run, so the pause was the lock's only record.
    host.tasklock("resume job").run().expect_code(0);
    let listed = host.tasklock("list").run();
    assert!(!listed.expect_code(0).stdout.contains("job"), "{listed}");
}

/// While both a pause and a minimum hold apply, a skipped run reports the minimum hold.
#[rstest]
fn a_minimum_hold_survives_pause_and_resume(
    #[values(LockFiles, Redis, RedisCluster)] store: Store,
) {
    let host = Host::new(store);
    host.client("a").min_hold(HOUR).run_job(SUCCEEDED);

    for args in ["pause job 1h", "resume job"] {
        host.tasklock(args).run().expect_code(0);

        host.tasklock("--name job -- true")
            .run()
            .expect_code(75)
            .expect_in_stderr("minimum hold of the last run");
    }
}
