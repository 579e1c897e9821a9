//! A recovery pause only delays a grant. `recovery.rs` tests when such a pause begins.

use nix::sys::signal::Signal;
use rstest::rstest;
use tasklock::model::{Acquire, Refresh};

use super::recovery::{prolong_pause, start_pause};
use crate::store::{LOCK_KEY, STATE_KEY, read_record, write_record};
use crate::support::proxy::{Loss, Proxy};
use crate::support::store::TRY;
use crate::support::{Host, Redis, wait_for_some, wait_until};

#[rstest]
#[case::without_wait("", false)]
#[case::with_a_shorter_wait("-q --wait 1s", false)]
#[case::after_a_lost_reply("", true)]
#[ignore = "slow"]
fn a_run_with_a_free_slot_starts_after_the_pause(#[case] options: &str, #[case] loses_reply: bool) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    if loses_reply {
        // Only the request for the holders is empty. The client repeats it on a new connection.
        proxy.lose_reply_to("\r\n{}\r\n", Loss::Cut);
    }
    let _holder = start_pause(&host);

    let run = host.tasklock(&format!("--name job --slots 2 {options}"));
    run.url(&proxy.url())
        .arg("true")
        .run()
        .expect_code(0)
        .expect_silent();

    let slot = read_record(host.redis(), "1");
    let pause = read_record(host.redis(), "pause");
    assert!(slot["since"].as_u64().unwrap() >= pause["until"].as_u64().unwrap());
}

#[rstest]
#[ignore = "slow"]
fn a_run_that_a_holder_keeps_out_is_skipped_as_held(
    #[values("", "--wait 2s", "--dry-run")] options: &str,
) {
    let host = Host::new(Redis);
    let _holder = start_pause(&host);
    prolong_pause(&host);

    let run = host
        .tasklock(&format!("--name job --ttl 1h {options} true"))
        .run();

    run.expect_code(75)
        .expect_in_stderr("held by holder")
        .expect_not_printed("paused");
}

#[test]
fn a_delayed_run_is_skipped_if_the_holder_of_its_slot_comes_back() {
    let host = Host::new(Redis);
    let [mut first, mut second] =
        ["first", "second"].map(|who| host.client(who).slots(2).holding());
    host.redis().command(&["FLUSHALL"]);
    assert_eq!(first.refresh(), Refresh::Retaken);
    prolong_pause(&host);

    let mut run = host.client("run").slots(2);
    assert!(matches!(run.request(TRY), Acquire::Skipped(skip) if skip.is_delay()));
    assert_eq!(second.refresh(), Refresh::Retaken);

    run.expect_skipped();
    assert_eq!(run.status().skips, 1);
}

/// The nested reader has no `TASKLOCK_CHAIN`, as under sudo, and arrives before its parent has taken its
/// slot back. If it didn't look for that parent again, it would wait behind the writer, which waits for
/// the parent.
#[test]
#[ignore = "slow"]
fn a_nested_run_finds_a_parent_that_comes_back_during_the_pause() {
    let host = Host::new(Redis);
    let mut gate = host.work.gate("gate");
    host.work.write(
        "inner.sh",
        "echo started; read _ <gate; tasklock --name job --slots 3 --wait 30s -- echo ran; exit $?",
    );
    let mut first = host.client("first").slots(2).holding();
    let mut parent = host
        .tasklock("--name job --slots 2 --ttl 1h -- env -u TASKLOCK_CHAIN sh inner.sh")
        .start();
    parent.wait_for_stdout("started\n");
    let _writer = host
        .tasklock("--name job --wait 1h -- true")
        .start_waiting();

    parent.signal(Signal::SIGSTOP);
    host.redis().command(&["DEL", LOCK_KEY]);
    host.redis().command(&["HDEL", STATE_KEY, "0", "1"]);
    assert_eq!(first.refresh(), Refresh::Retaken);
    prolong_pause(&host);
    gate.open();
    parent.wait_for_stderr("checking whether another run still holds the lock");

    parent.signal(Signal::SIGCONT);
    parent.wait_for_stderr("this one keeps it");
    host.redis().command(&["HDEL", STATE_KEY, "pause"]);

    let parent = parent.wait();
    parent.expect_code(0).expect_exact_stdout("started\nran\n");
}

#[test]
fn a_delayed_run_is_neither_queued_nor_counted_as_skipped_and_can_be_interrupted() {
    let host = Host::new(Redis);
    let mut holder = start_pause(&host);
    prolong_pause(&host);

    let mut run = host
        .tasklock("-v --name job --slots 2 --ttl 1h true")
        .start();
    run.wait_for_stderr("a holder may still come back");

    let status = holder.status();
    assert_eq!((status.waiting, status.skips), (Some(0), 0));
    run.signal(Signal::SIGTERM);
    run.wait().expect_signal(Signal::SIGTERM);
}

#[test]
#[ignore = "slow"]
fn a_run_is_skipped_if_the_pause_outlasts_its_ttl() {
    let host = Host::new(Redis);
    let mut holder = start_pause(&host);
    prolong_pause(&host);

    let run = host.tasklock("--name job --slots 2 --ttl 3s true").run();

    run.expect_code(75)
        .expect_in_stderr("checking whether another run still holds the lock");
    wait_until!(holder.status().skips == 1);

    for args in ["status job", "list", "history"] {
        let view = host.tasklock(args).run();
        view.expect_in_stdout("paused")
            .expect_not_printed("lost its data");
    }
    let stored = holder.status().pause.unwrap();
    assert_eq!(stored.reason.unwrap(), "Redis has lost its data");
}

#[test]
fn a_dry_run_only_says_that_it_would_wait() {
    let host = Host::new(Redis);
    let _holder = start_pause(&host);
    prolong_pause(&host);

    let run = host
        .tasklock("--dry-run --name job --slots 2 --ttl 1h true")
        .run();

    run.expect_code(75).expect_in_stderr("would wait");
}

/// The user's pause ends before or after the recovery pause.
#[rstest]
fn a_users_pause_skips_a_run_even_during_a_recovery_pause(#[values("5m", "1h")] length: &str) {
    let host = Host::new(Redis);
    let _holder = start_pause(&host);
    prolong_pause(&host);
    host.tasklock(&format!("pause job {length}"))
        .run()
        .expect_code(0);

    let run = host.tasklock("--name job --slots 2 --ttl 1h true").run();

    run.expect_code(75).expect_in_stderr("paused");
}

/// Resuming the lock would take away the holders' protection.
#[test]
fn doctor_only_advises_to_end_a_users_pause() {
    let host = Host::new(Redis);
    let _holder = start_pause(&host);
    prolong_pause(&host);
    let doctor = || host.tasklock("doctor").run();

    doctor().expect_not_printed("tasklock resume");

    host.tasklock("pause job 1h").run().expect_code(0);
    doctor().expect_in_stdout("tasklock resume job");
}

/// `--replace running` stops no holder during the pause, and a short `--wait` could run out before the
/// next regular request, which is due after two seconds.
#[test]
fn the_first_waiter_behind_a_holder_asks_again_when_the_pause_ends() {
    let host = Host::new(Redis);
    let mut holder = start_pause(&host);
    let mut waiter = host.client("waiter");
    let mut pause = read_record(host.redis(), "pause");

    let mut queue_during_pause = || {
        let until = holder.status().now.as_millis() + 1500;
        pause["until"] = until.into();
        write_record(host.redis(), "pause", &pause.to_string());
        let queued = waiter.queue();
        (queued.now.as_millis() < until).then_some((queued, until))
    };
    let (queued, until) = wait_for_some!(queue_during_pause());

    assert_eq!((queued.now + queued.retry_in).as_millis(), until + 1);
}
