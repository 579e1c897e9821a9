//! Releasing the lock while the server or the network is failing.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{
    LOCK_KEY, expect_released, expect_skipped, make_read_only, wait_for_error_reply, warnings,
};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::script::{ACQUIRE, REFRESH, RELEASE};
use crate::support::{Host, Job, Redis, process, wait_until};

#[rstest]
#[ignore = "slow"]
fn a_release_whose_reply_is_lost_is_retried(#[values(Loss::Silent, Loss::Cut)] loss: Loss) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));

    proxy.lose_reply_to(&RELEASE, loss);
    let finished = job.exit_with(7);

    proxy.wait_for_loss();
    finished.expect_code(7).expect_silent();
    expect_released(host.redis());
}

/// Each successful `--step-of` run reserves the lock for the next step of pipeline 4711. A request
/// that is repeated after a lost reply must not undo that reservation.
#[rstest]
#[case::acquire(&ACQUIRE)]
#[case::release(&RELEASE)]
fn a_lock_stays_reserved_if_each_step_loses_a_reply(#[case] request: &str) {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());

    for _ in 0..3 {
        proxy.lose_reply_to(request, Loss::Cut);
        let step = host.tasklock("--name job --step-of 4711").url(&proxy.url());
        step.arg("true").run().expect_code(0).expect_silent();

        let outsider = host.tasklock("--name job true").run();
        outsider.expect_error(75, "reserved for the next step of 4711");
    }
}

#[test]
#[ignore = "slow"]
fn an_unanswered_renewal_does_not_block_the_release() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    proxy.hold_request(&REFRESH);
    let job = Job::start(
        host.tasklock("--name job --ttl 1h --store-timeout 30s")
            .url(&proxy.url()),
    );
    proxy.wait_for_hold();

    let finished = job.exit_with(7);

    finished.expect_code(7).expect_silent();
    expect_released(host.redis());
}

/// The server executes the run's requests after the run has exited, so it can't ask for a missing script.
#[test]
#[ignore = "slow"]
fn a_run_that_gives_up_on_a_frozen_server_leaves_no_lock_behind() {
    let host = Host::new(Redis);
    // Let the server know the script that acquires a lock, but not the script that releases it.
    host.redis().command(&["SCRIPT", "FLUSH"]);
    let other = Job::start(host.tasklock("--name other"));

    host.redis().freeze();
    let run = host
        .tasklock("--name job --ttl 12s --store-timeout 300ms true")
        .run();
    run.expect_code(69).expect_in_stderr("(nothing was run)");
    host.redis().thaw();

    // The server reads the long release script in pieces, and serves other clients in between. A lock
    // that was left behind would outlast this wait.
    host.tasklock("--name job -q --wait 3s true")
        .run()
        .expect_code(0)
        .expect_silent();
    other.succeed();
}

#[test]
#[ignore = "slow"]
fn the_duration_of_a_job_does_not_include_a_slow_release() {
    let host = Host::new(Redis);
    let mut job = Job::start(host.tasklock("--name job --ttl 12s --print-failure"));

    host.redis().freeze();
    job.let_command_exit(7);
    thread::sleep(Duration::from_secs(2));
    host.redis().thaw();

    let finished = job.wait();
    let (_, duration) = finished
        .stderr
        .split_once(" failed: exit 7 after ")
        .unwrap();
    let is_under_two_seconds = duration.ends_with("ms\n") || duration.starts_with("1.");
    assert!(is_under_two_seconds);
    assert!(finished.elapsed > Duration::from_secs(2), "{finished}");
    let history = host.tasklock("history --json job").run().json();
    assert!(
        history["runs"][0]["held_ms"].as_u64().unwrap() < 2000,
        "{history}"
    );
}

#[test]
#[ignore = "slow"]
fn a_server_crash_during_the_release_does_not_make_the_job_run_twice() {
    let host = Host::with_server(Server::with().persistent().start());
    let proxy = Proxy::start(host.redis().address());
    let hourly = || host.tasklock("--name job --ttl 12s --once-per 1h");
    proxy.hold_requests(&RELEASE);
    let first = hourly().url(&proxy.url()).sh("echo ran").start();
    proxy.wait_for_hold();

    host.redis().kill();
    proxy.let_go();
    host.redis().start_again();

    first
        .wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
    expect_skipped(hourly()).expect_in_stderr("is done: ");
}

#[rstest]
#[case::password(
    "WRONGPASS",
    &["CONFIG SET requirepass other", "CLIENT KILL TYPE normal"],
    "CONFIG SET requirepass s3cret"
)]
#[case::permission("NOPERM", &["ACL SETUSER default -hset"], "ACL SETUSER default +hset")]
#[ignore = "slow"]
fn a_success_is_recorded_once_redis_accepts_the_run_again(
    #[case] error: &str,
    #[case] revoke_access: &[&str],
    #[case] restore_access: &str,
) {
    let server = Server::with().password("s3cret").start();
    let redis_cli = |line: &str| server.command(&Vec::from_iter(line.split(' ')));
    let host = Host::with_url(&format!("redis://:s3cret@{}", server.address()));
    let nightly = || host.tasklock("--name job --ttl 12s --once-since 00:00");
    let mut job = Job::start(nightly());

    for line in revoke_access {
        redis_cli(line);
    }
    job.let_command_exit(0);
    wait_until!(!process::alive(job.child));

    // From now on, any error that the server counts is a rejected release.
    redis_cli("CONFIG RESETSTAT");
    wait_for_error_reply(&server, error);
    redis_cli(restore_access);

    job.wait().expect_code(0);
    expect_skipped(nightly()).expect_in_stderr("is done: ");
}

#[test]
#[ignore = "slow"]
fn a_failed_release_keeps_the_exit_code_and_warns_once() {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 12s"));

    make_read_only(host.redis());
    let finished = job.exit_with(7);

    finished
        .expect_code(7)
        .expect_in_stderr("could not release \"job\": ")
        .expect_in_stderr("READONLY")
        .expect_in_stderr("; the lock expires in ");
    assert_eq!(warnings(&finished).len(), 1);
    assert!(host.redis().number(&["PTTL", LOCK_KEY]) > 0);
}

#[test]
#[ignore = "slow"]
fn two_signals_cancel_the_attempts_to_release() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    // Without the signals, --once-key would make tasklock retry for almost a minute.
    let mut job = Job::start(
        host.tasklock("--name job --ttl 60s --once-key today")
            .url(&proxy.url()),
    );
    proxy.hold_requests(&RELEASE);
    job.let_command_exit(7);
    proxy.wait_for_hold();

    job.running.signal(Signal::SIGTERM);
    job.running.signal(Signal::SIGINT);

    let finished = job.wait();
    finished
        .expect_code(7)
        .expect_in_stderr("could not release \"job\": ");
    assert!(finished.elapsed < Duration::from_secs(30), "{finished}");
}

#[rstest]
#[case::del(&["DEL", LOCK_KEY])]
#[case::flushall(&["FLUSHALL"])]
#[ignore = "slow"]
fn a_key_that_vanishes_just_before_the_release_causes_no_warning(#[case] deletion: &[&str]) {
    let host = Host::new(Redis);
    let job = Job::start(host.tasklock("--name job --ttl 12s"));

    host.redis().command(deletion);

    job.exit_with(7).expect_code(7).expect_silent();
    expect_released(host.redis());
}
