//! Signals and late requests while Redis is slow to answer.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{self, SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use redis::Value;

use super::fixtures::{has_lock_key, request_count, wait_for_signal_delivery};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::{ACQUIRE, RELEASE, STATUS};
use crate::support::store::{open, status};
use crate::support::{Host, Job, Running, wait_until};

fn redis_behind_a_proxy() -> (Server, Proxy, Host) {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let host = Host::with_url(&proxy.url());
    (server, proxy, host)
}

/// Sends `signal`, and expects that the run dies from it well before its `--store-timeout` of 20 seconds,
/// and without any output from its command.
#[track_caller]
fn cancel_and_expect_prompt_exit(run: Running, signal: Signal) {
    let sent_at = Instant::now();
    run.signal(signal);

    run.wait().expect_signal(signal).expect_exact_stdout("");
    assert!(sent_at.elapsed() < Duration::from_secs(10));
}

/// Holds back the next run's request for the lock, so that the run repeats it on a new connection.
///
/// A run only does that if the old connection has worked before. Flushing the scripts arranges it:
/// the server rejects the script's digest, and the proxy holds the script's text that follows.
fn hold_first_request_to_force_a_retry(server: &Server, proxy: &Proxy) {
    server.command(&["SCRIPT", "FLUSH"]);
    proxy.hold_request("\r\neval\r\n");
}

/// Waits until the server has run the request that the proxy was holding.
#[track_caller]
fn deliver_held_request(server: &Server, proxy: &Proxy) {
    let monitor = server.monitor();
    proxy.let_go();
    wait_until!(request_count(&monitor) > 0);
}

#[test]
#[ignore = "slow"]
fn only_a_terminating_signal_cancels_a_run_that_waits_for_the_store() {
    needs!(LinuxHost);
    let (_server, proxy, host) = redis_behind_a_proxy();
    proxy.set(Mode::BlackHole);

    for signal in [SIGTERM, SIGINT, SIGHUP, SIGQUIT] {
        let before = proxy.requests().len();
        let mut run = host
            .tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
            .start();
        proxy.wait_for_requests(before + 1);

        // There is no command yet to forward these signals to.
        for ignored in [SIGUSR1, SIGUSR2, SIGALRM] {
            run.signal(ignored);
        }
        wait_for_signal_delivery(run.pid());
        assert!(run.is_running());

        cancel_and_expect_prompt_exit(run, signal);
    }
}

/// A run that finds its job already done requests the lock's status, so that its message can say who
/// did the job.
#[test]
#[ignore = "slow"]
fn a_signal_cancels_a_skipped_run_while_it_looks_up_who_did_the_job() {
    let (_server, proxy, host) = redis_behind_a_proxy();
    let once = host.tasklock("--name job --ttl 10m --store-timeout 20s --once-key a -- echo ran");
    once.clone().run().expect_code(0);

    proxy.hold_requests(&STATUS);
    let skipped = once.start();
    proxy.wait_for_hold();

    cancel_and_expect_prompt_exit(skipped, SIGINT);
}

#[test]
fn the_command_does_not_start_if_the_lock_is_granted_right_after_a_signal() {
    let (server, proxy, host) = redis_behind_a_proxy();

    // The signal races with the reply, so try several times.
    for _ in 0..8 {
        proxy.hold_requests(&ACQUIRE);
        let run = host
            .tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
            .start();
        proxy.wait_for_hold();

        run.signal(SIGTERM);
        proxy.let_go();

        run.wait()
            .expect_signal(SIGTERM)
            .expect_silent()
            .expect_exact_stdout("");
        wait_until!(!has_lock_key(&server));
    }
}

/// A cancelled run sends a release, in case its unanswered request for the lock is still granted.
#[test]
#[ignore = "slow"]
fn a_cancelled_run_leaves_no_lock_if_the_server_runs_its_requests_late() {
    let (server, proxy, host) = redis_behind_a_proxy();
    let monitor = server.monitor();
    server.freeze();
    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
        .start();
    proxy.wait_for_requests(1);

    cancel_and_expect_prompt_exit(run, SIGTERM);
    let requests_sent = proxy.requests().len();
    server.thaw();

    wait_until!(request_count(&monitor) == requests_sent);
    assert!(!has_lock_key(&server));
}

/// A cancelled run sends a release on a second connection. The release leaves a marker in Redis, which
/// bars the delayed request from taking the lock.
#[test]
#[ignore = "slow"]
fn a_cancelled_run_leaves_no_lock_if_its_release_overtakes_its_request() {
    let (server, proxy, host) = redis_behind_a_proxy();
    proxy.hold_requests(&ACQUIRE);
    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
        .start();
    proxy.wait_for_hold();

    cancel_and_expect_prompt_exit(run, SIGINT);
    // This key shows that the release has arrived.
    wait_until!(server.command(&["KEYS", "*:released:*"]) != Value::Array(Vec::new()));
    deliver_held_request(&server, &proxy);

    assert!(!has_lock_key(&server));
}

#[test]
#[ignore = "slow"]
fn a_cancelled_run_releases_a_lock_whose_grant_it_never_received() {
    let (server, proxy, host) = redis_behind_a_proxy();
    proxy.set(Mode::SwallowReplies);
    let run = host
        .tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
        .start();
    wait_until!(has_lock_key(&server));

    cancel_and_expect_prompt_exit(run, SIGTERM);

    wait_until!(!has_lock_key(&server));
}

/// The run gets the lock by repeating a request that is stuck in the proxy. Its release leaves a marker
/// in Redis, which bars the original request from taking a lock that nobody would release.
#[test]
fn a_request_that_arrives_after_its_run_has_finished_does_not_take_the_lock() {
    let (server, proxy, host) = redis_behind_a_proxy();
    hold_first_request_to_force_a_retry(&server, &proxy);
    host.tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("ran\n");

    deliver_held_request(&server, &proxy);

    assert!(!has_lock_key(&server));
}

/// The run repeats a request that is stuck in the proxy, and finds the lock held. If the original
/// request took the lock later, nobody would release it.
#[test]
fn a_request_that_arrives_after_its_run_was_skipped_does_not_take_the_lock() {
    let (server, proxy, host) = redis_behind_a_proxy();
    let holder = Job::start(host.tasklock("--name job").url(&server.url()));
    hold_first_request_to_force_a_retry(&server, &proxy);
    host.tasklock("--name job --ttl 10m --store-timeout 20s -- echo ran")
        .run()
        .expect_code(75);
    holder.succeed();

    deliver_held_request(&server, &proxy);

    assert!(!has_lock_key(&server));
}

/// The store counts a lock's skipped runs. Each of these two runs must add one, however many requests
/// it sends.
#[test]
#[ignore = "slow"]
fn a_skipped_run_is_counted_once_however_slow_the_network_is() {
    let (server, proxy, host) = redis_behind_a_proxy();
    let _holder = Job::start(host.tasklock("--name job").url(&server.url()));
    proxy.set(Mode::Delay(Duration::from_millis(100)));

    host.tasklock("--name job --wait 0 -- true")
        .run()
        .expect_code(75);
    host.tasklock("--name job --wait 1s -- true")
        .run()
        .expect_code(75);

    assert_eq!(status(open(&server.url()).admin(), "job").skips, 2);
}

#[test]
fn a_signal_during_the_release_changes_neither_the_release_nor_the_exit_code() {
    needs!(LinuxHost);
    let (server, proxy, host) = redis_behind_a_proxy();
    let mut gate = host.work.gate("gate");
    let run = host
        .tasklock("--name job")
        .sh("echo $$ > pid; read _ < gate; exit 3")
        .start();
    host.work.wait_for_pid("pid");
    proxy.hold_requests(&RELEASE);
    gate.open();
    proxy.wait_for_hold();

    run.signal(SIGINT);
    wait_for_signal_delivery(run.pid());
    proxy.let_go();

    run.wait().expect_code(3).expect_silent();
    assert!(!has_lock_key(&server));
}
