//! Trouble that is over before the lease ends: the command runs on and keeps its exit code.

use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal;

use super::listening::listeners;
use super::{
    DONE, Job, KEY, NAME, QUEUE, STATE, Trouble, expect_done, expect_free, expect_skipped, slot,
    tasklock, wait_for_error, wait_for_refresh, warnings,
};
use crate::support::process::freeze;
use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::REFRESH;
use crate::support::{Cmd, Finished, wait_until};

/// A job gets into trouble. Afterwards its lease is extended, and it ends as it would have.
#[track_caller]
fn survive(server: &Server, trouble: Trouble, message: &str) -> Finished {
    let proxy = Proxy::start(server.address());
    let mut job = Job::start(tasklock(&proxy.url()));
    trouble(server, &proxy);
    wait_for_refresh(server);
    assert_eq!(slot(server).fence.0, job.fence);
    expect_skipped(tasklock(&server.url()));
    job.running.wait_for_stderr(message);
    let finished = job.finish();
    expect_done(&finished);
    expect_free(server);
    finished
}

/// All of these at the same time, each with a server of its own. An empty message: there is none.
fn survive_each(start: fn() -> Server, cases: &[(&str, Trouble)], message: &str) {
    thread::scope(|scope| {
        for (name, trouble) in cases {
            scope.spawn(move || {
                println!("{name}");
                let finished = survive(&start(), *trouble, message);
                let count = usize::from(!message.is_empty());
                assert_eq!(warnings(&finished).len(), count, "{name}: {finished}");
            });
        }
    });
}

#[test]
fn a_failover_behind_the_name_of_the_server_is_followed() {
    let (old, new) = (Server::start(), Server::start());
    let follow = |server: &Server, master: &Server| {
        server.command(&[
            "REPLICAOF",
            "127.0.0.1",
            &master.address().port().to_string(),
        ]);
    };
    follow(&new, &old);
    let proxy = Proxy::start(old.address());
    let job = Job::start(tasklock(&proxy.url()));
    wait_until!(slot(&new).fence.0 == job.fence);
    new.command(&["REPLICAOF", "NO", "ONE"]);
    proxy.lead_to(new.address());
    follow(&old, &new);
    wait_for_refresh(&new);
    expect_done(&job.finish());
    expect_free(&new);
}

#[test]
fn a_short_outage_goes_unnoticed() {
    let cases: &[(&str, Trouble)] = &[
        ("the reply to a refresh does not come", |_, proxy| {
            proxy.lose_reply_to(&REFRESH, Loss::Silent);
            proxy.wait_for_loss();
        }),
        ("the connection is closed instead of a reply", |_, proxy| {
            proxy.lose_reply_to(&REFRESH, Loss::Cut);
            proxy.wait_for_loss();
        }),
        ("the connection is closed", |_, proxy| proxy.cut()),
        ("the scripts are flushed", |server, _| {
            drop(server.command(&["SCRIPT", "FLUSH"]))
        }),
        ("the server restarts", |server, _| server.restart()),
        ("the server crashes", |server, _| {
            server.kill();
            server.start_again();
        }),
        ("the server does not answer", |server, proxy| {
            server.freeze();
            wait_until!(proxy.connections() >= 2);
            server.thaw();
        }),
        ("the server is a replica", |server, _| {
            server.command(&["REPLICAOF", "127.0.0.1", "1"]);
            wait_for_error(server, "READONLY");
            server.command(&["REPLICAOF", "NO", "ONE"]);
        }),
        ("the server is out of memory", |server, _| {
            server.command(&["CONFIG", "SET", "maxmemory", "1"]);
            assert!(server.try_command(&["SET", "other", "1"]).is_err());
        }),
    ];
    survive_each(|| Server::with().persistent().start(), cases, "");
}

#[test]
fn a_slow_server_gets_the_time_that_the_lease_allows() {
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    proxy.set(Mode::Delay(Duration::from_millis(1200)));
    let job = Job::start(tasklock(&proxy.url()));
    let connections = proxy.connections();
    for _ in 0..2 {
        wait_for_refresh(&server);
    }
    assert_eq!(proxy.connections(), connections, "no reply came too late");
    job.finish().expect_code(DONE).expect_silent();
}

#[test]
fn a_longer_outage_is_reported_before_the_command_is_stopped() {
    let server = Server::with().persistent().start();
    let mut job = Job::start(tasklock(&server.url()));
    server.kill();
    job.running
        .wait_for_stderr("; trying again; the command will be stopped in ");
    server.start_again();
    job.running.wait_for_stderr("the outage is over");
    let finished = job.finish();
    expect_done(&finished);
    let last = finished.stderr.lines().last().unwrap();
    assert!(
        last.starts_with("tasklock: \"job\" failed: exit 7 after "),
        "{finished}"
    );
}

#[test]
fn a_new_connection_leaves_nothing_of_the_old_one() {
    needs!(LinuxHost);
    let server = Server::start();
    let proxy = Proxy::start(server.address());
    let job = Job::start(tasklock(&proxy.url()));
    let pid = job.running.pid();
    let open =
        || ["fd", "task"].map(|kind| fs::read_dir(format!("/proc/{pid}/{kind}")).unwrap().count());
    wait_for_refresh(&server);
    let before = open();
    proxy.cut();
    wait_for_refresh(&server);
    wait_until!(open() == before);
    expect_done(&job.finish());
}

#[test]
fn a_run_takes_back_a_lock_that_the_server_has_lost() {
    let cases: &[(&str, Trouble)] = &[
        ("a stray DEL", |server, _| {
            server.command(&["DEL", KEY]);
            expect_skipped(tasklock(&server.url()));
        }),
        ("the rest is deleted", |server, _| {
            drop(server.command(&["DEL", STATE]))
        }),
        ("everything is deleted", |server, _| {
            drop(server.command(&["FLUSHALL"]))
        }),
        ("a restart without data", |server, _| server.restart()),
        ("the key is evicted", |server, proxy| {
            // The run must not take it back before there is room again.
            proxy.set(Mode::BlackHole);
            server.command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
            server.command(&["CONFIG", "SET", "maxmemory", "4mb"]);
            let value = "x".repeat(20_000);
            let is_evicted = (0..100_000).any(|number| {
                server.command(&["SET", &format!("cache:{number}"), &value, "EX", "100000"]);
                server.number(&["EXISTS", KEY]) == 0
            });
            assert!(is_evicted);
            server.command(&["CONFIG", "SET", "maxmemory", "0"]);
            proxy.set(Mode::Pass);
            proxy.cut();
        }),
    ];
    survive_each(Server::start, cases, "the key of \"job\" had vanished");
}

#[test]
fn a_waiting_run_leaves_the_holder_time_to_take_back_a_lock_that_the_server_has_lost() {
    for slots in ["1", "2"] {
        let server = Server::start();
        let run = || Cmd::lock(NAME, &server.url()).args(["--slots", slots]);
        let count: u32 = slots.parse().unwrap();
        let mut jobs: Vec<_> = (0..count).map(|_| Job::start(run())).collect();
        let waiters = [(); 3].map(|()| run().args(["--wait", "1m"]).sh("echo ran").start());
        wait_until!(server.number(&["ZCARD", QUEUE]) == 3);
        // The waiters are the first to ask.
        jobs.iter().for_each(|job| freeze(job.running.pid()));
        server.restart();
        wait_until!(server.text(&["GET", KEY]).as_deref() == Some("tasklock:paused"));
        jobs.iter()
            .for_each(|job| job.running.signal(Signal::SIGCONT));
        for job in &mut jobs {
            job.running
                .wait_for_stderr("the key of \"job\" had vanished");
        }
        wait_until!(server.number(&["ZCARD", QUEUE]) == 3);
        for job in jobs {
            job.finish().expect_code(DONE);
        }
        for waiter in waiters {
            waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
        }
    }
}

#[test]
fn a_waiting_run_wakes_a_holder_whose_lock_was_deleted() {
    let server = Server::start();
    // It refreshes its lease only every ten seconds.
    let run = || Cmd::lock(NAME, &server.url());
    let mut job = Job::start(run());
    let script = format!("! kill -0 {}", job.child);
    let waiter = run().args(["--wait", "1m"]).sh(&script).start();
    wait_until!(server.number(&["ZCARD", QUEUE]) == 1 && listeners(&server) == 2);
    wait_for_refresh(&server);
    server.command(&["FLUSHALL"]);
    job.running
        .wait_for_stderr("the key of \"job\" had vanished");
    job.finish().expect_code(DONE);
    waiter.wait().expect_code(0);
}

#[test]
fn a_waiting_run_gets_a_lock_that_the_server_has_lost_if_the_holder_is_gone() {
    let server = Server::start();
    let job = Job::start(tasklock(&server.url()));
    let waiters = [(); 3].map(|()| {
        tasklock(&server.url())
            .args(["--wait", "1m"])
            .sh("echo ran")
            .start()
    });
    wait_until!(server.number(&["ZCARD", QUEUE]) == 3);
    job.running.signal(Signal::SIGKILL);
    server.restart();
    for waiter in waiters {
        waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}
