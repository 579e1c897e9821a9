//! The end of a run while the server is in trouble.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::{DONE, Job, KEY, NAME, expect_free, secret, tasklock, wait_for_error, warnings};
use crate::support::proxy::{Loss, Proxy};
use crate::support::redis::Server;
use crate::support::script::{ACQUIRE, REFRESH, RELEASE};
use crate::support::{Cmd, process, wait_until};

#[test]
fn a_release_whose_reply_is_lost_is_repeated() {
    for how in [Loss::Silent, Loss::Cut] {
        let server = Server::start();
        let proxy = Proxy::start(server.address());
        proxy.lose_reply_to(&RELEASE, how);
        let finished = Job::start(tasklock(&proxy.url())).finish();
        finished.expect_code(DONE).expect_silent();
        expect_free(&server);
    }
}

#[test]
fn a_repeated_release_still_says_whether_another_host_tries_again() {
    let again = "; another host is waiting and will retry\n";
    let over = "; no other host is waiting to retry\n";
    for (options, next, end) in [
        ("", ["/bin/sh", "-c", "exec sleep 1000"], again),
        ("", ["/bin/sh", "-c", "exit 0"], again),
        // That is another job.
        ("", ["/bin/echo", "", ""], over),
        ("--min-hold 1h", ["/bin/sh", "-c", "exit 0"], over),
    ] {
        let server = Server::start();
        let proxy = Proxy::start(server.address());
        let run = |url: &str, host: &str| {
            let options = ["--wait", "10m", "--once-since", "00:00", "--print-failure"];
            tasklock(url).args(options).args(["--holder", host])
        };
        let first = Job::start(run(&proxy.url(), "a@web1").args(options.split_whitespace()));
        let mut second = run(&server.url(), "a@web2").args(next).start();
        second.wait_for_stderr("waiting for");
        // Otherwise it would give up before the release is repeated.
        if options.contains("--min-hold") {
            process::freeze(second.pid());
        }
        proxy.lose_reply_to(&RELEASE, Loss::Silent);
        let failed = first.finish();
        assert!(failed.stderr.ends_with(end), "{options} {next:?}: {failed}");
    }
}

#[test]
fn a_lock_stays_reserved_if_a_reply_to_one_of_the_steps_is_lost() {
    for script in [&*ACQUIRE, &*RELEASE] {
        let server = Server::start();
        let proxy = Proxy::start(server.address());
        for _ in 0..3 {
            let step = Cmd::lock(NAME, &proxy.url()).args(["--step-of", "4711", "true"]);
            proxy.lose_reply_to(script, Loss::Cut);
            step.run().expect_code(0).expect_silent();
            let other = Cmd::lock(NAME, &server.url()).arg("true").run();
            other
                .expect_code(75)
                .expect_in_stderr("reserved for the next step of 4711");
        }
    }
}

#[test]
fn a_refresh_without_a_reply_does_not_hold_up_the_release() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    // As behind a firewall that has dropped the connection.
    proxy.hold_request(&REFRESH);
    let run = tasklock(&proxy.url()).args(["--ttl", "1h", "--store-timeout", "30s"]);
    let job = Job::start(run);
    proxy.wait_for_hold();
    job.finish().expect_code(DONE).expect_silent();
    expect_free(&server);
}

/// The server may not know the script that releases a lock, and then no run is left to send it.
#[test]
fn a_run_that_gives_up_leaves_no_lock_on_a_server_that_was_frozen() {
    let server = Server::start();
    server.command(&["SCRIPT", "FLUSH"]);
    let other = Job::start(Cmd::lock("other", &server.url()));
    server.freeze();
    let run = tasklock(&server.url())
        .args(["--store-timeout", "300ms", "true"])
        .run();
    run.expect_code(69).expect_in_stderr("(nothing was run)");
    server.thaw();
    tasklock(&server.url())
        .arg("true")
        .run()
        .expect_code(0)
        .expect_silent();
    other.succeed();
}

#[test]
fn the_time_of_a_run_does_not_count_the_attempts_to_release() {
    let server = Server::start();
    let run = tasklock(&server.url()).arg("--print-failure");
    let job = Job::start(run);
    let finished = thread::scope(|scope| {
        server.freeze();
        let finished = scope.spawn(|| job.finish());
        thread::sleep(Duration::from_secs(2));
        server.thaw();
        finished.join().unwrap()
    });
    assert!(finished.elapsed > Duration::from_secs(2), "{finished}");
    let took = finished
        .stderr
        .split_once(" failed: exit 7 after ")
        .unwrap()
        .1;
    assert!(
        took.ends_with("ms\n") || took.starts_with("1."),
        "{finished}"
    );
    let history = Cmd::tasklock()
        .args(["history", "--json", NAME])
        .url(&server.url())
        .run();
    let run: serde_json::Value = serde_json::from_str(&history.stdout).unwrap();
    assert!(
        run["runs"][0]["held_ms"].as_u64().unwrap() < 2000,
        "{history}"
    );
}

#[test]
fn a_restart_at_the_end_of_a_job_does_not_make_it_run_twice() {
    let server = Server::with().persistent().start();
    let once = |url: &str| tasklock(url).args(["--once-per", "1h"]).sh("echo ran");
    let proxy = Proxy::start(server.address());
    proxy.hold_requests(&RELEASE);
    let run = once(&proxy.url()).start();
    proxy.wait_for_hold();
    server.kill();
    proxy.let_go();
    server.start_again();
    run.wait()
        .expect_code(0)
        .expect_exact_stdout("ran\n")
        .expect_silent();
    let next = once(&server.url()).run();
    next.expect_code(75)
        .expect_exact_stdout("")
        .expect_in_stderr("is done: ");
}

#[test]
fn a_success_is_recorded_once_redis_accepts_the_run_again() {
    let (right, wrong) = (secret(), secret() + "-2");
    let set = |server: &Server, password: &str| {
        server.command(&["CONFIG", "SET", "requirepass", password]);
        server.command(&["CLIENT", "KILL", "TYPE", "normal"]);
    };
    type Change<'a> = &'a dyn Fn(&Server);
    let troubles: [(&str, Change<'_>, Change<'_>); 2] = [
        ("WRONGPASS", &|server| set(server, &wrong), &|server| {
            set(server, &right)
        }),
        (
            "NOPERM",
            &|server| drop(server.command(&["ACL", "SETUSER", "default", "-hset"])),
            &|server| drop(server.command(&["ACL", "SETUSER", "default", "+hset"])),
        ),
    ];
    for (error, begin, end) in troubles {
        let server = Server::with().password(&right).start();
        let url = server.url().replace("//", &format!("//:{right}@"));
        let once = || tasklock(&url).args(["--once-since", "00:00"]);
        let job = Job::start(once());
        begin(&server);
        let child = job.child;
        thread::scope(|scope| {
            let run = scope.spawn(|| job.succeed());
            wait_until!(!process::alive(child));
            server.command(&["CONFIG", "RESETSTAT"]);
            // Of another attempt to release the lock.
            wait_for_error(&server, error);
            end(&server);
            run.join().unwrap();
        });
        let next = once().sh("echo ran").run();
        next.expect_code(75)
            .expect_exact_stdout("")
            .expect_in_stderr("is done: ");
    }
}

#[test]
fn a_release_that_fails_keeps_the_exit_code_and_prints_one_line() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let job = Job::start(tasklock(&proxy.url()));
    server.command(&["REPLICAOF", "127.0.0.1", "1"]);
    let finished = job.finish();
    finished
        .expect_code(DONE)
        .expect_in_stderr("could not release \"job\": ");
    finished
        .expect_in_stderr("READONLY")
        .expect_in_stderr("; the lock expires in ");
    assert_eq!(warnings(&finished).len(), 1, "{finished}");
    assert!(server.number(&["PTTL", KEY]) > 0);
}

#[test]
fn two_signals_end_the_attempts_to_release() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    // Without signals, --once-key makes tasklock retry for almost a minute.
    let run = Cmd::lock(NAME, &proxy.url()).args(["--ttl", "60s", "--once-key", "today"]);
    let job = Job::start(run);
    proxy.hold_requests(&RELEASE);
    let pid = job.running.pid();
    let finished = thread::scope(|scope| {
        let finished = scope.spawn(|| job.finish());
        proxy.wait_for_hold();
        process::send(pid, Signal::SIGTERM);
        process::send(pid, Signal::SIGINT);
        finished.join().unwrap()
    });
    finished
        .expect_code(DONE)
        .expect_in_stderr("could not release \"job\": ");
    assert!(finished.elapsed < Duration::from_secs(30), "{finished}");
}

#[test]
fn a_key_that_vanishes_just_before_the_end_goes_unnoticed() {
    for command in [&["DEL", KEY][..], &["FLUSHALL"]] {
        let server = Server::start();
        let job = Job::start(tasklock(&server.url()));
        server.command(command);
        job.finish().expect_code(DONE).expect_silent();
        expect_free(&server);
    }
}
