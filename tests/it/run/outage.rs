//! Outages that are over before the lease expires: the command keeps running, and keeps its exit code.

use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{
    LOCK_KEY, Mishap, STATE_KEY, expect_released, expect_skipped, make_read_only,
    wait_for_error_reply, warnings,
};
use crate::support::proxy::{Loss, Mode, Proxy};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::script::REFRESH;
use crate::support::{Cmd, Host, Job, Redis, process, wait_until};

/// Expects that `job` renews its original lease, and that other runs are still excluded.
#[track_caller]
fn expect_still_holding(host: &Host, job: &Job) {
    host.redis().wait_for_renewal();
    assert_eq!(host.redis().first_slot().fence.0, job.fence);
    expect_skipped(host.tasklock("--name job"));
}

/// Runs `test` for all `mishaps` at once, because each takes seconds. A failure names the mishap.
fn in_parallel(mishaps: &[(&str, Mishap)], test: fn(Mishap)) {
    thread::scope(|scope| {
        for &(name, mishap) in mishaps {
            let thread = thread::Builder::new().name(name.to_owned());
            thread.spawn_scoped(scope, move || test(mishap)).unwrap();
        }
    });
}

/// The proxy stands in for the fixed address of a managed service. The job may warn once about the
/// failover, but has to keep its lock and its exit code.
#[test]
#[ignore = "slow"]
fn a_job_follows_a_failover_behind_an_unchanged_address() {
    let replicate = |replica: &Server, primary: &Server| {
        let port = primary.address().port().to_string();
        replica.command(&["REPLICAOF", "127.0.0.1", &port]);
    };
    let old_primary = Server::start();
    let new_primary = Server::start();
    replicate(&new_primary, &old_primary);
    let proxy = Proxy::start(old_primary.address());
    let host = Host::with_url(&proxy.url());
    let job = Job::start(host.tasklock("--name job --ttl 12s"));
    wait_until!(new_primary.first_slot().fence.0 == job.fence);

    new_primary.command(&["REPLICAOF", "NO", "ONE"]);
    proxy.lead_to(new_primary.address());
    replicate(&old_primary, &new_primary);

    new_primary.wait_for_renewal();
    let finished = job.exit_with(7);
    finished.expect_code(7);
    assert!(warnings(&finished).len() <= 1);
    expect_released(&new_primary);
}

#[test]
#[ignore = "slow"]
fn a_job_survives_a_short_outage_without_a_warning() {
    let outages: &[(&str, Mishap)] = &[
        ("the reply to a renewal is lost", |_, proxy| {
            proxy.lose_reply_to(&REFRESH, Loss::Silent);
            proxy.wait_for_loss();
        }),
        ("the connection is closed instead of a reply", |_, proxy| {
            proxy.lose_reply_to(&REFRESH, Loss::Cut);
            proxy.wait_for_loss();
        }),
        ("the connection is closed", |_, proxy| proxy.cut()),
        ("the scripts are flushed", |server, _| {
            server.command(&["SCRIPT", "FLUSH"]);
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
            make_read_only(server);
            wait_for_error_reply(server, "READONLY");
            server.command(&["REPLICAOF", "NO", "ONE"]);
        }),
        ("the server is out of memory", |server, _| {
            server.command(&["CONFIG", "SET", "maxmemory", "1"]);
            assert!(server.try_command(&["SET", "other", "1"]).is_err());
        }),
    ];

    in_parallel(outages, |cause_outage| {
        let host = Host::with_server(Server::with().persistent().start());
        let proxy = Proxy::start(host.redis().address());
        let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));

        cause_outage(host.redis(), &proxy);

        expect_still_holding(&host, &job);
        let finished = job.exit_with(7);
        finished.expect_code(7);
        assert!(warnings(&finished).is_empty());
        expect_released(host.redis());
    });
}

#[test]
#[ignore = "slow"]
fn slow_replies_cause_no_reconnection_while_the_lease_has_time_left() {
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    proxy.set(Mode::Delay(Duration::from_millis(1200)));
    let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));
    let connections_at_start = proxy.connections();

    host.redis().wait_for_renewal();
    host.redis().wait_for_renewal();

    assert_eq!(proxy.connections(), connections_at_start);
    job.exit_with(7).expect_code(7).expect_silent();
}

#[test]
#[ignore = "slow"]
fn a_longer_outage_gives_a_warning_an_all_clear_and_the_result_of_the_job() {
    let host = Host::with_server(Server::with().persistent().start());
    let mut job = Job::start(host.tasklock("--name job --ttl 12s"));

    host.redis().kill();
    job.running
        .wait_for_stderr("; trying again; the command will be stopped in ");

    host.redis().start_again();
    job.running.wait_for_stderr("the outage is over");

    let finished = job.exit_with(7);
    finished.expect_code(7);
    assert_eq!(warnings(&finished).len(), 1);
    let last_line = finished.stderr.lines().last().unwrap();
    assert!(last_line.starts_with("tasklock: \"job\" failed: exit 7 after "));
}

#[test]
#[ignore = "slow"]
fn a_reconnection_leaks_no_file_descriptor_or_thread() {
    needs!(LinuxHost);
    let host = Host::new(Redis);
    let proxy = Proxy::start(host.redis().address());
    let job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));
    let pid = job.running.pid();
    let count = |kind| fs::read_dir(format!("/proc/{pid}/{kind}")).unwrap().count();
    host.redis().wait_for_renewal();
    let descriptors = count("fd");
    let threads = count("task");

    proxy.cut();
    host.redis().wait_for_renewal();

    wait_until!(count("fd") == descriptors && count("task") == threads);
    let finished = job.exit_with(7);
    finished.expect_code(7);
    assert!(warnings(&finished).len() <= 1);
}

#[test]
#[ignore = "slow"]
fn a_job_takes_back_a_lock_that_the_server_has_lost_and_warns_once() {
    let losses: &[(&str, Mishap)] = &[
        ("the lock key is deleted", |server, _| {
            server.command(&["DEL", LOCK_KEY]);
            // Until the job notices, its record in the state key excludes other runs.
            expect_skipped(Cmd::lock("job", &server.url()));
        }),
        ("the state key is deleted", |server, _| {
            server.command(&["DEL", STATE_KEY]);
        }),
        ("a restart without data", |server, _| server.restart()),
        ("the lock key is evicted", |server, proxy| {
            // Cut the job off, so that it can't take the lock back before there is room again.
            proxy.set(Mode::BlackHole);
            evict_lock_key(server);
            proxy.set(Mode::Pass);
            proxy.cut();
        }),
    ];

    in_parallel(losses, |lose_lock| {
        let host = Host::new(Redis);
        let proxy = Proxy::start(host.redis().address()).with_optional_faults();
        let mut job = Job::start(host.tasklock("--name job --ttl 12s").url(&proxy.url()));

        lose_lock(host.redis(), &proxy);

        expect_still_holding(&host, &job);
        job.running
            .wait_for_stderr("the key of \"job\" had vanished");
        let finished = job.exit_with(7);
        finished.expect_code(7);
        assert_eq!(warnings(&finished).len(), 1);
        expect_released(host.redis());
    });
}

/// Fills the server's memory with longer-lived keys until it evicts the lock, and then lifts the limit.
fn evict_lock_key(server: &Server) {
    server.command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
    server.command(&["CONFIG", "SET", "maxmemory", "4mb"]);

    // Large values fill the memory quickly. That matters because the caller cuts the job off from Redis
    // until the eviction, and the job would warn about a longer outage.
    let value = "x".repeat(200_000);
    for number in 0..10_000 {
        server.command(&["SET", &format!("cache:{number}"), &value, "EX", "100000"]);
        if server.number(&["EXISTS", LOCK_KEY]) == 0 {
            server.command(&["CONFIG", "SET", "maxmemory", "0"]);
            return;
        }
    }
    panic!("the lock was not evicted");
}

/// A waiter that finds that Redis has lost its data pauses the lock briefly instead of taking it,
/// because the holders' jobs may still be running.
#[rstest]
#[ignore = "slow"]
fn waiters_give_the_holders_time_to_take_back_a_lock_that_the_server_has_lost(
    #[values(1, 2)] slots: usize,
) {
    let host = Host::new(Redis);
    let server = host.redis();
    let run = |args| host.tasklock(&format!("--name job --slots {slots} {args}"));
    let mut holders = Vec::from_iter((0..slots).map(|_| Job::start(run(""))));
    let waiters = [(); 3].map(|()| run("--wait 1m echo ran").start());
    host.wait_for_waiters("job", 3);

    // With the holders frozen, the waiters find the empty server first. They pause the lock.
    for holder in &holders {
        process::freeze(holder.running.pid());
    }
    server.restart();
    wait_until!(server.text(&["GET", LOCK_KEY]).as_deref() == Some("tasklock:paused"));
    for holder in &holders {
        holder.running.signal(Signal::SIGCONT);
    }

    for holder in &mut holders {
        holder
            .running
            .wait_for_stderr("the key of \"job\" had vanished");
    }
    host.wait_for_waiters("job", 3);
    for holder in holders {
        holder.exit_with(7).expect_code(7);
    }
    for waiter in waiters {
        waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}

/// The holder and the waiter both listen on Pub/Sub channels. The waiter must let the holder take its
/// lock back, so the waiter's command only starts once the holder's command has exited.
#[test]
#[ignore = "slow"]
fn a_waiter_wakes_a_holder_whose_lock_was_deleted() {
    let host = Host::new(Redis);
    let mut holder = Job::start(host.tasklock("--name job"));
    let fail_if_holder_is_alive = format!("! kill -0 {}", holder.child);
    let waiter = host
        .tasklock("--name job --wait 1m")
        .sh(&fail_if_holder_is_alive)
        .start();
    host.wait_for_waiters("job", 1);
    wait_until!(host.redis().subscriber_count() == 2);

    // By itself, the holder would only notice at its next renewal, ten seconds later.
    host.redis().wait_for_renewal();
    host.redis().command(&["FLUSHALL"]);

    holder
        .running
        .wait_for_stderr("the key of \"job\" had vanished");
    holder.exit_with(7).expect_code(7);
    waiter.wait().expect_code(0);
}

#[test]
#[ignore = "slow"]
fn waiters_get_a_lock_that_the_server_has_lost_if_the_holder_is_dead() {
    let host = Host::new(Redis);
    let holder = Job::start(host.tasklock("--name job --ttl 12s"));
    let waiters = [(); 3].map(|()| {
        host.tasklock("--name job --ttl 12s --wait 1m echo ran")
            .start()
    });
    host.wait_for_waiters("job", 3);

    holder.running.signal(Signal::SIGKILL);
    host.redis().restart();

    for waiter in waiters {
        waiter.wait().expect_code(0).expect_exact_stdout("ran\n");
    }
}
