//! Notifications about a lost lock and about a store that cannot be used.

use rstest::rstest;

use super::{
    expect_no_notification, expect_one_notification, wait_for_notification, with_notify,
    with_notify_all,
};
use crate::run::LOCK_KEY;
use crate::support::redis::Server;
use crate::support::{Cmd, Host, Job, NO_SERVER, Redis, process, wait_until};

#[test]
#[ignore = "slow"]
fn an_expired_lease_is_reported_by_its_holder_and_not_again_as_a_crash() {
    let host = Host::new(Redis);
    let job = Job::start(with_notify(&host, "--name job --ttl 6s"));

    process::freeze(job.running.pid());
    host.wait_until_free("job");
    process::thaw(job.running.pid());

    job.wait().expect_code(79);
    let notification = expect_one_notification(&host, "lost its lock after ");
    assert_eq!(notification["TASKLOCK_FAILURES"], "1");

    with_notify(&host, "--name job true").run().expect_code(0);
    expect_no_notification(&host);
}

#[test]
#[ignore = "slow"]
fn a_lock_that_another_program_has_taken_is_reported() {
    let host = Host::new(Redis);
    let job = Job::start(with_notify(&host, "--name job --ttl 6s"));

    host.redis().command(&["SET", LOCK_KEY, "another program"]);

    job.wait().expect_code(79);
    expect_one_notification(&host, "lost its lock after ");
}

/// The number of failures in a row is kept in Redis, so it is unknown while Redis is down.
#[test]
#[ignore = "slow"]
fn a_lock_that_is_lost_in_an_outage_is_reported_without_a_count() {
    let host = Host::new(Redis);
    let job = Job::start(with_notify(&host, "--name job --ttl 6s"));

    host.redis().kill();

    job.wait().expect_code(79);
    let notification = expect_one_notification(&host, "lost its lock after ");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
}

/// The URL's password is "secret". The number of failures in a row is empty, because the store keeps
/// it.
#[rstest]
#[case::fail("fail", 69, "did not run: cannot reach")]
#[case::skip("skip", 75, "did not run: cannot reach")]
#[case::run("run", 0, "ran without the lock")]
#[ignore = "slow"]
fn an_unreachable_store_is_reported_without_a_count_or_the_password(
    #[case] policy: &str,
    #[case] code: i32,
    #[case] text: &str,
) {
    let host = Host::with_url(NO_SERVER);
    let args = format!("--name job --store-timeout 0.2 --on-unavailable {policy} true");

    with_notify(&host, &args).run().expect_code(code);

    let notification = expect_one_notification(&host, text);
    assert_eq!(notification["event"], "unavailable");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
    assert!(
        !notification.to_string().contains("secret"),
        "{notification}"
    );
}

/// The number of failures in a row is empty, because the run can't read it from the store.
#[test]
fn a_wrong_password_is_reported_as_a_misconfiguration() {
    let server = Server::with().password("right").start();
    let host = Host::with_url(&format!("redis://:secret@{}", server.address()));

    with_notify(&host, "--name job --store-timeout 5 true")
        .run()
        .expect_code(77);

    let notification = expect_one_notification(&host, "did not run: ");
    assert_eq!(notification["event"], "misconfigured");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
    assert!(
        !notification.to_string().contains("secret"),
        "{notification}"
    );
}

/// The pause keeps both runs waiting. The number of failures in a row is empty, because the frozen
/// store keeps it.
#[test]
#[ignore = "slow"]
fn of_two_waiters_only_the_one_with_notify_all_reports_a_long_outage() {
    let host = Host::new(Redis);
    host.tasklock("pause job 1h").run().expect_code(0);
    let args = "--name job --wait 10m --store-timeout 0.3 true";
    let waiters = [with_notify(&host, args), with_notify_all(&host, args)].map(Cmd::start_waiting);

    host.redis().freeze();
    wait_for_notification(&host);
    host.redis().thaw();
    wait_until!(host.tasklock("resume job").run().code == Some(0));
    for waiter in waiters {
        waiter.wait().expect_code(0);
    }

    let notification = expect_one_notification(&host, "is waiting for the store: ");
    assert_eq!(notification["event"], "outage");
    assert_eq!(notification["TASKLOCK_FAILURES"], "");
}

#[test]
#[ignore = "slow"]
fn only_notify_all_reports_a_success_that_could_not_be_recorded() {
    let host = Host::new(Redis);
    let runs = [
        with_notify(&host, "--name a"),
        with_notify_all(&host, "--name b"),
    ];
    let jobs = runs.map(Job::start);

    host.redis().kill();
    for job in jobs {
        job.succeed();
    }

    let notification = expect_one_notification(&host, "; it could not record that in the store");
    assert_eq!(notification["name"], "b");
    assert_eq!(notification["event"], "outage");
}
