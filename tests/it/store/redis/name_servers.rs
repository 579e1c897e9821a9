//! Name servers that are slow, down or silent.

use std::fs;
use std::net::Ipv4Addr;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::store::LOCK_KEY;
use crate::support::cluster::Cluster;
use crate::support::name_server::{HostWithDns, NameServer};
use crate::support::process::send;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::sentinel::{Fake, MASTER};
use crate::support::{DONE, Job, Running, wait_until};

/// The exit code of the program that replaces /etc/resolv.conf if a signal has killed tasklock.
const KILLED_BY_SIGNAL: i32 = 126;

/// Signals tasklock itself, which is the child of the program that replaces /etc/resolv.conf.
fn signal_tasklock(running: &Running, signal: Signal) {
    let parent = running.pid();
    let children = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).unwrap();
    send(children.trim().parse().unwrap(), signal);
}

fn url_by_name(server: &Server) -> String {
    server.url().replace("127.0.0.1", "redis.test")
}

/// Three Sentinels that announce their master by name, and a URL that has names for them too.
fn named_sentinels(master: &Server) -> ([Fake; 3], String) {
    let sentinels = [(); 3].map(|()| Fake::naming_host("master.test", master));
    let [a, b, c] = sentinels.each_ref().map(|fake| fake.address().port());
    let url = format!("redis+sentinel://a.test:{a},b.test:{b},c.test:{c}/{MASTER}");
    (sentinels, url)
}

/// The URLs lead to a single server, to Sentinels, and to a Cluster node that redirects by host
/// name. `refresh` exits with 79 (lock lost) because its token holds no lock, which shows that it
/// reached the server too.
#[test]
#[ignore = "slow"]
fn runs_and_subcommands_wait_for_a_slow_name_server() {
    needs!(LinuxHost, Root);
    // A lookup takes longer than a request may take.
    let name_server = NameServer::start();
    name_server.delay_answers(Duration::from_secs(6));
    let host = HostWithDns::with_resolv_conf(&(name_server.line() + "options timeout:30\n"));

    let server = Server::with().persistent().start();
    let master = Server::start();
    let cluster = Cluster::with(|node| {
        node.config("cluster-announce-hostname", "node.test")
            .config("cluster-preferred-endpoint-type", "hostname")
    });
    let (_sentinels, sentinel_url) = named_sentinels(&master);
    let urls = [
        url_by_name(&server),
        sentinel_url,
        cluster.other_than(LOCK_KEY).url(),
    ];

    let mut started = vec![(host.tasklock(&urls[0], "doctor").start(), 0)];
    for url in &urls {
        for (args, code) in [
            ("--name job true", 0),
            ("list", 0),
            ("history job", 0),
            ("resume other", 0),
            ("refresh other --token 0123456789abcdef0123456789abcdef", 79),
        ] {
            started.push((host.tasklock(url, args).start(), code));
        }
    }
    for (running, code) in started {
        running.wait().expect_code(code);
    }
}

/// If the time spent on the first lookup counted against the lease, the job would lose its lock as
/// soon as it started.
#[test]
#[ignore = "slow"]
fn a_name_server_that_is_down_does_not_shorten_the_lease() {
    needs!(LinuxHost, Root);
    let first = NameServer::start();
    first.fall_silent();
    let second = NameServer::start();
    // The C library turns to the second name server only after a whole ttl.
    let resolv_conf = first.line() + &second.line() + "options timeout:12\n";
    let host = HostWithDns::with_resolv_conf(&resolv_conf);
    let server = Server::start();

    let job = Job::start(host.tasklock(&url_by_name(&server), "--name job --ttl 12s"));
    server.wait_for_renewal();

    let finished = job.finish();
    finished.expect_code(DONE).expect_silent();
    assert!(finished.elapsed >= Duration::from_secs(12), "{finished}");
}

#[test]
#[ignore = "slow"]
fn a_silent_name_server_is_reported_after_six_times_the_store_timeout() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    name_server.fall_silent();
    let host = HostWithDns::with_resolv_conf(&(name_server.line() + "options timeout:30\n"));

    let mut started = Vec::new();
    for url in [
        "redis://redis.test",
        "redis+cluster://redis.test",
        "redis+sentinel://redis.test/master",
    ] {
        for args in ["--name job true", "status job", "list", "doctor"] {
            let tasklock = host.tasklock(url, args);
            started.push(tasklock.env("TASKLOCK_STORE_TIMEOUT", "1s").start());
        }
    }

    for running in started {
        let finished = running.wait();
        finished.expect_code(69);
        let output = finished.stdout.clone() + &finished.stderr;
        assert!(
            output.contains("cannot look up the host name of redis://redis.test:")
                && output.contains("no answer from the name server in time"),
            "{finished}"
        );
        assert!((6..25).contains(&finished.elapsed.as_secs()), "{finished}");
    }
}

#[test]
#[ignore = "slow"]
fn a_lookup_that_fails_is_reported_with_its_reason() {
    needs!(LinuxHost);
    // No name server listens at this address.
    let host = HostWithDns::with_resolv_conf("nameserver 127.83.0.255\n");

    for url in ["redis://redis.test", "redis+sentinel://redis.test/master"] {
        let finished = host
            .tasklock(url, "--name job --store-timeout 1s true")
            .run();
        finished
            .expect_code(69)
            .expect_in_stderr("cannot look up the host name of redis://redis.test:")
            .expect_in_stderr("temporary failure in name resolution (nothing was run)");
    }
}

#[test]
#[ignore = "slow"]
fn sigterm_interrupts_the_first_lookup() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    name_server.fall_silent();
    let host = HostWithDns::with_resolv_conf(&(name_server.line() + "options timeout:30\n"));
    let running = host
        .tasklock("redis://redis.test", "--name job true")
        .start();
    name_server.wait_for_query();

    signal_tasklock(&running, Signal::SIGTERM);

    let finished = running.wait();
    finished.expect_code(KILLED_BY_SIGNAL);
    assert!(finished.elapsed < Duration::from_secs(20), "{finished}");
}

#[test]
#[ignore = "slow"]
fn a_job_and_a_waiter_outlive_their_name_server() {
    needs!(LinuxHost, Root);
    thread::scope(|scope| {
        for uses_sentinel in [false, true] {
            scope.spawn(move || {
                let name_server = NameServer::start();
                let host = HostWithDns::with_resolv_conf(&name_server.line());
                let server = Server::start();
                let (_sentinels, sentinel_url) = named_sentinels(&server);
                let url = if uses_sentinel {
                    sentinel_url
                } else {
                    url_by_name(&server)
                };
                let job = Job::start(host.tasklock(&url, "--name job --ttl 12s"));
                let waiter = host
                    .tasklock(&url, "--name job --wait 1m true")
                    .start_waiting();

                // Both runs have to reconnect, without being able to look up the name.
                name_server.fall_silent();
                server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
                server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]);
                server.wait_for_renewal();
                server.wait_for_renewal();

                job.finish().expect_code(DONE).expect_silent();
                waiter.wait().expect_code(0);
            });
        }
    });
}

#[test]
fn the_lock_of_a_killed_run_is_freed_without_a_name_server() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let server = Server::start();
    let job = Job::start(host.tasklock(&url_by_name(&server), "--name job --ttl 1h"));

    name_server.fall_silent();
    signal_tasklock(&job.running, Signal::SIGKILL);

    wait_until!(server.text(&["GET", LOCK_KEY]).is_none());
}

#[test]
#[ignore = "slow"]
fn a_job_follows_its_server_to_a_new_address_through_a_slow_name_server() {
    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    name_server.point_to(Ipv4Addr::new(127, 0, 0, 2));
    let host = HostWithDns::with_resolv_conf(&name_server.line());
    let server = Server::with().config("bind", "127.0.0.1 127.0.0.2").start();
    let job = Job::start(host.tasklock(&url_by_name(&server), "--name job --ttl 20s"));

    name_server.point_to(Ipv4Addr::LOCALHOST);
    name_server.delay_answers(Duration::from_secs(3));
    server.command(&["CONFIG", "SET", "bind", "127.0.0.1"]);
    server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]);

    server.wait_for_renewal();
    job.finish().expect_code(DONE);
}

/// On macOS, a process that has resolved a name can no longer fork safely.
#[test]
#[cfg(feature = "portable")]
fn portable_mode_resolves_names_in_a_separate_process() {
    use crate::support::process::{command_line, descendants};

    needs!(LinuxHost, Root);
    let name_server = NameServer::start();
    name_server.fall_silent();
    let host = HostWithDns::with_resolv_conf(&(name_server.line() + "options timeout:30\n"));

    let run = host.tasklock("redis://redis.test:1", "--name job true");
    let run = run.start();
    name_server.wait_for_query();

    let mut processes = descendants(run.pid()).into_iter().map(command_line);
    assert!(processes.any(|process| process.starts_with("lock-lookup")));
}
