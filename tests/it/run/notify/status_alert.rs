//! `status --alert`: a message about jobs that haven't run.

use std::net::TcpListener;

use rstest::rstest;

use super::{
    RECORDING_HOOK, expect_no_notification, expect_one_notification, take_notifications,
    with_notify, with_notify_all,
};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Host, Job, LockFiles, Redis, Store, wait_until};

/// The worst lock has gone longest without a success, and provides the field `name`. A check isn't a
/// run, so it has no failure count and leaves no record of the lock "never".
#[rstest]
fn one_message_names_the_late_locks_worst_first(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);

    // The pause only affects "old", because "hung" doesn't exist yet.
    for args in ["--name old true", "pause * 1h", "--name hung true"] {
        host.tasklock(args).run().expect_code(0);
    }
    let _hung = Job::start(host.tasklock("--name hung"));

    let check = with_notify(&host, "status --alert --max-age 1ms hung old never").run();

    check
        .expect_code(1)
        .expect_in_stdout("WARNING: hung")
        .expect_silent();
    let notification = expect_one_notification(&host, "\"never\" is late: no success is recorded");
    let parts = Vec::from_iter(notification["text"].as_str().unwrap().split("; "));
    assert!(
        parts[1].starts_with("\"old\"") && parts[1].contains("paused by"),
        "{notification}"
    );
    assert!(
        parts[2].starts_with("\"hung\"") && parts[2].contains("still running"),
        "{notification}"
    );
    assert_eq!(notification["event"], "overdue");
    assert_eq!(notification["name"], "never");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
    host.tasklock("list").run().expect_not_printed("never");
}

/// `--alert` takes no value and needs a check such as `--max-age`. Otherwise it is a usage error
/// (64), which is reported too.
#[rstest]
#[case::healthy("--alert --max-age 1h job", 0, 0)]
#[case::without_alert("--max-age 1h never", 1, 0)]
#[case::without_check("--alert never", 64, 1)]
#[case::url_as_argument("--max-age 1h --alert https://localhost/s3cret job", 64, 1)]
#[case::too_few_hosts("--alert --min-hosts 2 job", 1, 1)]
#[case::no_match("--alert --json -q --max-age 1h job other-*", 1, 1)]
fn only_a_failed_check_with_alert_sends_a_message(
    #[case] args: &str,
    #[case] code: i32,
    #[case] messages: usize,
) {
    let host = Host::new(LockFiles);
    host.tasklock("--name job true").run().expect_code(0);

    with_notify_all(&host, &format!("status {args}"))
        .run()
        .expect_code(code);

    assert_eq!(take_notifications(&host).len(), messages);
}

#[test]
#[ignore = "slow"]
fn a_check_that_cannot_read_the_locks_says_why() {
    let host = Host::new(Redis);
    let check = |options: &str| {
        with_notify(&host, &format!("status --alert --max-age 1h job {options}")).run()
    };

    check("--url-file missing").expect_code(78);
    let notification = expect_one_notification(&host, "--url-file: no such file");
    assert_eq!(notification["event"], "misconfigured");

    check(&format!(
        "--url {}",
        host.url.replace("//", "//nobody:wrong@")
    ))
    .expect_code(77);
    assert_eq!(
        expect_one_notification(&host, "could not be read")["event"],
        "misconfigured"
    );

    host.redis().kill();
    check("--store-timeout 0.1").expect_code(69);
    let notification = expect_one_notification(&host, "cannot reach");
    assert_eq!(notification["event"], "unavailable");
}

/// One alert can cover several locks, so it ignores the `notify` setting in a lock's section.
#[test]
fn the_hook_has_to_be_set_for_all_locks() {
    let host = Host::new(LockFiles);
    let check = "status --config config.toml --alert --max-age 1h job";

    host.work.write(
        "config.toml",
        format!("[lock.job]\nnotify = '{RECORDING_HOOK}'"),
    );
    let run = host.tasklock(check).run();
    run.expect_code(78)
        .expect_in_stdout("WARNING: job")
        .expect_in_stderr("--alert needs a hook");
    expect_no_notification(&host);

    host.work.write(
        "config.toml",
        format!("notify = '{RECORDING_HOOK}'\n[lock.job]\nnotify = false"),
    );
    host.tasklock(check).run().expect_code(1);
    expect_one_notification(&host, "\"job\" is late");
}

#[test]
fn a_message_about_many_locks_counts_those_that_it_leaves_out() {
    let host = Host::new(LockFiles);
    let names = (0..300).map(|number| format!("job-{number}"));

    with_notify(&host, "status --alert --max-age 1h")
        .args(names)
        .run()
        .expect_code(1);

    let notification = expect_one_notification(&host, "is late");
    let text = notification["text"].as_str().unwrap();

    // The text has to stay below the 2,000 characters that some chat services accept.
    let left_out = 300 - text.matches("job-").count();
    assert!(
        text.len() < 1900 && text.contains(&format!("; and {left_out} more;")),
        "{text}"
    );
}

/// Cron has stopped starting the job, so the skip that went with its last success explains nothing.
#[test]
fn a_skip_is_only_mentioned_if_it_can_explain_the_delay() {
    needs!(SettableClock);
    let host = Host::with_clock(LockFiles);
    let tasklock = |args: &str| with_notify(&host, args).run();
    let alert = || {
        tasklock("status --alert --max-age 26h job").expect_code(1);
        expect_one_notification(&host, "is late")["text"].to_string()
    };
    tasklock("--name job --holder web1 --min-hold 30d true").expect_code(0);
    tasklock("--name job --holder web2 true").expect_code(75);

    host.clock().shift(27 * 3600);
    assert!(!alert().contains("skipped"));

    tasklock("--name job --holder web2 true").expect_code(75);
    assert!(alert().contains("skipped (minimum hold of the last run) on web2"));
}

#[rstest]
#[case::directly("--", &["tasklock", "status", "--alert", "--max-age", "1h", "job"])]
#[case::through_the_shell("-c", &["tasklock status --alert --max-age 1h job >/dev/null"])]
fn a_check_inside_a_run_sends_one_message(#[case] option: &str, #[case] command: &[&str]) {
    let host = Host::new(LockFiles);

    with_notify(&host, "--name check")
        .arg(option)
        .args(command)
        .run()
        .expect_code(1);

    expect_one_notification(&host, "\"job\" is late");
}

#[rstest]
fn a_check_rides_out_a_short_outage(#[values("--late", "--max-age 1h job")] check: &str) {
    let host = Host::with_server(Server::with().persistent().start());
    host.tasklock("--name job --schedule 1h true")
        .run()
        .expect_code(0);
    host.redis().stop();

    // Hang up on the check's first attempt, to be sure that it has met the outage.
    let stand_in = TcpListener::bind(host.redis().address()).unwrap();
    stand_in.set_nonblocking(true).unwrap();
    let check = host
        .tasklock(&format!("status --alert --store-timeout 10m {check}"))
        .env("TASKLOCK_NOTIFY", host.own_hook(RECORDING_HOOK))
        .start();
    wait_until!(stand_in.accept().is_ok());
    drop(stand_in);
    host.redis().start_again();

    check.wait().expect_code(0);
    expect_no_notification(&host);
}

#[test]
fn a_late_job_is_reported_once_while_redis_refuses_writes() {
    let host = Host::new(Redis);
    for name in ["first", "second"] {
        host.tasklock(&format!(
            "--name {name} --schedule 1h --late-after 1ms false"
        ))
        .run();
    }
    host.redis()
        .command(&["CONFIG", "SET", "min-replicas-to-write", "1"]);
    let check = |pattern: &str| {
        host.tasklock("status --late --alert")
            .arg(pattern)
            .env("TASKLOCK_NOTIFY", host.own_hook(RECORDING_HOOK))
            .env("TASKLOCK_NOTIFY_INTERVAL", "12h")
            .run()
            .expect_code(1);
    };

    check("f*");
    check("f*");
    assert_eq!(
        expect_one_notification(&host, "NOREPLICAS")["name"],
        "first"
    );

    check("*");
    check("*");
    assert_eq!(
        expect_one_notification(&host, "this host holds back repeats")["name"],
        "second"
    );
}

#[test]
fn a_late_check_that_cannot_use_the_store_says_that_jobs_are_affected() {
    let host = Host::new(Redis);
    let check = with_notify(&host, "status --late --alert");

    let wrong_login = host.url.replace("//", "//nobody:wrong@");
    check.clone().url(&wrong_login).run().expect_code(77);
    expect_one_notification(&host, "jobs may be unable to run: ");

    host.redis().kill();
    check.arg("--store-timeout=0.1").run().expect_code(69);
    expect_one_notification(&host, "jobs cannot get their locks: ");
}
