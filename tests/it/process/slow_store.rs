//! Signals while the store does not answer.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use redis::Value;

use super::{Bench, requests, wait_until_heard};
use crate::support::proxy::{Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::{ACQUIRE, RELEASE, STATUS};
use crate::support::store::{open, status};
use crate::support::{Cmd, Finished, Job, Running, wait_until};

fn behind_a_proxy() -> (Server, Proxy, Bench) {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let bench = Bench::on(proxy.url());
    (server, proxy, bench)
}

/// A run that waits 20 s for a reply.
fn patient(bench: &Bench) -> Cmd {
    let options = ["--ttl", "600s", "--store-timeout", "20s"];
    bench.tasklock().args(options).sh("echo ran > ran")
}

fn key(server: &Server) -> Option<String> {
    server.text(&["GET", "task_lock:job"])
}

/// The signal ends the run at once, and nothing was run.
#[track_caller]
fn interrupt(bench: &Bench, run: Running, signal: Signal) {
    let sent = Instant::now();
    run.signal(signal);
    run.wait().expect_signal(signal);
    assert!(
        sent.elapsed() < Duration::from_secs(10),
        "{:?}",
        sent.elapsed()
    );
    assert_eq!(bench.scratch.read("ran"), "");
}

#[test]
fn a_signal_ends_a_run_that_waits_for_the_store() {
    needs!(LinuxHost);
    let (_server, proxy, bench) = behind_a_proxy();
    proxy.set(Mode::BlackHole);
    for signal in [
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGHUP,
        Signal::SIGQUIT,
    ] {
        let before = proxy.requests().len();
        let mut run = patient(&bench).start();
        proxy.wait_for_requests(before + 1);
        // There is no command yet to pass these on to.
        for other in [Signal::SIGUSR1, Signal::SIGUSR2, Signal::SIGALRM] {
            run.signal(other);
        }
        wait_until_heard(run.pid());
        assert!(run.is_running());
        interrupt(&bench, run, signal);
    }
}

#[test]
fn a_signal_ends_a_run_that_asks_who_has_done_its_work() {
    let (_server, proxy, bench) = behind_a_proxy();
    let options = ["--ttl", "600s", "--store-timeout", "20s", "--once-key", "a"];
    let run = || bench.tasklock().args(options).arg("true");
    run().run().expect_code(0);
    proxy.hold_requests(&STATUS);
    let skipped = run().start();
    proxy.wait_for_hold();
    interrupt(&bench, skipped, Signal::SIGINT);
}

#[test]
fn a_signal_counts_if_the_grant_comes_right_after_it() {
    let (server, proxy, bench) = behind_a_proxy();
    for _ in 0..8 {
        proxy.hold_requests(&ACQUIRE);
        let run = patient(&bench).start();
        proxy.wait_for_hold();
        run.signal(Signal::SIGTERM);
        proxy.let_go();
        run.wait().expect_signal(Signal::SIGTERM).expect_silent();
        assert_eq!(bench.scratch.read("ran"), "");
        wait_until!(key(&server).is_none());
    }
}

#[test]
fn an_interrupted_run_does_not_become_a_holder_later() {
    // The server gets the requests late.
    let (server, proxy, bench) = behind_a_proxy();
    let monitor = server.monitor();
    server.freeze();
    let run = patient(&bench).start();
    proxy.wait_for_requests(1);
    interrupt(&bench, run, Signal::SIGTERM);
    let sent = proxy.requests().len();
    server.thaw();
    wait_until!(requests(&monitor) == sent);
    assert_eq!(key(&server), None);

    // The request that takes back the lock arrives first.
    let (server, proxy, bench) = behind_a_proxy();
    let monitor = server.monitor();
    proxy.hold_requests(&ACQUIRE);
    let run = patient(&bench).start();
    proxy.wait_for_hold();
    interrupt(&bench, run, Signal::SIGINT);
    wait_until!(server.command(&["KEYS", "*:released:*"]) != Value::Array(Vec::new()));
    let before = requests(&monitor);
    proxy.let_go();
    wait_until!(requests(&monitor) > before);
    assert_eq!(key(&server), None);

    // The lock is granted, but the reply does not arrive.
    let (server, proxy, bench) = behind_a_proxy();
    proxy.set(Mode::SwallowReplies);
    let run = patient(&bench).start();
    wait_until!(key(&server).is_some());
    interrupt(&bench, run, Signal::SIGTERM);
    wait_until!(key(&server).is_none());
}

/// A run whose request for the lock is held up, so that the run repeats it on a new connection.
///
/// A run only does that if the old connection has worked before. Flushing the scripts arranges it:
/// the server rejects the script's digest, and the proxy holds the script's text that follows.
#[track_caller]
fn run_with_second_request(server: &Server, proxy: &Proxy, bench: &Bench, code: i32) -> Finished {
    server.command(&["SCRIPT", "FLUSH"]);
    proxy.hold_request("\r\neval\r\n");

    let finished = patient(bench).run();
    finished.expect_code(code);
    finished
}

#[test]
fn a_request_that_arrives_after_its_run_has_ended_does_not_take_the_lock() {
    let (server, proxy, bench) = behind_a_proxy();
    let monitor = server.monitor();
    run_with_second_request(&server, &proxy, &bench, 0).expect_silent();
    assert_eq!(bench.scratch.read("ran"), "ran\n");
    let before = requests(&monitor);
    proxy.let_go();
    wait_until!(requests(&monitor) > before);
    assert_eq!(key(&server), None);

    // The same for a run that was skipped, because only its second request arrived in time.
    let (server, proxy, bench) = behind_a_proxy();
    let holder = Job::start(Cmd::lock("job", &server.url()));
    run_with_second_request(&server, &proxy, &bench, 75);
    holder.succeed();
    let monitor = server.monitor();
    proxy.let_go();
    wait_until!(requests(&monitor) > 0);
    assert_eq!(key(&server), None);
}

#[test]
fn a_skipped_run_is_counted_once_however_slow_the_network_is() {
    let (server, proxy, bench) = behind_a_proxy();
    let _holder = Job::start(Cmd::lock("job", &server.url()));
    proxy.set(Mode::Delay(Duration::from_millis(100)));
    for wait in ["0", "1s"] {
        bench
            .tasklock()
            .args(["--wait", wait, "true"])
            .run()
            .expect_code(75);
    }
    assert_eq!(status(open(&server.url()).admin(), "job").skips, 2);
}

#[test]
fn a_signal_during_the_release_does_not_prevent_it() {
    needs!(LinuxHost);
    let (server, proxy, mut bench) = behind_a_proxy();
    let run = bench
        .tasklock()
        .sh("echo $$ > pid; read _ < gate; exit 3")
        .start();
    bench.child();
    proxy.hold_requests(&RELEASE);
    bench.gate.open();
    proxy.wait_for_hold();
    run.signal(Signal::SIGINT);
    wait_until_heard(run.pid());
    proxy.let_go();
    run.wait().expect_code(3).expect_silent();
    assert_eq!(key(&server), None);
}
