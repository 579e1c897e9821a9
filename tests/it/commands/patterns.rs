//! Names with `*` and `?`, which mean all locks that match.

use rstest::rstest;

use super::{mark_as_unreadable_format, run_job_exiting_with};
use crate::support::{Host, Job, LockFiles, Redis, Store};

/// `status` exits with 0 if the locks are free, and with 75 if any is held. With `--max-age`, it
/// exits with 1 if any has no recent success.
#[rstest]
fn a_pattern_is_free_if_all_matching_locks_are(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "backup-db", 0);
    run_job_exiting_with(&host, "backup-web", 3);
    run_job_exiting_with(&host, "import", 0);

    let status = host.tasklock("status backup-*").run();
    status
        .expect_code(0)
        .expect_silent()
        .expect_in_stdout("\nbackup-web: free\n")
        .expect_not_printed("import");
    assert!(status.stdout.starts_with("backup-db: free\n"), "{status}");

    let _job = Job::start(host.tasklock("--name backup-db"));
    host.tasklock("status -q backup-d* import")
        .run()
        .expect_code(75)
        .expect_exact_stdout("");
    host.tasklock("status -q import backup-*")
        .run()
        .expect_code(75);
    host.tasklock("status -q import i*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("");

    // With --max-age, only the last success counts, even for a lock that is held.
    host.tasklock("status -q --max-age 1h backup-*")
        .run()
        .expect_code(1)
        .expect_exact_stdout("WARNING: backup-web: no success is recorded, last run: exit 3\n");
}

/// Plain `status` asks whether the locks are free. `--max-age` asks for a recent success, and has
/// to warn so that a typo doesn't silence the monitoring.
#[rstest]
fn a_pattern_without_a_match_is_free_but_has_no_success(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    host.tasklock("status bakup-*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("")
        .expect_in_stderr("bakup-*: no lock found");
    for args in ["status -q bakup-*", "status --json bakup-*"] {
        host.tasklock(args)
            .run()
            .expect_code(0)
            .expect_exact_stdout("")
            .expect_silent();
    }

    host.tasklock("status -q --max-age 1h bakup-*")
        .run()
        .expect_code(1)
        .expect_exact_stdout("WARNING: bakup-*: no lock found\n");
}

/// A script may follow either command with `&& reboot`, so neither may exit with 0 while a job
/// could be running.
#[rstest]
fn a_pattern_is_not_free_if_one_of_its_locks_cannot_be_read(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "backup-db", 0);
    run_job_exiting_with(&host, "backup-web", 0);
    mark_as_unreadable_format(&host, "backup-web");

    for args in ["status -q backup-*", "pause --wait 1m * 1h"] {
        host.tasklock(args)
            .run()
            .expect_code(78)
            .expect_in_stderr("backup-web");
    }
}

/// Otherwise, one run with such a name would hide the others from `status '*' && reboot`.
#[rstest]
fn a_lock_named_like_a_pattern_does_not_hide_the_other_matches(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "x*", 0);
    let _job = Job::start(host.tasklock("--name xy"));

    host.tasklock("status -q x*").run().expect_code(75);
    host.tasklock("list x*")
        .run()
        .expect_in_stdout("\nx* ")
        .expect_in_stdout("xy");

    let pause = host.tasklock("pause x* 1h").run();
    pause.expect_code(0);
    assert_eq!(pause.stdout.lines().count(), 2, "{pause}");
    host.tasklock("resume x*").run().expect_code(0);
}

/// Otherwise, there would be no way to stop or forget the lock `x*` without affecting `xy`.
#[rstest]
fn stop_and_forget_take_a_pattern_literally_if_a_lock_has_that_name(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "x*", 0);
    let other = Job::start(host.tasklock("--name xy"));

    host.tasklock("stop x*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("x*: free\n");
    other.succeed();

    host.tasklock("forget x*")
        .run()
        .expect_code(0)
        .expect_exact_stdout("x*: forgotten\n");
    // Now that no lock has this name, it is a pattern again.
    host.tasklock("forget x*")
        .run()
        .expect_exact_stdout("xy: forgotten\n");
}

/// Otherwise, each of a thousand locks would wait for the whole timeout. `expect_error` accepts
/// only a single message, which shows that no other lock was tried.
#[test]
#[ignore = "slow"]
fn during_an_outage_a_change_to_many_locks_gives_up_after_the_first() {
    let host = Host::new(Redis);
    for lock in ["job-1", "job-2", "job-3"] {
        run_job_exiting_with(&host, lock, 0);
    }
    let _job = Job::start(host.tasklock("--name job-4 --ttl 1m"));
    // The server has no replica, so it refuses writes from now on.
    host.redis()
        .command(&["CONFIG", "SET", "min-replicas-to-write", "1"]);

    for args in [
        "pause job-* 1h",
        "resume job-*",
        "forget job-*",
        "stop -y job-*",
    ] {
        let refused = host.tasklock(&format!("{args} --store-timeout 1s")).run();
        refused.expect_error(69, "NOREPLICAS");
    }
}

#[rstest]
fn a_pattern_never_shortens_a_pause_but_a_name_does(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    run_job_exiting_with(&host, "unpaused", 0);
    let colleague = |args| host.tasklock(args).env("SUDO_USER", "other").run();
    for args in [
        "pause purge named shared 7d --reason old",
        "pause brief 1h --reason old",
    ] {
        host.tasklock(args).run().expect_code(0);
    }
    colleague("pause lasting shared 9d --reason theirs").expect_code(0);

    let pause = host.tasklock("pause * named 2h --reason new").run();

    pause.expect_code(0).expect_in_stdout("outlasts yours");
    // Once the colleague's pauses are short, our own show.
    colleague("pause lasting shared 1m").expect_code(0);
    for (lock, reason) in [
        ("purge", "old"),
        ("shared", "old"),
        ("named", "new"),
        ("brief", "new"),
        ("lasting", "new"),
        ("unpaused", "new"),
    ] {
        let status = host.tasklock("status --json").arg(lock).run().json();
        assert_eq!(status["pause"]["reason"], reason, "{lock}");
    }
}
